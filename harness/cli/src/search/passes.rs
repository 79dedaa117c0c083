//! The ways in which the reducer tries to make a case smaller.
//!
//! They change the faults, the time limit, the operations and the flags that the harness generated. They
//! never change other flags that the user chose. For example, without `--set appendfsync=always`, a lost
//! write is no longer a bug.

use std::ops::Range;
use std::time::Duration;

use engine::Reducer;
use itertools::Itertools as _;
use nemesis::{Aim, Step, Who};
use report::RunOutcome;
use runner::Plan;
use runner::systems::Layout;

use super::candidate::{Candidate, MAX_GAP};
use super::ops;
use super::recorded::{duration, record_of};
use super::tries::Tries;
use crate::args::NodeCount;
use crate::plan::resolve;

/// In virtual time, any change to a case changes its timing. So each list of operations is tried with this
/// many seeds.
const SEEDS: u64 = 2;
/// The minimum time limit to which the reducer shortens its first attempt without faults. A shorter run might
/// miss the bug, because the original failure may have come early by luck.
const MIN_TIME_WITHOUT_FAULTS: Duration = Duration::from_secs(10);

/// Applies the passes that follow [`drop_faults`], as far as the run's environment supports them.
pub(super) fn run_others(reducer: &mut Reducer<'_, Tries<'_>>, plan: &Plan) {
    let repeats_exactly = plan.capabilities.repeats_exactly();
    // Don't change targets or settings on an external cluster, because that could affect nodes or data that
    // the user excluded from the test.
    if !plan.layout.has_running_nodes() {
        // A deterministic run always elects the same leader, so its faults can keep their fixed targets.
        if !repeats_exactly {
            aim_at_leader(reducer, &plan.layout);
        }
        drop_sampled_flags(reducer);
        shrink_cluster(reducer);
    }
    if repeats_exactly && ops::REDUCIBLE.contains(&plan.workload.name()) {
        drop_ops(reducer);
    }
}

/// Reduces the case by removing faults. If no fault is needed, also lowers the time limit.
pub(super) fn drop_faults(reducer: &mut Reducer<'_, Tries<'_>>) {
    let steps = reducer.case().steps.clone();
    let failed = &reducer.run().failed[0];
    let signature = &failed.finding.as_ref().expect("a failed run has a finding").signature;
    let earlier_faults =
        hints_of(failed).and_then(|record| faults_before(&record, signature)).unwrap_or(steps.len());
    for kept in likely_causes(earlier_faults, steps.len()) {
        if reducer.attempt(1, |case| case.set_steps(&steps[kept])) {
            break;
        }
    }

    drop_steps(reducer);

    // If the bug needs no faults, halve the time limit for as long as it still reproduces.
    while reducer.case().steps.is_empty() && reducer.case().time_limit >= 2 * MAX_GAP {
        if !reducer.attempt(1, |case| case.time_limit /= 2) {
            break;
        }
    }
}

/// Removes as many steps of the fault schedule as possible, possibly all of them.
fn drop_steps(reducer: &mut Reducer<'_, Tries<'_>>) {
    let steps = reducer.case().steps.clone();
    let durations = reducer.run().failed.iter().map(|run| hints_of(run).as_ref().map_or_default(duration));
    let longest_failed_run = durations.max().unwrap_or_default();
    reducer.drop_items(&steps, |_| 1, |case, kept| keep_steps(case, kept, longest_failed_run));
}

fn keep_steps(case: &mut Candidate, kept: &[Step], longest_failed_run: Duration) {
    case.set_steps(kept);
    // Cap the time limit of an attempt without faults. The original limit may be far longer than the bug
    // needs, and a passing run would use all of that time.
    if kept.is_empty() {
        let limit = MIN_TIME_WITHOUT_FAULTS.max(2 * longest_failed_run);
        case.time_limit = case.time_limit.min(limit);
    }
}

/// Returns the ranges of steps to try first: the last few before the finding, and then all before it.
fn likely_causes(earlier_faults: usize, steps: usize) -> impl Iterator<Item = Range<usize>> {
    // There can be more faults than steps, because a repeating step injects several.
    let end = earlier_faults.min(steps);
    let ranges = [1, 2, 4, usize::MAX].map(|length| end.saturating_sub(length)..end);
    ranges.into_iter().dedup().filter(move |range| (1..steps).contains(&range.len()))
}

/// Returns the run's record, if it is readable. Errors are ignored, because the record only guides the
/// reduction.
fn hints_of(run: &RunOutcome) -> Option<runner::RealRun> {
    record_of(run).ok()?
}

/// Returns how many faults began before the finding with this name, if its time is known.
fn faults_before<Details>(record: &report::RunRecord<Details>, name: &str) -> Option<usize> {
    let finding = record.findings.iter().find(|finding| finding.signature == name)?;
    let found = nemesis::Time::default().after(Duration::from_millis(finding.at_millis?));
    Some(record.faults.partition_point(|fault| fault.began <= found))
}

/// Replaces the generated workload with a fixed list of ops, and then removes as many as possible.
fn drop_ops(reducer: &mut Reducer<'_, Tries<'_>>) {
    let failed = &reducer.run().failed[0];
    let record = hints_of(failed);
    let witness = record.as_ref().and_then(|record| record.details.witness());
    let lists = ops::suspects(&failed.directory.clone().unwrap_or_default(), witness);
    let Some(list) = lists.iter().find(|ops| reducer.attempt(SEEDS, |case| case.set_ops(ops))) else {
        return;
    };
    reducer.drop_items(list, |_| 1, Candidate::set_ops);

    // Try dropping faults again. Avoid `set_steps`, which would shift the faults relative to the ops' fixed
    // times.
    let steps = reducer.case().steps.clone();
    reducer.drop_items(&steps, |_| 1, |case, kept| case.steps = kept.to_vec());
}

/// Tries to target the current leader instead of fixed nodes. If a fault hit the leader by chance, this
/// reproduces the bug more often, because another node may lead in the next run.
fn aim_at_leader(reducer: &mut Reducer<'_, Tries<'_>>, layout: &Layout) {
    let mut has_new_aims = false;
    for index in 0..reducer.case().steps.len() {
        let Some(general) = aimed_at_leader(&reducer.case().steps[index], layout) else { continue };
        has_new_aims |= reducer.attempt(1, |case| case.steps[index].aim = general);
    }
    if has_new_aims && reducer.case().steps.len() > 1 {
        drop_steps(reducer);
    }
}

/// Returns a version of the step's fault that targets the current leader, if the step targets fixed nodes of
/// the leader's role.
pub(super) fn aimed_at_leader(step: &Step, layout: &Layout) -> Option<Aim> {
    let Aim::Exactly(fault) = &step.aim else { return None };
    let candidates = layout.roles().default_role().nodes();
    // Don't retarget faults in an application with several roles. Moving a fault to another role may violate
    // the same invariant through a different bug.
    let is_application = layout.roles().as_slice().len() > 1 && !layout.can_show_failover();
    if is_application || step.request_fault().is_some() || fault.nodes().is_disjoint(candidates) {
        return None;
    }
    Some(match fault.node_fault() {
        Some((node_fault, nodes)) if nodes.is_superset(candidates) => {
            Aim::NodeFault { who: Who::All, node_fault }
        }
        Some((node_fault, _)) => Aim::NodeFault { who: Who::Leader, node_fault },
        None => Aim::telling(fault.kind()),
    })
}

/// Tries to remove the flags that the search sampled: `--set` values, link latency, the `posix` crash model
/// and the kind of disk.
pub(super) fn drop_sampled_flags(reducer: &mut Reducer<'_, Tries<'_>>) {
    let sampled = reducer.case().base.generated.clone();
    reducer.drop_items(&sampled.settings, |_| 1, |case, kept| case.base.generated.settings = kept.to_vec());
    if sampled.link_delay.is_some_and(|delay| delay > 0) {
        reducer.attempt(1, |case| case.base.generated.link_delay = None);
    }
    let without_posix = sampled.crash_model.with_posix(false);
    if sampled.crash_model != without_posix {
        reducer.attempt(1, |case| case.base.generated.crash_model = without_posix);
    }
    if sampled.disk.is_some() {
        reducer.attempt(1, |case| case.base.generated.disk = None);
    }
}

/// Tries fewer nodes and clients, unless the user has chosen their number.
fn shrink_cluster(reducer: &mut Reducer<'_, Tries<'_>>) {
    let chosen = reducer.case().base.chosen.common.clone();
    let size = |candidate: &Candidate| {
        resolve(&candidate.to_case()).map(|plan| (plan.node_count(), plan.concurrency()))
    };
    let Ok((nodes, _)) = size(reducer.case()) else { return };
    if chosen.chosen_nodes().is_none() {
        for count in [3, 1].into_iter().filter(|count| *count < nodes) {
            reducer.attempt(1, |case| {
                let counts = &mut case.base.generated.common.node_counts;
                counts.retain(|nodes| nodes.role.is_some());
                counts.push(NodeCount { role: None, count });
            });
        }
    }

    let Ok((nodes, clients)) = size(reducer.case()) else { return };
    if chosen.concurrency.is_none() {
        for fewer in [2 * nodes, nodes].into_iter().filter(|fewer| usize::from(*fewer) < clients) {
            if !reducer.attempt(1, |case| case.base.generated.common.concurrency = Some(fewer.to_string())) {
                break;
            }
        }
    }
}

#[cfg(test)]
mod tests {

    use super::*;
    use crate::case::Case;

    #[test]
    fn try_without_faults_takes_about_twice_as_long_as_the_failure() {
        let seconds = |time_limit, failed_after| {
            let time_limit = Duration::from_secs(time_limit);
            let mut case = Candidate {
                base: Case::default(),
                steps: Vec::new(),
                roles: nemesis::Roles::single(nemesis::cluster(3)),
                time_limit,
            };
            keep_steps(&mut case, &[], Duration::from_secs(failed_after));
            case.time_limit.as_secs()
        };
        assert_eq!(seconds(600, 20), 40);
        assert_eq!(seconds(600, 1), 10, "an early failure may have been luck");
        assert_eq!(seconds(5, 4), 5, "the time limit never grows");
    }

    #[test]
    fn faults_just_before_the_finding_are_tried_first() {
        let mut record = report::RunRecord::new(report::SavedEngine::Run, 0, report::RunVerdict::Invalid);
        for second in 1..=16 {
            record.faults.push_mut(crate::conditions::tests::injected("kill", 1)).began =
                nemesis::Time::seconds(second);
        }
        for (name, at) in
            [("early", Some(500)), ("middle", Some(6500)), ("late", Some(21_000)), ("untimed", None)]
        {
            record.findings.push_mut(report::Finding::new(report::Kind::History, name, "")).at_millis = at;
        }
        let tried = |name, steps| likely_causes(faults_before(&record, name).unwrap(), steps).collect_vec();

        assert!(tried("early", 16).is_empty());
        assert_eq!(tried("middle", 16), [5..6, 4..6, 2..6, 0..6]);
        assert_eq!(tried("late", 16), [15..16, 14..16, 12..16]);
        assert_eq!(tried("late", 3), [2..3, 1..3]);
        assert_eq!(faults_before(&record, "untimed"), None);
    }
}
