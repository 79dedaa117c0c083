//! How much memory this process may use.

use std::fs::read_to_string;
use std::path::Path;

use hooks::cgroup::{MemoryCgroup, memory_cgroups};
use nix::sys::resource::{Resource, getrlimit};

/// Returns the memory available to this process, in bytes. This is the minimum of the machine's RAM, the
/// cgroup limit, and half of the address space limit (`ulimit -v`). Only half counts because much address
/// space is reserved but never used.
pub fn memory() -> u64 {
    let machine = read_to_string("/proc/meminfo").ok().and_then(|text| total(&text));
    let address_space = getrlimit(Resource::RLIMIT_AS).ok().map(|(soft, _)| soft / 2);
    let group = memory_cgroups(Path::new("/")).iter().filter_map(MemoryCgroup::limit).min();
    [machine, address_space, group].into_iter().flatten().min().unwrap_or(u64::MAX)
}

/// Parses the machine's total RAM, in bytes, from the contents of `/proc/meminfo`.
fn total(meminfo: &str) -> Option<u64> {
    let kibibytes = meminfo.lines().find_map(|line| line.strip_prefix("MemTotal:")?.strip_suffix("kB"));
    kibibytes?.trim().parse::<u64>().ok().map(|kibibytes| kibibytes << 10)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn memory_of_the_machine_is_read() {
        assert_eq!(total("MemTotal:       24576000 kB\nMemFree: 1 kB"), Some(24_576_000 << 10));
    }
}
