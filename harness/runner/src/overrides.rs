//! The settings of a run that a [`Plan`](crate::Plan) has no field for.

use std::collections::BTreeMap;
use std::path::PathBuf;

use nemesis::Targets;

use crate::system::Timeouts;

/// What the user changes about roles and time limits. By default, the system decides.
#[derive(Clone, Debug, Default)]
#[non_exhaustive]
pub struct Overrides {
    /// The number of nodes of other roles than the one that clients use.
    pub role_nodes: BTreeMap<String, u16>,
    /// The program that the nodes of a role run.
    pub role_programs: BTreeMap<String, PathBuf>,
    /// Time limits.
    pub timeouts: Timeouts,
    /// The roles that the faults of the plan are aimed at.
    pub targets: Targets,
    /// Whether faults last as long as the plan says, even if no failover has happened yet.
    pub keeps_fault_durations: bool,
    /// Whether the run ends at the time limit of the plan, even if it has waited for failovers.
    pub keeps_time_limit: bool,
}
