//! The settings of a run that a [`Plan`] has no field for.

use std::collections::BTreeMap;
use std::path::PathBuf;

use history::Key;
use nemesis::{FaultEntry, Faults};
use serde::{Deserialize, Serialize};
use serde_json::Value;
use system_file::Timeouts;
use system_file::url::Password;

use crate::settings::plan::Plan;

/// The user's overrides for the roles, timeouts and disks. The plan and the system supply the
/// defaults.
#[derive(Clone, Debug, Default)]
#[expect(clippy::struct_excessive_bools, reason = "they are independent flags")]
pub struct Overrides {
    /// The number of nodes by role, for roles that clients don't connect to.
    pub role_nodes: BTreeMap<String, u16>,
    /// The program that the nodes of a role run.
    pub role_programs: BTreeMap<String, PathBuf>,
    /// The program that client-facing nodes run after their first `restart`. Random restarts then target
    /// these nodes in turn.
    pub upgrade_to: Option<PathBuf>,
    /// The timeouts that the user set, such as `--start-timeout`. They take precedence over the system's
    /// timeouts.
    pub timeouts: Timeouts,
    /// The faults and their targets, which replace the plan's faults. The plan must still list the built-in
    /// kinds, because `System` implementations read them from there.
    pub faults: Option<Faults>,
    /// True if the user didn't name the kinds of fault, as with `--nemesis all`. It is then enough that one
    /// of them takes effect.
    pub has_optional_kinds: bool,
    /// The entries of `--nemesis`. Each target that they name must be hit by a fault that takes effect.
    pub fault_entries: Vec<FaultEntry>,
    /// If true, the run is extended to retry the required faults that haven't taken effect.
    pub may_retry_faults: bool,
    /// How often the run that is being replayed has retried each kind of fault.
    pub retries: BTreeMap<String, usize>,
    /// The request faults that earlier runs have injected. `--nemesis requests` prefers faults that are not
    /// in this table.
    pub earlier_requests: report::RequestTable,
    /// If true, faults are healed at the planned time, instead of being extended until a failover has
    /// happened.
    pub keeps_fault_durations: bool,
    /// If true, the run ends at the plan's time limit, instead of being extended by the time spent waiting
    /// for failovers.
    pub keeps_time_limit: bool,
    /// How faulty disks behave, if the run has them.
    pub disks: faulty_disk::Settings,
    /// Whether to mount faulty disks even if no fault needs them.
    pub mounts_disks: bool,
    /// True if a power failure can also lose what nodes wrote before the clients started.
    pub loses_startup_writes: bool,
    /// True if a power failure loses everything that a node has written since the clients started.
    pub loses_synced_writes: bool,
    /// The password for a system that the plan names by URL.
    pub password: Option<Password>,
    /// Whether the run uses virtual time. It must then execute under the [tracer](crate::virtual_time).
    pub is_virtual: bool,
    /// The container image ID of each Compose service, if a parent process already called
    /// [`System::prepare`](crate::systems::System::prepare). The run then builds no images.
    pub images: BTreeMap<String, String>,
    /// A fixed list of ops for clients to invoke, instead of generated ops.
    pub script: Option<Vec<ScriptedOp>>,
    /// The time to add to the deadline of each invariant that has `eventually`.
    pub catch_up_time: std::time::Duration,
    /// Whether a crash, a failed restart or a cluster that doesn't recover makes the run *invalid* instead of
    /// *unknown*.
    pub fails_on_crash: bool,
    /// The content of `case.json`, which the run saves in its directory before it starts any node.
    pub case_file: Option<String>,
    /// The flags that repeat the run.
    pub repeat_flags: Vec<String>,
    /// Like `repeat_flags`, but without the flags for faults and the time limit. Used for the command that
    /// replays the run's fault schedule.
    pub flags_without_faults: Vec<String>,
}

/// An op to invoke at a fixed time. It has the same fields as an `invoke` line of a history.
#[derive(Clone, PartialEq, Debug, Serialize, Deserialize)]
pub struct ScriptedOp {
    /// The time of the invocation, in nanoseconds since the start of the history.
    pub time: u64,
    /// The process number in the original history, which selects the client.
    pub process: u64,
    /// The op's key.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub key: Option<Key>,
    /// The op's name.
    pub f: String,
    /// The op's argument.
    #[serde(default)]
    pub value: Value,
}

impl Overrides {
    /// Returns the effective faults: the override if there is one, or else the plan's faults.
    pub fn requested_faults(&self, plan: &Plan) -> Faults {
        match (&self.faults, &plan.schedule) {
            (Some(faults), _) => faults.clone(),
            (None, Some(schedule)) => schedule.clone().into(),
            (None, None) => plan.nemesis.clone().into(),
        }
    }

    /// Returns the requested faults in the syntax of `--nemesis`.
    pub fn faults_of(&self, plan: &Plan) -> String {
        self.requested_faults(plan).to_string()
    }
}
