//! Removes the faults of known findings from a run, to show whether its other faults cause the same
//! violation.
//!
//! Suppose that killing the API is known to lose an order, and a run kills both the API and the worker. If
//! orders are still lost when only the worker is killed, there is a second bug.

use itertools::Itertools as _;
use nemesis::{Aim, Fault, Grudge, Kind, RequestCounts, RequestFault, Roles, Step};
use report::Targets;
use report::exit::CliError;
use report::recheck::SavedFinding;
use runner::RealRun;

use super::candidate::Candidate;
use super::reduce::first_candidate;
use crate::case::Case;
use crate::conditions::requests::{injects, is_trigger, kills_sender, moved, request_of, waits_for};
use crate::conditions::{link_target, needs, node_target, target_names, without_unused_links};

/// The faults of a run that the known findings don't need.
pub(super) struct FurtherFaults {
    /// The run's case with these faults, except for the `kills`. It may have no steps.
    pub(super) rest: Candidate,
    /// One step for each other request at which the sender of a known request was killed.
    pub(super) kills: Vec<Step>,
}

/// Returns the faults of a run that the `known` findings don't need. Returns `None` if there are none, or if
/// a known finding needs no fault.
pub(super) fn further_faults(
    case: &Case,
    run: &RealRun,
    known: &[&SavedFinding],
) -> Result<Option<FurtherFaults>, CliError> {
    // If a known bug needs no fault, removing faults can't rule it out.
    let needs_no_fault = known.iter().any(|saved| saved.faults.is_empty() && saved.targets.is_empty());
    let has_further_fault = run.faults.iter().any(|fault| {
        if let Some(request) = request_of(fault) {
            return !is_known_request(known, fault.name(), &request, run);
        }
        target_names(&without_unused_links(&fault.targets, run), run)
            .iter()
            .any(|target| !is_known(known, fault.name(), target))
    });
    if needs_no_fault || !has_further_fault {
        return Ok(None);
    }
    Ok(Some(FurtherFaults::new(first_candidate(case, run)?.0, run, known)))
}

impl FurtherFaults {
    /// Removes the faults of the `known` findings from `candidate`, which has the steps that `run` recorded.
    fn new(mut candidate: Candidate, run: &RealRun, known: &[&SavedFinding]) -> FurtherFaults {
        let roles = &candidate.roles;
        let mut unclaimed = run.faults.iter().collect_vec();
        let mut steps = Vec::new();
        let mut kills: Vec<Step> = Vec::new();
        for step in &candidate.steps {
            let Some(kind) = step.request_fault().map(RequestFault::name) else {
                steps.extend(remainder(step, roles, run, known));
                continue;
            };
            // Find the request that the step hit, because a pattern such as `POST *` matches several.
            let Some(index) = unclaimed.iter().position(|fault| injects(step, fault, roles)) else {
                continue;
            };
            let request = request_of(unclaimed.remove(index)).expect("the step waits for this request");
            if is_known_request(known, kind, &request, run) {
                continue;
            }
            // Narrow the pattern if it could hit a known request in the next run.
            let mut awaited = run.details.requests.rows().iter().filter(|row| waits_for(step, row, roles));
            let is_too_wide = awaited.any(|row| is_known_request(known, kind, row, run));
            let step = if is_too_wide { moved(step, &request) } else { step.clone() };

            if !known.iter().any(|saved| kills_sender(saved, kind, &request)) {
                steps.push(step);
            } else if kills.iter().all(|other| (&other.aim, &other.moment) != (&step.aim, &step.moment)) {
                kills.push(step);
            }
        }
        candidate.replace_steps(&steps);
        FurtherFaults { rest: candidate, kills }
    }
}

/// Returns the run's case without the disk damage that many systems don't promise to survive: bit flips, and
/// the `posix` crash model unless the user chose it.
pub(super) fn without_damage(case: &Case, run: &RealRun) -> Result<Case, CliError> {
    let (mut candidate, ..) = first_candidate(case, run)?;
    let mut steps = candidate.steps.clone();
    steps.retain(|step| step.aim.kind() != Kind::BitFlip);
    candidate.replace_steps(&steps);
    let generated = &mut candidate.base.generated;
    if generated.has("crash-model") {
        generated.crash_model = generated.crash_model.with_posix(false);
    }
    Ok(candidate.to_case())
}

fn is_known(known: &[&SavedFinding], kind: &str, target: &str) -> bool {
    known.iter().any(|saved| needs(saved, kind, target))
}

fn is_known_request(known: &[&SavedFinding], kind: &str, request: &RequestCounts, run: &RealRun) -> bool {
    known.iter().any(|saved| is_trigger(saved, kind, request, run))
}

/// Returns a timed step without the targets that trigger known findings, or `None` if no target remains.
fn remainder(step: &Step, roles: &Roles, run: &RealRun, known: &[&SavedFinding]) -> Option<Step> {
    let mut step = step.clone();
    let Some(fault) = step.example_fault(roles) else { return Some(step) };
    let all = Targets::from(&fault);
    let mut rest = all.clone();
    rest.nodes.retain(|node| !is_known(known, fault.name(), &node_target(*node, run)));
    rest.links.retain(|link| !is_known(known, fault.name(), &link_target(*link, run)));
    if rest == Targets::default() {
        return None;
    }
    // Remove individual targets only from generic faults. A custom fault keeps all its targets, so at worst
    // a known finding is reported as new.
    if rest != all && fault.kind().is_generic() {
        let narrowed = match fault {
            Fault::Partition { sever, .. } => Fault::Partition { grudge: Grudge::Links(rest.links), sever },
            Fault::Packets { conditions, .. } => Fault::Packets { links: rest.links, conditions },
            _ => fault.node_fault()?.0.on(rest.nodes),
        };
        step.aim = Aim::Exactly(narrowed);
        step.favorite = None;
    }
    Some(step)
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use nemesis::{NodeId, Role, Schedule};

    use super::*;
    use crate::conditions::finding_of;
    use crate::conditions::requests::tests::{kill_at, roles, run_with};
    use crate::conditions::tests::run;

    #[test]
    fn only_the_known_targets_are_removed() {
        let run = run(&["api", "worker"], &[("kill", 1)]);
        let mut known = finding_of("lost order", &run);
        known.targets.insert("partition".to_owned(), ["api->worker".to_owned()].into());
        let role = |name, node| Role::new(name, [NodeId(node)].into(), &Kind::GENERIC, true);
        let roles = Roles::new(vec![role("api", 1), role("worker", 2)], 0);
        let step = |fault: &str| {
            let text = format!("step = [{{ at = '1s', until = '2s', fault = {fault} }}]");
            Schedule::parse(&text, &roles).unwrap().steps.remove(0)
        };
        for (fault, expected) in [
            ("'kill', nodes = 'leader'", None),
            ("'kill', nodes = ['n1', 'n2']", Some("'kill', nodes = ['n2']")),
            ("'pause', nodes = 'leader'", Some("'pause', nodes = 'leader'")),
            ("'partition', blocks = [['n1'], ['n2']]", Some("'partition', links = ['n2->n1']")),
        ] {
            assert_eq!(remainder(&step(fault), &roles, &run, &[&known]), expected.map(step), "{fault}");
        }
    }

    /// Returns the patterns of the further steps and kills, in a run that killed `api` at two requests.
    fn further(failed: &RealRun, patterns: [&str; 3]) -> [Vec<String>; 2] {
        let sweep = run_with("kill", &[("SET a", 1), ("SET b", 2)]);
        let steps = patterns.map(kill_at).into();
        let candidate =
            Candidate { base: Case::default(), steps, roles: roles(), time_limit: Duration::ZERO };
        let further = FurtherFaults::new(candidate, &sweep, &[&finding_of("lost order", failed)]);
        [further.rest.steps, further.kills]
            .map(|steps| steps.into_iter().map(|step| step.moment.unwrap().pattern).collect())
    }

    #[test]
    fn known_finding_covers_only_its_own_request() {
        let failed = run_with("lose-response", &[("SET a", 1)]);
        assert_eq!(further(&failed, ["SET a", "SET b", "SET b"]), [&[][..], &["SET b"]]);
        assert_eq!(further(&failed, ["SET *"; 3]), [&[][..], &["SET b"]]);
    }

    #[test]
    fn timed_finding_covers_the_faults_that_it_can_imitate() {
        let patterns = ["SET a", "SET b", "SET b"];
        assert!(further(&run(&["api", "db"], &[("kill", 1)]), patterns).concat().is_empty());
        assert_eq!(further(&run(&["api", "db"], &[("pause", 2)]), patterns), [&patterns[..], &[]]);
    }
}
