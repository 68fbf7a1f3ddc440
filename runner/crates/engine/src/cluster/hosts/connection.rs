//! Starts an agent through the user's command, such as `ssh db1`.
//!
//! `ssh` passes its arguments through a shell, and `docker exec` does not. The only argument is therefore `sh`,
//! and everything else goes through its input.

use std::fs::{self, File};
use std::io::{self, BufRead, BufReader, Read, Write};
use std::os::unix::process::CommandExt;
use std::path::{self, PathBuf};
use std::process::{Child, ChildStdin, ChildStdout, Command, Stdio};

use whitewater_processes::{HELPER_NAME, OWN_PROGRAM};

use super::protocol::{self, LEFT_BEHIND, REQUEST_WITHIN, Reply, Request, Table, greeting};

/// The line with which the shell asks for the next piece of the executable. It may read ahead in its input, so
/// nothing can be sent before that.
const NEXT: &str = "whitewater: next piece";
/// The shell's only line if it finds itself on a terminal.
const TERMINAL: &str = "whitewater: terminal";
/// The shell's last line. The command may keep its output open for longer.
const DONE: &str = "whitewater: done";
const PIECE_BYTES: u64 = 4 << 20;
/// The most that a login script may print before the agent starts.
const BANNER_BYTES_MAX: u64 = 1 << 20;

/// What is needed to start an agent.
#[derive(Clone)]
pub(super) struct Login {
    pub(super) command: Vec<String>,
    /// The target file's folder, in which the command runs.
    pub(super) here: PathBuf,
    /// The folder to create on the host.
    pub(super) folder: PathBuf,
    pub(super) installed_agent: Option<String>,
    pub(super) table: Table,
}

pub(super) struct Connection {
    input: ChildStdin,
    output: BufReader<ChildStdout>,
}

impl Connection {
    /// Starts the command. It is not tied to this process, because it may carry other sessions than ours. If this
    /// process dies, the command's input closes, and that ends our session.
    pub(super) fn open(login: &Login, errors: File) -> io::Result<(Self, Child)> {
        let (program, arguments) =
            login.command.split_first().ok_or(io::ErrorKind::InvalidInput)?;
        let mut command = match program.contains('/') {
            true => Command::new(path::absolute(login.here.join(program))?),
            false => Command::new(program),
        };
        command.args(own_options(program)).args(arguments).arg("sh");
        // In its own group it does not get a Ctrl-C, after which the run still needs it.
        command.current_dir(&login.here).process_group(0);
        let child = command.stdin(Stdio::piped()).stdout(Stdio::piped()).stderr(errors).spawn();
        let mut child = child.map_err(|error| io::Error::other(format!("`{program}`: {error}")))?;
        let (input, output) = child.stdin.take().zip(child.stdout.take()).expect("both are pipes");
        Ok((Self { input, output: BufReader::new(output) }, child))
    }

    /// Calls `on_progress` for each piece that the host asks for.
    pub(super) fn start_agent(&mut self, login: &Login, on_progress: impl Fn()) -> io::Result<()> {
        let executable = File::open(OWN_PROGRAM)?;
        self.input.write_all(script(login, fs::metadata(OWN_PROGRAM)?.len()).as_bytes())?;
        for line in (&mut self.output).take(BANNER_BYTES_MAX).split(b'\n') {
            match &*String::from_utf8_lossy(&line?) {
                own if own == greeting() => return Ok(()),
                NEXT => {
                    on_progress();
                    io::copy(&mut (&executable).take(PIECE_BYTES), &mut self.input)?;
                }
                other if shows_terminal(other) => {
                    return Err(io::Error::other(
                        "the session has a terminal, which would change the data; remove -t from \
                         `command`, or pass -T to ssh",
                    ));
                }
                other if other.starts_with("whitewater agent ") => {
                    return Err(io::Error::other(format!(
                        "it has {other}, but this run needs {}",
                        greeting()
                    )));
                }
                _ => {}
            }
        }
        Err(io::ErrorKind::UnexpectedEof.into())
    }

    pub(super) fn exchange(
        &mut self,
        request: &Request,
        payload: &[u8],
    ) -> io::Result<(Reply, Vec<u8>)> {
        protocol::send(&mut self.input, request, payload)?;
        protocol::receive(&mut self.output)
    }

    /// Asks the agent to end, and waits until the host has cleaned up. Returns why something remains there.
    pub(super) fn close(self) -> Option<String> {
        drop(self.input);
        let lines = self.output.split(b'\n').map_while(Result::ok);
        let lines = lines.map(|it| String::from_utf8_lossy(&it).into_owned());
        let left = lines.take_while(|it| it != DONE);
        left.filter_map(|it| it.strip_prefix(LEFT_BEHIND).map(str::to_owned)).last()
    }
}

/// The options that override the user's configuration of `ssh`: no terminal, and never the master of a shared
/// connection, whose other sessions would depend on this run. An existing master is still used. A script may expect the
/// host as its first argument, so it gets none.
fn own_options(program: &str) -> &'static [&'static str] {
    match program {
        "ssh" | "/usr/bin/ssh" => &["-T", "-o", "ControlMaster=no"],
        _ => &[],
    }
}

/// A terminal on the way to the host, which the shell cannot see, ends each line with a carriage return.
fn shows_terminal(line: &str) -> bool {
    line == TERMINAL
        || line.ends_with('\r') && [TERMINAL, NEXT, &greeting()].contains(&line.trim_end())
}

/// The shell outlives the agent, so it cleans up even after a crash. It deletes the folder only if it has created it.
/// Only our own executable deletes recursively, because `rm` would cross mount points. If that cannot run, neither did
/// the agent, and the folder holds nothing else.
/// The braces make it read the whole script before it runs any of it. The agent inherits that SIGPIPE is
/// ignored, so it can still end the faults after a write to a closed connection.
fn script(login: &Login, bytes: u64) -> String {
    let folder = quote(&login.folder.to_string_lossy());
    let nft = Vec::from_iter(login.table.nft.iter().map(|it| quote(it))).join(" ");
    let install = match &login.installed_agent {
        Some(program) => format!(
            "path=$(command -v {0}) || {{ printf '%s: not found\\n' {0} >&2; exit; }}\nln -s \"$path\" {HELPER_NAME}",
            quote(program)
        ),
        None => {
            let starts = (0..bytes).step_by(PIECE_BYTES as usize);
            let sizes =
                Vec::from_iter(starts.map(|at| PIECE_BYTES.min(bytes - at).to_string())).join(" ");
            format!(
                "for size in {sizes}; do echo '{NEXT}'; timeout {} head -c $size >>{HELPER_NAME} || exit; done\n\
                 [ $(wc -c <{HELPER_NAME}) -eq {bytes} ] && chmod +x {HELPER_NAME}",
                REQUEST_WITHIN.as_secs()
            )
        }
    };
    format!(
        "{{ trap : HUP INT TERM; trap '' PIPE; PATH=$PATH:/usr/sbin:/sbin; echo\n\
         if [ -t 0 ] || [ -t 1 ]; then echo '{TERMINAL}'; exit; fi\n\
         mkdir -m 700 {folder} || exit\n\
         (cd {folder} || exit\n{install} && exec ./{HELPER_NAME} host-agent {folder})\n\
         {nft} delete table inet {table} >/dev/null 2>&1\n\
         {{ {folder}/{HELPER_NAME} host-cleanup {folder} </dev/null\n\
         rm -f {folder}/{HELPER_NAME}; rmdir {folder}; echo '{DONE}'; }} 2>/dev/null\n\
         exit; }}\n",
        table = login.table.name
    )
}

/// One word for a POSIX shell.
fn quote(text: &str) -> String {
    format!("'{}'", text.replace('\'', r"'\''"))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn login(folder: PathBuf) -> Login {
        let table = Table { nft: vec!["true".into()], name: "t".into(), node: 1, peers: [].into() };
        let installed_agent = Some(std::env::current_exe().unwrap().display().to_string());
        let here = folder.parent().unwrap().to_owned();
        Login { command: vec!["env".into()], here, folder, installed_agent, table }
    }

    fn start_and_close(folder: PathBuf) -> io::Result<()> {
        let login = login(folder);
        let (mut connection, mut child) = Connection::open(&login, tempfile::tempfile()?)?;
        let started = connection.start_agent(&login, || {});
        if started.is_ok() {
            assert!(login.folder.is_dir());
            for path in [login.here.clone(), login.folder.join("..")] {
                assert!(connection.exchange(&Request::EmptyFolder(path), &[])?.0.error.is_some());
            }
        }
        assert_eq!(connection.close(), None);
        child.wait().and(started)
    }

    #[test]
    fn names_stay_text_and_only_the_runs_own_folder_is_deleted() {
        let top = tempfile::tempdir().unwrap();
        let existing = top.path().join("existing");
        fs::create_dir(&existing).unwrap();
        start_and_close(top.path().join("a 'b' $(touch c) `touch d`;\n\"*\" \\")).unwrap();
        start_and_close(existing.clone()).unwrap_err();
        let left = Vec::from_iter(fs::read_dir(top.path()).unwrap().map(|it| it.unwrap().path()));
        assert_eq!(left, [existing]);
    }

    #[test]
    fn a_port_belongs_to_one_agent_until_that_ends() {
        let top = tempfile::tempdir().unwrap();
        let [mut first, mut second] = ["first", "second"].map(|name| {
            let login = login(top.path().join(name));
            let mut opened = Connection::open(&login, tempfile::tempfile().unwrap()).unwrap();
            opened.0.start_agent(&login, || {}).unwrap();
            opened
        });
        // No node listens, as while it starts or is killed.
        let listener = std::net::TcpListener::bind("127.0.9.9:0").unwrap();
        let address = listener.local_addr().unwrap();
        // Unlike `drop`, this also closes the copy in a process that another test is starting.
        let descriptor = std::os::fd::AsRawFd::as_raw_fd(&listener);
        nix::sys::socket::shutdown(descriptor, nix::sys::socket::Shutdown::Both).unwrap();
        let is_taken = |connection: &mut Connection| {
            let claim = Request::Claim { addresses: vec![address], needs_locks: true };
            connection.exchange(&claim, &[]).unwrap().0.is_port_taken
        };
        assert!(!is_taken(&mut first.0) && is_taken(&mut second.0));
        first.0.close();
        assert!(!is_taken(&mut second.0));
        second.0.close();
        assert!(first.1.wait().unwrap().success() && second.1.wait().unwrap().success());
    }

    #[test]
    fn a_terminal_is_not_taken_for_another_version() {
        assert!(shows_terminal(&format!("{}\r", greeting())) && shows_terminal(TERMINAL));
        assert!(!shows_terminal("Welcome\r") && !shows_terminal(&greeting()));
    }
}
