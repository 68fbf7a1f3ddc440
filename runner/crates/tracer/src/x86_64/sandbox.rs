//! Creates the namespaces in which every execution has the same process ids, ports and paths.
//!
//! The tracer becomes process 1 of the PID namespace, so the kernel kills all traced processes when it dies.

use std::fs::{self, File};
use std::io;
use std::os::fd::AsRawFd;
use std::os::linux::net::SocketAddrExt;
use std::os::unix::net::{SocketAddr, UnixDatagram};
use std::path::Path;

use nix::mount::{MsFlags, mount};
use nix::sched::{CloneFlags, CpuSet, sched_getaffinity, sched_getcpu, sched_setaffinity, unshare};
use nix::sys::signal::Signal;
use nix::sys::{prctl, wait::waitpid};
use nix::unistd::{Pid, User, geteuid, getppid, sethostname};
use whitewater_processes::internal::configure_address_families;
use whitewater_processes::{ensure_namespace_rights, enter_new_network};

use super::kernel;
use super::private_folders::PrivateFolders;
use crate::{Error, FOLDER, Settings, TEMPORARY};

const NONE: Option<&str> = None;
/// Holds the changes to private folders.
const CHANGES: &str = "/dev/shm/private";

pub(super) struct Mounts {
    pub(super) private_folders: PrivateFolders,
    /// The file systems in memory. The data folder and `TMPDIR` come first.
    pub(super) memory: Vec<File>,
}

/// Pins this process and its descendants to one core, because waking a thread on another core costs more. Prefers a
/// core that no other execution uses, and reserves it until the result is dropped.
pub(super) fn pin() -> nix::Result<Option<UnixDatagram>> {
    let (own, current) = (Pid::from_raw(0), sched_getcpu()?);
    let allowed = sched_getaffinity(own)?;
    let mut cores = (current..CpuSet::count())
        .chain(0..current)
        .filter(|core| allowed.is_set(*core) == Ok(true));
    let reserve = |core| {
        UnixDatagram::bind_addr(&SocketAddr::from_abstract_name(format!("whitewater-core-{core}"))?)
    };
    let (core, reservation) = cores.find_map(|core| Some((core, reserve(core).ok()?))).unzip();
    let mut only = CpuSet::new();
    only.set(core.unwrap_or(current))?;
    sched_setaffinity(own, &only).map(|()| reservation)
}

/// Returns in a child process inside the namespaces. The calling process exits with that child.
pub(super) fn enter(settings: &Settings) -> Result<Mounts, Error> {
    const STEP: &str =
        "create namespaces, which needs user namespaces or root (for Docker, see docs/laptops.md)";
    let (parent, user) = (getppid(), User::from_uid(geteuid()).ok().flatten());
    let refused = |error: io::Error| match error.kind() {
        io::ErrorKind::StorageFull => {
            Error::Setup(STEP, io::Error::other("a limit in /proc/sys/user is reached"))
        }
        _ => Error::Setup(STEP, error),
    };
    ensure_namespace_rights().map_err(refused)?;
    let kinds = CloneFlags::CLONE_NEWPID
        | CloneFlags::CLONE_NEWNS
        | CloneFlags::CLONE_NEWUTS
        | CloneFlags::CLONE_NEWIPC;
    unshare(kinds).map_err(|error| refused(error.into()))?;
    enter_new_network().and_then(|()| configure_address_families()).map_err(refused)?;
    prctl::set_pdeathsig(Signal::SIGKILL)?;
    if getppid() != parent {
        std::process::exit(0);
    }
    if let Some(child) = kernel::fork()? {
        let _ = waitpid(child, None);
        std::process::exit(0);
    }
    prctl::set_pdeathsig(Signal::SIGKILL)?;
    sethostname("localhost")?;
    let mounts = mount_all(settings)
        .map_err(Error::setup("mount private file systems (for Docker, see docs/laptops.md)"))?;
    // The JVM ignores TMPDIR for a file that is named after its process id, and inspects those of other JVMs.
    if let Some(user) = user {
        let _ = mount_memory(format!("/tmp/hsperfdata_{}", user.name), "755");
    }
    Ok(mounts)
}

fn mount_all(settings: &Settings) -> io::Result<Mounts> {
    mount(NONE, "/", NONE, MsFlags::MS_REC | MsFlags::MS_PRIVATE, NONE)?;
    mount(
        Some("proc"),
        "/proc",
        Some("proc"),
        MsFlags::MS_NOSUID | MsFlags::MS_NODEV | MsFlags::MS_NOEXEC,
        NONE,
    )?;
    // The next mount may hide the folder.
    let folder = File::open(&settings.folder)?;
    mount_memory("/dev/shm", "1777")?;
    mount_memory(TEMPORARY, "1777")?;
    fs::create_dir(FOLDER)?;
    mount(
        Some(&*format!("/proc/self/fd/{}", folder.as_raw_fd())),
        FOLDER,
        NONE,
        MsFlags::MS_BIND,
        NONE,
    )?;
    mount_memory("/sys", "755")?;
    let cpus = Path::new("/sys/devices/system/cpu");
    fs::create_dir_all(cpus.join("cpu0"))?;
    ["online", "possible", "present"]
        .iter()
        .try_for_each(|name| fs::write(cpus.join(name), "0\n"))?;
    let data = Path::new(FOLDER).join(&settings.data);
    mount_memory(&data, "755")?;
    mount_memory(CHANGES, "700")?;
    Ok(Mounts {
        private_folders: PrivateFolders::mount(settings, CHANGES.as_ref())?,
        memory: vec![
            File::open(data)?,
            File::open(TEMPORARY)?,
            File::open("/dev/shm")?,
            File::open(CHANGES)?,
        ],
    })
}

fn mount_memory(folder: impl AsRef<Path>, mode: &str) -> io::Result<()> {
    fs::create_dir_all(&folder)?;
    // The default limits depend on the machine.
    let options = format!("mode={mode},size=64g,nr_inodes=1m");
    Ok(mount(Some("tmpfs"), folder.as_ref(), Some("tmpfs"), MsFlags::MS_NOATIME, Some(&*options))?)
}
