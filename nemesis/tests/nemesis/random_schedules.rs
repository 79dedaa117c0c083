//! Tests that random schedules mix faults well and usually leave the cluster available.

use std::collections::{BTreeMap, BTreeSet};

use nemesis::{
    Aim, AppliedFault, End, Fault, Kind, Link, Nemesis, NodeId, Nodes, Pace, RandomFaults, Roles, Schedule,
    Seen, Span, Start, Time, Turn, Wait, Who, cluster,
};
use proptest::prelude::*;

const MINUTE: Time = Time(60_000_000_000);

/// Plays a schedule of one minute. The leader changes every four seconds.
fn play(seed: u64, kinds: &[Kind], nodes: u16) -> Vec<AppliedFault> {
    let schedule = Schedule::overlapping(seed, kinds, nodes.into(), MINUTE);
    let mut nemesis = Nemesis::playing(schedule, Roles::single(cluster(nodes)), seed, MINUTE);
    let mut now = Time::default();
    loop {
        let turn = now.0 / 4_000_000_000 % u64::from(nodes);
        let leader = cluster(nodes).into_iter().zip(0..).find(|(_, place)| *place == turn);
        let seen = Seen { leader: leader.map(|(node, _)| node), ..Seen::default() };
        match nemesis.next_turn(now, &seen, &mut |_| true) {
            Turn::Wait(until) => now = until,
            Turn::Done => return nemesis.applied(),
            _ => {}
        }
    }
}

fn all() -> Vec<Kind> {
    Kind::SIMULATED.to_vec()
}

proptest! {
    #[test]
    fn random_faults_end_by_the_limit_and_have_sensible_lengths(
        seed: u64,
        nodes in 1_usize..8,
        limit in 0_u64..90_000,
    ) {
        let limit = Time(limit * 1_000_000);
        for step in Schedule::overlapping(seed, &Kind::GENERIC, nodes, limit).steps {
            let (Start::At(at), End::Until(until)) = (step.start, step.end) else { panic!("{step:?}") };
            prop_assert!(until <= limit && until.since(at) >= Span::millis(50).duration(), "{step:?}");
            prop_assert!(until.since(at) <= Span::seconds(10).duration(), "{step:?}");
        }
    }
}

#[test]
fn random_schedule_depends_on_the_seed() {
    let draw = |seed| Schedule::overlapping(seed, &all(), 3, MINUTE);
    assert_eq!(draw(7), draw(7));
    assert_ne!(draw(7), draw(8));
    assert_eq!(Schedule::overlapping(7, &[], 3, MINUTE), Schedule::default());
}

/// Each fault kind must occur in at least half of the schedules. A kind needs many attempts, because some
/// injected faults have no effect.
#[test]
#[ignore = "night: takes long"]
fn every_kind_is_in_at_least_half_of_the_schedules() {
    const SCHEDULES: u64 = 300;
    for nodes in [3, 5] {
        let mut schedules_with: BTreeMap<Kind, u64> = BTreeMap::new();
        for seed in 0..SCHEDULES {
            let kinds: BTreeSet<Kind> =
                play(seed, &all(), nodes).iter().map(|done| done.fault.kind()).collect();
            for kind in kinds {
                *schedules_with.entry(kind).or_default() += 1;
            }
        }
        for kind in Kind::SIMULATED {
            let share = 100 * schedules_with.get(&kind).copied().unwrap_or(0) / SCHEDULES;
            assert!(
                (50..95).contains(&share),
                "{kind} came in {share}% of the schedules for {nodes} nodes: {schedules_with:?}"
            );
        }
    }
}

/// Tests every fault kind, with 15 seeds in CI and 40 seeds in nightly CI.
#[test]
fn schedule_of_single_kind_injects_a_fault() {
    let seeds = if std::env::var_os("HARNESS_NIGHT").is_some() { 40 } else { 15 };
    for kind in Kind::GENERIC {
        for seed in 0..seeds {
            let applied = play(seed, &[kind], 3);
            assert!(!applied.is_empty(), "{kind}, seed {seed}");
        }
    }
}

/// True if, under these faults, some working node can exchange messages with a majority of the cluster.
fn able(nodes: &Nodes, faults: &[&Fault]) -> bool {
    let mut working = nodes.clone();
    let mut cut: BTreeSet<Link> = BTreeSet::new();
    for fault in faults {
        match fault {
            Fault::Partition { grudge, .. } => cut.extend(grudge.links()),
            Fault::Packets { links, conditions }
                if conditions.loss > 25 || conditions.delay > Span::millis(150) =>
            {
                cut.extend(links);
            }
            Fault::SlowDisk { pace: Pace::Sync(span), .. } if *span < Span::millis(100) => {}
            Fault::Packets { .. } | Fault::Clock { .. } => {}
            other => working = &working - &other.nodes(),
        }
    }
    let hears = |node: &NodeId, other: &NodeId| {
        node == other || !(cut.contains(&Link::new(*node, *other)) || cut.contains(&Link::new(*other, *node)))
    };
    // Some node must be able to lead a majority.
    let followers = |node: &NodeId| working.iter().filter(|other| hears(node, other)).count();
    working.iter().any(|node| followers(node) > nodes.len() / 2)
}

#[test]
fn majority_works_most_of_the_time() {
    for nodes in [3, 5] {
        let (mut moments, mut able_in, mut faulty, mut blackouts) = (0_u32, 0_u32, 0_u32, 0_u32);
        for seed in 0..100 {
            let applied = play(seed, &all(), nodes);
            let is_permanent = |done: &&AppliedFault| done.fault.kind() == Kind::BitFlip;
            let corrupted: Vec<(Time, Nodes)> =
                applied.iter().filter(is_permanent).map(|done| (done.at, done.fault.nodes())).collect();
            for moment in (0..600).map(|tenth| Time(tenth * 100_000_000)) {
                let lasts = |done: &&AppliedFault| done.at <= moment && moment < done.until;
                let mut faults: Vec<&Fault> = applied.iter().filter(lasts).map(|done| &done.fault).collect();
                faulty += u32::from(!faults.is_empty());
                let down: Vec<Fault> = corrupted
                    .iter()
                    .filter(|(at, _)| *at <= moment)
                    .map(|(_, nodes)| Fault::BitFlip { nodes: nodes.clone() })
                    .collect();
                faults.extend(&down);
                let able = able(&cluster(nodes), &faults);
                moments += 1;
                able_in += u32::from(able);
                blackouts += u32::from(!able);
            }
        }
        let share = |count: u32| 100 * count / moments;
        println!("{nodes} nodes: faults {}%, majority {}%", share(faulty), share(able_in));
        assert!(share(able_in) >= 85, "{nodes} nodes can work in {}% of the time", share(able_in));
        assert!(share(faulty) >= 35, "{nodes} nodes have faults in {}% of the time", share(faulty));
        assert!(blackouts > 0, "a cluster must also recover from having no majority");
    }
}

#[test]
fn kinds_overlap_and_calm_phases_exist() {
    let (mut pairs, mut longest_calm) = (BTreeSet::new(), Vec::new());
    for seed in 0..100 {
        let applied = play(seed, &all(), 5);
        for (turn, done) in applied.iter().enumerate() {
            let meets = |other: &&AppliedFault| other.at < done.until && done.at < other.until;
            let others = applied[turn + 1..].iter().filter(meets).map(|other| other.fault.kind());
            pairs.extend(others.map(|other| (done.fault.kind().min(other), done.fault.kind().max(other))));
        }
        let mut calm_since = Time::default();
        let mut calm = Vec::new();
        for done in &applied {
            calm.push(done.at.since(calm_since));
            calm_since = calm_since.max(done.until);
        }
        longest_calm.push(calm.into_iter().max().unwrap_or_default());
    }
    assert!(pairs.len() >= 45, "only {} pairs of kinds overlap: {pairs:?}", pairs.len());
    longest_calm.sort();
    assert!(longest_calm[50] >= Span::seconds(1).duration(), "{:?}", longest_calm[50]);
}

#[test]
fn leaders_are_hit_more_often_than_others() {
    let steps = (0..50).flat_map(|seed| Schedule::overlapping(seed, &all(), 5, MINUTE).steps);
    // Ignore slow disks, because those that precede a power failure always target all nodes.
    let node_fault = steps.filter_map(|step| match step.aim {
        Aim::NodeFault { who, node_fault } if node_fault.kind() != Kind::SlowDisk => Some(who),
        _ => None,
    });
    let whose: Vec<Who> = node_fault.collect();
    let leaders = whose.iter().filter(|who| **who == Who::Leader).count();
    assert!(2 * leaders > whose.len() && leaders < whose.len() * 9 / 10, "{leaders} of {}", whose.len());
}

#[test]
fn weights_decide_how_often_a_kind_occurs() {
    let kinds = vec![Kind::Clock, Kind::Packets, Kind::Kill];
    let weights = [(Kind::Clock, 20), (Kind::Packets, 1), (Kind::Kill, 0)].into();
    let random = RandomFaults { weights, ..RandomFaults::from_kinds(kinds) };
    let steps: Vec<_> = (0..30).flat_map(|seed| random.draw(seed, 3, MINUTE)).collect();
    let count = |kind| steps.iter().filter(|step| step.aim.kind() == kind).count();
    assert!(count(Kind::Clock) > 5 * count(Kind::Packets) && count(Kind::Packets) > 0);
    assert_eq!(count(Kind::Kill), 0);
}

#[test]
fn phases_have_the_given_length() {
    let known = |millis| Some(Wait::Exactly(Span::millis(millis)));
    let random = RandomFaults { calm: known(4_000), faulty: known(6_000), ..RandomFaults::from_kinds(all()) };
    for seed in 0..20 {
        for step in random.draw(seed, 3, MINUTE) {
            let (Start::At(at), Some(until)) = (step.start, step.until()) else { panic!("{step:?}") };
            let (began, ended) = (at.0 / 1_000_000 % 10_000, (until.0 / 1_000_000 - 1) % 10_000);
            assert!(began >= 4_000 && ended >= 4_000, "{step:?} is in a calm phase");
        }
    }
}

/// A power failure only loses unsynced data, so schedules should usually cut the power while a disk is slow
/// to sync.
#[test]
fn power_failures_usually_hit_slow_disks() {
    let (mut cuts, mut upon_slow) = (0, 0);
    for seed in 0..60 {
        let applied = play(seed, &[Kind::Power, Kind::SlowDisk], 3);
        let slow = |done: &AppliedFault| matches!(done.fault, Fault::SlowDisk { .. });
        if !applied.iter().any(slow) {
            continue;
        }
        for cut in applied.iter().filter(|done| done.fault.kind() == Kind::Power) {
            let lasts = |other: &&AppliedFault| slow(other) && other.at < cut.at && cut.at < other.until;
            let slow = applied.iter().filter(lasts).flat_map(|other| other.fault.nodes()).collect::<Nodes>();
            cuts += 1;
            upon_slow += u32::from(!slow.is_disjoint(&cut.fault.nodes()));
        }
    }
    assert!(cuts > 100 && upon_slow * 10 > cuts * 6, "{upon_slow} of {cuts}");
}

/// A bit flip may disable a node permanently, so flips must occur in the second half of a run, and only on a
/// minority.
#[test]
fn flipped_bits_come_late_and_on_few_nodes() {
    for (seed, nodes) in (0..200).flat_map(|seed| [(seed, 3_u16), (seed, 5)]) {
        let flips = play(seed, &[Kind::BitFlip, Kind::Kill], nodes);
        let flips = flips.iter().filter(|done| done.fault.kind() == Kind::BitFlip);
        let mut corrupted = Nodes::new();
        for done in flips {
            assert!(done.at.0 >= MINUTE.0 / 2);
            corrupted.extend(done.fault.nodes());
        }
        assert!(corrupted.len() <= usize::from(nodes - 1) / 2, "seed {seed}: {corrupted:?} of {nodes}");
    }
}
