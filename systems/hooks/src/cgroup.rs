//! Reads the memory limits of this process's cgroups, in version 1 or 2 of the kernel's interface.
//!
//! Servers size their caches by these limits, and the harness ends a run before it exceeds them.

use std::fs::read_to_string;
use std::path::{Path, PathBuf};

/// A cgroup that may limit the memory of this process. All amounts are in bytes.
#[derive(Debug)]
pub struct MemoryCgroup {
    directory: PathBuf,
    files: &'static Files,
}

/// The names that differ between the two versions.
#[derive(Debug)]
struct Files {
    limit: &'static str,
    usage: &'static str,
    /// The keys in `memory.stat` that add up to the page cache.
    page_cache: [&'static str; 2],
}

const VERSION_1: Files = Files {
    limit: "memory.limit_in_bytes",
    usage: "memory.usage_in_bytes",
    page_cache: ["total_active_file", "total_inactive_file"],
};
const VERSION_2: Files =
    Files { limit: "memory.max", usage: "memory.current", page_cache: ["active_file", "inactive_file"] };

/// Returns this process's cgroups and their ancestors. `root` contains the directories `proc` and `sys`.
pub fn memory_cgroups(root: &Path) -> Vec<MemoryCgroup> {
    let mut cgroups = Vec::new();
    // A line looks like `0::/system.slice` in version 2, and like `4:memory:/system.slice` in version 1.
    for line in read_to_string(root.join("proc/self/cgroup")).unwrap_or_default().lines() {
        let [_, controller, group] = line.splitn(3, ':').collect::<Vec<_>>()[..] else { continue };
        let files = match controller {
            "" => &VERSION_2,
            "memory" => &VERSION_1,
            _ => continue,
        };
        let mount = root.join("sys/fs/cgroup").join(controller);
        for ancestor in Path::new(group.trim_start_matches('/')).ancestors() {
            cgroups.push(MemoryCgroup { directory: mount.join(ancestor), files });
        }
    }
    cgroups
}

impl MemoryCgroup {
    /// Returns the limit at which the kernel kills a process, or `None` if there is no limit.
    pub fn limit(&self) -> Option<u64> {
        self.number(self.files.limit)
    }

    /// Returns the memory that is left before the kernel throttles or kills a process, or `None` if there is
    /// no limit. The page cache counts as free, because the kernel frees it on demand.
    pub fn available(&self) -> Option<u64> {
        let limit = self.limit().into_iter().chain(self.number("memory.high")).min()?;
        let used = self.number(self.files.usage)?.saturating_sub(self.page_cache());
        Some(limit.saturating_sub(used))
    }

    fn page_cache(&self) -> u64 {
        let statistics = read_to_string(self.directory.join("memory.stat")).unwrap_or_default();
        let entries = statistics.lines().filter_map(|line| line.split_once(' '));
        let cached = entries.filter(|(key, _)| self.files.page_cache.contains(key));
        cached.filter_map(|(_, bytes)| bytes.parse::<u64>().ok()).sum()
    }

    /// Reads a file that holds one number. Returns `None` if the file is missing or holds `max`.
    fn number(&self, name: &str) -> Option<u64> {
        read_to_string(self.directory.join(name)).ok()?.trim().parse().ok()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn limits_of_ancestors_apply() {
        let root = tempfile::tempdir().unwrap();
        let write = |path: &str, text: &str| {
            let path = root.path().join(path);
            std::fs::create_dir_all(path.parent().unwrap()).unwrap();
            std::fs::write(path, text).unwrap();
        };
        write("sys/fs/cgroup/a/memory.max", "5000\n");
        write("sys/fs/cgroup/a/b/memory.max", "max\n");
        write("sys/fs/cgroup/memory/c/memory.limit_in_bytes", "7000\n");
        for (line, expected) in
            [("0::/a/b", Some(5000)), ("4:memory:/c", Some(7000)), ("3:cpu:/c", None), ("0::/", None)]
        {
            write("proc/self/cgroup", line);
            let lowest = memory_cgroups(root.path()).iter().filter_map(MemoryCgroup::limit).min();
            assert_eq!(lowest, expected, "{line}");
        }
    }
}
