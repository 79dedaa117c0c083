//! All that decides a run.
//!
//! The user's choices come as a [`Plan`] and its [`Overrides`], which are two types only because `Plan` is
//! released and can get no new field. The system adds its [`Layout`]. [`Settings`] joins the three once, and
//! all later steps read that. A new flag is a field of `Overrides`; a new key of system files is a field of
//! `Layout`.

pub(crate) mod layout;
pub(crate) mod overrides;
pub mod plan;
pub(crate) mod secrets;

use std::sync::Arc;

use nemesis::{Faults, Kinds};
use workload::registry::Choice;

use self::layout::Layout;
use self::overrides::Overrides;
use self::plan::Plan;

/// The settings of one run, after the user's choices have been laid over those of the system.
#[derive(Clone, Debug)]
pub(crate) struct Settings {
    pub(crate) plan: Plan,
    pub(crate) overrides: Overrides,
    /// Its time limits include those of the overrides.
    pub(crate) layout: Layout,
    /// With the ops of the system file, if that has any.
    pub(crate) workload: Choice,
    pub(crate) faults: Faults,
}

impl Settings {
    pub(crate) fn new(plan: Plan, overrides: Overrides, mut layout: Layout) -> Settings {
        layout.timeouts = overrides.timeouts.or(layout.timeouts);
        let workload = overrides.workload_of(&plan).with_ops(Arc::clone(&layout.ops));
        let faults = overrides.requested_faults(&plan);
        layout.warnings.extend(faults.note_on_roles(&layout.roles));
        Settings { plan, overrides, layout, workload, faults }
    }

    /// The requested faults: the built-in kinds, and the names of those that the system file defines.
    pub(crate) fn faults(&self) -> (Kinds, Vec<&str>) {
        (self.faults.kinds(), self.faults.own())
    }

    /// The names that evidence gives to the clients and nodes of this run.
    pub(crate) fn names(&self) -> checker::Names {
        self.layout.names(self.plan.concurrency() as u64)
    }

    /// Whether any fault is requested.
    pub(crate) fn has_faults(&self) -> bool {
        !self.faults.is_empty()
    }

    /// All of them as `--nemesis` names them.
    pub(crate) fn fault_names(&self) -> String {
        self.faults.to_string()
    }
}
