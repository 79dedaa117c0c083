//! Identifies the requested faults in the stored record of a series of runs.
//!
//! The record holds a checksum of the fingerprint, which decides whether a command resumes that series. The
//! format must therefore never change.

use itertools::Itertools as _;

use super::Faults;
use crate::aim::Aim;
use crate::fault::NodeFault;
use crate::roles::Scope;
use crate::schedule::{Schedule, Step};

impl Faults {
    /// Returns a string that identifies the requested targets or schedule. For example, it differs between
    /// `kill:db` and `kill:app`.
    pub fn fingerprint(&self) -> String {
        let Some(schedule) = &self.schedule else { return self.text.clone().unwrap_or_default() };
        let steps = schedule.steps.iter().map(plain_step).collect();
        let plain = Schedule { steps, random: schedule.random.clone(), until: schedule.until }.to_toml();

        // Append everything that the plain steps leave out.
        let numbered = || (1_usize..).zip(&schedule.steps);
        let targets =
            numbered().filter_map(|(number, step)| Some(format!("step {number}: {}", target(step)?)));
        let moments =
            numbered().filter_map(|(number, step)| Some(format!("step {number}: {}", step.moment.as_ref()?)));
        let details = targets.chain(moments).join(", ");
        let has_cues = schedule.steps.iter().any(|step| step.start_cue.is_some() || step.heal_cue.is_some());
        let cues = if has_cues || self.needs_requests() { schedule.to_toml() } else { String::new() };
        format!("{plain}{details}{cues}")
    }
}

/// Keeps only a step's timing and fault. A fault that is not generic is written as `transfer`.
fn plain_step(step: &Step) -> Step {
    let aim = match step.aim.clone() {
        aim if aim.kind().is_generic() => aim,
        Aim::NodeFault { who, .. } => Aim::NodeFault { who, node_fault: NodeFault::Transfer },
        aim => aim.exact_fault().map_or(aim, |fault| Aim::Exactly(NodeFault::Transfer.on(fault.nodes()))),
    };
    Step { every: step.every, ..Step::once(step.start, step.end, aim) }
}

/// Describes the role that a step targets, as in `db`, `db.leader` or `drain:app`.
fn target(step: &Step) -> Option<String> {
    let Scope { role, isolated } = step.scope.as_ref()?;
    Some(match isolated {
        _ if !step.aim.kind().is_generic() => format!("{}:{role}", step.aim.name()),
        Some(who) => format!("{role}.{who}"),
        None => role.clone(),
    })
}

#[cfg(test)]
mod tests {
    use crate::{Faults, Kind, Role, Roles, Schedule, cluster};

    #[test]
    fn fingerprint_keeps_its_format() {
        let step =
            |fault: &str| format!("[[step]]\nat = '1s'\nuntil = '2s'\nfault = '{fault}'\nnodes = 'leader'\n");
        let mut roles = Roles::new(vec![Role::new("db", cluster(3), &[Kind::Kill], true)], 0);
        roles.add_custom_fault("drain", None).unwrap();

        let listed = Faults::parse("kill:db.all", &roles, &Kind::GENERIC).unwrap();
        assert_eq!(listed.fingerprint(), "kill:db.all");

        let scheduled = Faults::from(Schedule::parse(&step("drain"), &roles).unwrap());
        let plain = Schedule::parse(&step("transfer"), &roles).unwrap().to_toml();
        assert_eq!(scheduled.fingerprint(), format!("{plain}step 1: drain:db"));
    }
}
