//! Compares the checker with `adya`, which implements the same method independently.

mod store;

use std::time::Duration;

use adya::{Opts, Workload};
use checker_core::Budget;
use store::{Bug, Load, for_adya, history};
use transactions::{Check, Isolation, Kind};

const BUGS: [Bug; 9] = [
    Bug::IgnoresConflict,
    Bug::KeepsFailed,
    Bug::LosesCommitted,
    Bug::IsNotAtomic,
    Bug::AppendsTooEarly,
    Bug::ReadsTooLittle,
    Bug::SwapsElements,
    Bug::RepeatsElement,
    Bug::DoesNotAnswer,
];

const LEVELS: [Isolation; 4] = [
    Isolation::ReadCommitted,
    Isolation::SnapshotIsolation,
    Isolation::Serializable,
    Isolation::StrictSerializable,
];

/// Maps our read anomalies to their names in `adya`. `CYCLES` below maps the cycle anomalies, most severe
/// first.
const READS: [(&[Kind], &str); 3] = [
    (&[Kind::AbortedRead], "G1a"),
    (&[Kind::IntermediateRead], "G1b"),
    (&[Kind::Internal, Kind::LostOwnWrite], "internal"),
];
const CYCLES: [(Kind, &str); 5] = [
    (Kind::G0, "G0"),
    (Kind::G1c, "G1c"),
    (Kind::GSingle, "G-single-item"),
    (Kind::GNonadjacent, "G-nonadjacent-item"),
    (Kind::G2Item, "G2-item"),
];

/// True if `adya` misses this anomaly because its definitions differ from ours.
fn is_missed_by_adya(kind: Kind, is_named: impl Fn(&str) -> bool) -> bool {
    match kind {
        // `adya` allows a transaction's appends to a list to appear in any order.
        Kind::IncompatibleOrder => !is_named("incompatible-order"),
        // `adya` never treats a read as intermediate if it ends with the reader's own append.
        Kind::IntermediateRead => !is_named("G1b"),
        // G-SI can depend on writes that no read observed, which `adya` ignores.
        Kind::GSi => true,
        _ => false,
    }
}

#[test]
fn findings_match_those_of_adya() {
    let mut refuted = [0; LEVELS.len()];
    for seed in 0..500 {
        let place = usize::try_from(seed).unwrap();
        let load = Load {
            transactions: if place.is_multiple_of(10) { 300 } else { 30 + place % 50 },
            clients: 5,
            keys: 5,
            appends: 8,
            isolation: LEVELS[place % 3],
            bugs: if place.is_multiple_of(4) { &[] } else { &BUGS[place % BUGS.len()..][..1] },
            seed,
        };
        let history = history(&load);
        let mut found =
            Check::new(Isolation::StrictSerializable).find(&history, &Budget::default()).anomalies;
        let options = Opts { timeout: Duration::from_mins(1), ..Opts::default() };
        let report = adya::check(&for_adya(history.attempts), Workload::ListAppend, &options);
        let names = &report.anomaly_types;
        let is_named = |name: &str| names.iter().any(|other| other == name);
        let has_order = !found.contains(&Kind::IncompatibleOrder) && !found.contains(&Kind::Duplicate);
        found.retain(|kind| !is_missed_by_adya(*kind, is_named));
        let describe = || format!("seed {seed}: {found:?}, {names:?}");

        for (level, refuted) in LEVELS.iter().zip(&mut refuted) {
            // `adya` classifies a lost own write as "internal", which read committed allows.
            if *level == Isolation::ReadCommitted && found.contains(&Kind::LostOwnWrite) {
                continue;
            }
            let here = found.iter().any(|kind| kind.refutes() <= *level);
            let there = report.not.iter().chain(&report.also_not).any(|name| name == level.name());
            assert_eq!(here, there, "{level}: {}", describe());
            *refuted += u32::from(here);
        }
        // Skip the detailed comparison if reads disagree about a list's order, because the two checkers then
        // take the order from different reads.
        if !has_order {
            continue;
        }
        for (kinds, name) in READS {
            assert_eq!(
                kinds.iter().any(|kind| found.contains(kind)),
                is_named(name),
                "{name}: {}",
                describe()
            );
        }
        // Compare lost updates only if there are no internal or intermediate reads. If a transaction read
        // several versions of a key, `adya` uses the first, and we use the last.
        if !found.contains(&Kind::Internal) && !found.contains(&Kind::IntermediateRead) {
            assert_eq!(found.contains(&Kind::LostUpdate), is_named("lost-update"), "{}", describe());
        }
        // Don't compare cycles if there is a lost own write or an aborted read, because the two checkers
        // derive different edges from those reads.
        if found.contains(&Kind::LostOwnWrite) || found.contains(&Kind::AbortedRead) {
            continue;
        }
        let worst = CYCLES.iter().find(|(kind, _)| found.contains(kind));
        assert_eq!(worst, CYCLES.iter().find(|(_, name)| is_named(name)), "{}", describe());
        for (kind, _) in CYCLES.iter().filter(|(_, name)| is_named(name)) {
            assert!(found.contains(kind), "{}", describe());
        }
    }
    // Check that the generator produces both valid and invalid histories, and that stricter levels reject at
    // least as many.
    assert!(refuted.is_sorted() && refuted[0] > 50 && refuted[3] < 450, "{refuted:?}");
}
