//! Compares *request faults*, which hit one request between two roles, for example by dropping the response
//! to a `COMMIT`. Such a fault can be represented as a schedule step, a recorded fault, or a row of a
//! `RequestTable`.

use nemesis::{Kind, RequestCounts, RequestFault, Roles, Step};
use report::recheck::SavedFinding;
use report::{InjectedFault, RequestTable};
use runner::RealRun;

use super::{needs, target_names};

/// The maximum number of request faults in a reduced schedule: one fault, and a second that hits the error
/// handling for the first.
pub(crate) const MAX_REDUCED_STEPS: usize = 2;

/// Returns the requests that got a fault in a run.
pub(super) fn faulted(run: &RealRun) -> RequestTable {
    let mut rows = run.details.requests.rows().to_vec();
    for row in &mut rows {
        row.faults.retain(|_, times| *times > 0);
    }
    rows.retain(|row| !row.faults.is_empty());
    let mut table = RequestTable::default();
    table.merge(&rows);
    table
}

/// Returns the sender, receiver and name of the request that a fault hit, as a table row with zero counts.
/// Returns `None` if the fault didn't target a request.
pub(crate) fn request_of(fault: &InjectedFault) -> Option<RequestCounts> {
    let request = fault.request.as_ref()?;
    let mut row = RequestCounts::default();
    row.from.clone_from(&request.from);
    row.to.clone_from(&request.to);
    row.name.clone_from(&request.name);
    Some(row)
}

pub(crate) fn key(row: &RequestCounts) -> [String; 3] {
    [row.from.clone(), row.to.clone(), row.name.clone()]
}

/// True if the step targets the role that sends this request.
pub(crate) fn targets_sender(step: &Step, row: &RequestCounts, roles: &Roles) -> bool {
    let Some(sender) = roles.get(&row.from) else { return false };
    step.example_fault(roles).is_some_and(|fault| !fault.nodes().is_disjoint(sender.nodes()))
}

pub(crate) fn waits_for(step: &Step, row: &RequestCounts, roles: &Roles) -> bool {
    let Some(moment) = &step.moment else { return false };
    moment.is_at_request()
        && moment.peer.as_ref().is_none_or(|peer| *peer == row.to)
        && moment.matches(&row.name)
        && targets_sender(step, row, roles)
}

/// True if `step` matches the recorded request fault, both in its kind and in the request that it waits for.
pub(crate) fn injects(step: &Step, fault: &InjectedFault, roles: &Roles) -> bool {
    fault.name() == step.aim.name() && request_of(fault).is_some_and(|row| waits_for(step, &row, roles))
}

/// True if a timed fault of `kind` on `target` can have the same effect as the request fault `fault` on a
/// request from `from` to `to`. For example, pausing the receiver resembles a lost response. Killing it
/// doesn't, because that can also lose data.
pub(crate) fn can_imitate(kind: &str, target: &str, fault: &str, from: &str, to: &str) -> bool {
    if fault == RequestFault::Kill.name() {
        return kind == fault && target == from;
    }
    let is_on_link = target == format!("{from}->{to}") || target == format!("{to}->{from}");
    is_on_link || (kind == Kind::Pause.name() && target == to)
}

/// True if a timed fault of `kind` on `target` can have the same effect as some fault at the request in
/// `row`.
pub(super) fn can_hit(kind: &str, target: &str, row: &RequestCounts) -> bool {
    [RequestFault::Kill, RequestFault::LoseResponse]
        .into_iter()
        .any(|fault| can_imitate(kind, target, fault.name(), &row.from, &row.to))
}

/// True if a fault of this `kind` at this request may trigger the saved bug.
///
/// The request's name is ignored, because one bug has many triggers. For example, a missing outbox loses a
/// job after a fault at the commit, at the publish, or at any request in between.
pub(crate) fn may_trigger(saved: &SavedFinding, kind: &str, request: &RequestCounts) -> bool {
    let has_same_sender = saved.requests.rows().iter().any(|row| row.from == request.from);
    let has_similar_fault = saved
        .targets
        .iter()
        .any(|(timed, targets)| targets.iter().any(|target| can_hit(timed, target, request)));
    has_same_sender || has_similar_fault || needs(saved, kind, &request.from)
}

/// Returns a copy of `saved` that no longer requires the faults for which `run` had an equivalent. A request
/// fault is equivalent to a similar timed fault, and to a fault at another request from the same sender.
pub(crate) fn without_substituted_faults(saved: &SavedFinding, run: &RealRun) -> SavedFinding {
    let hit = faulted(run);
    let was_hit = |row: &RequestCounts| {
        hit.rows().iter().any(|other| other.from == row.from)
            || run.faults.iter().any(|fault| {
                target_names(&fault.targets, run).iter().any(|target| can_hit(fault.name(), target, row))
            })
    };
    let has_substitute = |kind: &str, target: &str| {
        let mut own = saved.requests.rows().iter();
        own.any(|row| row.from == target && row.faults.contains_key(kind) && was_hit(row))
            || hit.rows().iter().any(|row| can_hit(kind, target, row))
    };
    let mut rest = saved.clone();
    for (kind, targets) in &saved.targets {
        if !targets.is_empty() && targets.iter().all(|target| has_substitute(kind, target)) {
            rest.targets.remove(kind);
            rest.faults.retain(|other| other != kind);
        }
    }
    rest
}

#[cfg(test)]
pub(crate) mod tests {
    use nemesis::{NodeId, Role, Schedule};
    use serde_json::json;

    use super::*;
    use crate::conditions::finding_of;
    use crate::conditions::tests::{injected, run};

    pub(crate) fn roles() -> Roles {
        let role = |name, node| Role::new(name, [NodeId(node)].into(), &Kind::GENERIC, true);
        Roles::new(vec![role("api", 1), role("db", 2)], 0)
    }

    pub(crate) fn kill_at(name: &str) -> Step {
        let text = format!(
            "[[step]]\nat = '1s'\nlasting = '100ms'\nfault = 'kill'\nnodes = 'api'\non = {{ response = '{name}', peer = 'db' }}"
        );
        Schedule::parse(&text, &roles()).unwrap().steps.remove(0)
    }

    /// Returns a run in which each of these requests from `api` to `db` got the fault this many times.
    pub(crate) fn run_with(kind: &str, requests: &[(&str, usize)]) -> RealRun {
        let mut record = run(&["api", "db"], &[]);
        for (name, times) in requests {
            let row =
                json!({ "from": "api", "to": "db", "name": name, "seen": 9, "faults": { kind: times } });
            let mut fault = injected(kind, 1);
            fault.request = Some(serde_json::from_value(row.clone()).unwrap());
            record.faults.extend(vec![fault; *times]);
            record.details.requests.merge(&[serde_json::from_value(row).unwrap()]);
        }
        record
    }

    #[test]
    fn similar_faults_substitute_for_each_other() {
        let substitutes = |failed: &RealRun, other: &RealRun| {
            without_substituted_faults(&finding_of("", failed), other).targets.is_empty()
        };
        let named = run_with("lose-response", &[("COMMIT", 1)]);
        assert!(substitutes(&named, &run_with("lose-request", &[("BEGIN", 1)])));
        assert!(!substitutes(&named, &run_with("lose-response", &[("COMMIT", 0)])));
        for (fault, is_similar) in [(("kill", 1), true), (("pause", 2), true), (("kill", 2), false)] {
            let timed = run(&["api", "db"], &[fault]);
            assert_eq!(substitutes(&named, &timed), is_similar, "{fault:?}");
            assert_eq!(substitutes(&timed, &named), is_similar, "{fault:?}");
        }
    }
}
