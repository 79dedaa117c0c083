//! The failed checks of a run. A run stops at the first violated invariant, but several final checks can
//! fail.

use super::outcome::{Reason, SimOutcome};
use crate::panics::Panic;

/// One failed check.
#[derive(Clone, PartialEq, Debug)]
pub struct FailedCheck {
    /// The outcome that the run would have if no other check had failed.
    pub outcome: SimOutcome,
    pub(crate) reason: Reason,
}

impl FailedCheck {
    pub(crate) fn new(outcome: SimOutcome) -> FailedCheck {
        FailedCheck { reason: outcome.reason(), outcome }
    }

    pub(crate) fn from_panic(panic: Panic) -> FailedCheck {
        FailedCheck {
            outcome: SimOutcome::Panicked(panic.to_string()),
            reason: Reason::Assertion(panic.location),
        }
    }

    /// Creates the failure for a rule that the end-of-run log audit found violated. It is reported as
    /// `Panicked`, like a failed assertion.
    pub(crate) fn from_audit(rule: &'static str, details: &str) -> FailedCheck {
        FailedCheck {
            outcome: SimOutcome::Panicked(format!("{details} ({rule})")),
            reason: Reason::Audit(rule),
        }
    }

    /// Returns a name that is the same for all runs that failed in this way, such as
    /// `invariant: log matching`.
    pub fn signature(&self) -> String {
        self.reason.signature(self.outcome.kind())
    }

    /// True if the system or the simulator panicked.
    pub fn is_panic(&self) -> bool {
        matches!(self.reason, Reason::Assertion(_))
    }
}
