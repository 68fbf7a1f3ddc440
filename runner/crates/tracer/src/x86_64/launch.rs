//! Starts the root process under the tracer.

use std::collections::BTreeMap;
use std::io::{self, Read};
use std::process::Command;
use std::rc::Rc;

use nix::sys::ptrace::{self, Options};
use nix::sys::resource::{Resource, UsageWho, getrlimit, getrusage, setrlimit};
use nix::sys::signal::{SigSet, Signal, kill};
use nix::sys::stat::{Mode, umask};
use nix::sys::time::TimeValLike;
use nix::unistd::Pid;
use whitewater_processes::internal::raise_file_limit;
use whitewater_redirect::wait_event;

use super::delays::Delays;
use super::digest::Digest;
use super::file_times::FileTimes;
use super::network::Network;
use super::poller::Poller;
use super::rarity::Visits;
use super::state::Tracer;
use super::stops::{ANY_EVENT, TICK_MICROSECONDS};
use super::thread::{Process, Thread};
use super::vdso::Vdso;
use super::{filter, kernel, sandbox};
use crate::{CpuSplit, Error, Host, START_NS, Settings, Summary};

/// Executes `command` until it exits. The calling process must have one thread, and must exit afterwards: this returns
/// in a forked copy of it, after the remaining processes have been killed.
pub fn trace(settings: &Settings, command: Command, host: &mut dyn Host) -> Result<Summary, Error> {
    let digest =
        Digest::open(settings).map_err(Error::setup("open the record of the execution"))?;
    let _core = sandbox::pin()?;
    kernel::forget_inherited_state();
    umask(Mode::from_bits_truncate(0o022));
    let sandbox::Mounts { private_folders, memory } = sandbox::enter(settings)?;
    let poller = Poller::new()?;
    let file_times =
        FileTimes::watch(&memory[..2], &poller, START_NS as i64 + settings.wall_offset())
            .map_err(Error::setup("watch the data folder with inotify"))?;
    host.started(memory[0].try_clone()?)?;
    let vdso = Vdso::create(settings.stop_at()).map_err(Error::setup("replace the vDSO"))?;
    let root = start_root(command, settings)?;
    raise_file_limit();
    let process = Rc::new(
        Process::open(root, None, settings.wall_offset())
            .map_err(Error::setup("use pidfd_open"))?,
    );
    process.duplicate(0).map_err(Error::setup("use pidfd_getfd"))?;
    SigSet::empty().thread_set_mask()?;
    kernel::interrupt_every(TICK_MICROSECONDS)?;
    let mut tracer = Tracer {
        settings,
        host,
        now: START_NS as i64,
        root,
        root_cpu: Default::default(),
        threads: vec![Thread::new(root, process.clone(), !settings.seed)?],
        fuse_threads: Vec::new(),
        processes: BTreeMap::from([(root, process)]),
        zombies: Vec::new(),
        early_events: BTreeMap::new(),
        poller: poller.clone(),
        ready: Vec::new(),
        running: root,
        has_interrupted: false,
        timers: BTreeMap::new(),
        network: Network::new(poller)?,
        file_times,
        private_folders,
        memory,
        random_instructions: Default::default(),
        coverage: Default::default(),
        vdso,
        delays: Delays::new(settings.seed, settings.stall_max_ns as i64),
        visits: Visits::new(),
        digest,
    };
    let (result, summary) = (tracer.run(), tracer.digest.finish());
    let (hits, runner) = (tracer.coverage.take_hits(), tracer.root_cpu.as_millis() as u64);
    // This closes the FUSE devices, on which a dying process could wait.
    drop(tracer);
    reap_all();
    let servers = cpu_ms(UsageWho::RUSAGE_CHILDREN).saturating_sub(runner);
    host.finished(CpuSplit { servers, tracer: cpu_ms(UsageWho::RUSAGE_SELF), runner });
    result.and(Ok(Summary { hits, ..summary? }))
}

fn cpu_ms(who: UsageWho) -> u64 {
    getrusage(who).map_or(0, |it| (it.user_time() + it.system_time()).num_milliseconds() as u64)
}

/// Kills the remaining processes. The kernel would do that too, but their CPU time would then count for no parent.
fn reap_all() {
    assert_eq!(std::process::id(), 1, "the tracer has a PID namespace of its own");
    let _ = kill(Pid::from_raw(-1), Signal::SIGKILL);
    while wait_event(None, ANY_EVENT).err().is_none_or(|it| it.kind() == io::ErrorKind::Interrupted)
    {
    }
}

/// Returns the root, which is traced and stopped before its `exec`.
fn start_root(mut command: Command, settings: &Settings) -> Result<Pid, Error> {
    let (mut gate, opener) = io::pipe()?;
    let Some(root) = kernel::fork()? else {
        drop(opener);
        let prepared = gate.read_to_end(&mut Vec::new()).and_then(|_| Ok(prepare_root(settings)?));
        let error = prepared
            .err()
            .unwrap_or_else(|| kernel::exec_confined(&mut command, filter::program()));
        eprintln!("could not start {} under the tracer: {error}", command.get_program().display());
        std::process::exit(1);
    };
    let options = Options::PTRACE_O_TRACESECCOMP
        | Options::PTRACE_O_TRACECLONE
        | Options::PTRACE_O_TRACEFORK
        | Options::PTRACE_O_TRACEVFORK
        | Options::PTRACE_O_TRACEEXEC
        | Options::PTRACE_O_TRACESYSGOOD
        | Options::PTRACE_O_EXITKILL;
    ptrace::seize(root, options).map_err(Error::setup(
        "use ptrace, which a debugger, a container or kernel.yama.ptrace_scope can prevent",
    ))?;
    ptrace::interrupt(root)?;
    wait_event(Some(root.as_raw()), ANY_EVENT)?;
    Ok(root)
}

/// Replaces the settings that differ between shells.
fn prepare_root(settings: &Settings) -> nix::Result<()> {
    SigSet::empty().thread_set_mask()?;
    let limits = [
        (Resource::RLIMIT_NOFILE, 4_096, settings.file_limit.unwrap_or(16_384)),
        (Resource::RLIMIT_STACK, 8 << 20, u64::MAX),
        (Resource::RLIMIT_CORE, 0, 0),
    ];
    for (resource, soft, hard) in limits {
        let (_, most) = getrlimit(resource)?;
        setrlimit(resource, most.min(hard).min(soft), most.min(hard))?;
    }
    Ok(())
}
