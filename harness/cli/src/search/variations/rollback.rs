//! The control runs for a finding that needs a disk fault. They show that the data is still on the faulty
//! disk, which a sync doesn't: the synced file may be a log.
//!
//! In a control run, all nodes of some roles lose power together, and their data directories return to the
//! state in which the clients found them. If the data is there, acknowledged writes are lost, and the run
//! fails. Deleting every file would prove less, because a node that lacks its configuration can fail to
//! start wherever its data is.
//!
//! Only the roles that the finding's faults have damaged lose their data. Otherwise, a database would make
//! the control fail for a queue that has moved its data.

use std::collections::BTreeSet;
use std::path::Path;
use std::time::Duration;

use itertools::Itertools as _;
use nemesis::{Aim, Capability, End, Fault, Kind, Nodes, Roles, Schedule, Span, Start, Step, Time, Wait};
use report::exit::CliError;
use report::recheck::{Control, ControlResult, SavedFinding};
use report::signals::is_interrupted;
use report::{Finding, RunOutcome};
use runner::Plan;

use super::{MAX_DELAY_MILLIS, RunVariations};
use crate::args::parse_schedule;
use crate::case::Case;
use crate::conditions::is_data_loss;
use crate::long_faults::postpone;
use crate::search::candidate::Candidate;

/// The extra time before the faults, so that even an early power failure has writes to lose.
const HEAD_START: Duration = Duration::from_secs(1);
const OUTAGE: Span = Span::millis(200);
/// The number of runs that a role of the unfixed system gets to show that it holds data.
const ATTEMPTS_PER_ROLE: u64 = 3;

/// A control in which the nodes of these roles lose their data. Without roles, all nodes do.
struct Rollback<'a> {
    variations: &'a RunVariations,
    roles: BTreeSet<String>,
}

/// Returns the finding's kinds of fault that act on a faulty disk. Leaves out the faults that a bundled
/// server simulates in its own process, and all faults of a system that may lose its data.
pub(super) fn disk_faults(finding: &SavedFinding, plan: &Plan) -> Vec<String> {
    if plan.layout.loses_data {
        return Vec::new();
    }
    let mut kinds = Kind::needing(Capability::Disks).collect_vec();
    kinds.retain(|kind| finding.faults.iter().any(|name| name == kind.name()));
    kinds.retain(|kind| plan.system.spec().faults_by_name.contains(kind));
    kinds.into_iter().map(|kind| kind.name().to_owned()).collect()
}

/// Returns the controls that must fail before the finding counts as fixed.
pub(super) fn controls(variations: &RunVariations) -> Vec<Box<dyn Control + '_>> {
    let groups = role_groups(&variations.finding, &variations.disk_faults);
    groups.into_iter().map(|roles| Box::new(Rollback { variations, roles }) as Box<dyn Control>).collect()
}

/// Returns the roles of each control.
fn role_groups(finding: &SavedFinding, disk_faults: &[String]) -> Vec<BTreeSet<String>> {
    if disk_faults.is_empty() {
        return Vec::new();
    }
    if finding.data_roles.is_empty() {
        return vec![suspects(finding, disk_faults)];
    }
    finding.data_roles.iter().map(|role| [role.clone()].into()).collect()
}

/// Returns the roles whose disks may have caused the finding. The set is empty if the finding is a crash or
/// an outage, because a role such as a cache can have those without holding data that the checks depend on.
fn suspects(finding: &SavedFinding, disk_faults: &[String]) -> BTreeSet<String> {
    if !is_data_loss(finding) {
        return BTreeSet::new();
    }
    let mut roles = finding.damaged_roles.clone();
    for kind in disk_faults.iter().filter(|kind| *kind != Kind::Power.name()) {
        roles.extend(finding.targets.get(kind).into_iter().flatten().cloned());
    }
    roles
}

/// If disk faults hit several roles, finds those that hold data, as opposed to only logs. After the fix, each
/// gets its own control, so that one role can't cover for another.
pub(super) fn data_roles(variations: &RunVariations, scratch: &Path) -> Result<BTreeSet<String>, CliError> {
    let suspects = suspects(&variations.finding, &variations.disk_faults);
    let mut found = BTreeSet::new();
    if suspects.len() < 2 || variations.disk_faults.is_empty() {
        return Ok(found);
    }
    for role in suspects {
        let control = Rollback { variations, roles: [role.clone()].into() };
        match control.run_until_failure(ATTEMPTS_PER_ROLE, &scratch.join("controls"), &is_interrupted)? {
            ControlResult::Failed => drop(found.insert(role)),
            ControlResult::NeverFailed(_) => {}
            ControlResult::Stopped => return Ok(BTreeSet::new()),
        }
    }
    Ok(found)
}

impl Rollback<'_> {
    fn nodes(&self, roles: &Roles) -> Nodes {
        let victims = roles.as_slice().iter().filter(|role| {
            if self.roles.is_empty() { role.allows(Kind::Power) } else { self.roles.contains(role.name()) }
        });
        victims.flat_map(|role| role.nodes().iter().copied()).collect()
    }

    fn case(&self, number: u64) -> Result<Case, CliError> {
        let roles = self.variations.plan.layout.roles();
        let mut base = self.variations.variation(number);
        let schedule = base.schedule.as_deref().map(|text| parse_schedule(text, None, roles)).transpose()?;
        let steps = schedule.map_or_default(|schedule| schedule.steps);
        let halfway = Time::default().after(self.variations.time_limit / 2);
        let mut schedule = Schedule::from(with_power_failure(&steps, &self.nodes(roles), halfway, roles));
        postpone(&mut schedule, HEAD_START);

        base.clear_faults();
        base.loses_synced_writes = true;
        let time_limit = self.variations.time_limit + Duration::from_millis(MAX_DELAY_MILLIS) + HEAD_START;
        let mut candidate = Candidate { base, steps: Vec::new(), roles: roles.clone(), time_limit };
        candidate.replace_steps(&schedule.steps);
        Ok(candidate.to_case())
    }
}

/// Replaces the last disk fault with a power failure of `nodes`, or adds one at `otherwise`.
///
/// Faults on other nodes stay, because they may be what makes the data matter. For example, a queue only
/// holds jobs while its worker is paused.
fn with_power_failure(steps: &[Step], nodes: &Nodes, otherwise: Time, roles: &Roles) -> Vec<Step> {
    let is_disk_fault = |step: &Step| step.aim.kind().needs(Capability::Disks);
    let power_failure = |start| {
        let aim = Aim::Exactly(Fault::Power { nodes: nodes.clone() });
        Step::once(start, End::Lasting(Wait::Exactly(OUTAGE)), aim)
    };
    let Some(last) = steps.iter().rposition(is_disk_fault) else {
        return vec![power_failure(Start::At(otherwise))];
    };

    let mut kept = Vec::new();
    for (index, step) in steps.iter().enumerate() {
        let spares_nodes = step.example_fault(roles).is_some_and(|fault| fault.nodes().is_disjoint(nodes));
        if index == last {
            let mut replacement = power_failure(step.start);
            replacement.start_cue.clone_from(&step.start_cue);
            kept.push(replacement);
        } else if spares_nodes && !is_disk_fault(step) {
            kept.push(step.clone());
        }
    }
    kept
}

impl Control for Rollback<'_> {
    fn run(
        &self,
        number: u64,
        out: &Path,
        must_stop: &(dyn Fn() -> bool + Sync),
    ) -> Result<Option<RunOutcome>, CliError> {
        self.variations.launch(&self.case(number)?, number, out, must_stop)
    }

    fn is_expected(&self, finding: &Finding) -> bool {
        // A crash or a logged error doesn't show that data was lost. The node may only miss a file that
        // describes data elsewhere.
        let shows_loss = matches!(finding.kind, report::Kind::History | report::Kind::Invariant)
            && finding.source != report::Source::Log;
        shows_loss || !is_data_loss(&self.variations.finding)
    }

    fn victims(&self) -> String {
        if self.roles.is_empty() {
            return "all nodes".to_owned();
        }
        self.roles.iter().map(|role| format!("`{}`", history::printable(role))).join(" and ")
    }
}

#[cfg(test)]
mod tests {
    use nemesis::{NodeId, Role};

    use super::*;
    use crate::conditions::finding_of;
    use crate::conditions::tests::run;

    #[test]
    fn only_damaged_roles_lose_their_data() {
        let mut failed = run(&["db", "queue", "api"], &[("power", 1), ("power", 2), ("power", 3)]);
        failed.details.damaged_nodes = [NodeId(2), NodeId(3)].into();
        let groups = |finding: &SavedFinding| {
            let groups = role_groups(finding, &["power".to_owned()]);
            groups.iter().map(|roles| roles.iter().join(" ")).collect_vec()
        };
        let mut finding = finding_of("history: lost write", &failed);
        assert_eq!(groups(&finding), ["api queue"]);
        assert_eq!(groups(&finding_of("crash: KeyError", &failed)), [""], "all nodes");
        assert!(role_groups(&finding, &[]).is_empty());

        finding.data_roles = finding.damaged_roles.clone();
        assert_eq!(groups(&finding), ["api", "queue"]);
    }

    #[test]
    fn last_disk_fault_becomes_a_power_failure_of_the_whole_role() {
        let role = |name, nodes: &[u16]| {
            Role::new(name, nodes.iter().copied().map(NodeId).collect(), &Kind::GENERIC, false)
        };
        let roles = Roles::new(vec![role("queue", &[1, 2]), role("worker", &[3])], 0);
        let steps = |text: &str| Schedule::parse(&format!("step = [{text}]"), &roles).unwrap().steps;
        let pause = "{ at = '1s', until = '9s', fault = 'pause', nodes = ['n3'] }";
        let original = steps(&format!(
            "{pause}, {{ at = '2s', until = '3s', fault = 'power', nodes = ['n1'] }},
             {{ at = '4s', until = '6s', fault = 'failed-sync', nodes = ['n2'] }},
             {{ at = '7s', until = '8s', fault = 'kill', nodes = ['n2'] }}"
        ));
        let expected = steps(&format!(
            "{pause}, {{ at = '4s', lasting = '200ms', fault = 'power', nodes = ['n1', 'n2'] }}"
        ));
        let queue = roles.default_role().nodes();
        assert_eq!(with_power_failure(&original, queue, Time::default(), &roles), expected);
    }
}
