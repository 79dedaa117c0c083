//! Checks that random runs find the planted bugs, and raise no false alarms without them.
//!
//! A *plan* sets a run's workload, cluster size and fault kinds. The bugs share a list of plans, so that no
//! plan is tailored to a bug. Seed k uses plan k modulo the length of the list. A search tries seeds from 0
//! until a run fails or its budget is spent. The budget is in virtual time, so the result doesn't depend on
//! the machine's speed. A control runs the same plans without a bug for many times as long, and a detection
//! counts only if the control finds nothing.
//!
//! [`Visibility`] selects whether a search sees the state of every node, or only what clients and operators
//! see. Comparing the two shows how much the invariants help. If a black-box search misses a bug for
//! thousands of virtual seconds, tests with real processes are unlikely to find it.
//!
//! [`plans`] are for the bugs of `raft`, [`event_store_plans`] for those of the event store.
//!
//! # Rare bugs
//! Some bugs of `raft` need several rare events in a row, and hundreds of runs:
//! * `commit-old-term`: the five steps of figure 8 in the Raft paper.
//! * `lease-from-answer`: a leader that is paused, and resumes with an old reply but without news of its
//!   successor.
//! * `wrong-snapshot-term`: a snapshot right after an election, which a follower needs before anything else
//!   is written.
//! * `compare-index-first`: a candidate whose log is longer than those of its voters, but ends in an older
//!   term.
//! * `change-before-own-commit`: two leaders that each begin a membership change which the other never
//!   receives.
//!
//! Two other bugs were not found in 60,000 virtual seconds. `trust-clocks` needs a read in the few
//! milliseconds by which the lease of a leader without a quorum is too long. `reuse-read-round` needs two
//! late replies between a read and the news of another leader.

use std::ops::ControlFlow;
use std::sync::atomic::AtomicBool;
use std::time::Duration;

use engine::run_seeds;
use nemesis::Kind;
use raft::{Bug, Bugs};
use workload::registry;

use crate::checks::outcome::{OutcomeKind, SimOutcome};
use crate::run::RunResult;
use crate::run::options::RunOptions;
use crate::run::plan::Plan;
use crate::sweep::{SweepResult, sweep_by};
use crate::system::System;

/// The workloads that searches for Raft bugs cycle through.
const WORKLOADS: [&str; 6] = ["register", "cas-register", "set", "counter", "bank", "unique-ids"];

/// The information that a search may use to detect failures.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Visibility {
    /// The state of every node after every step, under all simulated faults.
    WhiteBox,
    /// Only externally visible behavior: responses, nodes that stop or fail to start, lack of progress after
    /// healing, and data that differs between nodes. Uses only faults that can be injected into real
    /// processes.
    BlackBox,
}

/// Faults that can be injected into real processes, including faults that need a lossy or slow disk.
const PROCESS_FAULTS: [Kind; 8] = [
    Kind::Partition,
    Kind::Kill,
    Kind::Pause,
    Kind::Restart,
    Kind::Membership,
    Kind::Power,
    Kind::SlowDisk,
    Kind::Transfer,
];

/// Bugs that no run can detect, each with the reason.
pub const UNDETECTABLE: [(Bug, &str); 1] = [(
    Bug::SkipQuorumCheck,
    "it has an effect only during a fault, and progress is required after all faults",
)];

/// Returns the bugs that a run can detect.
pub fn detectable() -> Vec<Bug> {
    Bug::ALL
        .into_iter()
        .filter(|bug| UNDETECTABLE.iter().all(|(undetectable, _)| undetectable != bug))
        .collect()
}

/// Returns the plans for Raft bugs: each workload on 3 and 5 nodes, at a low and a high rate, with all faults
/// that `visibility` allows. Black-box plans use only the two register workloads. A fault-free plan follows
/// each round of workloads, because faults can mask bugs that a healthy cluster exposes.
pub fn plans(visibility: Visibility) -> Vec<Plan> {
    match visibility {
        Visibility::WhiteBox => mixed(System::Raft, &WORKLOADS, &Kind::SIMULATED),
        Visibility::BlackBox => mixed(System::Raft, &WORKLOADS[..2], &PROCESS_FAULTS),
    }
}

/// Returns the plans for event store bugs. Projections also run on two nodes, because a smaller cluster loses
/// more of its state in a single fault.
pub fn event_store_plans() -> Vec<Plan> {
    let mut plans = mixed(System::EventStore, &["events", "subscription", "projection"], &Kind::SIMULATED);
    let few = plans.iter().filter(|plan| plan.workload.name() == "projection" && plan.nodes == 3);
    let few: Vec<Plan> = few.map(|plan| Plan { nodes: 2, concurrency: 4, ..plan.clone() }).collect();
    plans.extend(few);
    plans
}

/// Returns the plans for watch and lease bugs in the key-value store.
pub fn store_plans() -> Vec<Plan> {
    mixed(System::Raft, &["watch", "lock"], &Kind::SIMULATED)
}

/// Returns the plans for cache bugs.
pub fn cache_plans() -> Vec<Plan> {
    let workloads = ["register", "cas-register", "counter", "set", "async-set"];
    let mut plans = mixed(System::Cache, &workloads, System::Cache.faults());
    // Planned handovers are rare in a mix of all faults, and last only milliseconds. These plans cause many
    // of them, and prolong them with slow links and disks.
    let slow_handovers = [Kind::Membership, Kind::Restart, Kind::Packets, Kind::SlowDisk];
    let has_many_handovers = |plan: &Plan| plan.nodes == 5 && !plan.kinds.is_empty();
    plans.extend(mixed(System::Cache, &workloads, &slow_handovers).into_iter().filter(has_many_handovers));
    plans
}

fn mixed(system: System, workloads: &[&str], kinds: &[Kind]) -> Vec<Plan> {
    let mut plans = Vec::new();
    for rate in [30.0, 100.0] {
        for nodes in [3, 5] {
            let plan = |workload, kinds| Plan {
                system,
                workload: registry::get(workload),
                nodes,
                concurrency: 2 * usize::from(nodes),
                rate,
                time_limit: Duration::from_secs(30),
                kinds,
                ..Plan::default()
            };
            plans.extend(workloads.iter().map(|workload| plan(*workload, kinds.to_vec())));
            let calm = workloads[plans.len() / workloads.len() % workloads.len()];
            plans.push(plan(calm, Vec::new()));
        }
    }
    plans
}

/// Returns the plan for a seed. Consecutive seeds cycle through `plans`.
pub fn plan_of(plans: &[Plan], seed: u64) -> &Plan {
    let turn = seed % plans.len() as u64;
    &plans[usize::try_from(turn).expect("there are few plans")]
}

/// The result of a search.
#[derive(Clone, Debug, Default)]
pub struct SearchResult {
    /// The failure that was found, if any.
    pub found: Option<Found>,
    /// How many runs there were.
    pub runs: u64,
    /// The virtual time of all runs, in nanoseconds.
    pub(crate) lasted: u128,
    /// True if the stop flag interrupted the search.
    pub stopped: bool,
}

impl SearchResult {
    /// The virtual time of all runs.
    pub fn virtual_time(&self) -> Duration {
        Duration::from_nanos_u128(self.lasted)
    }
}

/// A failed run.
#[derive(Clone, Debug)]
pub struct Found {
    /// The run's seed.
    pub seed: u64,
    /// The run's plan, including the enabled bugs.
    pub plan: Plan,
    /// The kind of failure.
    pub kind: OutcomeKind,
    /// The failure in one sentence.
    pub sentence: String,
}

/// Runs seed after seed with these bugs, on one thread, until a run fails or the budget is spent. `progress`
/// is called after each run that doesn't fail.
pub fn search(
    bugs: Bugs,
    plans: &[Plan],
    visibility: Visibility,
    budget: Duration,
    progress: &mut dyn FnMut(&SearchResult),
    stop: &AtomicBool,
) -> SearchResult {
    let plans = with_bugs(plans, bugs);
    let mut result = SearchResult::default();
    let options = RunOptions::none().until(stop);
    let options = if visibility == Visibility::WhiteBox { options } else { options.black_box() };
    let run = |seed| plan_of(&plans, seed).run_with(&plan_of(&plans, seed).config(seed), options);

    // Use one thread, because `harness suite` already searches for several bugs in parallel.
    let seeds = if budget.is_zero() { 0..0 } else { 0..u64::MAX };
    let _ = run_seeds(seeds, 1, &run, &mut |seed, RunResult { outcome, lasted, .. }| {
        if outcome == SimOutcome::Stopped {
            result.stopped = true;
            return ControlFlow::Break(());
        }
        result.runs += 1;
        result.lasted += u128::from(lasted);
        if outcome.is_failure() {
            result.found = Some(found(seed, plan_of(&plans, seed), &outcome));
            return ControlFlow::Break(());
        }
        progress(&result);
        if result.lasted < budget.as_nanos() { ControlFlow::Continue(()) } else { ControlFlow::Break(()) }
    });
    result
}

/// Checks for false alarms by running `plans` without any bug, on all threads, for at least `budget` of
/// virtual time. It starts at the seed `first`. A control always uses the white-box checks, which include the
/// black-box checks.
pub fn control(
    plans: &[Plan],
    first: u64,
    budget: Duration,
    progress: &mut dyn FnMut(&SweepResult),
    stop: &AtomicBool,
) -> SweepResult {
    let enough = |swept: &SweepResult| swept.lasted >= budget.as_nanos();
    sweep_by(&|seed| plan_of(plans, seed), first..u64::MAX, &enough, progress, stop)
}

/// Returns the failure that a [`control`] sweep found, if any. No bug was planted, so a failure means a real
/// bug in the system or in the harness.
pub fn false_alarm(control: &SweepResult, plans: &[Plan]) -> Option<Found> {
    let (seed, result) = control.failed.as_ref()?;
    Some(found(*seed, plan_of(plans, *seed), &result.outcome))
}

fn found(seed: u64, plan: &Plan, outcome: &SimOutcome) -> Found {
    Found { seed, plan: plan.clone(), kind: outcome.kind(), sentence: outcome.to_string() }
}

fn with_bugs(plans: &[Plan], bugs: Bugs) -> Vec<Plan> {
    plans.iter().map(|plan| Plan { bugs, ..plan.clone() }).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn plans_cover_workloads_cluster_sizes_and_calm() {
        let plans = plans(Visibility::WhiteBox);
        for workload in WORKLOADS {
            for nodes in [3, 5] {
                let stormy =
                    plans.iter().filter(|plan| plan.workload.name() == workload && plan.nodes == nodes);
                assert_eq!(stormy.filter(|plan| !plan.kinds.is_empty()).count(), 2, "{workload} on {nodes}");
            }
        }
        let calm = plans.iter().filter(|plan| plan.kinds.is_empty());
        let calm: Vec<String> = calm.map(|plan| plan.workload.to_string()).collect();
        assert_eq!(calm, ["cas-register", "set", "counter", "bank"]);
    }

    #[test]
    fn black_box_plans_have_only_faults_of_real_processes() {
        for plan in plans(Visibility::BlackBox) {
            assert!(plan.kinds.iter().all(|kind| PROCESS_FAULTS.contains(kind)), "{plan:?}");
        }
    }
}
