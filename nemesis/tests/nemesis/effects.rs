//! Tests which evidence `effect_of` accepts as proof that a fault had an effect.

use std::time::Duration;

use nemesis::{
    ClockReading, DiskCounts, Effect, Evidence, Fault, FlippedBit, Grudge, Joining, Link, LinkConditions,
    LinkCounts, Loss, Met, NodeId, Nodes, Offsets, Pace, PacketCounts, ProcessExit, ProcessStart,
    ProcessState, Removal, Sever, Shift, Skew, Span, StartupError, cluster, effect_of,
};

fn partition() -> Fault {
    Fault::Partition { grudge: Grudge::apart(NodeId(1), &cluster(3)), sever: Sever::Hold }
}

fn kept(rejected: u64, held: u64, bytes: u64) -> Evidence {
    let link = Link::new(NodeId(1), NodeId(2));
    let counts = LinkCounts { rejected, held, bytes, strangers: 0 };
    Evidence { links: [(link, counts)].into(), ..Evidence::default() }
}

/// Returns the client activity for a five-second fault that overlapped `ops` operations, all still pending at
/// the heal.
fn met(ops: u64) -> Met {
    Met { ops, outlived: ops, lasted: Duration::from_secs(5) }
}

#[test]
fn partition_needs_rejected_or_held_traffic() {
    let none = Evidence::default();
    assert!(effect_of(&partition(), &none, &kept(0, 1, 12), met(5)).is_observed());
    assert!(effect_of(&partition(), &none, &kept(1, 0, 0), met(5)).is_observed());
    assert!(!effect_of(&partition(), &none, &kept(1, 0, 0), met(0)).is_observed(), "no client was active");
    assert!(
        !effect_of(&partition(), &none, &kept(0, 3, 0), met(5)).is_observed(),
        "idle connections carried no traffic"
    );
    assert!(!effect_of(&partition(), &none, &none, met(5)).is_observed());
}

#[test]
fn partition_passed_by_unknown_connections_does_not_count() {
    let mut healed = kept(1, 2, 300);
    assert!(effect_of(&partition(), &Evidence::default(), &healed, met(5)).is_observed());
    healed.links.values_mut().for_each(|counts| counts.strangers = 1);
    assert!(!effect_of(&partition(), &Evidence::default(), &healed, met(5)).is_observed());
}

#[test]
fn kill_needs_an_ended_and_a_new_process() {
    let kill = Fault::Kill { nodes: [NodeId(1)].into() };
    let died = |killed| {
        let death = ProcessExit { node: NodeId(1), pid: 40, status: "signal 9".to_owned(), killed };
        Evidence { deaths: vec![death], ..Evidence::default() }
    };
    let born = |node, pid| Evidence {
        births: vec![ProcessStart { node: NodeId(node), pid }],
        ..Evidence::default()
    };
    assert!(effect_of(&kill, &died(true), &born(1, 41), met(5)).is_observed());
    assert!(!effect_of(&kill, &died(false), &born(1, 41), met(5)).is_observed(), "it had ended before");
    assert!(!effect_of(&kill, &died(true), &born(2, 41), met(5)).is_observed(), "another node was started");
    assert!(!effect_of(&kill, &died(true), &born(1, 40), met(5)).is_observed(), "the process is the same");
    assert!(!effect_of(&kill, &died(true), &Evidence::default(), met(5)).is_observed());
}

#[test]
fn pause_needs_a_stopped_process_and_an_open_op() {
    let pause = Fault::Pause { nodes: [NodeId(1)].into() };
    let seen = |pid, state| vec![ProcessState { node: NodeId(1), pid, state }];
    let stopped = |state| Evidence { states: seen(40, state), ..Evidence::default() };
    let healed = |found, pid, state| Evidence {
        found: seen(40, found),
        states: seen(pid, state),
        ..Evidence::default()
    };
    assert!(effect_of(&pause, &stopped('T'), &healed('T', 40, 'S'), met(5)).is_observed());
    let missed = |injected: Evidence, healed: Evidence, met| match effect_of(&pause, &injected, &healed, met)
    {
        Effect::Observed(because) => panic!("{because}"),
        Effect::NotObserved(because) => because,
    };
    let good = || (stopped('T'), healed('T', 40, 'S'));
    let unmet = |met| missed(good().0, good().1, met);
    assert_eq!(unmet(met(0)), "no client was active while it lasted");
    assert!(unmet(Met { outlived: 0, ..met(5) }).contains("was answered before the pause ended"));
    assert!(unmet(Met { lasted: Duration::from_millis(99), ..met(5) }).contains("too short"));
    assert_eq!(missed(stopped('S'), good().1, met(5)), "no process was stopped");
    assert!(missed(good().0, healed('S', 40, 'S'), met(5)).contains("still stopped"));
    assert!(missed(good().0, healed('T', 40, 'T'), met(5)).contains("no stopped process continued"));
    assert!(missed(good().0, healed('T', 41, 'S'), met(5)).contains("no stopped process continued"));
    assert_eq!(missed(Evidence::default(), Evidence::default(), met(5)), "no process was stopped");
}

fn n1() -> Nodes {
    [NodeId(1)].into()
}

fn died() -> Evidence {
    let death = ProcessExit { node: NodeId(1), pid: 40, status: "signal 9".to_owned(), killed: true };
    Evidence { deaths: vec![death], ..Evidence::default() }
}

fn born() -> Evidence {
    Evidence { births: vec![ProcessStart { node: NodeId(1), pid: 41 }], ..Evidence::default() }
}

fn rejected() -> Evidence {
    let startup_error =
        StartupError { node: NodeId(1), words: "record 7 does not match its checksum".to_owned() };
    Evidence { startup_errors: vec![startup_error], ..Evidence::default() }
}

fn because(bite: &Effect) -> &str {
    let (Effect::Observed(because) | Effect::NotObserved(because)) = bite;
    because
}

/// Asserts that the fault had an effect, and returns the reason. Also asserts that without client ops, only
/// faults that restart a process have an effect.
fn bit(fault: &Fault, injected: &Evidence, healed: &Evidence) -> String {
    let effect = effect_of(fault, injected, healed, met(5));
    assert!(effect.is_observed(), "{fault}: {}", because(&effect));
    // A restart affects later ops, even if no op ran during the outage.
    let needs_clients = !["kill", "power", "bit-flip", "wipe", "restart"].contains(&fault.kind().name());
    assert_eq!(effect_of(fault, injected, healed, met(0)).is_observed(), !needs_clients, "{fault}");
    because(&effect).to_owned()
}

fn missed(fault: &Fault, injected: &Evidence, healed: &Evidence) -> String {
    let effect = effect_of(fault, injected, healed, met(5));
    assert!(!effect.is_observed(), "{fault}: {}", because(&effect));
    because(&effect).to_owned()
}

#[test]
fn kill_counts_if_the_node_fails_to_restart() {
    let message = bit(&Fault::Kill { nodes: n1() }, &died(), &rejected());
    assert_eq!(
        message,
        "n1 (process 40) ended by signal 9, and refused to start again: record 7 does not match its checksum"
    );
}

#[test]
fn restart_needs_an_orderly_shutdown() {
    let restart = Fault::Restart { nodes: n1() };
    let stopped = |killed| {
        let death = ProcessExit { node: NodeId(1), pid: 40, status: "exit 0".to_owned(), killed };
        Evidence { deaths: vec![death], ..Evidence::default() }
    };
    assert_eq!(bit(&restart, &stopped(true), &born()), "n1 (process 40) stopped when asked to (exit 0)");
    bit(&restart, &stopped(true), &rejected());
    assert_eq!(missed(&restart, &stopped(false), &born()), "no process stopped when it was asked to");
    assert_eq!(
        missed(&restart, &stopped(true), &Evidence::default()),
        "no killed node was restarted as a new process"
    );
}

#[test]
fn transfer_needs_another_leader() {
    let transfer = Fault::Transfer { nodes: n1() };
    let none = Evidence::default();
    let moved = Evidence { successors: [(NodeId(1), "n3".to_owned())].into(), ..Evidence::default() };
    assert_eq!(bit(&transfer, &none, &moved), "n1 transferred its leadership to n3");
    assert_eq!(missed(&transfer, &none, &none), "no leader transferred its leadership");
}

#[test]
fn membership_needs_a_removal_and_a_new_voter() {
    let membership = Fault::Membership { node: NodeId(1) };
    let removed = |led, rejected: Option<&str>| {
        let rejected = rejected.map(str::to_owned);
        let removal = Removal { member: "1f".to_owned(), led, took: Span::millis(9), rejected };
        Evidence { removals: [(NodeId(1), removal)].into(), ..Evidence::default() }
    };
    let joined = |learned, votes| {
        let joining = Joining { member: "2e".to_owned(), took: Span::millis(9), learned, votes };
        Evidence { joinings: [(NodeId(1), joining)].into(), ..born() }
    };
    let message = bit(&membership, &removed(true, None), &joined(Some(Span::millis(250)), true));
    assert_eq!(
        message,
        "member 1f, which led, was removed from n1, and member 2e became a voter after 250ms as a learner"
    );
    let message = bit(&membership, &removed(false, None), &joined(None, true));
    assert_eq!(message, "member 1f was removed from n1, and member 2e became a voter");
    let learner = joined(Some(Span::millis(250)), false);
    let message = missed(&membership, &removed(true, None), &learner);
    assert_eq!(message, "member 2e joined on n1 and never got a vote");
    let message = missed(&membership, &removed(true, None), &born());
    assert_eq!(message, "no new member replaced member 1f on n1");
    let message = missed(&membership, &removed(true, Some("no leader")), &born());
    assert_eq!(message, "n1 stayed a member: no leader");
    let message = missed(&membership, &Evidence::default(), &joined(None, true));
    assert_eq!(message, "no request to remove n1 was sent");
}

#[test]
fn power_needs_lost_data() {
    let power = Fault::Power { nodes: n1() };
    let dark = |bytes, names| Evidence { lost: [(NodeId(1), Loss { bytes, names })].into(), ..died() };
    assert_eq!(bit(&power, &dark(120, 0), &born()), "n1 lost 120 bytes in the power failure");
    bit(&power, &dark(0, 1), &born());
    bit(&power, &dark(1, 0), &rejected());
    let message = missed(&power, &dark(0, 0), &born());
    assert_eq!(
        message, "no data was lost: every write was synced, or happened to reach the disk",
        "this is only a kill"
    );
    assert_eq!(missed(&power, &Evidence::default(), &born()), "no process was killed by it");
    assert_eq!(
        missed(&power, &dark(5, 0), &Evidence::default()),
        "no killed node was restarted as a new process"
    );
}

#[test]
fn wipe_needs_data_to_lose() {
    let wipe = Fault::Wipe { nodes: n1() };
    let emptied = |bytes| Evidence { lost: [(NodeId(1), Loss { bytes, names: 0 })].into(), ..died() };
    assert!(bit(&wipe, &emptied(7), &born()).contains("7 bytes"));
    missed(&wipe, &emptied(0), &born());
    missed(&wipe, &Evidence { deaths: Vec::new(), ..emptied(7) }, &born());
}

#[test]
fn bit_flip_needs_a_read_or_a_startup_failure() {
    let flip = Fault::BitFlip { nodes: n1() };
    let flipped_bit = FlippedBit { file: "000001.wal".to_owned(), byte: 77, bit: 3 };
    let flipped_bits = || Evidence { flipped_bits: [(NodeId(1), flipped_bit.clone())].into(), ..died() };
    let message = bit(&flip, &flipped_bits(), &rejected());
    assert!(
        message.starts_with("bit 3 of byte 77 of `000001.wal` on n1 was flipped; the node detected it"),
        "{message}"
    );
    let read = Evidence { flipped_bits: flipped_bits().flipped_bits, ..born() };
    assert!(bit(&flip, &flipped_bits(), &read).ends_with("the node read it and kept running"));
    assert_eq!(missed(&flip, &flipped_bits(), &born()), "no flipped bit was read");
    assert_eq!(missed(&flip, &died(), &born()), "no disk held any data to corrupt");
    missed(&flip, &flipped_bits(), &Evidence::default());
}

#[test]
fn packets_needs_an_affected_message() {
    let link = Link::new(NodeId(1), NodeId(2));
    let conditions = LinkConditions { loss: 5, ..LinkConditions::default() };
    let packets = Fault::Packets { links: [link].into(), conditions };
    let none = Evidence::default();
    let met = |counts| Evidence { packets: [(link, counts)].into(), ..Evidence::default() };
    let some = PacketCounts { lost: 3, overtaken: 1, ..PacketCounts::default() };
    assert_eq!(bit(&packets, &none, &met(some)), "messages affected: 3 lost, 1 reordered");
    for one in [
        PacketCounts { lost: 1, ..PacketCounts::default() },
        PacketCounts { duplicated: 1, ..PacketCounts::default() },
        PacketCounts { delayed: 1, ..PacketCounts::default() },
        PacketCounts { overtaken: 1, ..PacketCounts::default() },
    ] {
        bit(&packets, &none, &met(one));
    }
    assert_eq!(missed(&packets, &none, &met(PacketCounts::default())), "no message was affected");
    missed(&packets, &none, &none);
}

fn read(before: Offsets, after: Offsets, jumps: u64) -> Evidence {
    let reading = ClockReading { before, after, jumps, ..ClockReading::default() };
    Evidence { clocks: [(NodeId(1), reading)].into(), ..Evidence::default() }
}

/// Adds clock usage to the evidence: the node read its wall clock `stamps` times, and `timers` timers
/// expired.
fn used(stamps: u64, timers: u64, mut read: Evidence) -> Evidence {
    for reading in read.clocks.values_mut() {
        (reading.stamps, reading.timers) = (stamps, timers);
    }
    read
}

fn wall(millis: i64) -> Offsets {
    Offsets { wall: millis * 1_000_000, mono: 0 }
}

fn mono(millis: i64) -> Offsets {
    Offsets { wall: 0, mono: millis * 1_000_000 }
}

#[test]
fn clock_must_have_moved_and_been_used() {
    let clock = |skew| Fault::Clock { nodes: n1(), skew };
    let none = Evidence::default();
    let jump = clock(Skew::Jump { by: Shift::millis(-300) });
    let healed = |stamps, timers| used(stamps, timers, read(wall(-280), wall(20), 1));
    let message = bit(&jump, &read(wall(20), wall(-280), 0), &healed(3, 0));
    assert_eq!(message, "n1 used its wall clock 3 times after it had jumped by -300 ms");
    let message = missed(&jump, &read(wall(20), wall(-280), 0), &healed(0, 9));
    assert_eq!(message, "no node used a clock that had moved as intended");
    missed(&jump, &read(wall(0), wall(0), 0), &healed(3, 9)); // not at all
    missed(&jump, &read(wall(0), wall(300), 0), &healed(3, 9)); // in the wrong direction
    missed(&jump, &read(wall(0), wall(-100), 0), &healed(3, 9)); // not far enough
    missed(&jump, &read(mono(0), mono(-300), 0), &healed(3, 9)); // the wrong clock
    missed(&jump, &none, &none);

    // A clock that runs 10% slow for five seconds should end up about 500 ms behind.
    let drift = clock(Skew::Drift { percent: -10 });
    let begun = || read(mono(0), mono(0), 0);
    let ended = |millis, timers| used(3, timers, read(mono(millis), mono(millis), 0));
    let message = bit(&drift, &begun(), &ended(-490, 7));
    assert_eq!(message, "7 timers expired on n1, whose clock had drifted by -490 ms");
    missed(&drift, &begun(), &ended(-490, 0)); // the node was down all the time
    missed(&drift, &begun(), &ended(-100, 7));
    missed(&drift, &begun(), &ended(490, 7));
    missed(&drift, &begun(), &none);
    // For some programs, only the wall clock can be skewed.
    let ended = |stamps| used(stamps, 0, read(wall(-490), wall(0), 0));
    let message = bit(&drift, &begun(), &ended(3));
    assert_eq!(message, "n1 used its wall clock 3 times while it drifted by -490 ms");
    missed(&drift, &begun(), &ended(0));

    let strobe = clock(Skew::Strobe { by: Shift::millis(200), every: Span::millis(20) });
    let ended = |jumps, stamps| used(stamps, 7, read(wall(0), wall(0), jumps));
    let message = bit(&strobe, &begun(), &ended(17, 4));
    assert_eq!(message, "n1 used its wall clock 4 times while it jumped 17 times");
    missed(&strobe, &begun(), &ended(17, 0));
    missed(&strobe, &begun(), &ended(0, 4));
}

#[test]
fn disk_fault_needs_an_affected_request() {
    let none = Evidence::default();
    let counted = |slowed, errors| {
        let counts = DiskCounts { slowed, errors, lost: 0 };
        Evidence { disks: [(NodeId(1), counts)].into(), ..born() }
    };
    let slow = Fault::SlowDisk { nodes: n1(), pace: Pace::Stuck };
    let full = Fault::FullDisk { nodes: n1() };
    let failed = Fault::FailedSync { nodes: n1() };
    assert_eq!(bit(&slow, &none, &counted(3, 0)), "3 requests to the disk of n1 were delayed");
    assert_eq!(bit(&full, &none, &counted(0, 1)), "1 request to the disk of n1 failed: disk full");
    assert_eq!(bit(&failed, &none, &counted(0, 1)), "1 request to the disk of n1 failed");
    assert_eq!(missed(&slow, &none, &counted(0, 9)), "no sync was delayed");
    assert_eq!(missed(&full, &none, &counted(9, 0)), "no write failed because of the full disk");
    assert_eq!(missed(&failed, &none, &counted(9, 0)), "no sync was requested, so none failed");
    let stays_down = Evidence { startup_errors: rejected().startup_errors, ..counted(0, 1) };
    assert!(bit(&failed, &none, &stays_down).contains("and refused to start again: record 7"));
}
