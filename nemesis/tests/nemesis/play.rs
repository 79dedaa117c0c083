//! Tests when `Nemesis` injects, heals and skips faults, by playing schedules in virtual time.

use nemesis::{
    Aim, AppliedFault, End, Fault, Happening, Kind, Nemesis, NodeFault, NodeId, Nodes, Pace, RandomFaults,
    Rhythm, Roles, Schedule, Seen, Skew, Span, Start, Step, Time, Turn, Wait, Who, cluster,
};
use proptest::prelude::*;

const LIMIT: Time = Time(60_000_000_000);

fn drawn() -> Schedule {
    Schedule::draw(7, &Kind::REAL.to_vec().into(), 3, Rhythm::default(), Time::seconds(40))
}

fn nemesis(schedule: impl Into<Schedule>) -> Nemesis {
    Nemesis::playing(schedule.into(), Roles::single(cluster(3)), 7, LIMIT)
}

/// Returns a schedule that exactly repeats the faults injected so far.
fn record(nemesis: &Nemesis) -> Schedule {
    nemesis.applied().into_iter().collect()
}

fn led_by(node: u16) -> impl Fn(Time) -> Seen {
    move |_| Seen { leader: Some(NodeId(node)), ..Seen::default() }
}

/// Plays the schedule to its end in virtual time. Returns the injections, heals and skips with their times.
fn play(nemesis: &mut Nemesis, seen: impl Fn(Time) -> Seen) -> Vec<(Time, Turn)> {
    let (mut now, mut done) = (Time::default(), Vec::new());
    loop {
        match nemesis.next_turn(now, &seen(now), &mut |_| true) {
            Turn::Done => return done,
            Turn::Wait(until) => {
                assert!(until > now, "waiting goes forward");
                if now >= LIMIT {
                    return done; // a step waits for an event that never comes
                }
                now = until;
            }
            action => done.push((now, action)),
        }
    }
}

/// The injected faults, with their times in milliseconds.
fn injected(done: &[(Time, Turn)]) -> Vec<(u64, String)> {
    let faults = done.iter().filter_map(|(at, action)| match action {
        Turn::Inject(fault) => Some((at.0 / 1_000_000, fault.to_string())),
        _ => None,
    });
    faults.collect()
}

fn kill(node: u16) -> Aim {
    Aim::Exactly(Fault::Kill { nodes: [NodeId(node)].into() })
}

fn repeating(mut step: Step, every: Option<Wait>) -> Step {
    step.every = every;
    step
}

fn lasting(start: Start, millis: u64, aim: Aim) -> Step {
    Step::once(start, End::Lasting(Wait::Exactly(Span::millis(millis))), aim)
}

#[test]
fn record_repeats_the_run() {
    let mut nemesis = nemesis(drawn());
    let first = play(&mut nemesis, led_by(2));
    assert_eq!((injected(&first).len(), first.len()), (4, 8));
    assert_eq!(injected(&first)[0], (2_000, "partition n2 | n1 n3 (hold)".to_owned()));
    let mut again = Nemesis::playing(record(&nemesis), Roles::single(cluster(3)), 99, LIMIT);
    let again = play(&mut again, |_| Seen::default());
    assert_eq!(first, again, "a record does not depend on the seed or the leader");
}

#[test]
fn replay_aims_at_the_current_leader() {
    let steps = vec![
        Step::at(Time::seconds(2), Time::seconds(3), Aim::telling(Kind::Kill)),
        Step::at(
            Time::seconds(4),
            Time::seconds(5),
            Aim::NodeFault { who: Who::One, node_fault: NodeFault::Pause },
        ),
    ];
    let mut first = nemesis(steps);
    let paused = injected(&play(&mut first, led_by(2)))[1].clone();
    let text = first.replay(Time::default());
    assert!(text.contains("[[step]] # kill n2\n") && text.contains("nodes = \"leader\"\n"), "{text}");
    let again = Schedule::parse_simulated(&text, &cluster(3)).unwrap();
    let again =
        injected(&play(&mut Nemesis::playing(again, Roles::single(cluster(3)), 99, LIMIT), led_by(3)));
    assert_eq!(again, [(2_000, "kill n3".to_owned()), paused], "random choices are replayed exactly");
}

#[test]
fn replay_reselects_nodes_for_faults_that_overlap_a_leader_fault() {
    let drift = |who, percent| {
        let node_fault = NodeFault::Clock(Skew::Drift { percent });
        Step::at(Time::seconds(2), Time::seconds(3), Aim::NodeFault { who, node_fault })
    };
    let mut first = nemesis(vec![drift(Who::Leader, -50), drift(Who::Majority, 50)]);
    let done = injected(&play(&mut first, led_by(2)));
    assert_eq!(done[1].1, "clock n1 n3 (drift +50%)");
    let again = Schedule::parse_simulated(&first.replay(Time::default()), &cluster(3)).unwrap();
    let again =
        injected(&play(&mut Nemesis::playing(again, Roles::single(cluster(3)), 99, LIMIT), led_by(3)));
    assert_eq!((&*again[0].1, &*again[1].1), ("clock n3 (drift -50%)", "clock n1 n2 (drift +50%)"));

    // A drift that starts before the leader's drift also keeps its `minority` selector in the replay, but
    // only if the two overlap.
    let others_for = |seconds| {
        let others = Step::at(Time::seconds(2), Time::seconds(seconds), drift(Who::Minority, 50).aim);
        let leader = Step::at(Time::seconds(4), Time::seconds(5), drift(Who::Leader, -50).aim);
        let mut first = nemesis(vec![others, leader]);
        play(&mut first, led_by(2));
        first.replay(Time::default())
    };
    assert!(others_for(6).contains("minority") && !others_for(3).contains("minority"));
}

#[test]
fn fault_waits_for_a_leader_and_keeps_its_end() {
    let late = |now| Seen { leader: (now >= Time::seconds(4)).then_some(NodeId(1)), ..Seen::default() };
    let done = play(&mut nemesis(drawn()), late);
    assert_eq!((done[0].0, done[1].0), (Time::seconds(4), Time::seconds(7)));
}

#[test]
fn fault_without_a_leader_is_skipped_with_the_reason() {
    let done = play(&mut nemesis(drawn()), |_| Seen::default());
    let skip = Turn::Skip(Aim::telling(Kind::Partition), "no leader is known".to_owned());
    assert_eq!(done[0], (Time::seconds(7), skip));
}

#[test]
fn finish_returns_the_faults_to_heal() {
    let mut nemesis = nemesis(drawn());
    let seen = led_by(1)(Time::default());
    let Turn::Inject(fault) = nemesis.next_turn(Time::seconds(3), &seen, &mut |_| true) else {
        panic!("a fault was due")
    };
    let waiting: Vec<String> = nemesis.waiting_aims().map(|(start, _)| start.to_string()).collect();
    assert_eq!(waiting, ["at 12s", "at 22s", "at 32s"]);
    assert_eq!(nemesis.finish(Time::seconds(4)), vec![fault]);
    assert_eq!(nemesis.waiting_aims().count(), 0);
    assert_eq!(nemesis.next_turn(Time::seconds(30), &seen, &mut |_| true), Turn::Done);
    let applied = nemesis.applied();
    assert_eq!((applied[0].at, applied[0].until), (Time::seconds(3), Time::seconds(4)));
}

#[test]
fn step_starts_after_a_number_of_ops() {
    let mut nemesis = nemesis(vec![lasting(Start::After(1_200), 500, kill(1))]);
    let seen = |now: Time| Seen { ops: now.0 / 1_000_000, ..Seen::default() };
    let done = play(&mut nemesis, seen);
    assert_eq!(injected(&done), [(1_200, "kill n1".to_owned())]);
    assert_eq!(done[1].0, Time(1_700_000_000), "its duration begins at that moment");
}

#[test]
fn step_starts_when_the_leader_changes() {
    let changed = Start::When(Happening::LeaderChanged);
    let first = lasting(Start::At(Time::seconds(5)), 100, kill(1));
    let seen = |now: Time| Seen { leader_changes: 3 + now.0 / 2_000_000_000, ..Seen::default() };
    let both = vec![first, lasting(changed, 100, kill(2))];
    let done = play(&mut nemesis(both), seen);
    let expected = [(5_000, "kill n1".to_owned()), (6_000, "kill n2".to_owned())];
    assert_eq!(injected(&done), expected, "changes before the previous step do not count");
    let alone = vec![lasting(changed, 100, kill(2))];
    assert_eq!(injected(&play(&mut nemesis(alone), seen)), [(2_000, "kill n2".to_owned())]);
    let never = vec![lasting(changed, 100, kill(2))];
    let mut never = nemesis(never);
    assert_eq!(play(&mut never, |_| Seen { leader_changes: 3, ..Seen::default() }), []);
    let waiting: Vec<String> = never.waiting_aims().map(|(start, _)| start.to_string()).collect();
    assert_eq!(waiting, ["when leader-changed"], "the waiting step is reported");
}

#[test]
fn step_repeats_until_the_end() {
    let every = Some(Wait::Exactly(Span::seconds(2)));
    let step = repeating(lasting(Start::At(Time::seconds(1)), 500, kill(1)), every);
    let schedule = Schedule { until: Some(Time::seconds(8)), ..Schedule::from(vec![step.clone()]) };
    let times = |done: &[(Time, Turn)]| injected(done).iter().map(|(at, _)| *at).collect::<Vec<_>>();
    assert_eq!(times(&play(&mut nemesis(schedule), led_by(1))), [1_000, 3_000, 5_000, 7_000]);
    let done = play(&mut nemesis(vec![step.clone()]), led_by(1));
    assert_eq!(times(&done).len(), 30, "without `until`, it repeats until the end of the run");

    let about = repeating(step, Some(Wait::About(Span::seconds(2))));
    let done = play(&mut nemesis(vec![about.clone()]), led_by(1));
    let first = times(&done);
    assert!((15..50).contains(&first.len()), "about every two seconds of sixty: {first:?}");
    let gaps: std::collections::BTreeSet<u64> = first.windows(2).map(|pair| pair[1] - pair[0]).collect();
    assert!(gaps.len() > 5, "{gaps:?}");
    assert_eq!(
        times(&play(&mut nemesis(vec![about]), led_by(1))),
        first,
        "the times depend on the seed only"
    );
}

#[test]
fn fault_waits_for_another_one_on_the_same_node() {
    let long = lasting(Start::At(Time::seconds(1)), 3_000, kill(1));
    let pause = Aim::NodeFault { who: Who::These([NodeId(1)].into()), node_fault: NodeFault::Pause };
    let step = Step::at(Time::seconds(2), Time::seconds(9), pause.clone());
    let done = play(&mut nemesis(vec![long.clone(), step]), led_by(2));
    assert_eq!(injected(&done), [(1_000, "kill n1".to_owned()), (4_000, "pause n1".to_owned())]);

    let hasty = Step::at(Time::seconds(2), Time::seconds(3), pause.clone());
    let done = play(&mut nemesis(vec![long, hasty]), led_by(2));
    let Turn::Skip(aim, why) = &done[1].1 else { panic!("{done:?}") };
    assert_eq!((done[1].0, aim), (Time::seconds(3), &pause), "a step is skipped when its time is over");
    assert_eq!(why, "`kill n1` was active on the same node or link");
}

#[test]
fn role_is_resolved_to_a_free_node() {
    let one = Aim::NodeFault { who: Who::One, node_fault: NodeFault::Kill };
    let steps: Vec<Step> =
        (1..=3).map(|at| Step::at(Time::seconds(at), Time::seconds(9), one.clone())).collect();
    let done = play(&mut nemesis(steps), led_by(1));
    let hit: Nodes = done
        .iter()
        .filter_map(|(_, action)| match action {
            Turn::Inject(fault) => fault.nodes().into_iter().next(),
            _ => None,
        })
        .collect();
    assert_eq!(hit, cluster(3), "{done:?}");
}

#[test]
fn faults_with_different_claims_share_a_node() {
    let slow = Aim::NodeFault { who: Who::Leader, node_fault: NodeFault::SlowDisk(Pace::Stuck) };
    let power = Aim::NodeFault { who: Who::Leader, node_fault: NodeFault::Power };
    let steps: Vec<Step> = [slow, power].map(|aim| Step::at(Time::seconds(1), Time::seconds(3), aim)).into();
    let done = play(&mut nemesis(steps), led_by(1));
    assert_eq!(injected(&done), [(1_000, "slow-disk n1 (stuck)".into()), (1_000, "power n1".into())]);
}

#[test]
fn repetition_skips_the_previous_one_if_still_waiting() {
    let long = lasting(Start::At(Time::seconds(1)), 10_000, kill(1));
    let every = Some(Wait::Exactly(Span::seconds(4)));
    let again = repeating(lasting(Start::At(Time::seconds(2)), 6_000, kill(1)), every);
    let schedule = Schedule { until: Some(Time::seconds(20)), ..Schedule::from(vec![long, again]) };
    let done = play(&mut nemesis(schedule), led_by(1));
    let skipped = done.iter().filter(|(_, action)| matches!(action, Turn::Skip(..))).count();
    assert_eq!((injected(&done)[1].0, skipped), (11_000, 3), "{done:?}");
}

#[test]
fn missed_step_is_skipped_with_the_reason() {
    let mut nemesis = nemesis(vec![Step::at(Time::seconds(1), Time::seconds(2), kill(1))]);
    let Turn::Skip(_, why) = nemesis.next_turn(Time::seconds(5), &Seen::default(), &mut |_| true) else {
        panic!("it is over")
    };
    assert_eq!(why, "its end time had already passed");
    assert_eq!(nemesis.next_turn(Time::seconds(5), &Seen::default(), &mut |_| true), Turn::Done);
}

#[test]
fn fault_waits_until_the_system_has_recovered() {
    let begins_if_lasting = |ms, recovered: Time| {
        let steps = vec![lasting(Start::At(Time::seconds(1)), ms, kill(1))];
        let (mut nemesis, mut now) = (nemesis(steps), Time::seconds(1));
        loop {
            match nemesis.next_turn(now, &Seen::default(), &mut |_| now >= recovered) {
                Turn::Wait(until) => now = until,
                action => return (now, action),
            }
        }
    };
    let begins = |recovered| begins_if_lasting(100, recovered);
    let (at, action) = begins(Time::seconds(9));
    assert!(at < Time::seconds(10) && matches!(action, Turn::Inject(_)), "{at}: {action:?}");
    let (at, action) = begins(Time::seconds(15));
    let why = "the system had not recovered from earlier faults".to_owned();
    assert_eq!((at, action), (Time::seconds(11), Turn::Skip(kill(1), why)));
    let (_, action) = begins_if_lasting(20_000, Time::seconds(15));
    assert!(matches!(action, Turn::Inject(_)), "a longer fault waits for longer: {action:?}");
}

/// Generates a step with a random start condition, repetition, duration and fault.
fn any_step() -> impl Strategy<Value = Step> {
    let start = prop_oneof![
        (0_u64..20_000).prop_map(|at| Start::At(Time(at * 1_000_000))),
        (0_u64..20_000).prop_map(Start::After),
        Just(Start::When(Happening::LeaderChanged)),
    ];
    let wait = |min: u64| {
        let span = (min..4_000).prop_map(Span::millis);
        prop_oneof![span.clone().prop_map(Wait::Exactly), span.prop_map(Wait::About)]
    };
    let kind = proptest::sample::select(Kind::GENERIC.to_vec());
    let aim = (kind, any::<u64>()).prop_map(|(kind, seed)| {
        use rand::SeedableRng as _;
        Aim::random(kind, 3, &mut rand_chacha::ChaCha8Rng::seed_from_u64(seed))
    });
    (start, proptest::option::of(wait(500)), wait(1), aim)
        .prop_map(|(start, every, wait, aim)| repeating(Step::once(start, End::Lasting(wait), aim), every))
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(64))]

    #[test]
    fn faults_never_clash_and_the_record_repeats_them(
        steps in proptest::collection::vec(any_step(), 1..12),
        seed: u64,
    ) {
        let seen = |now: Time| Seen {
            leader: Some(NodeId(1 + u16::try_from(now.0 / 3_000_000_000 % 3).unwrap())),
            ops: now.0 / 1_000_000,
            leader_changes: now.0 / 3_000_000_000,
        };
        let random = Some(RandomFaults::from_kinds(vec![Kind::Kill, Kind::Clock]));
        let schedule = Schedule { steps, random, until: Some(Time::seconds(30)) };
        let mut nemesis = Nemesis::playing(schedule, Roles::single(cluster(3)), seed, LIMIT);
        let first = play(&mut nemesis, seen);
        let applied = nemesis.applied();
        for (turn, done) in applied.iter().enumerate() {
            prop_assert!(done.at < done.until && done.until <= Time::seconds(30), "{done:?}");
            let clash = applied[turn + 1..].iter().find(|other| done.clashes_with(other));
            prop_assert_eq!(clash, None, "meets {:?}", done);
        }
        let done = |action: &Turn| matches!(action, Turn::Inject(_) | Turn::Heal(_));
        let first: Vec<_> = first.into_iter().filter(|(_, action)| done(action)).collect();
        let record = record(&nemesis);
        let expected: Option<Vec<AppliedFault>> = Some(applied);
        prop_assert_eq!(record.exact_faults(), expected);
        let mut again = Nemesis::playing(record, Roles::single(cluster(3)), !seed, LIMIT);
        let again = play(&mut again, |_| Seen::default());
        prop_assert_eq!(first, again);
    }
}
