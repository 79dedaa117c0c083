//! Compares *request faults*, which hit one request between two roles, for example by dropping the response
//! to a `COMMIT`. Such a fault can be represented as a schedule step, a recorded fault, or a row of a
//! `RequestTable`.

use nemesis::{Activity, Kind, Moment, RequestCounts, RequestFault, Roles, Step};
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

/// True if the request in `row` got the step's kind of fault.
pub(crate) fn was_hit(step: &Step, row: &RequestCounts) -> bool {
    row.faults.get(step.aim.name()).is_some_and(|times| *times > 0)
}

/// Returns a copy of the step that waits for the request in `row`.
pub(crate) fn moved(step: &Step, row: &RequestCounts) -> Step {
    let mut step = step.clone();
    if let Some(moment) = &mut step.moment {
        // Don't escape `*`, because the row may cover a group of requests such as `GET /users/*`.
        moment.pattern.clone_from(&row.name);
        moment.peer = Some(row.to.clone());
    }
    step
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

/// True if a request of `run` is the one that a finding has saved. Either run may have merged it into a group
/// such as `GET /users/*`.
fn is_same_request(saved: &RequestCounts, request: &RequestCounts, run: &RealRun) -> bool {
    let is_on_link = |row: &RequestCounts| row.from == saved.from && row.to == saved.to;
    let names = run.details.requests.rows().iter().filter(|row| is_on_link(row)).map(|row| row.name.as_str());
    let is_member = |name: &str, group: &str| {
        let moment = Moment {
            activity: Activity::Request,
            pattern: group.to_owned(),
            nth: 1,
            node: None,
            peer: None,
            is_empty: false,
            max_wait: None,
        };
        // Outside a path or key, a star may be literal, as in `SELECT * FROM jobs`. It then only stands for
        // the names that have no row of their own.
        let is_wildcard =
            group.contains("/*") || group.contains(":*") || names.clone().all(|row| row != name);
        name == group || (is_wildcard && moment.matches(name))
    };
    let mut groups = names.clone().chain([saved.name.as_str()]).filter(|name| name.contains('*'));
    is_on_link(request)
        && (request.name == saved.name
            || groups.any(|group| is_member(&saved.name, group) && is_member(&request.name, group)))
}

/// True if the finding has a fault of this `kind` at a request that the role `target` sends.
fn is_at_request(saved: &SavedFinding, kind: &str, target: &str) -> bool {
    saved.requests.rows().iter().any(|row| row.from == target && row.faults.contains_key(kind))
}

/// True if a fault of this `kind` at this request of `run` is a trigger of the saved bug. That is any fault
/// at one of the finding's own requests, and any fault that one of its timed faults can imitate.
pub(crate) fn is_trigger(saved: &SavedFinding, kind: &str, request: &RequestCounts, run: &RealRun) -> bool {
    let has_similar_fault = saved.targets.iter().any(|(timed, targets)| {
        targets.iter().any(|target| {
            !is_at_request(saved, timed, target)
                && can_imitate(timed, target, kind, &request.from, &request.to)
        })
    });
    saved.requests.rows().iter().any(|row| is_same_request(row, request, run))
        || has_similar_fault
        || (saved.requests.is_empty() && needs(saved, kind, &request.from))
}

/// True if the fault kills the sender of one of the finding's requests. A kill at any request can trigger the
/// saved bug by chance, because it also interrupts the sender's concurrent work.
pub(crate) fn kills_sender(saved: &SavedFinding, kind: &str, request: &RequestCounts) -> bool {
    kind == RequestFault::Kill.name() && saved.requests.rows().iter().any(|row| row.from == request.from)
}

/// Returns a copy of `saved` that no longer requires the faults for which `run` had an equivalent. A request
/// fault is equivalent to a similar timed fault, and to another kind of fault at the same request.
///
/// Returns `None` if no fault of `run` can have affected the finding's requests.
pub(crate) fn without_substituted_faults(saved: &SavedFinding, run: &RealRun) -> Option<SavedFinding> {
    let hit = faulted(run);
    let was_affected = |row: &RequestCounts| {
        hit.rows().iter().any(|other| is_same_request(row, other, run))
            || run.faults.iter().any(|fault| {
                target_names(&fault.targets, run).iter().any(|target| can_hit(fault.name(), target, row))
            })
    };
    let own = saved.requests.rows();
    if !own.is_empty() && !own.iter().any(was_affected) {
        return None;
    }

    let has_substitute = |kind: &str, target: &str| {
        own.iter().any(|row| row.from == target && row.faults.contains_key(kind) && was_affected(row))
            || hit.rows().iter().any(|row| {
                row.faults.keys().any(|fault| can_imitate(kind, target, fault, &row.from, &row.to))
            })
    };
    let mut rest = saved.clone();
    for (kind, targets) in &saved.targets {
        if !targets.is_empty() && targets.iter().all(|target| has_substitute(kind, target)) {
            rest.targets.remove(kind);
            rest.faults.retain(|other| other != kind);
        }
    }
    Some(rest)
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
            let row = json!({
                "from": "api", "to": "db", "name": name, "seen": 9, "faults": { kind: times },
                "occasions": { "request": 9, "response": 9, "empty_response": 0 },
            });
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
            without_substituted_faults(&finding_of("", failed), other)
                .is_some_and(|rest| rest.targets.is_empty())
        };
        let named = run_with("lose-response", &[("COMMIT", 1)]);
        assert!(substitutes(&named, &run_with("lose-request", &[("COMMIT", 1)])));
        assert!(substitutes(&named, &run_with("kill", &[("SET a", 1)])));
        assert!(!substitutes(&named, &run_with("lose-response", &[("SET a", 1)])));
        assert!(!substitutes(&named, &run_with("lose-response", &[("COMMIT", 0)])));
        for (fault, is_similar) in [(("kill", 1), true), (("pause", 2), true), (("kill", 2), false)] {
            let timed = run(&["api", "db"], &[fault]);
            assert_eq!(substitutes(&named, &timed), is_similar, "{fault:?}");
        }
        for (fault, kind, is_similar) in [
            (("kill", 1), "kill", true),
            (("kill", 1), "lose-request", false),
            (("pause", 2), "lose-response", true),
            (("pause", 2), "kill", false),
            (("kill", 2), "lose-response", false),
        ] {
            let named = run_with(kind, &[("COMMIT", 1)]);
            assert_eq!(substitutes(&run(&["api", "db"], &[fault]), &named), is_similar, "{fault:?} {kind}");
        }
    }

    #[test]
    fn request_is_recognized_by_its_name_or_group() {
        // Each case has the saved name, and the names in a later run. Only the first of these gets a fault.
        for (saved, names, is_same) in [
            ("PUT /users/*", &["PUT /users/bob"][..], true),
            ("PUT /users/alice", &["PUT /users/*"], true),
            ("PUT /users/alice", &["PUT /users/bob", "PUT /users/*"], true),
            ("PUT /users/alice", &["PUT /users/bob"], false),
            ("POST /", &["POST / (append)"], false),
            ("(unnamed)", &["COMMIT"], false),
            ("SELECT * FROM jobs", &["SELECT * FROM jobs"], true),
            ("SELECT * FROM jobs", &["SELECT claim(id) FROM jobs"], false),
        ] {
            let hits = names.iter().map(|name| (*name, usize::from(*name == names[0]))).collect::<Vec<_>>();
            let run = run_with("lose-response", &hits);
            let finding = finding_of("", &run_with("lose-response", &[(saved, 1)]));
            let request = request_of(&run.faults[0]).unwrap();
            assert_eq!(is_trigger(&finding, "lose-response", &request, &run), is_same, "{saved} {names:?}");
        }
    }
}
