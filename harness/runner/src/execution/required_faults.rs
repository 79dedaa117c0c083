//! Decides whether a run has tested the faults that the user explicitly asked for.
//!
//! Each kind of fault that is named in `--nemesis` must take effect, on each target that is named with it. So
//! must each step of a schedule that waits for a call or an output line (an `on` step). Otherwise, the
//! verdict is *unknown*. For `--nemesis all`, for timed steps and for the faults that a search samples, it is
//! enough that any fault takes effect. Steps that wait for a request have their own rule, in
//! `play::requests`.

use std::collections::BTreeSet;
use std::fmt;
use std::ops::RangeInclusive;

use itertools::Itertools as _;
use nemesis::{Fault, FaultEntry, Faults, Kind, Link, Moment, Nodes, Roles, Step, Time};
use report::{InjectedFault, Targets};

use super::doubt::{Doubt, Reason};
use super::play::Played;
use crate::cluster::plan::Plan;

/// A fault that must take effect for the run to be valid.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(crate) enum RequiredFault {
    /// A kind of fault, by its name in `--nemesis`.
    Kind(String),
    /// An entry such as `kill:db`, if `--nemesis` has several entries for its kind.
    Entry { entry: FaultEntry, target: Target },
    /// The `on` step with this index in the schedule.
    Step { index: usize, moment: Moment },
}

/// The role or the links that an entry of `--nemesis` names.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(crate) enum Target {
    Role(Nodes),
    Links(BTreeSet<Link>),
}

impl Target {
    /// Returns `None` if the entry has no target, or if it leaves the choice to the harness, as `all-roles`
    /// does.
    fn new(entry: &FaultEntry, roles: &Roles) -> Option<Target> {
        if let Some(name) = entry.role() {
            return Some(Target::Role(roles.get(name)?.nodes().clone()));
        }
        let alone = Faults::resolve(&vec![entry.clone()].into(), roles, &Kind::GENERIC).ok()?;
        alone.links(entry.kind()?).map(Target::Links)
    }

    fn is_hit_by(&self, fault: &Fault) -> bool {
        match self {
            Target::Role(nodes) => !nodes.is_disjoint(&fault.nodes()),
            Target::Links(links) => Targets::from(fault).links == *links,
        }
    }
}

/// Links a fault to the step of the schedule that injected it.
pub(crate) struct Injection {
    pub(crate) step: usize,
    /// The period that the injection took. No other fault began during it.
    pub(crate) period: RangeInclusive<Time>,
}

impl RequiredFault {
    /// Returns the faults that a run with this plan must test.
    pub(crate) fn all(plan: &Plan) -> Vec<RequiredFault> {
        let faults = &plan.faults;
        if let Some(schedule) = faults.schedule() {
            let steps = schedule.steps.iter().enumerate().filter_map(|(index, step)| {
                let moment = step.moment.clone()?;
                let is_required = !moment.is_at_request() && moment.max_wait.is_none();
                is_required.then_some(RequiredFault::Step { index, moment })
            });
            return steps.collect();
        }
        if plan.injection.has_optional_kinds {
            return Vec::new();
        }
        let mut names = faults.names();
        for fault in faults.named_request_faults() {
            names.push(fault.name());
        }

        let mut required = Vec::new();
        for name in names.into_iter().unique() {
            required.push(RequiredFault::Kind(name.to_owned()));
            let entries = plan.injection.entries.iter().filter(|entry| entry.name == name).collect_vec();
            if entries.len() > 1 {
                required.extend(entries.into_iter().filter_map(|entry| {
                    let target = Target::new(entry, &plan.layout.roles)?;
                    Some(RequiredFault::Entry { entry: entry.clone(), target })
                }));
            }
        }
        required
    }

    /// Returns the fault as it is written in `--nemesis`, or `None` for a step of a schedule.
    pub(crate) fn name(&self) -> Option<String> {
        match self {
            RequiredFault::Kind(name) => Some(name.clone()),
            RequiredFault::Entry { entry, .. } => Some(entry.to_string()),
            RequiredFault::Step { .. } => None,
        }
    }

    /// True if this step, which has this position in its schedule, injects the fault.
    pub(crate) fn is_injected_by(&self, step: &Step, position: usize, roles: &Roles) -> bool {
        match self {
            RequiredFault::Kind(name) => step.aim.name() == name,
            RequiredFault::Entry { entry, target } => step
                .example_fault(roles)
                .is_some_and(|fault| fault.name() == entry.name && target.is_hit_by(&fault)),
            RequiredFault::Step { index, .. } => *index == position,
        }
    }

    fn includes(&self, attempt: &InjectedFault, played: &Played) -> bool {
        match self {
            RequiredFault::Kind(name) => attempt.fault.name() == name,
            RequiredFault::Entry { entry, target } => {
                attempt.fault.name() == entry.name && target.is_hit_by(&attempt.fault)
            }
            RequiredFault::Step { index, .. } => played
                .injections
                .iter()
                .any(|injection| injection.step == *index && injection.period.contains(&attempt.began)),
        }
    }

    /// True if the fault has taken effect.
    pub(crate) fn is_tested(&self, played: &Played) -> bool {
        // The harness samples how much a power failure loses, and sometimes that is nothing. Such a power
        // failure still tests its step if another one has shown that the nodes have data to lose.
        let is_power = |attempt: &InjectedFault| attempt.fault.kind() == Kind::Power;
        let can_lose_data = matches!(self, RequiredFault::Step { .. })
            && played.faults.iter().any(|attempt| is_power(attempt) && attempt.took_effect());
        let counts = |attempt: &InjectedFault| attempt.took_effect() || (is_power(attempt) && can_lose_data);
        played.faults.iter().any(|attempt| counts(attempt) && self.includes(attempt, played))
    }

    /// Returns the reason for an *unknown* verdict if the fault has not taken effect.
    pub(crate) fn doubt(&self, played: &Played) -> Option<Doubt> {
        if self.is_tested(played) {
            return None;
        }
        let own_attempts = played.faults.iter().filter(|attempt| self.includes(attempt, played));
        let reasons = own_attempts.map(InjectedFault::reason).unique().join("; ");
        let sentence = if reasons.is_empty() {
            format!("{self} was never injected")
        } else {
            format!("{self} had no effect ({reasons})")
        };
        let reason = match self {
            RequiredFault::Kind(name) | RequiredFault::Entry { entry: FaultEntry { name, .. }, .. } => {
                let is_bypassed = played.bypassed_kinds.contains(name.as_str());
                if is_bypassed { Reason::DiskBypassed } else { Reason::KindUntested }
            }
            RequiredFault::Step { .. } if reasons.is_empty() => Reason::TriggerMissing,
            RequiredFault::Step { .. } => Reason::StepUntested,
        };
        Some(reason.because(sentence))
    }
}

impl fmt::Display for RequiredFault {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            RequiredFault::Kind(name) => write!(f, "the fault `{name}`"),
            RequiredFault::Entry { entry, .. } => write!(f, "the fault `{entry}`"),
            RequiredFault::Step { index, moment } => write!(f, "step {} (on {moment})", index + 1),
        }
    }
}
