//! Mounts the file system in a private mount namespace. Other processes on the machine do not see
//! the mounts, and they disappear with the last process in the namespace.

use std::ffi::OsStr;
use std::fs::File;
use std::io;
use std::os::fd::{AsFd, AsRawFd, OwnedFd};
use std::os::unix::net::UnixStream;
use std::path::{Path, PathBuf};

use nix::mount::{MsFlags, mount};
use nix::sched::{CloneFlags, setns, unshare};
use nix::unistd::{getgid, getuid};
use whitewater_processes::enter_user_namespace;
use whitewater_redirect::{receive_descriptor, send_descriptor};

const DEVICE: &str = "/dev/fuse";

/// Returns a function that prefixes an error with the step that failed.
fn context<E: Into<io::Error>>(step: impl AsRef<str>) -> impl FnOnce(E) -> io::Error {
    move |error| {
        let error = error.into();
        io::Error::new(error.kind(), format!("{}: {error}", step.as_ref()))
    }
}

/// Moves this process into new namespaces and mounts a FUSE file system over each folder. Then
/// sends file descriptors over `socket`: the FUSE device of each folder, followed by the namespaces
/// in the order in which they have to be entered. The process must be single-threaded.
///
/// # Errors
/// Fails with a readable message if the user is not allowed to do this on this machine.
pub fn mount_over(folders: &[PathBuf], socket: impl AsFd) -> io::Result<()> {
    let mut namespaces = vec!["mnt"];
    let (user, group) = (getuid(), getgid());
    if unshare(CloneFlags::CLONE_NEWNS).is_err() {
        enter_user_namespace(CloneFlags::CLONE_NEWNS)
            .map_err(context("create a user namespace, which is needed to mount without root"))?;
        namespaces.insert(0, "user");
    }
    let nothing = None::<&str>;
    mount(nothing, "/", nothing, MsFlags::MS_REC | MsFlags::MS_PRIVATE, nothing)
        .map_err(context("make the mount namespace private"))?;
    for folder in folders {
        let device =
            File::options().read(true).write(true).open(DEVICE).map_err(context(DEVICE))?;
        let options = format!(
            "fd={},rootmode=40000,user_id={user},group_id={group},default_permissions,allow_other",
            device.as_raw_fd()
        );
        let flags = MsFlags::MS_NOSUID | MsFlags::MS_NODEV;
        mount(Some("whitewater"), folder, Some("fuse"), flags, Some(options.as_str()))
            .map_err(context(format!("mount over {}", folder.display())))?;
        send_descriptor(socket.as_fd(), device.as_fd())?;
    }
    for name in namespaces {
        let namespace = File::open(format!("/proc/thread-self/ns/{name}"))?;
        send_descriptor(socket.as_fd(), namespace.as_fd())?;
    }
    Ok(())
}

/// Enters the namespaces in order, and keeps the working directory.
///
/// # Errors
/// Fails if a namespace no longer exists or this process is not allowed to enter it.
pub fn enter<P: AsRef<OsStr>>(namespaces: &[P]) -> io::Result<()> {
    let folder = std::env::current_dir()?;
    // Open all of them first: from inside a user namespace, the runner's /proc/PID/fd is off limits.
    let paths = namespaces.iter().map(|path| Path::new(path.as_ref()));
    let open = |path: &Path| File::open(path).map_err(context(path.to_string_lossy()));
    let files = paths.clone().map(open).collect::<io::Result<Vec<_>>>()?;
    for (path, namespace) in paths.zip(files) {
        setns(namespace, CloneFlags::empty()).map_err(context(path.to_string_lossy()))?;
    }
    std::env::set_current_dir(folder)
}

/// Receives the FUSE devices and the namespaces from [`mount_over`]. Returns `None` if it failed
/// before sending them.
pub(crate) fn receive_mounts(
    socket: &UnixStream,
    folders: usize,
) -> io::Result<Option<(Vec<OwnedFd>, Vec<OwnedFd>)>> {
    let mut devices = Vec::new();
    while let Some(descriptor) = receive_descriptor(socket)? {
        devices.push(descriptor);
    }
    let is_complete = devices.len() > folders;
    Ok(is_complete.then(|| {
        let namespaces = devices.split_off(folders);
        (devices, namespaces)
    }))
}
