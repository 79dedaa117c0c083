//! `harness suite bugs-kv`, `bugs-event-store` and `bugs-cache`: search for the bugs of a server in the
//! simulator.

use std::time::Duration;

use frontend::bugs::{
    self, CACHE_SUITE as CACHE, EVENT_STORE_SUITE as EVENT_STORE, KnownBug, STORE_SUITE as STORE,
};
use frontend::exit::Refusal;
use sim::System;
use sim::bug_search::{self, Visibility};

use super::simulator::{Mutant, Search};
use super::{Method, SuiteArgs};

/// The default limit for each bug's search, in virtual time. This is about 530 runs, or under two minutes on
/// one core.
const BUDGET: Duration = Duration::from_hours(5);
/// The default length of the control test (no bug enabled), as a multiple of the longest successful search.
const CONTROL: u32 = 5;
/// The first seed of the control test, chosen so that it doesn't reuse the seeds of the bug searches.
const FIRST: u64 = 1_000_000;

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

/// Builds the search for `bugs-kv`, `bugs-event-store` or `bugs-cache`. Returns `None` for any other suite.
pub(super) fn search(args: &SuiteArgs, budget: Option<Duration>) -> Result<Option<Search>, Refusal> {
    let (suite, system) = match &args.name[..] {
        STORE => (STORE, System::Raft),
        EVENT_STORE => (EVENT_STORE, System::EventStore),
        CACHE => (CACHE, System::Cache),
        _ => return Ok(None),
    };
    if args.method.iter().any(|method| *method != Method::Simulator) {
        return Err(Refusal::wrong(format_args!("--method: {suite} supports only the simulator")));
    }
    if args.table.is_some() {
        return Err(Refusal::wrong("--table is only supported for bugs-raft"));
    }
    let (known, plans): (Vec<KnownBug>, _) = match system {
        System::Cache => (bugs::of("cache"), bug_search::cache_plans()),
        System::Raft => (bugs::of_store().collect(), bug_search::store_plans()),
        System::EventStore => (bugs::of_events().collect(), bug_search::event_store_plans()),
    };
    let names = bugs::among("--only", &known, &args.only)?;
    let (mut searched, mut undetectable) = (Vec::new(), Vec::new());
    for bug in known.iter().filter(|_| !args.control_only) {
        let why = NOT_SIMULATED.iter().find(|(hidden, _)| *hidden == bug.name);
        let needs_queue = system == System::EventStore && bugs::of_groups().any(|known| known == *bug);
        if needs_queue && names.contains(&bug.name) {
            return Err(Refusal::wrong(format_args!("--only {}: {NEEDS_QUEUE}", bug.name)));
        }
        match why.filter(|_| system == System::Cache && names.is_empty()) {
            _ if needs_queue && names.is_empty() => undetectable.push((mutant(system, bug)?, NEEDS_QUEUE)),
            Some((_, why)) => undetectable.push((mutant(system, bug)?, *why)),
            None if names.is_empty() || names.contains(&bug.name) => searched.push(mutant(system, bug)?),
            None => {}
        }
    }
    Ok(Some(Search {
        suite,
        visibility: Visibility::WhiteBox,
        plans,
        bugs: searched,
        undetectable,
        all: names.is_empty(),
        budget: budget.unwrap_or(BUDGET),
        control: (args.control.unwrap_or(CONTROL), FIRST),
    }))
}

fn mutant(system: System, bug: &KnownBug) -> Result<Mutant, Refusal> {
    let KnownBug { name, description, expected, .. } = *bug;
    let bugs = system.bugs(&[name.to_owned()]).map_err(Refusal::broken)?;
    Ok(Mutant { name, number: None, description, expected, bugs })
}
