//! Records and compares the conditions under which a finding occurred: which faults hit which roles.
//!
//! `recheck` counts a passing run only if it had the same conditions, and `search --known` uses them to match
//! findings. A *target* is a role such as `db`, or a link between roles such as `api->db`.

pub(crate) mod requests;

use std::collections::BTreeSet;
use std::fs::File;
use std::io::{BufRead as _, BufReader};

use itertools::Itertools as _;
use nemesis::{Kind, Link, NodeId};
use report::recheck::SavedFinding;
use report::{InjectedFault, RunRecord, SavedEngine, Source, Targets};
use runner::RealRun;
use serde_json::Value;
use workload::application::RETRY_OF;

/// The number of history lines to scan for retried operations. Retries are frequent, so the beginning of a
/// history is enough.
const MAX_SCANNED_LINES: usize = 100_000;

/// Builds the `SavedFinding` for the finding `name`, with the faults and targets of the failed run.
pub(crate) fn finding_of(name: &str, run: &RealRun) -> SavedFinding {
    let mut saved = SavedFinding::new(SavedEngine::Run, name, &run.coverage);
    saved.naming = run.naming();
    saved.requests = requests::faulted(run);
    saved.retried_ops = retried_ops(run).unwrap_or_default();
    if !run.nodes.iter().map(|node| &node.role).all_equal() {
        saved.damaged_roles = run.details.damaged_nodes.iter().map(|node| node_target(*node, run)).collect();
    }
    for fault in run.faults.iter().filter(|fault| counts(fault, &saved, run)).collect_vec() {
        let relevant = without_unused_links(&fault.targets, run);
        if relevant == Targets::default() {
            continue;
        }
        let targets = saved.targets.entry(fault.name().to_owned()).or_default();
        // Record the targets only if the system has named roles. If all nodes are identical, the kind of
        // fault is enough.
        if run.nodes.iter().any(|node| node.role != RunRecord::DEFAULT_ROLE) {
            targets.extend(target_names(&relevant, run));
        }
    }
    saved
}

/// Returns the operations that clients retried, or `None` if the run has no history.
fn retried_ops(run: &RealRun) -> Option<BTreeSet<String>> {
    let history = File::open(run.directory.as_ref()?.join("history.jsonl")).ok()?;
    let lines = BufReader::new(history).lines().map_while(Result::ok).take(MAX_SCANNED_LINES);
    let names = lines.filter(|line| line.contains(RETRY_OF)).filter_map(|line| {
        let line: Value = line.parse().ok()?;
        line["value"].get(RETRY_OF)?;
        line["f"].as_str().map(str::to_owned)
    });
    Some(names.collect())
}

/// True if this fault counts toward reproducing the saved finding, which is the case if any of these holds:
///
/// - The fault had an effect.
/// - A correct fix could explain why it had no effect.
/// - Faults of this kind had no effect in the original failed run either.
fn counts(fault: &InjectedFault, saved: &SavedFinding, run: &RealRun) -> bool {
    fault.took_effect()
        || needs_no_effect(fault, run)
        || !saved.faults.iter().any(|kind| kind == fault.name())
}

/// True if a correct fix could explain why this fault had no effect. For example, a power failure loses
/// nothing once every write is synced, and a partition blocks nothing once the two roles no longer depend on
/// each other.
pub(crate) fn needs_no_effect(fault: &InjectedFault, run: &RealRun) -> bool {
    let calls = calls_between_roles(run);
    // Treat two roles as independent only if both still have traffic. A role without any traffic may just
    // have been replaced by another role that the fault doesn't hit.
    let is_in_use = |role: &String| calls.iter().any(|(from, to)| from == role || to == role);
    let is_independent = |link: &Link| {
        let [one, other] = [link.from, link.to].map(|node| node_target(node, run));
        is_in_use(&one)
            && is_in_use(&other)
            && !depends_on(&one, &other, &calls)
            && !depends_on(&other, &one, &calls)
    };
    let links = &fault.targets.links;
    fault.name() == Kind::Power.name() || (!links.is_empty() && links.iter().all(is_independent))
}

/// Returns each pair of a calling role and a different role that it calls.
pub(crate) fn calls_between_roles(run: &RealRun) -> BTreeSet<(String, String)> {
    let calls = run.details.calls.iter().map(|link| (node_target(link.from, run), node_target(link.to, run)));
    calls.filter(|(from, to)| from != to).collect()
}

/// True if the roles are the same, or if a chain of calls leads from the `caller` to the `callee`.
fn depends_on(caller: &str, callee: &str, calls: &BTreeSet<(String, String)>) -> bool {
    let mut reached = BTreeSet::from([caller]);
    while let Some((_, next)) =
        calls.iter().find(|(from, to)| reached.contains(from.as_str()) && !reached.contains(to.as_str()))
    {
        reached.insert(next);
    }
    reached.contains(callee)
}

/// Returns the targets without the links between roles that never communicated. Isolating a role also cuts
/// these links, but they can't have contributed to the bug.
pub(crate) fn without_unused_links(targets: &Targets, run: &RealRun) -> Targets {
    let calls = calls_between_roles(run);
    let mut targets = targets.clone();
    targets.links.retain(|link| {
        let [one, other] = [link.from, link.to].map(|node| node_target(node, run));
        let is_unobserved = calls.is_empty() || link.has_clients() || one == other;
        is_unobserved || calls.contains(&(one.clone(), other.clone())) || calls.contains(&(other, one))
    });
    targets
}

/// Returns a message if `run` lacks a fault that the saved finding requires.
pub(crate) fn missing_fault(saved: &SavedFinding, run: &RealRun) -> Option<String> {
    saved.targets.iter().find_map(|(kind, needed)| {
        if run.faults.iter().all(|fault| fault.name() != kind) {
            return Some(format!("the fault {kind} was not injected"));
        }
        let faults = run.faults.iter().filter(|fault| fault.name() == kind && counts(fault, saved, run));
        let hit = faults.flat_map(|fault| target_names(&fault.targets, run)).collect();
        needed.difference(&hit).next().map(|target| format!("the fault {kind} had no effect on {target}"))
    })
}

/// Returns a role that lost data in the failed run, but neither synced nor lost anything in `run`.
pub(crate) fn role_without_disk_use(saved: &SavedFinding, run: &RealRun) -> Option<String> {
    let synced = run.details.synced_nodes.as_ref()?;
    let disk_users: BTreeSet<String> =
        synced.union(&run.details.damaged_nodes).map(|node| node_target(*node, run)).collect();
    saved.damaged_roles.difference(&disk_users).next().cloned()
}

/// True if a run survived its power failures without syncing or replicating, so its data must be outside the
/// faulty disk.
pub(crate) fn bypasses_faulty_disk(saved: &SavedFinding, run: &RealRun) -> bool {
    let power = Kind::Power.name();
    let Some(synced) = &run.details.synced_nodes else { return false };
    // Each role that lost data in the failed run must still use the disk. Don't require a sync from all of
    // them, because a role may only write files that it can afford to lose, such as logs.
    if role_without_disk_use(saved, run).is_some() {
        return true;
    }
    // If none of those roles syncs, a sync by another role proves nothing: they may have moved their data and
    // left only a log. Skip this while the failure rate is measured, because the unfixed system may not sync.
    let accepts_any_role = saved.damaged_roles.is_empty() || saved.rate.is_none();
    let is_relevant =
        |node: &NodeId| accepts_any_role || saved.damaged_roles.contains(&node_target(*node, run));
    if synced.iter().any(is_relevant) {
        return false;
    }
    // Report no bypass if a power failure lost something and the finding is not a data loss. Such a bug can
    // be fixed without syncing: for example, a crash on a damaged file is fixed by discarding the file.
    if !is_data_loss(saved) && !run.details.damaged_nodes.is_empty() {
        return false;
    }
    // If power failures lost nothing in the original failed run either, the node may simply be stateless.
    // Report a bypass of the faulty disk only if there is no other node that could hold the data.
    if !saved.faults.iter().any(|kind| kind == power) {
        return run.nodes.len() == 1;
    }
    // Otherwise, a replica must have restored the lost data. The run itself has already checked that.
    let has_effect = run.faults.iter().any(|fault| fault.name() == power && fault.took_effect());
    !has_effect || run.details.nodes_without_data.iter().any(is_relevant)
}

/// True if the finding's run had at most one kind of fault, which hit at most one distinct request, and all
/// of its targets involve the same role.
pub(crate) fn has_single_trigger(saved: &SavedFinding) -> bool {
    let has_one_kind = saved.faults.iter().chain(saved.targets.keys()).all_equal();
    let targets = saved.targets.values().flatten().collect_vec();
    let is_in_all = |role: &str| targets.iter().all(|target| target.split("->").any(|end| end == role));
    has_one_kind
        && saved.requests.rows().len() <= 1
        && targets.first().is_none_or(|first| first.split("->").any(is_in_all))
}

/// True if the finding is wrong or lost data, as opposed to a crash or an outage.
pub(crate) fn is_data_loss(saved: &SavedFinding) -> bool {
    let source = Source::from_stored_name(&saved.name);
    saved.name.is_empty() || matches!(source, Source::Checker | Source::Invariant)
}

/// True if reproducing the saved finding involves this kind of fault on `target`, which is a role or a link.
/// If the finding has no recorded targets, only the kind must match.
pub(crate) fn needs(saved: &SavedFinding, kind: &str, target: &str) -> bool {
    if saved.requests.rows().iter().any(|row| requests::can_hit(kind, target, row)) {
        return true;
    }
    match saved.targets.get(kind) {
        Some(targets) => targets.is_empty() || targets.contains(target),
        None => saved.faults.iter().any(|needed| needed == kind),
    }
}

pub(crate) fn target_names(targets: &Targets, run: &RealRun) -> BTreeSet<String> {
    let nodes = targets.nodes.iter().map(|node| node_target(*node, run));
    nodes.chain(targets.links.iter().map(|link| link_target(*link, run))).collect()
}

pub(crate) fn node_target(node: NodeId, run: &RealRun) -> String {
    let recorded = run.nodes.iter().find(|recorded| recorded.name == node);
    // Fall back to the ID's own name for the clients, which have no role.
    recorded.map_or_else(|| node.to_string(), |recorded| recorded.role.clone())
}

pub(crate) fn link_target(link: Link, run: &RealRun) -> String {
    format!("{}->{}", node_target(link.from, run), node_target(link.to, run))
}

#[cfg(test)]
pub(crate) mod tests {
    use nemesis::{Effect, Fault, Time};
    use report::RunVerdict;
    use report::recheck::FailureRate;

    use super::*;

    /// Returns a fault with this name that took effect on one node.
    pub(crate) fn injected(name: &str, node: u16) -> InjectedFault {
        let fault = Fault::Custom { name: name.to_owned(), nodes: [NodeId(node)].into() };
        let effect = Some(Effect::Observed(String::new()));
        InjectedFault { effect, ..InjectedFault::new(fault, Time::default(), Time::default()) }
    }

    /// Returns a run whose nodes have these roles. Each fault has a kind and a node, and takes effect.
    pub(crate) fn run(roles: &[&str], faults: &[(&str, u16)]) -> RealRun {
        let mut run = RunRecord::new(SavedEngine::Run, 0, RunVerdict::Invalid)
            .with_details(runner::Observed::default());
        for (role, nodes) in roles.iter().zip((1..).map(NodeId)).into_group_map() {
            run.add_role(role, nodes);
        }
        for (kind, node) in faults {
            run.faults.push(injected(kind, *node));
            run.coverage.add_faults(kind, 1);
        }
        run
    }

    #[test]
    fn fault_must_take_effect_on_the_same_role() {
        let saved = finding_of("lost write", &run(&["api", "db"], &[("pause", 2)]));
        let mut scaled = run(&["api", "api", "db"], &[("pause", 2), ("pause", 3)]);
        assert_eq!(missing_fault(&saved, &scaled), None);
        scaled.faults[1].effect = Some(Effect::NotObserved(String::new()));
        assert_eq!(missing_fault(&saved, &scaled).unwrap(), "the fault pause had no effect on db");
    }

    /// Returns a run with one partition. `cut` lists the partitioned links and `calls` the links with
    /// traffic, as in `"n1->n2 n1->n3"`.
    fn partitioned(cut: &str, calls: &str, took_effect: bool) -> RealRun {
        let links = |text: &str| text.split_whitespace().map(|link| link.parse().unwrap()).collect_vec();
        let mut run = run(&["api", "broker", "db", "other"], &[("partition", 1)]);
        run.faults[0].targets.nodes.clear();
        run.faults[0].targets.links.extend(links(cut));
        if !took_effect {
            run.faults[0].effect = Some(Effect::NotObserved(String::new()));
        }
        run.details.calls = links(calls);
        run
    }

    #[test]
    fn finding_needs_only_the_links_that_were_in_use() {
        let saved = finding_of("lost job", &partitioned("n2->n1 n2->n3 n2->n4", "n1->n2 n1->n3", true));
        assert_eq!(saved.targets["partition"], ["broker->api".to_owned()].into());
    }

    #[test]
    fn cut_needs_no_effect_if_the_fix_has_removed_the_dependency() {
        let saved = finding_of("lost job", &partitioned("n1->n2", "n1->n2 n1->n3", true));
        let passes = |calls| missing_fault(&saved, &partitioned("n1->n2", calls, false)).is_none();
        assert!(passes("n1->n3 n4->n3 n4->n2"), "another role relays an outbox");
        assert!(!passes("n1->n2 n1->n3"), "the link was merely idle");
        assert!(!passes("n1->n4 n4->n2"), "a proxy hides the dependency");
        assert!(!passes("n1->n3 n1->n4"), "another broker has taken over");
        assert!(!passes(""), "the traffic is unknown");
    }

    #[test]
    fn surviving_a_power_failure_needs_a_sync_or_a_replica() {
        let bypasses = |name, roles: &[&str], has_synced: bool| {
            let mut run = run(roles, &[("power", 1)]);
            run.details.damaged_nodes.insert(NodeId(1));
            if !has_synced && !roles.iter().all_equal() {
                run.details.nodes_without_data.insert(NodeId(1));
            }
            run.details.synced_nodes = Some(has_synced.then_some(NodeId(1)).into_iter().collect());
            bypasses_faulty_disk(&finding_of(name, &run), &run)
        };
        assert!(bypasses("history: lost write", &["db", "api"], false));
        assert!(!bypasses("history: lost write", &["db", "api"], true));
        assert!(!bypasses("history: lost write", &["db", "db"], false));
        assert!(!bypasses("crash: KeyError", &["db", "api"], false));
    }

    /// Returns a run in which `db`, `queue` and `api` lost power, with these synced and damaged nodes.
    fn outage(synced: &[u16], damaged: &[u16]) -> RealRun {
        let mut run = run(&["db", "queue", "api"], &[("power", 1), ("power", 2), ("power", 3)]);
        run.details.synced_nodes = Some(synced.iter().copied().map(NodeId).collect());
        run.details.damaged_nodes = damaged.iter().copied().map(NodeId).collect();
        run.details.nodes_without_data = (1..=3).filter(|node| !synced.contains(node)).map(NodeId).collect();
        run
    }

    #[test]
    fn sync_by_another_role_does_not_hide_moved_data() {
        let saved = finding_of("history: lost write", &outage(&[1], &[2]));
        assert!(bypasses_faulty_disk(&saved, &outage(&[1], &[])));
        assert_eq!(role_without_disk_use(&saved, &outage(&[1], &[])).unwrap(), "queue");
        assert!(!bypasses_faulty_disk(&saved, &outage(&[1, 2], &[])), "the API is stateless");

        let saved = finding_of("history: lost write", &outage(&[1], &[2, 3]));
        assert!(!bypasses_faulty_disk(&saved, &outage(&[1, 2], &[3])), "the API only writes a log");
    }

    #[test]
    fn unsynced_log_does_not_hide_moved_data() {
        let mut saved = finding_of("history: lost write", &outage(&[1], &[2, 3]));
        let only_logs = outage(&[1], &[2, 3]);
        assert!(!bypasses_faulty_disk(&saved, &only_logs), "passes must count when the rate is measured");

        saved.rate = Some(FailureRate::default());
        assert!(bypasses_faulty_disk(&saved, &only_logs));
        assert!(!bypasses_faulty_disk(&saved, &outage(&[1, 2], &[3])), "the queue syncs now");
    }

    #[test]
    fn single_trigger_is_one_kind_of_fault_on_one_role() {
        let is_single = |roles, faults| has_single_trigger(&finding_of("lost write", &run(roles, faults)));
        assert!(is_single(&["node", "node"], &[]));
        assert!(is_single(&["node", "node"], &[("kill", 1), ("kill", 2)]));
        assert!(is_single(&["api", "db", "db"], &[("kill", 2), ("kill", 3)]));
        assert!(!is_single(&["node"], &[("kill", 1), ("pause", 1)]));
        assert!(!is_single(&["api", "db"], &[("kill", 1), ("kill", 2)]));

        let is_single = |cut| has_single_trigger(&finding_of("lost job", &partitioned(cut, "", true)));
        assert!(is_single("n1->n2 n2->n1 n1->n3"));
        assert!(!is_single("n1->n2 n3->n4"));

        let is_single = |hits| has_single_trigger(&finding_of("", &requests::tests::run_with("kill", hits)));
        assert!(is_single(&[("COMMIT", 3), ("SET a", 0)]));
        assert!(!is_single(&[("COMMIT", 3), ("SET a", 1)]));
    }
}
