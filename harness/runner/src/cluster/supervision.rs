//! Restarts a node automatically when it exits, as systemd or Kubernetes would.
//!
//! The supervisor is a shell in the node's process group. So it works in every phase of a run, and each fault
//! hits it together with the node: after a kill, the node stays down until the fault is healed.

use std::collections::BTreeMap;
use std::ffi::OsString;
use std::fs::{self, File};
use std::io::Write as _;
use std::os::unix::process::ExitStatusExt as _;
use std::path::Path;
use std::process::ExitStatus;
use std::time::{Duration, Instant};

use history::text::count;
use nemesis::NodeId;
use nemesis_net::Launch;

use super::{Cluster, POLL, RESTART};
use crate::cluster::addresses::Endpoints;

/// The file in a node's directory that records the exit code before each automatic restart, one per line.
const EXITS: &str = "supervised-exits";

/// How long a node must stay up after a failure to count as recovered.
const STABLE: Duration = Duration::from_secs(3);

/// The shell script that restarts a node in a loop. A stop signal reaches both the shell and the node. The
/// shell runs its trap only after the node has exited, and then exits too.
const SUPERVISOR: &str = r#"
exits=$1; shift
trap 'exit $?' HUP INT QUIT TERM USR1 USR2
while :; do "$@"; echo $? >>"$exits"; sleep 0.5; done"#;

/// Wraps `launch` in the supervisor script, which restarts the node whenever it exits.
pub(super) fn supervised(launch: Launch, endpoints: &Endpoints) -> Launch {
    let exits = endpoints.directory.join(EXITS);
    let mut arguments: Vec<OsString> = ["-c", SUPERVISOR, "supervisor"].map(OsString::from).into();
    arguments.extend([exits.into(), launch.program.into()]);
    arguments.extend(launch.arguments);
    Launch { program: "/bin/sh".into(), arguments, ..launch }
}

/// Appends an exit code to the `EXITS` file in a node's `directory`. Used for containers, which are restarted
/// without the shell script.
pub(super) fn record_exit(directory: &Path, status: ExitStatus) {
    let code = status.code().or(status.signal().map(|signal| 128 + signal)).unwrap_or_default();
    let file = File::options().append(true).create(true).open(directory.join(EXITS));
    // Ignore write errors. At worst, the report misses this restart.
    let _ = file.and_then(|mut file| writeln!(file, "{code}"));
}

impl Cluster {
    /// Waits for the automatically restarted nodes to stay up. Returns a message for each node that is still
    /// crashing at the timeout.
    pub(crate) async fn await_stable_nodes(&self) -> Vec<String> {
        let deadline = Instant::now() + RESTART;
        loop {
            let failing: Vec<_> =
                self.layout.supervised.iter().filter(|node| self.has_just_failed(**node)).collect();
            if failing.is_empty() || Instant::now() >= deadline {
                let describe = |node: &NodeId| {
                    format!("{node} keeps failing after its start; {}", self.last_words(*node))
                };
                return failing.into_iter().map(describe).collect();
            }
            tokio::time::sleep(POLL).await;
        }
    }

    /// Returns how often a supervised node has exited unexpectedly.
    pub(crate) fn supervised_exits(&self, node: NodeId) -> usize {
        self.exit_codes(node).map_or_default(|codes| codes.lines().count())
    }

    fn has_just_failed(&self, node: NodeId) -> bool {
        let exits = self.members[&node].endpoints.directory.join(EXITS);
        let age = fs::metadata(&exits)
            .and_then(|file| file.modified())
            .map(|time| time.elapsed().unwrap_or_default());
        let has_failed = fs::read_to_string(&exits).is_ok_and(|codes| codes.lines().last() != Some("0"));
        has_failed && age.is_ok_and(|age| age < STABLE)
    }

    /// Returns the exit codes before a node's automatic restarts, one per line.
    fn exit_codes(&self, node: NodeId) -> Option<String> {
        fs::read_to_string(self.members.get(&node)?.endpoints.directory.join(EXITS)).ok()
    }

    /// Counts the automatic restarts of each role that had any.
    pub(crate) fn restarts_by_role(&self) -> BTreeMap<String, u64> {
        let mut restarts = BTreeMap::new();
        for role in self.layout.roles.as_slice() {
            let exits: usize = role.nodes().iter().map(|node| self.supervised_exits(*node)).sum();
            if exits > 0 {
                restarts.insert(role.name().to_owned(), exits as u64);
            }
        }
        restarts
    }

    /// Returns a message for each node that was restarted automatically.
    pub(crate) fn supervised_restarts(&self) -> Vec<String> {
        let describe = |node| {
            let exits = self.exit_codes(node)?;
            let times = count(exits.lines().count(), "time");
            let code = exits.lines().last()?;
            Some(format!(
                "{node} was restarted {times} after it had ended, last with exit {code}; {}",
                self.last_words(node)
            ))
        };
        self.layout.supervised.iter().copied().filter_map(describe).collect()
    }
}
