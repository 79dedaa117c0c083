//! Starts a node again when it ends by itself, as systemd or Kubernetes would.
//!
//! The supervisor is a shell in the node's process group. So it works in every phase of a run, and each fault
//! hits it together with the node: after a kill, the node stays down until the fault is healed.

use std::ffi::OsString;
use std::fs::{self, File};
use std::io::Write as _;
use std::os::unix::process::ExitStatusExt as _;
use std::path::Path;
use std::process::ExitStatus;
use std::time::{Duration, Instant};

use engine::words::count;
use nemesis::NodeId;
use nemesis_net::Launch;

use super::{Cluster, POLL, RESTART};
use crate::cluster::addresses::Endpoints;

/// The file in a node's folder that has a line with the exit code for each restart.
const EXITS: &str = "supervised-exits";

/// A node that has failed counts as recovered when it has stayed up for so long.
const STABLE: Duration = Duration::from_secs(3);

/// A signal reaches the whole group. The shell handles it only when the node has ended, and then ends, too.
const SUPERVISOR: &str = r#"
exits=$1; shift
trap 'exit $?' HUP INT QUIT TERM USR1 USR2
while :; do "$@"; echo $? >>"$exits"; sleep 0.5; done"#;

/// How to start this node under a supervisor.
pub(super) fn supervised(launch: Launch, endpoints: &Endpoints) -> Launch {
    let exits = endpoints.folder.join(EXITS);
    let mut arguments: Vec<OsString> = ["-c", SUPERVISOR, "supervisor"].map(OsString::from).into();
    arguments.extend([exits.into(), launch.program.into()]);
    arguments.extend(launch.arguments);
    Launch { program: "/bin/sh".into(), arguments, ..launch }
}

/// Records an exit before a restart, for a supervisor other than the shell. `directory` belongs to the node.
pub(super) fn record_exit(directory: &Path, status: ExitStatus) {
    let code = status.code().or(status.signal().map(|signal| 128 + signal)).unwrap_or_default();
    let file = File::options().append(true).create(true).open(directory.join(EXITS));
    // The record only adds a note to the report.
    let _ = file.and_then(|mut file| writeln!(file, "{code}"));
}

impl Cluster {
    /// Waits until each supervised node stays up. Returns a sentence for each that keeps failing.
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

    fn has_just_failed(&self, node: NodeId) -> bool {
        let exits = self.members[&node].endpoints.folder.join(EXITS);
        let age = fs::metadata(&exits)
            .and_then(|file| file.modified())
            .map(|time| time.elapsed().unwrap_or_default());
        let has_failed = fs::read_to_string(&exits).is_ok_and(|codes| codes.lines().last() != Some("0"));
        has_failed && age.is_ok_and(|age| age < STABLE)
    }

    /// A sentence for each node that its supervisor has started again.
    pub(crate) fn supervised_restarts(&self) -> Vec<String> {
        let describe = |node| {
            let exits = fs::read_to_string(self.members.get(&node)?.endpoints.folder.join(EXITS)).ok()?;
            let times = count(exits.lines().count() as u64, "time");
            let code = exits.lines().last()?;
            Some(format!(
                "{node} was restarted {times} after it had ended, last with exit {code}; {}",
                self.last_words(node)
            ))
        };
        self.layout.supervised.iter().copied().filter_map(describe).collect()
    }
}
