//! Looks up the deliberate bugs that `--bug` can enable in our own servers.
//!
//! `run` passes their names to the system's program. The model checker enables Raft bugs in the linked code,
//! so it needs the typed values that [`of_raft`] returns.

pub use hooks::bugs::KnownBug;
use hooks::bugs::{cache, event_store, kv, raft};

use crate::exit::CliError;
use crate::flags::unknown;

/// The systems that have switchable bugs.
pub const SYSTEMS: [&str; 3] = ["raft", "cache", "event-store"];

/// The name of the suite that searches for the event store's bugs.
pub const EVENT_STORE_SUITE: &str = "bugs-event-store";
/// The name of the suite that searches for the cache's bugs.
pub const CACHE_SUITE: &str = "bugs-cache";

/// The name of the suite that searches for the key-value store's watch and lease bugs.
pub const STORE_SUITE: &str = "bugs-kv";

/// The name and description of each suite that tests whether the harness detects the deliberate bugs.
pub const SUITES: [(&str, &str); 4] = [
    (
        "bugs-raft",
        "search for each known Raft bug with the model checker, the simulator or real processes; then test \
         with no bug enabled",
    ),
    (
        EVENT_STORE_SUITE,
        "search for each known event store bug in the simulator; then test with no bug enabled",
    ),
    (CACHE_SUITE, "search for each known cache bug in the simulator; then test with no bug enabled"),
    (
        STORE_SUITE,
        "search for each known bug of watches and leases in the simulator; then test with no bug enabled",
    ),
];

/// Returns a system's switchable bugs. Empty for a system that isn't in [`SYSTEMS`], or without the `bugs`
/// feature.
pub fn of(system: &str) -> Vec<KnownBug> {
    match system {
        _ if !cfg!(feature = "bugs") => Vec::new(),
        "raft" => of_protocol().into_iter().chain(of_store()).collect(),
        "event-store" => event_store::supported(),
        "cache" => cache::supported(),
        _ => Vec::new(),
    }
}

/// Returns the switchable bugs in our Raft implementation.
fn of_protocol() -> Vec<KnownBug> {
    raft::Bug::ALL.map(|bug| *bug.known()).into()
}

/// The key-value store's own bugs, excluding the Raft bugs.
pub fn of_store() -> impl Iterator<Item = KnownBug> {
    kv::Bug::ALL.into_iter().map(|bug| *bug.known())
}

/// The event store's own bugs, excluding the Raft bugs.
pub fn of_events() -> impl Iterator<Item = KnownBug> {
    event_store::Bug::ALL.into_iter().map(|bug| *bug.known())
}

/// Returns the event store's consumer group bugs, which only the `queue` workload detects.
pub fn of_groups() -> impl Iterator<Item = KnownBug> {
    event_store::Bug::QUEUE.into_iter().map(|bug| *bug.known())
}

/// Looks up bugs of `system` by name or number, and returns their canonical names.
pub fn named(flag: &str, system: &str, asked: &[String]) -> Result<Vec<String>, CliError> {
    if asked.is_empty() {
        return Ok(Vec::new());
    }
    if SYSTEMS.contains(&system) && !cfg!(feature = "bugs") {
        return Err(CliError::usage(format_args!(
            "{flag}: this build has no bugs to enable (it lacks the feature `bugs`)"
        )));
    }
    let known = of(system);
    if known.is_empty() {
        let with = SYSTEMS.join(", ");
        return Err(CliError::usage(format_args!(
            "{flag} {}: {system} has no bugs to enable; systems with known bugs: {with}",
            asked[0]
        )));
    }
    Ok(among(flag, &known, asked)?.into_iter().map(str::to_owned).collect())
}

/// Looks up bugs in `known` by name or number, and returns their canonical names.
pub fn among(flag: &str, known: &[KnownBug], asked: &[String]) -> Result<Vec<&'static str>, CliError> {
    let find = |asked: &String| {
        KnownBug::find(known, asked).map(|bug| bug.name).map_err(|_| {
            let names: Vec<&str> = known.iter().map(|bug| bug.name).collect();
            unknown(flag, "bug", asked, &names)
        })
    };
    asked.iter().map(find).collect()
}

/// Looks up Raft bugs by name or number.
pub fn of_raft(flag: &str, asked: &[String]) -> Result<Vec<raft::Bug>, CliError> {
    let names = named(flag, "raft", asked)?;
    let of_store = |name| {
        CliError::usage(format_args!(
            "{flag} {name}: only `run`, `sim` and `suite {STORE_SUITE}` support this watch or lease bug"
        ))
    };
    names.iter().map(|name| name.parse().map_err(|_| of_store(name))).collect()
}

#[cfg(all(test, feature = "bugs"))]
mod tests {
    use super::*;

    #[test]
    fn bug_has_a_name_and_a_number_within_its_system() {
        let of = |system, bug: &str| {
            named("--bug", system, &[bug.to_owned()]).map_err(|error| error.why().to_owned())
        };
        let first = raft::Bug::ALL[0];
        assert_eq!(of("raft", first.name()), Ok(vec![first.name().to_owned()]));
        assert_eq!(of("raft", &first.number().unwrap().to_lowercase()), Ok(vec![first.name().to_owned()]));
        assert!(of("raft", "no-such").is_err_and(|why| why.contains("unknown bug `no-such`; known: ")));
        let said = "--bug vote-twice: redis has no bugs to enable; systems with known bugs: raft, cache, event-store";
        assert_eq!(of("redis", "vote-twice"), Err(said.to_owned()));
    }
}
