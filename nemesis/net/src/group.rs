//! The processes that belong to a node, read from `/proc`.
//!
//! Each node leads a process group. Its descendants can leave that group, as the children of `postgres` do,
//! so this module also follows parent IDs.

use std::fs;
use std::path::Path;

/// A running process.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) struct Running {
    pub(crate) pid: u32,
    parent: u32,
    pub(crate) group: u32,
}

/// Returns the running members of the process group that `leader` leads, and their descendants. Excludes the
/// leader itself.
pub(crate) fn followers(proc: &Path, leader: u32) -> Vec<Running> {
    let Ok(all) = fs::read_dir(proc) else { return Vec::new() };
    let numbers = all.filter_map(|entry| entry.ok()?.file_name().to_str()?.parse().ok());
    let mut others: Vec<Running> =
        numbers.filter(|&pid| pid != leader).filter_map(|pid| running(proc, pid)).collect();
    let mut found = Vec::new();
    loop {
        let belongs = |other: &mut Running| {
            other.group == leader
                || other.parent == leader
                || found.iter().any(|one: &Running| one.pid == other.parent)
        };
        let more: Vec<Running> = others.extract_if(.., belongs).collect();
        if more.is_empty() {
            return found;
        }
        found.extend(more);
    }
}

/// Returns the running children of a process without scanning all of `/proc`. The list may be incomplete
/// while the process runs, and some kernels don't provide it.
pub(crate) fn children(proc: &Path, pid: u32) -> Vec<Running> {
    let mut found = Vec::new();
    for thread in fs::read_dir(proc.join(format!("{pid}/task"))).into_iter().flatten().flatten() {
        let list = fs::read_to_string(thread.path().join("children")).unwrap_or_default();
        found.extend(list.split_whitespace().filter_map(|child| running(proc, child.parse().ok()?)));
    }
    found
}

/// Reads a process's parent and group. Returns `None` if it has exited.
fn running(proc: &Path, pid: u32) -> Option<Running> {
    let stat = fs::read_to_string(proc.join(pid.to_string()).join("stat")).ok()?;
    // Skip past the last `) `, because the parenthesized program name before it may contain any character.
    let mut fields = stat.rsplit_once(") ")?.1.split(' ');
    let state = fields.next()?;
    let parent = fields.next()?.parse().ok()?;
    let group = fields.next()?.parse().ok()?;
    (!["Z", "X"].contains(&state)).then_some(Running { pid, parent, group })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn followers_are_the_group_and_all_descendants() {
        let proc = tempfile::tempdir().unwrap();
        for (pid, stat) in [
            (11, "11 (start.sh) S 1 11 11 0"),
            (12, "12 (a ) S 9 9 9) R 11 11 11 0"),
            (13, "13 (ended) Z 11 11 11 0"),
            (14, "14 (daemon) S 1 14 14 0"),
            (15, "15 (backend) S 12 15 15 0"),
            (16, "16 (worker) S 15 16 16 0"),
        ] {
            fs::create_dir(proc.path().join(pid.to_string())).unwrap();
            fs::write(proc.path().join(format!("{pid}/stat")), stat).unwrap();
        }
        let mut found: Vec<(u32, u32)> =
            followers(proc.path(), 11).into_iter().map(|one| (one.pid, one.group)).collect();
        found.sort_unstable();
        assert_eq!(found, [(12, 11), (15, 15), (16, 16)]);
    }
}
