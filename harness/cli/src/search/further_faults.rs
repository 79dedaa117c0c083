//! Removes the faults of known findings from a run, to show whether its other faults cause the same
//! violation.
//!
//! Suppose that killing the API is known to lose an order, and a run kills both the API and the worker. If
//! orders are still lost when only the worker is killed, there is a second bug.

use itertools::Itertools as _;
use nemesis::{Aim, Fault, Grudge, Kind, RequestCounts, Roles, Step};
use report::Targets;
use report::exit::CliError;
use report::recheck::SavedFinding;
use runner::RealRun;

use super::reduce::first_candidate;
use crate::case::Case;
use crate::conditions::{link_target, needs, node_target, requests, target_names, without_unused_links};

/// Returns the case of a run without the faults that the `known` findings need. Returns `None` if no other
/// fault would remain, or if a known finding needs no fault.
pub(super) fn without_known_faults(
    case: &Case,
    run: &RealRun,
    known: &[&SavedFinding],
) -> Result<Option<Case>, CliError> {
    // If a known bug needs no fault, removing faults can't rule it out.
    let needs_no_fault = known.iter().any(|saved| saved.faults.is_empty() && saved.targets.is_empty());
    let has_further_fault = run.faults.iter().any(|fault| {
        if let Some(request) = requests::request_of(fault) {
            return !is_known_request(known, fault.name(), &request);
        }
        target_names(&without_unused_links(&fault.targets, run), run)
            .iter()
            .any(|target| !is_known(known, fault.name(), target))
    });
    if needs_no_fault || !has_further_fault {
        return Ok(None);
    }
    let (mut candidate, ..) = first_candidate(case, run)?;
    let steps =
        candidate.steps.iter().filter_map(|step| remainder(step, &candidate.roles, run, known)).collect_vec();
    candidate.replace_steps(&steps);
    Ok(Some(candidate.to_case()))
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

fn is_known_request(known: &[&SavedFinding], kind: &str, request: &RequestCounts) -> bool {
    known.iter().any(|saved| requests::may_trigger(saved, kind, request))
}

/// Returns the step without the targets that trigger known findings, or `None` if no target remains.
fn remainder(step: &Step, roles: &Roles, run: &RealRun, known: &[&SavedFinding]) -> Option<Step> {
    let mut step = step.clone();
    if let Some(fault) = step.request_fault() {
        let is_needed =
            run.details.requests.rows().iter().any(|row| {
                requests::waits_for(&step, row, roles) && is_known_request(known, fault.name(), row)
            });
        return (!is_needed).then_some(step);
    }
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

    #[test]
    fn known_finding_covers_the_requests_of_its_role_only() {
        let sweep = run_with("kill", &[("BEGIN", 1)]);
        let is_covered = |failed: &RealRun| {
            remainder(&kill_at("BEGIN"), &roles(), &sweep, &[&finding_of("lost order", failed)]).is_none()
        };
        assert!(is_covered(&run_with("lose-response", &[("COMMIT", 1)])));
        assert!(is_covered(&run(&["api", "db"], &[("pause", 2)])));
        assert!(!is_covered(&run(&["api", "db"], &[("kill", 2)])));
    }
}
