//! Collects information about the machine and the server build, for a run's record.

use std::collections::BTreeMap;
use std::env;
use std::fs;
use std::io::{self, BufRead, BufReader, Read};
use std::path::{Path, PathBuf};

use whitewater_checker::Options;
use whitewater_checker::store::run_folder::{CheckedBy, Environment};

use whitewater_processes::Launch;

/// A larger file is assumed to be data, not a program.
const PROGRAM_BYTES_MAX: u64 = 1 << 30;

pub fn collect(folder: &Path, server_files: BTreeMap<PathBuf, String>) -> Environment {
    let kernel = fs::read_to_string("/proc/sys/kernel/osrelease").unwrap_or_default();
    let load = load_average();
    Environment {
        tool_version: env!("CARGO_PKG_VERSION").into(),
        tool_commit: crate::version::commit().into(),
        server_version: String::new(),
        server_digest: digest_of_all(&server_files),
        server_files,
        host: host(),
        system: format!("Linux {} {}", kernel.trim(), env::consts::ARCH),
        cores: cores(),
        memory_mib: memory_mib().unwrap_or_default(),
        file_system: file_system(folder).unwrap_or_default(),
        fault_tier: String::new(),
        ci: ci(),
        load_average: (load, load),
        pace_ns: None,
    }
}

pub fn host() -> String {
    nix::unistd::gethostname().unwrap_or_default().to_string_lossy().into_owned()
}

/// Records which build of the checker produced a verdict, and with which budget.
pub fn checker_info(options: &Options) -> CheckedBy {
    CheckedBy {
        tool_version: env!("CARGO_PKG_VERSION").into(),
        tool_commit: crate::version::commit().into(),
        budget_ms: u64::try_from(options.budget.as_millis()).unwrap_or(u64::MAX),
        memory_bytes: options.memory_bytes,
    }
}

/// Number of cores this process may use.
pub fn cores() -> u32 {
    std::thread::available_parallelism().map_or(1, |cores| cores.get() as u32)
}

pub fn load_average() -> f64 {
    let text = fs::read_to_string("/proc/loadavg").unwrap_or_default();
    text.split_whitespace().next().and_then(|load| load.parse().ok()).unwrap_or_default()
}

pub fn memory_mib() -> Option<u64> {
    let text = fs::read_to_string("/proc/meminfo").ok()?;
    let line = text.lines().find(|line| line.starts_with("MemTotal:"))?;
    let kib: u64 = line.split_whitespace().nth(1)?.parse().ok()?;
    Some(kib / 1024)
}

pub fn file_system(path: &Path) -> Option<String> {
    let path = path.canonicalize().ok()?;
    let mounts = fs::read_to_string("/proc/self/mountinfo").ok()?;
    file_system_in(&mounts, &path)
}

/// Finds the file system of `path` in mountinfo lines such as `36 35 98:0 / /mnt rw,noatime
/// shared:1 - ext4 /dev/root rw`.
fn file_system_in(mounts: &str, path: &Path) -> Option<String> {
    let mount = |line: &str| {
        let (left, right) = line.split_once(" - ")?;
        let mount_point = left.split_whitespace().nth(4)?.replace("\\040", " ");
        let kind = right.split_whitespace().next()?.to_owned();
        path.starts_with(&mount_point).then_some((mount_point.len(), kind))
    };
    // If a mount point appears twice, the last mount wins.
    mounts.lines().filter_map(mount).max_by_key(|(length, _)| *length).map(|(_, kind)| kind)
}

/// The files that identify a server build, with their digests: the executable, the second build
/// used by swap faults, and any file named on the command line, such as a script. Files inside the
/// run folder `run` are excluded.
pub fn server_files(
    launch: &Launch,
    other: Option<&Path>,
    run: &Path,
) -> BTreeMap<PathBuf, String> {
    let own_path = launch.environment.iter().find(|(name, _)| name == "PATH");
    let path = own_path.map(|(_, path)| path.clone()).or_else(|| env::var_os("PATH"));
    let program = which::which_in(&launch.program, path, "/");
    let program = program.unwrap_or_else(|_| launch.program.clone());
    let named = launch.arguments.iter().map(PathBuf::from);
    let named = named.filter(|path| path.is_absolute() && path.is_file() && !path.starts_with(run));
    let files = [program].into_iter().chain(other.map(Path::to_owned)).chain(named);
    files.filter_map(|path| Some((path.clone(), digest(&path)?))).collect()
}

/// Removes files that changed during the run from the build's identity. They are outputs, such as a
/// log named on the command line.
pub(crate) fn drop_changed_files(environment: &mut Environment) {
    environment.server_files.retain(|file, then| digest(file).as_ref() == Some(then));
    environment.server_digest = digest_of_all(&environment.server_files);
}

/// The digest of a build: that of its only file, or a digest of all the file digests.
pub fn digest_of_all(files: &BTreeMap<PathBuf, String>) -> String {
    match files.values().collect::<Vec<_>>().as_slice() {
        [] => String::new(),
        [digest] => (*digest).clone(),
        _ => digest_of(files.values().flat_map(|it| it.bytes()).collect()),
    }
}

/// The digest of a file's content. Returns `None` if the file is unreadable or too large to be a
/// program.
pub fn digest(file: &Path) -> Option<String> {
    let bytes = fs::metadata(file).ok()?.len();
    (bytes <= PROGRAM_BYTES_MAX).then(|| digest_of_stream(fs::File::open(file).ok()?).ok())?
}

/// Every run does this, and a development build has over 100 MB. A small buffer stays in the cache.
fn digest_of_stream(source: impl Read) -> io::Result<String> {
    let mut source = BufReader::with_capacity(1 << 17, source);
    let (mut hasher, mut length) = (crc32fast::Hasher::new(), 0);
    while let part @ [_, ..] = source.fill_buf()? {
        let count = part.len();
        hasher.update(part);
        source.consume(count);
        length += count;
    }
    Ok(digest_text(length, hasher.finalize()))
}

pub fn digest_of(bytes: Vec<u8>) -> String {
    digest_text(bytes.len(), crc32fast::hash(&bytes))
}

/// Enough bits to notice another value. A whole digest would confirm a guessed password.
pub(crate) fn fingerprint(value: &str) -> u16 {
    crc32fast::hash(value.as_bytes()) as u16
}

fn digest_text(length: usize, checksum: u32) -> String {
    format!("{length:08x}{checksum:08x}")
}

/// The name of the CI system and a link to the job, if running in CI.
fn ci() -> Option<String> {
    let var = |name| env::var(name).ok();
    if var("GITHUB_ACTIONS").is_some() {
        let (server, repository) = (var("GITHUB_SERVER_URL")?, var("GITHUB_REPOSITORY")?);
        let run = var("GITHUB_RUN_ID")?;
        return Some(format!("GitHub Actions {server}/{repository}/actions/runs/{run}"));
    }
    if var("GITLAB_CI").is_some() {
        return Some(format!("GitLab CI {}", var("CI_JOB_URL").unwrap_or_default()));
    }
    if var("BUILDKITE").is_some() {
        return Some(format!("Buildkite {}", var("BUILDKITE_BUILD_URL").unwrap_or_default()));
    }
    var("CI").map(|_| "unknown CI system".into())
}

#[cfg(test)]
mod tests {
    use whitewater_processes::OWN_PROGRAM;

    use super::*;

    #[test]
    fn the_innermost_mount_determines_the_file_system() {
        let mounts = "22 1 8:1 / / rw - ext4 /dev/a rw\n\
                      30 22 0:5 / /tmp rw - tmpfs tmpfs rw\n\
                      31 30 0:6 / /tmp/a\\040b rw shared:1 - xfs /dev/b rw\n";
        let of = |path: &str| file_system_in(mounts, Path::new(path)).unwrap();
        assert_eq!(of("/home/x"), "ext4");
        assert_eq!(of("/tmp/x"), "tmpfs");
        assert_eq!(of("/tmp/a b/c"), "xfs");
    }

    #[test]
    fn this_machine_can_be_described() {
        let launch = Launch { program: OWN_PROGRAM.into(), ..Launch::default() };
        let environment = collect(Path::new("."), server_files(&launch, None, Path::new("/x")));
        assert!(environment.system.starts_with("Linux "), "{environment:?}");
        assert!(environment.cores >= 1 && environment.memory_mib > 0, "{environment:?}");
        assert_eq!(environment.server_digest.len(), 16, "{environment:?}");
    }

    #[test]
    fn a_build_includes_scripts_but_not_outputs_of_the_run() {
        let folder = tempfile::tempdir().unwrap();
        let [server, made] = ["server.py", "run/made.conf"].map(|name| folder.path().join(name));
        fs::create_dir(folder.path().join("run")).unwrap();
        let digest_with = |text: &str| {
            [&server, &made].iter().for_each(|path| fs::write(path, text).unwrap());
            let arguments = vec![server.clone().into(), made.clone().into(), "--port=7".into()];
            let launch = Launch { program: "sh".into(), arguments, ..Launch::default() };
            let files = server_files(&launch, None, &folder.path().join("run"));
            assert_eq!(files.len(), 2, "{files:?}");
            assert!(files.contains_key(&server) && !files.contains_key(&made));
            collect(folder.path(), files).server_digest
        };
        assert_eq!(digest_with("one"), digest_with("one"));
        assert_ne!(digest_with("one"), digest_with("two"));
        let launch = Launch { program: server.clone(), ..Launch::default() };
        let files = server_files(&launch, Some(&made), Path::new("/x"));
        let mut environment = collect(folder.path(), files);
        fs::write(&made, "more").unwrap();
        drop_changed_files(&mut environment);
        assert_eq!(environment.server_files.into_keys().collect::<Vec<_>>(), [server]);
    }
}
