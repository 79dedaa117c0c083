//! Test helpers that inspect the processes of a running harness through `/proc` and `ss`.

use std::collections::BTreeSet;
use std::path::Path;
use std::process::Command;
use std::time::{Duration, Instant};
use std::{fs, thread};

/// The timeout of [`becomes_true`], long enough that only a hang reaches it.
const DEADLINE: Duration = Duration::from_mins(1);

pub(super) fn becomes_true(what: impl Fn() -> bool) -> bool {
    let deadline = Instant::now() + DEADLINE;
    while !what() {
        if Instant::now() >= deadline {
            return false;
        }
        thread::sleep(Duration::from_millis(10));
    }
    true
}

/// Returns a process's state letter and its parent's PID, or `None` if the process doesn't exist.
fn process_state(pid: u32) -> Option<(char, u32)> {
    let stat = fs::read_to_string(format!("/proc/{pid}/stat")).ok()?;
    let mut fields = stat.rsplit(") ").next()?.split(' ');
    Some((fields.next()?.chars().next()?, fields.next()?.parse().ok()?))
}

/// True if the process exists and isn't a zombie.
pub(super) fn runs(pid: u32) -> bool {
    process_state(pid).is_some_and(|(state, _)| !matches!(state, 'Z' | 'X'))
}

pub(super) fn children(parent: u32) -> Vec<u32> {
    let names = fs::read_dir("/proc").unwrap().map(|entry| entry.unwrap().file_name());
    let pids = names.filter_map(|name| name.to_str()?.parse().ok());
    pids.filter(|pid| process_state(*pid).is_some_and(|(_, found)| found == parent)).collect()
}

/// Returns the PIDs of `ancestor` and all its descendants.
pub(super) fn process_tree(ancestor: u32) -> BTreeSet<u32> {
    let mut all = BTreeSet::new();
    let mut next = vec![ancestor];
    while let Some(pid) = next.pop() {
        all.insert(pid);
        next.extend(children(pid));
    }
    all
}

/// Waits until an op succeeds in this directory's latest run. Returns false if the harness exits first.
pub(super) fn await_clients(harness: u32, dir: &Path) -> bool {
    let history = dir.join("latest/history.jsonl");
    let has_begun = || fs::read_to_string(&history).is_ok_and(|history| history.contains("\"ok\""));
    becomes_true(|| has_begun() || !runs(harness)) && has_begun()
}

/// Returns the TCP and UDP addresses on which a process and its descendants listen. Empty if `ss` isn't
/// installed.
pub(super) fn listeners(ancestor: u32) -> Vec<String> {
    let owners: Vec<String> = process_tree(ancestor).iter().map(|pid| format!("pid={pid},")).collect();
    let mut ss = Command::new("ss");
    ss.args(["--no-header", "--listening", "--numeric", "--processes", "--tcp", "--udp"]);
    let Ok(output) = ss.output() else { return Vec::new() };
    let table = String::from_utf8_lossy(&output.stdout);
    let own = table.lines().filter(|line| owners.iter().any(|owner| line.contains(owner)));
    own.map(|line| line.split_whitespace().nth(4).unwrap().to_owned()).collect()
}
