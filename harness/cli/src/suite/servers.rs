//! `harness suite bugs-kv`, `bugs-event-store` and `bugs-cache`: search for the bugs of a server in the
//! simulator.

use std::time::Duration;

use raft::Bugs;
use report::bugs::{
    self, CACHE_SUITE as CACHE, EVENT_STORE_SUITE as EVENT_STORE, KnownBug, STORE_SUITE as STORE,
};
use report::exit::CliError;
use sim::System;
use sim::bug_search::{self, Visibility};

use super::results::Undetectable;
use super::simulator::Suite;
use super::{Method, SuiteArgs};

/// The default limit for each bug's search, in virtual time. This is about 530 runs, or under two minutes on
/// one core.
const BUDGET: Duration = Duration::from_hours(5);
/// The default length of the control test (no bug enabled), as a multiple of the longest successful search.
const CONTROL: u32 = 5;
/// The first seed of the control test, chosen so that it doesn't reuse the seeds of the bug searches.
const FIRST_CONTROL_SEED: u64 = 1_000_000;

/// Bugs of the cache that this suite cannot find or has not found, and why. Other tests find them.
const NOT_SIMULATED: [(&str, &str); 9] = [
    ("ignore-since", "it needs a record that arrives after two changes of the primary"),
    ("skip-takeover", "it needs a primary that is replaced and returns before it reads a map"),
    ("reuse-copy", "it needs a new member that becomes the primary right after a failed proposal"),
    ("require-after-proposal", "it needs a link that fails right after a copy, and then a failover"),
    ("report-again", "it needs a second failover with losses before the first primary has counted its own"),
    ("split-transaction", "it needs transactions, which only real runs of cache-transactions have"),
    ("repeat-script", "it needs scripts, which only real runs of cache-transactions have"),
    ("repeat-spop", "it is found by `harness sim --system cache --workload set-queue --bug repeat-spop`"),
    (
        "unblock-early",
        "it is found by `harness sim --system cache --workload list-queue --bug unblock-early`",
    ),
];

/// The hint for bugs that only the `queue` workload finds. Suites can't run that workload.
const NEEDS_QUEUE: &str =
    "it is found by `harness sim --system event-store --workload queue --nemesis all --bug NAME`";

/// Builds `bugs-kv`, `bugs-event-store` or `bugs-cache`. Returns `None` for any other suite.
pub(super) fn suite(args: &SuiteArgs, budget: Option<Duration>) -> Result<Option<Suite>, CliError> {
    let (system, known, plans): (_, Vec<KnownBug>, _) = match args.name.as_str() {
        STORE => (System::Raft, bugs::of_store().collect(), bug_search::store_plans()),
        EVENT_STORE => (System::EventStore, bugs::of_events().collect(), bug_search::event_store_plans()),
        CACHE => (System::Cache, bugs::of("cache"), bug_search::cache_plans()),
        _ => return Ok(None),
    };
    if args.method.iter().any(|method| *method != Method::Simulator) {
        return Err(CliError::usage(format_args!("--method: {} supports only the simulator", args.name)));
    }
    if args.table.is_some() {
        return Err(CliError::usage("--table is only supported for bugs-raft"));
    }
    let only = bugs::among("--only", &known, &args.only)?;
    if let Some(name) = only.iter().find(|name| needs_queue(system, name)) {
        return Err(CliError::usage(format_args!("--only {name}: {NEEDS_QUEUE}")));
    }

    let mut suite = Suite {
        visibility: Visibility::WhiteBox,
        plans,
        bugs: Vec::new(),
        undetectable: Vec::new(),
        budget: budget.unwrap_or(BUDGET),
        control_factor: args.control.unwrap_or(CONTROL),
        first_control_seed: FIRST_CONTROL_SEED,
    };
    if args.control_only {
        return Ok(Some(suite));
    }
    for bug in known.into_iter().filter(|bug| only.is_empty() || only.contains(&bug.name)) {
        match why_undetectable(system, bug.name) {
            // `--only` searches for a bug even if the search is unlikely to find it.
            Some(why) if only.is_empty() => suite.undetectable.push(Undetectable::new(&bug, why)),
            _ => suite.bugs.push((bug, Bugs::of([bug.id]))),
        }
    }
    Ok(Some(suite))
}

fn needs_queue(system: System, name: &str) -> bool {
    system == System::EventStore && bugs::of_groups().any(|bug| bug.name == name)
}

fn why_undetectable(system: System, name: &str) -> Option<&'static str> {
    match system {
        System::Cache => NOT_SIMULATED.iter().find(|(bug, _)| *bug == name).map(|(_, why)| *why),
        System::Raft | System::EventStore => needs_queue(system, name).then_some(NEEDS_QUEUE),
    }
}
