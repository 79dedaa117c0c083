//! Measures how much memory the harness uses, and how much more it can get.

use std::fmt;
use std::fs::read_to_string;
use std::path::Path;

use hooks::cgroup::{MemoryCgroup, memory_cgroups};

/// The source of a memory limit.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum Limit {
    Machine,
    Cgroup,
    AddressSpace,
    DataSize,
}

impl fmt::Display for Limit {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Limit::Machine => "on this machine",
            Limit::Cgroup => "under the cgroup's limit",
            Limit::AddressSpace => "under `ulimit -v`",
            Limit::DataSize => "under `ulimit -d`",
        })
    }
}

/// This process's used and available memory in bytes, and the limit that determines the available amount.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) struct Memory {
    pub(super) used: u64,
    pub(super) available: u64,
    pub(super) limit: Limit,
}

impl Memory {
    /// Reads the memory usage and limits from the `proc` and `sys` directories under `root`. Returns `None`
    /// if the kernel doesn't report them.
    pub(super) fn read(root: &Path) -> Option<Memory> {
        let read = |name: &str| read_to_string(root.join("proc").join(name)).unwrap_or_default();
        let status = read("self/status");
        let used = kibibytes(&status, "RssAnon:").or_else(|| kibibytes(&status, "VmRSS:"))?;

        // Assume that at least half of an rlimit is usable, even if it all seems to be taken. Allocators
        // reserve far more address space than they use, and fill those reservations first.
        let limits = read("self/limits");
        let under_rlimit = |name: &str, counter: &str| {
            let limit = number(&limits, name)?;
            let unreserved = limit.saturating_sub(kibibytes(&status, counter)?);
            Some(unreserved.max((limit / 2).saturating_sub(used)))
        };
        let candidates = [
            (kibibytes(&read("meminfo"), "MemAvailable:"), Limit::Machine),
            (memory_cgroups(root).iter().filter_map(MemoryCgroup::available).min(), Limit::Cgroup),
            (under_rlimit("Max address space", "VmSize:"), Limit::AddressSpace),
            (under_rlimit("Max data size", "VmData:"), Limit::DataSize),
        ];
        let known = candidates
            .into_iter()
            .filter_map(|(available, limit)| Some(Memory { used, available: available?, limit }));
        known.min_by_key(|memory| memory.available)
    }
}

/// Parses the number after `name` at the start of a line. Returns `None` for `unlimited`.
fn number(text: &str, name: &str) -> Option<u64> {
    text.lines().find_map(|line| line.strip_prefix(name))?.split_whitespace().next()?.parse().ok()
}

/// Converts a line such as `VmSize:  1234 kB` to bytes.
fn kibibytes(text: &str, name: &str) -> Option<u64> {
    Some(number(text, name)? << 10)
}

#[cfg(test)]
mod tests {
    use std::fs;

    use super::*;

    #[test]
    fn tightest_limit_decides() {
        let root = tempfile::tempdir().unwrap();
        let after_writing = |files: &[(&str, &str)]| {
            for (name, content) in files {
                let path = root.path().join(name);
                fs::create_dir_all(path.parent().unwrap()).unwrap();
                fs::write(path, content).unwrap();
            }
            Memory::read(root.path()).map(|memory| (memory.available, memory.limit))
        };
        assert_eq!(after_writing(&[]), None);

        let machine = [
            ("proc/self/status", "VmSize:\t 900 kB\nRssAnon:\t 10 kB\nVmData:\t 100 kB\n"),
            ("proc/meminfo", "MemTotal: 9000 kB\nMemAvailable: 1000 kB\n"),
            ("proc/self/limits", "Max data size  unlimited  unlimited  bytes\n"),
        ];
        assert_eq!(after_writing(&machine), Some((1_024_000, Limit::Machine)));
        let limits = [("proc/self/limits", "Max data size  1000000  unlimited  bytes\n")];
        assert_eq!(after_writing(&limits), Some((897_600, Limit::DataSize)));
        let limits = [("proc/self/limits", "Max address space  1000000  2000000  bytes\n")];
        assert_eq!(after_writing(&limits), Some((489_760, Limit::AddressSpace)));

        let version_2 = [
            ("proc/self/cgroup", "0::/outer/inner\n"),
            ("sys/fs/cgroup/outer/inner/memory.max", "max\n"),
            ("sys/fs/cgroup/outer/memory.max", "9000\n"),
            ("sys/fs/cgroup/outer/memory.current", "8000\n"),
            ("sys/fs/cgroup/outer/memory.stat", "anon 3000\ninactive_file 4000\nactive_file 1000\n"),
        ];
        assert_eq!(after_writing(&version_2), Some((6000, Limit::Cgroup)));
        let version_1 = [
            ("proc/self/cgroup", "5:cpu:/job\n4:memory:/job\n"),
            ("sys/fs/cgroup/memory/job/memory.limit_in_bytes", "7000\n"),
            ("sys/fs/cgroup/memory/job/memory.usage_in_bytes", "6000\n"),
            ("sys/fs/cgroup/memory/job/memory.stat", "inactive_file 1\ntotal_inactive_file 500\n"),
        ];
        assert_eq!(after_writing(&version_1), Some((1500, Limit::Cgroup)));
    }
}
