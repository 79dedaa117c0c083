//! Tests how faults are targeted in a cluster with several roles, such as a database and a proxy.
#![expect(clippy::unwrap_used, reason = "tests may panic")]

use std::time::Duration;

use nemesis::{Faults, Kind, Nemesis, NodeId, Rhythm, Role, Roles, Schedule, Seen, Time, Turn};

/// Returns three roles: `db` (n1 to n3), `store` (n4 to n6, with no known leader), and `proxy` (n7, which
/// allows no faults).
fn roles() -> Roles {
    let nodes = |numbers: std::ops::RangeInclusive<u16>| numbers.map(NodeId).collect();
    let db = Role::new("db", nodes(1..=3), &Kind::GENERIC, true);
    let store = Role::new("store", nodes(4..=6), &Kind::GENERIC, false);
    Roles::new(vec![db, store, Role::new("proxy", nodes(7..=7), &[], false)], 0)
}

const SEEN: Seen = Seen { leader: Some(NodeId(2)), ops: 0, leader_changes: 0 };

/// Plays a schedule with n2 as the leader, and returns the injected faults.
fn injected(schedule: Schedule) -> Vec<String> {
    let mut nemesis = Nemesis::playing(schedule, roles(), 1, Time::seconds(20));
    let mut now = Time::default();
    let mut faults = Vec::new();
    loop {
        match nemesis.next_turn(now, &SEEN, &mut |_| true) {
            Turn::Inject(fault) => faults.push(fault.to_string()),
            Turn::Wait(until) => now = until,
            Turn::Heal(_) => {}
            Turn::Skip(aim, why) => panic!("{aim}: {why}"),
            Turn::Done => return faults,
        }
    }
}

fn of_flag(text: &str) -> Vec<String> {
    let faults = Faults::parse(text, &roles(), &Kind::GENERIC).unwrap();
    let mut schedule = Schedule::draw(1, &faults, 3, Rhythm::default(), Time::seconds(20));
    faults.aim(&mut schedule.steps);
    injected(schedule)
}

fn of_step(fields: &str) -> Result<String, String> {
    let text = format!("[[step]]\nat = '1s'\nlasting = '1s'\n{fields}");
    let schedule = Schedule::parse(&text, &roles()).map_err(|error| error.to_string())?;
    Ok(injected(schedule).remove(0))
}

#[test]
fn isolated_leader_loses_other_roles_but_not_the_proxy() {
    assert_eq!(of_flag("partition")[0], "partition n2 | n1 n3 n4 n5 n6 (hold)");
}

#[test]
fn targets_of_one_kind_take_turns() {
    assert_eq!(of_flag("kill:store.all,kill:db.leader"), ["kill n4 n5 n6", "kill n2"]);
}

#[test]
fn all_roles_are_hit_in_turn_or_together() {
    let turns = of_flag("kill:all-roles");
    assert!(turns[0] == "kill n2" && turns[1].contains(['4', '5', '6']), "{turns:?}");
    assert_eq!(of_flag("kill:all-roles.all")[0], "kill n1 n2 n3 n4 n5 n6");
}

#[test]
fn fault_without_a_target_notes_the_other_roles() {
    let note = |text| Faults::parse(text, &roles(), &Kind::GENERIC).unwrap().note_on_roles(&roles());
    assert_eq!(
        note("pause:db,kill").unwrap(),
        "--nemesis kill skips the role store; use `kill:all-roles` to target each role in turn"
    );
    assert_eq!((note("kill:db"), note("kill:all-roles"), note("none")), (None, None, None));
}

#[test]
fn replay_has_the_times_of_the_run_and_the_same_meaning() {
    let kills = Schedule::draw(1, &vec![Kind::Kill].into(), 3, Rhythm::default(), Time::seconds(20));
    let mut nemesis = Nemesis::playing(kills, roles(), 1, Time::seconds(20));
    assert!(matches!(nemesis.next_turn(Time::seconds(2), &SEEN, &mut |_| true), Turn::Inject(_)));

    let text = nemesis.replay(Time(1_800_000_001));

    assert!(text.contains("at = \"3.800000001s\"\nuntil = \"8.800000001s\""), "{text}");
    assert_eq!(Schedule::parse(&text, &roles()), Schedule::parse(&nemesis.replay(Time::default()), &roles()));
    let error = Schedule::parse(&text.replace("3.800000001s", "1s"), &roles()).unwrap_err();
    assert_eq!(error.to_string(), "line 5: 1s is earlier than `begins`, which is 1.800000001s");
}

#[test]
fn role_without_a_leader_loses_any_node() {
    let first = of_flag("pause:store").remove(0);
    assert!(["pause n4", "pause n5", "pause n6"].contains(&first.as_str()), "{first}");
}

#[test]
fn steps_name_roles() {
    for (fields, expected) in [
        ("fault = 'kill'\nnodes = 'store'", "kill n4 n5 n6"),
        ("fault = 'power'\nnodes = 'all-roles'", "power n1 n2 n3 n4 n5 n6"),
        ("fault = 'kill'\nnodes = ['n1', 'store']", "kill n1 n4 n5 n6"),
        ("fault = 'partition'\nnodes = 'store.all'", "partition n4 n5 n6 | n1 n2 n3 (hold)"),
        ("fault = 'partition'\nblocks = [['proxy'], ['db']]", "partition n7 | n1 n2 n3 (hold)"),
        ("fault = 'partition'\nlinks = ['proxy->db']", "partition n7→n1 n7→n2 n7→n3 (hold)"),
        ("fault = 'partition'\nshape = 'db.isolate-leader'", "partition n2 | n1 n3 n4 n5 n6 (hold)"),
    ] {
        assert_eq!(of_step(fields).as_deref(), Ok(expected), "{fields}");
    }
    let majority = of_step("fault = 'pause'\nnodes = 'store.majority'").unwrap();
    assert_eq!(majority.matches(['4', '5', '6']).count(), 2, "{majority}");
}

#[test]
fn invalid_target_is_rejected_with_its_line() {
    for (nodes, expected) in [
        ("cache.one", "line 5: unknown role `cache`; known: db, store, proxy"),
        ("store.leader", "line 5: the leader of `store` is unknown"),
        ("all-roles.leader", "line 5: `all-roles` has no leader"),
        ("db.half", "line 5: unknown nodes `db.half`"),
        ("proxy.one", "line 5: the role `proxy` does not allow the fault `kill`"),
        ("db->store", "line 5: `kill` targets nodes"),
    ] {
        let error = of_step(&format!("fault = 'kill'\nnodes = '{nodes}'")).unwrap_err();
        assert!(error.starts_with(expected), "{error}");
    }
}

#[test]
fn postponing_moves_the_heal_and_later_faults() {
    let kills = Schedule::draw(1, &vec![Kind::Kill].into(), 3, Rhythm::default(), Time::seconds(20));
    let mut nemesis = Nemesis::playing(kills, Roles::single(nemesis::cluster(3)), 1, Time::seconds(20));
    assert!(matches!(nemesis.next_turn(Time::seconds(2), &SEEN, &mut |_| true), Turn::Inject(_)));

    nemesis.postpone(Duration::from_secs(30));

    assert_eq!(nemesis.next_turn(Time::seconds(32), &SEEN, &mut |_| true), Turn::Wait(Time::seconds(37)));
    assert!(matches!(nemesis.next_turn(Time::seconds(37), &SEEN, &mut |_| true), Turn::Heal(_)));
    assert_eq!(nemesis.next_turn(Time::seconds(37), &SEEN, &mut |_| true), Turn::Wait(Time::seconds(42)));
    assert!(matches!(nemesis.next_turn(Time::seconds(42), &SEEN, &mut |_| true), Turn::Inject(_)));
}

#[test]
fn durations_may_have_a_space_and_minutes() {
    assert_eq!("500 ms".parse(), Ok(Time(500_000_000)));
    assert_eq!("1.5m".parse(), Ok(Time::seconds(90)));
}
