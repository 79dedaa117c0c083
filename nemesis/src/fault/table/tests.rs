//! Tests the table of faults. The test-only kind `read-only` checks that a table row is enough to define a
//! new fault.

use itertools::Itertools as _;

use super::*;
use crate::{
    AnyFault, AnySchedule, DiskCounts, Evidence, Faults, Kind, Met, Nemesis, NodeId, Rhythm, Roles, Seen,
    Time, Turn, cluster,
};

pub(super) const READ_ONLY: KindSpec = KindSpec {
    name: "read-only",
    needs: &[Disks, DiskErrors],
    outage: Outage::MayExit,
    evidence: effect::failed_sync,
    inject: ["write-protect {target}", "write-protected {target}"],
    heal: Some("Remount {them}"),
    ..DEFAULTS
};

const LIMIT: Time = Time(20_000_000_000);

fn roles() -> Roles {
    Roles::single(cluster(3))
}

fn generate(list: &str) -> AnySchedule {
    let faults = Faults::parse(list, &roles(), &Kind::REAL).unwrap();
    let mut schedule = AnySchedule::draw(1, &faults.own(), &faults.kinds(), 3, Rhythm::default(), LIMIT);
    faults.aim(&mut schedule.steps);
    schedule
}

/// Plays the schedule with n2 as the leader. Returns the injected faults, and a TOML schedule that replays
/// them.
fn play(schedule: AnySchedule) -> (Vec<AnyFault>, String) {
    let seen = Seen { leader: Some(NodeId(2)), ..Seen::default() };
    let mut nemesis = Nemesis::playing(schedule, roles(), 1, LIMIT);
    let mut now = Time(0);
    let mut faults = Vec::new();
    loop {
        match nemesis.next_turn(now, &seen, &mut |_| true) {
            Turn::Inject(fault) => faults.push(fault),
            Turn::Wait(until) => now = until,
            Turn::Done => return (faults, nemesis.replay(Time::default())),
            Turn::Heal(_) | Turn::Skip(..) => {}
        }
    }
}

#[test]
fn first_rows_match_the_enum() {
    for kind in Kind::ALL {
        assert_eq!(kind.spec().name, kind.to_string());
        assert!(kind.spec().harm.is_none_or(|harm| harm.kind() == kind), "{kind}");
    }
}

#[test]
fn every_row_is_complete() {
    assert!(TABLE.iter().map(|kind| kind.name).all_unique());
    for kind in TABLE.iter().filter(|kind| **kind != READ_ONLY) {
        assert!(![kind.name, kind.description, kind.noun[0], kind.noun[1]].contains(&""), "{kind:?}");
        assert!(kind.inject.iter().all(|words| words.contains("{target}")), "{kind:?}");
        assert!(!kind.needs.is_empty(), "{kind:?}");
    }
}

#[test]
fn table_only_kind_is_scheduled_and_replayed() {
    let (faults, saved) = play(generate("read-only,read-only:node.all"));

    assert_eq!(faults.iter().join(", "), "read-only n2, read-only n1 n2 n3");
    assert_eq!(play(AnySchedule::parse(&saved, &roles()).unwrap()).0, faults);
}

#[test]
fn table_only_kind_has_its_evidence_and_words() {
    let fault = play(generate("read-only")).0.remove(0);
    let effect = |errors| {
        let disks = [(NodeId(2), DiskCounts { errors, ..DiskCounts::default() })].into();
        let healed = Evidence { disks, ..Evidence::default() };
        fault.effect(&Evidence::default(), &healed, Met { ops: 1, ..Met::default() }).unwrap()
    };

    assert!(effect(1).is_observed() && !effect(0).is_observed());
    assert_eq!(fault.spec().unwrap().instruction("n2"), "write-protect n2");
    assert_eq!(fault.spec().unwrap().heal_instruction(true).unwrap(), "Remount it");
}

#[test]
fn table_only_kind_that_stops_a_node_cannot_overlap_a_kill() {
    let step = |fault| format!("[[step]]\nat = '1s'\nuntil = '5s'\nfault = '{fault}'\nnodes = ['n1']\n");
    let error = AnySchedule::parse(&(step("kill") + &step("read-only")), &roles()).unwrap_err();
    assert!(error.problem.starts_with("this read-only overlaps with the kill"), "{error}");
}

#[test]
fn table_only_kind_must_be_requested_by_name() {
    let parse = |list| Faults::parse(list, &roles(), &[Kind::Kill]);
    assert_eq!(parse("all").unwrap().to_string(), "kill");
    assert_eq!(parse("read-only").unwrap().specs().collect_vec(), [&READ_ONLY]);
    assert!(parse("readonly").unwrap_err().to_string().ends_with("did you mean `read-only`?"));
}
