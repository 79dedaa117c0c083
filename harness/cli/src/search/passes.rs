//! The ways in which the reducer tries to make a case smaller.
//!
//! They change the faults, the time limit, the operations and the flags that the harness generated. They never change
//! another flag that the user chose: without `--set appendfsync=always`, a lost write is no longer a bug.

use engine::Reducer;
use nemesis::{Aim, AnyStep, Who};

use super::candidate::{Candidate, MAX_GAP};
use super::ops;
use super::recorded::RecordedRun;
use super::tries::Tries;
use crate::args::NodeCount;
use crate::plan::{Settings, resolve};

/// In virtual time, any change to a case changes its timing. So each list of operations is tried with this many seeds.
const SEEDS: u64 = 2;

/// Applies all passes that suit the place of the run.
pub(super) fn run_all(reducer: &mut Reducer<'_, Tries<'_>>, settings: &Settings) {
    let repeats_exactly = settings.place.repeats_exactly();
    drop_faults(reducer);
    // On an external cluster, other targets or settings could reach what the user has kept out of the test.
    if !settings.layout.has_running_nodes() {
        // If a run repeats exactly, the same node leads again.
        if !repeats_exactly {
            aim_at_leader(reducer);
        }
        drop_sampled_flags(reducer);
        shrink_cluster(reducer);
    }
    if repeats_exactly && ops::REDUCIBLE.contains(&settings.workload.entry().name()) {
        drop_ops(reducer);
    }
}

/// Tries fewer faults, and less time.
fn drop_faults(reducer: &mut Reducer<'_, Tries<'_>>) {
    let steps = reducer.case().steps.clone();
    // A run mostly ends at its first violation, so its last faults are the most likely cause.
    let mut lengths = [1, 2, 4].into_iter().filter(|length| *length < steps.len());
    lengths.any(|length| reducer.attempt(1, |case| case.set_steps(&steps[steps.len() - length..])));
    let steps = reducer.case().steps.clone();
    reducer.drop_items(&steps, |_| 1, Candidate::set_steps);

    // Without faults, only the time limit ends a run.
    while reducer.case().steps.is_empty() && reducer.case().time_limit >= 2 * MAX_GAP {
        if !reducer.attempt(1, |case| case.time_limit /= 2) {
            break;
        }
    }
}

/// Replaces the workload's ops by a list, and shortens that.
fn drop_ops(reducer: &mut Reducer<'_, Tries<'_>>) {
    let folder = reducer.run().failed[0].folder.clone().unwrap_or_default();
    let lists = ops::suspects(&folder, &RecordedRun::read(&folder).unwrap_or_default());
    let Some(list) = lists.iter().find(|ops| reducer.attempt(SEEDS, |case| case.set_ops(ops))) else {
        return;
    };
    reducer.drop_items(list, |_| 1, Candidate::set_ops);

    // The ops keep their times, so the faults must, too.
    let steps = reducer.case().steps.clone();
    reducer.drop_items(&steps, |_| 1, |case, kept| case.steps = kept.to_vec());
}

/// Another node may lead next time, so a fault that has hit the leader by chance fails more often if it aims there.
fn aim_at_leader(reducer: &mut Reducer<'_, Tries<'_>>) {
    let Ok((plan, _)) = resolve(&reducer.case().to_case()) else { return };
    let mut has_new_aims = false;
    for index in 0..reducer.case().steps.len() {
        let Some(general) = aimed_at_leader(&reducer.case().steps[index], plan.nodes) else { continue };
        has_new_aims |= reducer.attempt(1, |case| case.steps[index].aim = general.into());
    }
    if has_new_aims && reducer.case().steps.len() > 1 {
        let steps = reducer.case().steps.clone();
        reducer.drop_items(&steps, |_| 1, Candidate::set_steps);
    }
}

/// Returns the aim of a step by role instead of by name, if it names nodes of a cluster of this size.
pub(super) fn aimed_at_leader(step: &AnyStep, cluster_size: u16) -> Option<Aim> {
    let Aim::Exactly(fault) = step.aim.built_in()? else { return None };
    Some(match fault.harm() {
        Some((harm, nodes)) if nodes.len() == usize::from(cluster_size) => Aim::Harm { who: Who::All, harm },
        Some((harm, _)) => Aim::Harm { who: Who::Leader, harm },
        None => Aim::telling(fault.kind()),
    })
}

/// Tries to do without the settings, the latency and the kind of disk that a search has sampled.
fn drop_sampled_flags(reducer: &mut Reducer<'_, Tries<'_>>) {
    let sampled = reducer.case().base.generated.clone();
    reducer.drop_items(&sampled.settings, |_| 1, |case, kept| case.base.generated.settings = kept.to_vec());
    if sampled.link_delay.is_some_and(|delay| delay > 0) {
        reducer.attempt(1, |case| case.base.generated.link_delay = None);
    }
    if sampled.disk.is_some() {
        reducer.attempt(1, |case| case.base.generated.disk = None);
    }
}

/// Tries fewer nodes and clients, unless the user has chosen their number.
fn shrink_cluster(reducer: &mut Reducer<'_, Tries<'_>>) {
    let chosen = reducer.case().base.chosen.common.clone();
    let size = |candidate: &Candidate| {
        resolve(&candidate.to_case()).map(|(plan, _)| (plan.nodes, plan.concurrency()))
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
