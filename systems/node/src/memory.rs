//! How much memory this process may use.

use std::fs::read_to_string;
use std::path::Path;

use nix::sys::resource::{Resource, getrlimit};

/// Returns the memory available to this process, in bytes. This is the minimum of the machine's RAM, the
/// cgroup limit, and half of the address space limit (`ulimit -v`). Only half counts because much address
/// space is reserved but never used.
pub fn memory() -> u64 {
    let machine = read_to_string("/proc/meminfo").ok().and_then(|text| total(&text));
    let address_space = getrlimit(Resource::RLIMIT_AS).ok().map(|(soft, _)| soft / 2);
    let groups = read_to_string("/proc/self/cgroup").unwrap_or_default();
    let group = groups.lines().filter_map(|line| limit(line, Path::new("/sys/fs/cgroup"))).min();
    [machine, address_space, group].into_iter().flatten().min().unwrap_or(u64::MAX)
}

/// Parses the machine's total RAM, in bytes, from the contents of `/proc/meminfo`.
fn total(meminfo: &str) -> Option<u64> {
    let kibibytes = meminfo.lines().find_map(|line| line.strip_prefix("MemTotal:")?.strip_suffix("kB"));
    kibibytes?.trim().parse::<u64>().ok().map(|kibibytes| kibibytes << 10)
}

/// Returns the lowest memory limit of a cgroup and its ancestors. `line` comes from `/proc/self/cgroup`, for
/// example `0::/system.slice` (v2) or `4:memory:/system.slice` (v1).
fn limit(line: &str, root: &Path) -> Option<u64> {
    let mut parts = line.splitn(3, ':').skip(1);
    let (directory, file) = match parts.next()? {
        "" => (root.to_owned(), "memory.max"),
        "memory" => (root.join("memory"), "memory.limit_in_bytes"),
        _ => return None,
    };
    let group = Path::new(parts.next()?.trim_start_matches('/'));
    // An unlimited v2 cgroup contains `max`, which doesn't parse and is skipped.
    let limit = |group: &Path| read_to_string(directory.join(group).join(file)).ok()?.trim().parse().ok();
    group.ancestors().filter_map(limit).min()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn memory_of_the_machine_is_read() {
        assert_eq!(total("MemTotal:       24576000 kB\nMemFree: 1 kB"), Some(24_576_000 << 10));
    }

    #[test]
    fn lowest_cgroup_limit_applies() {
        let root = tempfile::tempdir().unwrap();
        let write = |path: &str, text: &str| {
            let path = root.path().join(path);
            std::fs::create_dir_all(path.parent().unwrap()).unwrap();
            std::fs::write(path, text).unwrap();
        };
        write("a/memory.max", "5000\n");
        write("a/b/memory.max", "max\n");
        write("memory/c/memory.limit_in_bytes", "7000\n");
        for (line, expected) in
            [("0::/a/b", Some(5000)), ("4:memory:/c", Some(7000)), ("3:cpu:/c", None), ("0::/", None)]
        {
            assert_eq!(limit(line, root.path()), expected, "{line}");
        }
    }
}
