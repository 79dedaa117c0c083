//! Tests of schedule steps that start or end on events such as a failover, and of the generator for such
//! schedules.

use std::time::Duration;

use itertools::Itertools as _;
use nemesis::{
    ChainStyle, End, Fault, Faults, Kind, Link, Nemesis, NodeId, Roles, Schedule, Seen, Step, Time, Trigger,
    Turn, cluster,
};

const TWO_LEADERS: &str = r#"
[[step]]
when = "serving"
delay = "1s"
lasting = "9s"
heal-when = "failover"
linger = "2s"
fault = "pause"
nodes = "leader"

[[step]]
when = "previous-healed"
lasting = "1s"
fault = "kill"
nodes = "leader"
"#;

fn roles() -> Roles {
    Roles::single(cluster(3))
}

/// Plays a schedule in which the leader changes at second `leader_change`, and writes succeed at the seconds
/// in `writes`. Returns the injections and heals, and the TOML for a replay.
fn play(text: &str, leader_change: u64, writes: &[u64]) -> (Vec<String>, String) {
    let mut nemesis = Nemesis::playing(
        Schedule::parse(text, &roles()).expect("it is a schedule"),
        roles(),
        1,
        Time::seconds(99),
    );
    let mut turns = Vec::new();
    for second in 0..40 {
        let has_changed = second >= leader_change;
        let seen = Seen {
            leader: Some(NodeId(1 + u16::from(has_changed))),
            ops: 0,
            leader_changes: has_changed.into(),
        };
        nemesis.observe_writes(writes.iter().filter(|write| **write <= second).count() as u64);
        loop {
            match nemesis.next_turn(Time::seconds(second), &seen, &mut |_| true) {
                Turn::Inject(fault) => turns.push(format!("{second}: {fault}")),
                Turn::Heal(_) => turns.push(format!("{second}: heal")),
                _ => break,
            }
        }
    }
    (turns, nemesis.replay(Time::default()))
}

#[test]
fn fault_lasts_until_a_write_under_the_new_leader() {
    // The write at 4 s precedes the leader change at 5 s, so only the write at 7 s completes the failover.
    let (turns, replay) = play(TWO_LEADERS, 5, &[2, 4, 7]);
    assert_eq!(turns, ["3: pause n1", "9: heal", "9: kill n2", "10: heal"]);
    assert_eq!(Schedule::parse(&replay, &roles()), Schedule::parse(TWO_LEADERS, &roles()));
}

#[test]
fn system_that_never_reacts_does_not_stall_the_steps() {
    assert_eq!(play(TWO_LEADERS, 99, &[]).0, ["11: pause n1", "20: heal", "20: kill n1", "21: heal"]);
}

#[test]
fn step_can_overlap_the_previous_one() {
    let text = TWO_LEADERS
        .replace("previous-healed", "previous-began")
        .replace("\"kill\"\nnodes = \"leader\"", "\"kill\"\nnodes = [\"n3\"]");
    assert_eq!(play(&text, 99, &[0]).0, ["1: pause n1", "1: kill n3", "2: heal", "10: heal"]);
}

#[test]
fn step_can_hit_the_new_leader_while_the_old_one_is_away() {
    let text = TWO_LEADERS.replace("previous-healed", "previous-reacted");
    assert_eq!(play(&text, 5, &[2, 7]).0, ["3: pause n1", "7: kill n2", "8: heal", "9: heal"]);
}

#[test]
fn misplaced_cue_is_rejected() {
    for (old, new, problem) in [
        ("when = \"serving\"", "at = \"1s\"", "line 4: `delay` needs `when`"),
        ("heal-when = \"failover\"", "", "line 7: `linger` needs `heal-when`"),
        ("failover", "election", "line 6: unknown event `election`; known: leader-changed, failover"),
        ("delay", "every", "cannot repeat"),
    ] {
        let error = Schedule::parse(&TWO_LEADERS.replace(old, new), &roles()).unwrap_err().to_string();
        assert!(error.contains(problem), "{error}");
    }
    assert!(
        Schedule::parse_simulated(TWO_LEADERS, &cluster(3)).unwrap_err().problem.contains("real processes")
    );
}

#[test]
fn chain_waits_only_for_a_leader_that_a_run_can_see() {
    let faults = Faults::from(vec![Kind::Partition, Kind::Kill, Kind::BitFlip]);
    let waits = |failover| {
        let chains = (0..20).map(|seed| faults.draw_chain(8, seed, &roles(), failover));
        let mut waits = 0;
        for chain in chains {
            assert!(chain.steps.len() >= 8);
            assert!(chain.aims().filter(|aim| aim.kind() == Kind::BitFlip).count() <= 1);
            waits += chain.steps.iter().filter(|step| step.heal_cue.is_some()).count();
        }
        waits
    };
    assert!(waits(Some(Duration::from_secs(4))) > 40);
    assert_eq!(waits(None), 0);
}

fn chains(kinds: &[Kind], style: ChainStyle, length: u32, failover: Option<Duration>) -> Vec<Schedule> {
    let faults = Faults::from(kinds.to_vec()).with_style(style);
    (0..50).map(|seed| faults.draw_chain(length, seed, &Roles::single(cluster(5)), failover)).collect()
}

fn durations(chain: &Schedule) -> Vec<Duration> {
    let duration = |end| match end {
        End::Lasting(wait) => wait.mean().duration(),
        End::Until(_) => panic!("a chain has no fixed times"),
    };
    chain.steps.iter().map(|step| duration(step.end)).collect()
}

#[test]
fn chain_tries_each_kind_before_repeating_one() {
    let kinds = [Kind::Partition, Kind::Kill, Kind::Pause, Kind::Power];
    for chain in chains(&kinds, ChainStyle::default(), 4, None) {
        for kind in kinds {
            assert!(chain.aims().any(|aim| aim.kind() == kind), "{kind} is missing in {}", chain.to_toml());
        }
    }
}

#[test]
fn faults_are_stretched_for_a_slow_system() {
    let slow = ChainStyle { failover: Some(Duration::from_secs(15)), ..ChainStyle::default() };
    let longest =
        |style| chains(&[Kind::Partition], style, 8, None).iter().flat_map(durations).max().unwrap();
    assert!(longest(ChainStyle::default()) <= Duration::from_secs(2));
    assert_eq!(longest(slow), longest(ChainStyle::default()) * 15);
    assert_eq!(slow.failover_wait(), Duration::from_secs(30));
}

#[test]
fn long_fault_hits_the_leader_and_does_not_end_early() {
    let style = ChainStyle { long_fault: Some(Duration::from_secs(40)), ..ChainStyle::default() };
    for chain in chains(&[Kind::Packets, Kind::Partition], style, 4, Some(Duration::from_secs(4))) {
        let index = durations(&chain).iter().position(|duration| duration.as_secs() == 40).unwrap();
        assert_eq!(chain.steps[index].aim.to_string(), "partition isolate-leader (hold)");
        assert_eq!(chain.steps[index].heal_cue, None);
    }
}

const EARLIER_LEADER_RETURNS: &str = r#"
[[step]]
when = "serving"
lasting = "2s"
fault = "partition"
shape = "isolate-leader"

[[step]]
when = "previous-healed"
lasting = "2s"
fault = "partition"
shape = "isolate-leader"
elect = "previous"
"#;

#[test]
fn only_the_favorite_can_reach_a_majority() {
    let nodes = cluster(5);
    let roles = Roles::single(nodes.clone());
    let schedule = Schedule::parse(EARLIER_LEADER_RETURNS, &roles).unwrap();
    let mut nemesis = Nemesis::playing(schedule.clone(), roles.clone(), 1, Time::seconds(99));
    nemesis.observe_writes(1);

    // n2 leads at first, and n4 replaces it.
    let mut faults = Vec::new();
    for (second, leader) in [(0, 2), (2, 4), (2, 4), (2, 4)] {
        let seen = Seen { leader: Some(NodeId(leader)), ..Seen::default() };
        if let Turn::Inject(fault) = nemesis.next_turn(Time::seconds(second), &seen, &mut |_| true) {
            faults.push(fault);
        }
    }
    let Fault::Partition { grudge, .. } = &faults[1] else { panic!("{faults:?}") };
    let cut = grudge.links();
    let reach = |from: &NodeId| nodes.iter().filter(|to| !cut.contains(&Link::new(*from, **to))).count();
    assert_eq!(nodes.iter().map(reach).collect::<Vec<_>>(), [2, 4, 2, 1, 2]);
    assert_eq!(Schedule::parse(&nemesis.replay(Time::default()), &roles), Ok(schedule));
}

#[test]
fn elect_needs_a_partition_of_the_leader() {
    for (old, new, problem) in [
        ("isolate-leader\"\nelect", "halves\"\nelect", "line 13: `elect` needs a partition"),
        ("\"previous\"", "\"best\"", "unknown value `best` for `elect`; known: previous, one"),
    ] {
        let error = Schedule::parse(&EARLIER_LEADER_RETURNS.replace(old, new), &roles()).unwrap_err();
        assert!(error.to_string().contains(problem), "{error}");
    }
}

#[test]
fn chain_steers_only_on_request_and_with_a_visible_leader() {
    let steering = ChainStyle { steers_elections: true, ..ChainStyle::default() };
    let steered = |style, failover| {
        let chains = chains(&[Kind::Partition, Kind::Kill], style, 8, failover);
        chains.iter().flat_map(|chain| &chain.steps).filter(|step| step.favorite.is_some()).count()
    };
    let wait = Some(Duration::from_secs(4));
    assert!(steered(steering, wait) > 50);
    assert_eq!([steered(steering, None), steered(ChainStyle::default(), wait)], [0, 0]);
}

#[test]
fn paused_leader_resumes_before_its_isolation_ends() {
    // Setting a recovery time suppresses the other extra steps, so any added step is the partition under
    // test.
    let steering = ChainStyle {
        steers_elections: true,
        recovery: Some(Duration::from_secs(9)),
        ..ChainStyle::default()
    };
    let roles = Roles::single(cluster(5));
    let mut isolated_returns = 0;
    for mut chain in chains(&[Kind::Pause, Kind::Partition], steering, 2, Some(Duration::from_secs(4))) {
        if chain.steps.len() == 2 || chain.steps[0].aim.kind() != Kind::Pause {
            continue;
        }
        chain.steps.truncate(2);

        // n2 takes over 300 ms after the first fault.
        let mut nemesis = Nemesis::playing(chain, roles.clone(), 1, Time::seconds(99));
        let mut turns: Vec<(u64, String)> = Vec::new();
        for millis in 0..8_000 {
            let has_failed_over = turns.first().is_some_and(|(began, _)| millis > began + 300);
            let leader = Some(NodeId(1 + u16::from(has_failed_over)));
            let seen = Seen { leader, leader_changes: has_failed_over.into(), ..Seen::default() };
            nemesis.observe_writes(millis);
            match nemesis.next_turn(Time(millis * 1_000_000), &seen, &mut |_| true) {
                Turn::Inject(fault) => turns.push((millis, fault.to_string())),
                Turn::Heal(fault) => turns.push((millis, format!("heal {}", fault.name()))),
                _ => {}
            }
        }
        let order: Vec<&str> = turns.iter().map(|(_, turn)| turn.as_str()).collect();
        assert_eq!(order, ["pause n1", "partition n1 | n2 n3 n4 n5 (hold)", "heal pause", "heal partition"]);
        isolated_returns += 1;
    }
    assert!(isolated_returns > 3);
}

#[test]
fn steering_respects_the_target_of_partitions() {
    let steering = ChainStyle { steers_elections: true, ..ChainStyle::default() };
    let isolates_leader = |list: &str| {
        let faults = Faults::parse(list, &roles(), &Kind::GENERIC).unwrap().with_style(steering);
        let chains = (0..20).map(|seed| faults.draw_chain(8, seed, &roles(), Some(Duration::from_secs(4))));
        chains.flat_map(|chain| chain.steps).any(|step| step.aim.to_string().contains("isolate-leader"))
    };
    assert!(isolates_leader("pause,partition"));
    assert!(!isolates_leader("pause,partition:n1->n2"));
}

const RETURNING_LEADER_CRASHES: &str = r#"
[[step]]
when = "serving"
lasting = "2s"
fault = "partition"
shape = "isolate-leader"

[[step]]
when = "previous-healed"
lasting = "1s"
fault = "kill"
nodes = "previous"

[[step]]
when = "recovered"
lasting = "1s"
fault = "pause"
nodes = "leader"

[[step]]
when = "recovered"
lasting = "1s"
fault = "pause"
nodes = "leader"
"#;

/// Plays `RETURNING_LEADER_CRASHES` on five nodes, where n4 replaces n2 as leader, and returns the injected
/// faults. The readiness check only passes at the seconds in `recoveries`.
fn play_with_recoveries(seed: u64, recoveries: &[u64]) -> Vec<String> {
    let roles = Roles::single(cluster(5));
    let schedule = Schedule::parse(RETURNING_LEADER_CRASHES, &roles).expect("it is a schedule");
    let mut nemesis = Nemesis::playing(schedule.clone(), roles.clone(), seed, Time::seconds(99));
    let mut faults = Vec::new();
    for second in 0..90 {
        let now = Time::seconds(second);
        let seen = Seen { leader: Some(NodeId(if second == 0 { 2 } else { 4 })), ..Seen::default() };
        nemesis.observe_writes(second + 1);
        nemesis.observe_recovery(now, || recoveries.contains(&second));
        if let Turn::Inject(fault) = nemesis.next_turn(now, &seen, &mut |_| true) {
            faults.push(format!("{second}: {fault}"));
        }
    }
    let saved = Schedule::parse(&nemesis.replay(Time::default()), &roles).expect("a saved schedule is valid");
    assert_eq!(saved.steps, schedule.steps[..faults.len()]);
    faults
}

#[test]
fn step_can_hit_the_node_of_the_previous_fault() {
    for seed in 0..10 {
        assert_eq!(play_with_recoveries(seed, &[])[1..], ["3: kill n2"]);
    }
}

#[test]
fn each_step_waits_for_its_own_recovery() {
    assert_eq!(play_with_recoveries(1, &[0, 40, 70])[2..], ["40: pause n4", "70: pause n4"]);
}

#[test]
fn previous_is_rejected_where_it_would_be_ignored() {
    let text = RETURNING_LEADER_CRASHES.replace("kill", "membership");
    let error = Schedule::parse(&text, &roles()).unwrap_err();
    assert_eq!(error.to_string(), "line 12: `membership` doesn't support `nodes = \"previous\"`");
}

/// Generates 20 chains with `steers_elections` from a `--nemesis` list, and returns the steps of each chain.
fn steered_steps(list: &str, mut style: ChainStyle) -> Vec<Vec<Step>> {
    style.steers_elections = true;
    let faults = Faults::parse(list, &roles(), &Kind::GENERIC).expect("the list is valid").with_style(style);
    (0..20).map(|seed| faults.draw_chain(8, seed, &roles(), Some(Duration::from_secs(4))).steps).collect()
}

#[test]
fn returning_node_gets_only_a_requested_crash() {
    let crashes = |list| {
        let steps = steered_steps(list, ChainStyle::default()).concat();
        steps.iter().filter(|step| step.hits_previous).map(|step| step.aim.kind()).unique().collect_vec()
    };
    assert_eq!(crashes("partition,power"), [Kind::Power]);
    assert_eq!(crashes("partition,kill"), [Kind::Kill]);
    assert_eq!(crashes("partition,kill:node.leader"), []);
    assert_eq!(crashes("partition,pause"), []);
}

#[test]
fn chain_waits_for_all_nodes_only_if_they_should_return_soon() {
    let waits = |step: &Step| step.start_cue.is_some_and(|cue| cue.trigger == Trigger::Recovered);
    let chains = steered_steps("partition,bit-flip", ChainStyle::default());
    assert!(chains.concat().iter().any(waits));
    for steps in chains {
        let from_flip = steps.iter().skip_while(|step| step.aim.kind() != Kind::BitFlip);
        assert!(!from_flip.skip(1).any(waits));
    }

    let slow = ChainStyle { recovery: Some(Duration::from_secs(9)), ..ChainStyle::default() };
    assert!(!steered_steps("partition", slow).concat().iter().any(waits));
}
