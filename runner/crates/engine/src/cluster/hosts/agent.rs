//! The process on another host that executes the runner's requests for one node.
//!
//! It ends when its input closes or stays silent. The nodes die with it, as they do with a local runner, and the
//! shell that has started it then deletes its folder and its table.

use std::collections::BTreeMap;
use std::fs::{self, File, OpenOptions};
use std::io::{self, Read, Seek, SeekFrom, Write};
use std::net::{SocketAddr, TcpListener};
use std::os::unix::fs::OpenOptionsExt;
use std::os::unix::net::UnixDatagram;
use std::path::{Path, PathBuf};
use std::sync::{Arc, Mutex, mpsc};
use std::thread;
use std::time::Duration;

use nix::sys::signal::Signal;
use tokio::runtime::Runtime;
use whitewater_processes::internal::lock_port;
use whitewater_processes::{Spawner, listeners};
use whitewater_target::internal::run_command;

use super::super::locked;
use super::copy::{files_below, is_below};
use super::firewall::Firewall;
use super::followed::Followed;
use super::protocol::{
    self, Command, LEFT_BEHIND, Outcome, PIECE_BYTES, REQUEST_WITHIN, Reply, Request,
};
use crate::store::removal::{MountPoints, empty_folder, remove_tree};

/// The time for the commands that end custom faults. With [`REQUEST_WITHIN`], it leaves time to clean up within 30 s.
const UNDO_WITHIN: Duration = Duration::from_secs(5);
/// The time in which the processes of an agent that has ended are normally gone.
const KILLED_WITHIN: Duration = Duration::from_secs(2);

/// Serves the runner until it is gone. All files are in `folder`, and `waited_us` reads the host's CPU pressure.
pub(crate) fn serve(
    folder: &Path,
    mut output: File,
    waited_us: fn() -> Option<u64>,
) -> io::Result<()> {
    let runtime =
        tokio::runtime::Builder::new_multi_thread().worker_threads(1).enable_all().build()?;
    let commands =
        Arc::new(Commands { runtime, undo: Mutex::default(), outcomes: Mutex::default() });
    let spawner = Spawner::new()?;
    let mut agent = Agent {
        folder: folder.to_owned(),
        // The nodes die with the last clone, and the commands that end faults may need them.
        spawner: spawner.clone(),
        commands: commands.clone(),
        processes: BTreeMap::new(),
        firewall: None,
        address: None,
        port_locks: Vec::new(),
        listeners: Vec::new(),
    };
    let (heartbeat, heartbeats) = mpsc::channel();
    // A write blocks if the runner is cut off, so the time limit needs another thread.
    let worker = thread::Builder::new().spawn(move || -> io::Result<()> {
        writeln!(output, "{}", protocol::greeting())?;
        while let Ok((request, payload)) = protocol::receive(&mut io::stdin()) {
            let _ = heartbeat.send(());
            let (reply, payload) = agent.reply(request, &payload)?;
            protocol::send(&mut output, &Reply { waited_us: waited_us(), ..reply }, &payload)?;
        }
        Ok(())
    })?;
    let silence =
        std::iter::repeat_with(|| heartbeats.recv_timeout(REQUEST_WITHIN)).find_map(Result::err);
    commands.undo_all();
    match silence {
        Some(mpsc::RecvTimeoutError::Disconnected) => worker.join().unwrap_or(Ok(())),
        _ => Err(io::Error::other("the runner has stopped sending requests")),
    }
}

/// Deletes the folder of an agent that has ended, and reports to the runner if something remains.
pub(crate) fn clean_up(folder: &Path, mut output: impl Write) -> io::Result<()> {
    let removed = remove_tree(folder).or_else(|_| {
        MountPoints::find(folder)?.ensure_none()?;
        // A node that is still being killed may have created another file.
        thread::sleep(KILLED_WITHIN);
        remove_tree(folder)
    });
    removed.or_else(|error| writeln!(output, "{LEFT_BEHIND}{error}"))
}

/// The commands of admin requests, custom faults and polls.
struct Commands {
    runtime: Runtime,
    undo: Mutex<BTreeMap<String, Command>>,
    outcomes: Mutex<Vec<(u64, Outcome)>>,
}

impl Commands {
    fn start(self: Arc<Self>, id: u64, command: Command, time: Duration) {
        self.runtime.handle().clone().spawn(async move {
            let result = run_command(&command.folder, &command.words, time).await;
            locked(&self.outcomes).push((id, result.map_err(|it| (it.is_sent, it.reason))));
        });
    }

    fn undo_all(&self) {
        let undo = std::mem::take(&mut *locked(&self.undo)).into_values();
        self.runtime.block_on(async {
            let all =
                undo.map(|it| async move { run_command(&it.folder, &it.words, UNDO_WITHIN).await });
            tokio::task::JoinSet::from_iter(all).join_all().await;
        });
    }
}

struct Agent {
    folder: PathBuf,
    spawner: Spawner,
    commands: Arc<Commands>,
    processes: BTreeMap<u64, Followed>,
    firewall: Option<Firewall>,
    /// The node's address for clients.
    address: Option<SocketAddr>,
    /// A check alone would let another run take the ports while the node is down.
    port_locks: Vec<UnixDatagram>,
    /// All listeners of the host, as of the last reply.
    listeners: Vec<SocketAddr>,
}

impl Agent {
    fn reply(&mut self, request: Request, payload: &[u8]) -> io::Result<(Reply, Vec<u8>)> {
        let (mut reply, mut read) = (Reply::default(), Vec::new());
        let result = self.execute(request, payload, &mut reply, &mut read);
        reply.error = result.err().map(|error| error.to_string());
        let listed = listeners();
        let all = Vec::from_iter(listed.iter().flatten().map(|it| it.address));
        let has_changed = all != self.listeners;
        let serves = |own: SocketAddr| {
            all.iter().any(|it| *it == own || it.port() == own.port() && it.ip().is_unspecified())
        };
        reply.is_open = listed.is_err() || self.address.is_some_and(serves);
        self.listeners = all;
        let mut output = Vec::new();
        for (id, process) in &mut self.processes {
            process.report(*id, has_changed, &mut reply, &mut output)?;
        }
        for ended in reply.processes.iter().filter(|it| it.exit.is_some()) {
            self.processes.remove(&ended.id);
        }
        reply.outcomes = std::mem::take(&mut locked(&self.commands.outcomes));
        reply.traffic = self.firewall.as_ref().map(Firewall::totals).unwrap_or_default();
        output.append(&mut read);
        Ok((reply, output))
    }

    fn execute(
        &mut self,
        request: Request,
        payload: &[u8],
        reply: &mut Reply,
        read: &mut Vec<u8>,
    ) -> io::Result<()> {
        match request {
            Request::Poll => {}
            Request::Claim { addresses, needs_locks } => {
                let claimed = self.claim(&addresses, needs_locks);
                claimed.inspect_err(|it| {
                    reply.is_port_taken = it.kind() == io::ErrorKind::AddrInUse
                })?;
            }
            Request::CreateTable(table) => self.firewall = Some(Firewall::create(table)?),
            Request::Filter(filter) => {
                self.firewall.as_mut().ok_or(io::ErrorKind::NotFound)?.set(filter)?
            }
            Request::CreateFolder(path) => fs::create_dir_all(self.own(&path)?)?,
            Request::EmptyFolder(path) => empty_folder(self.own(&path)?)?,
            Request::Append { path, mode } => {
                let file =
                    OpenOptions::new().append(true).create(true).mode(mode).open(self.own(&path)?);
                file?.write_all(payload)?;
            }
            Request::ListFiles(path) => reply.files = files_below(self.own(&path)?)?,
            Request::Read { path, offset } => {
                let mut file = File::open(self.own(&path)?)?;
                file.seek(SeekFrom::Start(offset))?;
                file.take(PIECE_BYTES).read_to_end(read)?;
            }
            Request::Spawn(id, program) => {
                program.outputs.iter().try_for_each(|it| self.own(it).map(drop))?;
                self.processes.insert(id, Followed::spawn(&self.spawner, program)?);
            }
            // A process that is missing has ended, and the runner has been notified.
            Request::ExpectExit(id) => {
                self.processes.get(&id).into_iter().for_each(Followed::expect_exit)
            }
            Request::Signal(id, number) => {
                let signal = Signal::try_from(number)?;
                self.processes.get_mut(&id).map_or(Ok(()), |it| it.signal(signal))?;
            }
            Request::Run(id, command, time) => self.commands.clone().start(id, command, time),
            Request::SetUndo(fault, Some(command)) => {
                drop(locked(&self.commands.undo).insert(fault, command))
            }
            Request::SetUndo(fault, None) => drop(locked(&self.commands.undo).remove(&fault)),
        }
        Ok(())
    }

    fn claim(&mut self, addresses: &[SocketAddr], needs_locks: bool) -> io::Result<()> {
        self.address = addresses.first().copied();
        self.port_locks.clear();
        for address in addresses {
            let named = |it: io::Error| io::Error::new(it.kind(), format!("{address}: {it}"));
            if needs_locks {
                self.port_locks.push(lock_port(address.port()).map_err(named)?);
            }
            TcpListener::bind(address).map_err(named)?;
        }
        Ok(())
    }

    /// Refuses a path outside the folder that this run has created.
    fn own<'a>(&self, path: &'a Path) -> io::Result<&'a Path> {
        match path.strip_prefix(&self.folder).is_ok_and(is_below) {
            true => Ok(path),
            false => {
                Err(io::Error::other(format!("{} is outside the run's folder", path.display())))
            }
        }
    }
}
