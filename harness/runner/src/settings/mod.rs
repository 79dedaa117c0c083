//! The settings of a run.
//!
//! [`Plan`] and [`Overrides`] hold the user's choices. [`Layout`] holds the system's settings.
//! [`Settings`] combines all three, and is what the rest of the run reads.
//!
//! Add new command-line flags to `Overrides`, and new system file keys to `Layout`.

pub(crate) mod layout;
pub(crate) mod overrides;
pub(crate) mod plan;
pub(crate) mod secrets;

use std::sync::Arc;

use nemesis::Faults;
use workload::registry::Choice;

use self::layout::Layout;
use self::overrides::Overrides;
use self::plan::Plan;

/// The effective settings of a run: the system's defaults with the user's choices applied.
#[derive(Clone, Debug)]
pub(crate) struct Settings {
    pub(crate) plan: Plan,
    pub(crate) overrides: Overrides,
    /// The system's layout, with the timeouts from `overrides` applied.
    pub(crate) layout: Layout,
    /// The selected workload, including any custom ops from the system file.
    pub(crate) workload: Choice,
    pub(crate) faults: Faults,
    /// True if the user chose the isolation level to check, so that it doesn't depend on the database.
    pub(crate) has_chosen_level: bool,
}

impl Settings {
    pub(crate) fn new(plan: Plan, overrides: Overrides, mut layout: Layout) -> Settings {
        layout.timeouts = overrides.timeouts.or(layout.timeouts);
        let workload = plan.workload.clone().with_ops(Arc::clone(&layout.ops));
        let faults = overrides.requested_faults(&plan);
        layout.warnings.extend(faults.note_on_roles(&layout.roles));
        Settings { plan, overrides, layout, workload, faults, has_chosen_level: false }
    }

    /// Returns the display names of the clients and nodes, for use in reports.
    pub(crate) fn names(&self) -> checker::Names {
        self.layout.names(self.plan.concurrency() as u64)
    }

    /// Whether any fault is requested.
    pub(crate) fn has_faults(&self) -> bool {
        !self.faults.is_empty()
    }

    /// Returns the requested faults in the syntax of `--nemesis`.
    pub(crate) fn fault_names(&self) -> String {
        self.faults.to_string()
    }
}
