//! How much more memory this process can allocate before the operating system stops it.
//!
//! Exceeding an rlimit aborts the process, and exceeding a cgroup limit or the machine's memory gets
//! it killed. Reading and searching must stop before that. The limits are read
//! from `/proc` and `/sys/fs/cgroup`, so none are found on other systems.

use std::path::{Path, PathBuf};

/// Reads a file, or returns `None` if it does not exist. Tests replace the file system with it.
type Read<'a> = dyn Fn(&Path) -> Option<String> + 'a;

/// A limit that the operating system sets.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Limit {
    AddressSpace,
    Data,
    Cgroup,
    Machine,
}

impl Limit {
    pub(crate) fn is_rlimit(self) -> bool {
        matches!(self, Limit::AddressSpace | Limit::Data)
    }

    pub(crate) fn name(self) -> &'static str {
        match self {
            Limit::AddressSpace => "the limit on the address space (ulimit -v)",
            Limit::Data => "the limit on the data size (ulimit -d)",
            Limit::Cgroup => "the memory limit of the cgroup",
            Limit::Machine => "the free memory of this machine",
        }
    }
}

/// The files of a cgroup's memory controller.
struct Controller {
    root: &'static str,
    limit: &'static str,
    usage: &'static str,
    /// The line of `memory.stat` for the page cache that the kernel would reclaim first.
    reclaimable: &'static str,
}

const CGROUP_V1: Controller = Controller {
    root: "/sys/fs/cgroup/memory",
    limit: "memory.limit_in_bytes",
    usage: "memory.usage_in_bytes",
    reclaimable: "total_inactive_file ",
};

const CGROUP_V2: Controller = Controller {
    root: "/sys/fs/cgroup",
    limit: "memory.max",
    usage: "memory.current",
    reclaimable: "inactive_file ",
};

/// Returns the bytes left under the tightest limit, or `None` if no limit is known.
pub(crate) fn bytes() -> Option<u64> {
    limits().into_iter().map(|(_, left)| left).min()
}

/// Returns the bytes left under each limit that is known.
pub(crate) fn limits() -> Vec<(Limit, u64)> {
    limits_in(&|path| std::fs::read_to_string(path).ok())
}

fn limits_in(read: &Read<'_>) -> Vec<(Limit, u64)> {
    let field = |file: &str, name: &str| number_after(&read(Path::new(file))?, name);
    let rlimit = |limit: &str, usage: &str| {
        let used = 1024 * field("/proc/self/status", usage)?;
        Some(field("/proc/self/limits", limit)?.saturating_sub(used))
    };
    let cgroups = read(Path::new("/proc/self/cgroup")).unwrap_or_default();
    let limits = [
        (Limit::AddressSpace, rlimit("Max address space", "VmSize:")),
        (Limit::Data, rlimit("Max data size", "VmData:")),
        (Limit::Cgroup, cgroups.lines().filter_map(|line| cgroup(line, read)).min()),
        (Limit::Machine, field("/proc/meminfo", "MemAvailable:").map(|kib| 1024 * kib)),
    ];
    limits.into_iter().filter_map(|(limit, left)| Some((limit, left?))).collect()
}

/// Returns the bytes left in the cgroup that a line of `/proc/self/cgroup` names, and in its
/// ancestors. Inside a container only the root may exist, and it then holds the container's limit.
fn cgroup(line: &str, read: &Read<'_>) -> Option<u64> {
    let (controllers, path) = line.split_once(':')?.1.split_once(':')?;
    let controller = match controllers {
        "" => CGROUP_V2,
        _ if controllers.split(',').any(|name| name == "memory") => CGROUP_V1,
        _ => return None,
    };
    let left = |group: &Path| {
        let folder = PathBuf::from(controller.root).join(group);
        let field = |file: &str, name: &str| number_after(&read(&folder.join(file))?, name);
        let reclaimable = field("memory.stat", controller.reclaimable).unwrap_or(0);
        let used = field(controller.usage, "")?.saturating_sub(reclaimable);
        Some(field(controller.limit, "")?.saturating_sub(used))
    };
    Path::new(path.trim_start_matches('/')).ancestors().filter_map(left).min()
}

/// Parses the first word after `name` at the start of a line. Returns `None` for words such as
/// `unlimited` and `max`.
fn number_after(text: &str, name: &str) -> Option<u64> {
    text.lines().find_map(|line| line.strip_prefix(name))?.split_whitespace().next()?.parse().ok()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn headroom(files: &[(&str, &str)]) -> Option<u64> {
        let limits = limits_in(&|path| {
            files.iter().find(|(name, _)| Path::new(name) == path).map(|file| file.1.to_owned())
        });
        limits.into_iter().map(|(_, left)| left).min()
    }

    #[test]
    fn an_rlimit_counts_the_memory_already_mapped() {
        let status = ("/proc/self/status", "VmSize:\t  4 kB\nVmData:\t  1 kB\n");
        let limits =
            "Max data size  unlimited  unlimited  bytes\nMax address space  5000  9000  bytes";
        assert_eq!(headroom(&[status, ("/proc/self/limits", limits)]), Some(904));
        let limits = "Max data size  1100  unlimited  bytes\nMax address space  5000  9000  bytes";
        assert_eq!(headroom(&[status, ("/proc/self/limits", limits)]), Some(76));
        assert_eq!(headroom(&[status]), None);
    }

    #[test]
    fn the_tightest_ancestor_of_a_cgroup_applies_and_its_page_cache_is_free() {
        let files = [
            ("/proc/meminfo", "MemAvailable:  1000 kB\n"),
            ("/proc/self/cgroup", "0::/ci/job\n"),
            ("/sys/fs/cgroup/ci/job/memory.max", "max\n"),
            ("/sys/fs/cgroup/ci/job/memory.current", "10\n"),
            ("/sys/fs/cgroup/ci/memory.max", "1000\n"),
            ("/sys/fs/cgroup/ci/memory.current", "900\n"),
            ("/sys/fs/cgroup/ci/memory.stat", "active_file 7\ninactive_file 300\n"),
        ];
        assert_eq!(headroom(&files), Some(400));
        assert_eq!(headroom(&files[..4]), Some(1_024_000));
    }

    #[test]
    fn a_container_sees_its_version_1_cgroup_at_the_root() {
        let files = [
            ("/proc/self/cgroup", "5:cpu,cpuacct:/docker/1f\n4:memory:/docker/1f\n"),
            ("/sys/fs/cgroup/memory/memory.limit_in_bytes", "1000\n"),
            ("/sys/fs/cgroup/memory/memory.usage_in_bytes", "250\n"),
        ];
        assert_eq!(headroom(&files), Some(750));
    }
}
