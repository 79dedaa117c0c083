//! Tests client slots: which process is free, how long it backs off, and which process replaces it.

use std::collections::{BTreeMap, BTreeSet};

use history::{Key, Kind, NodeId, Observation, Operation as _, Outcome, Process};
use proptest::prelude::*;
use workload::{ClientSlots, Generator, Next, Now, Registers, Turn, Workload as _};

const MILLISECOND: u64 = 1_000_000;

/// Generates numbered ops for the first free process: `left` ops in the main phase, and `finals` in the final
/// phase. Ops are at least `every` nanoseconds apart.
struct Numbers {
    left: u32,
    /// The time between two ops.
    every: u64,
    due: u64,
    finals: u32,
    seen: usize,
}

impl Numbers {
    fn new(left: u32) -> Numbers {
        Numbers { left, every: 0, due: 0, finals: 2, seen: 0 }
    }
}

impl Generator for Numbers {
    type Op = u32;
    type Ret = ();

    fn next(&mut self, now: Now<'_>) -> Next<u32> {
        assert!(now.free.is_sorted());
        match (self.left, now.free) {
            (0, _) => Next::Done,
            _ if now.time < self.due => Next::Wait { until: Some(self.due) },
            (_, []) => Next::Wait { until: None },
            (_, [process, ..]) => {
                self.left -= 1;
                self.due = now.time + self.every;
                Next::Invoke { process: *process, key: None, op: self.left }
            }
        }
    }

    fn observe(&mut self, _: &Observation<u32, ()>) {
        self.seen += 1;
    }

    fn conclude(&mut self) {
        self.left = self.finals;
    }
}

fn nodes(count: u16) -> Vec<NodeId> {
    (1..=count).map(NodeId).collect()
}

fn line(time: u64, process: Process, kind: Kind<u32, ()>) -> Observation<u32, ()> {
    Observation { index: 0, time, process, node: None, key: None::<Key>, kind }
}

/// Client slots and the current time.
struct Driver {
    slots: ClientSlots<Numbers>,
    now: u64,
}

impl Driver {
    fn new(concurrency: usize, count: u16, numbers: Numbers) -> Driver {
        Driver { slots: ClientSlots::new(concurrency, nodes(count), numbers), now: 0 }
    }

    fn ask(&mut self) -> Option<(Process, NodeId)> {
        let Turn::Ask { process, node, op, .. } = self.slots.next(self.now) else { return None };
        self.slots.observe(&line(self.now, process, Kind::Invoke(op)));
        Some((process, node))
    }

    fn end(&mut self, process: Process, outcome: Outcome<()>) {
        self.slots.observe(&line(self.now, process, outcome.into()));
    }
}

fn ok() -> Outcome<()> {
    Outcome::Ok(())
}

fn fail() -> Outcome<()> {
    Outcome::Fail("refused".into())
}

fn info() -> Outcome<()> {
    Outcome::Info("lost".into())
}

#[test]
fn backoff_grows_with_each_failure_and_resets_on_success() {
    for rejected in [fail(), info()] {
        let mut driver = Driver::new(1, 3, Numbers::new(100));
        let mut backoffs = Vec::new();
        for _ in 0..7 {
            let (process, _) = driver.ask().unwrap();
            driver.end(process, rejected.clone());
            let Turn::Wait { until: Some(until) } = driver.slots.next(driver.now) else {
                panic!("a backoff")
            };
            backoffs.push((until - driver.now) / MILLISECOND);
            driver.now = until;
        }
        assert_eq!(
            backoffs,
            [50, 100, 200, 400, 500, 500, 500],
            "also for a new process in the slot: {rejected:?}"
        );
        let (process, _) = driver.ask().unwrap();
        driver.end(process, ok());
        let (process, _) = driver.ask().unwrap();
        driver.end(process, fail());
        let wait = Turn::Wait { until: Some(driver.now + 50 * MILLISECOND) };
        assert_eq!(driver.slots.next(driver.now), wait, "an answer resets the backoff");
    }
}

#[test]
fn wait_ends_with_the_first_backoff_or_the_generators_time() {
    let mut driver = Driver::new(3, 3, Numbers { every: 60 * MILLISECOND, ..Numbers::new(100) });
    let (first, _) = driver.ask().unwrap();
    assert_eq!(driver.slots.next(0), Turn::Wait { until: Some(60 * MILLISECOND) });
    driver.end(first, fail());
    assert_eq!(driver.slots.next(0), Turn::Wait { until: Some(50 * MILLISECOND) }, "the backoff ends first");
    driver.now = 60 * MILLISECOND;
    let busy = driver.ask().unwrap().0;
    driver.now = 120 * MILLISECOND;
    assert_ne!(driver.ask().unwrap().0, busy);
}

#[test]
fn closed_phase_ends_when_open_ops_have_ended() {
    let mut driver = Driver::new(2, 1, Numbers::new(100));
    let (one, two) = (driver.ask().unwrap().0, driver.ask().unwrap().0);
    driver.slots.close();
    driver.end(one, ok());
    assert_eq!(driver.slots.next(0), Turn::Wait { until: None }, "one process is free and gets no op");
    assert!(!driver.slots.idle());
    driver.end(two, ok());
    assert_eq!(driver.slots.next(0), Turn::Done);
    driver.slots.conclude();
    assert!(driver.ask().is_some() && driver.ask().is_some(), "the final reads");
    assert_eq!(driver.slots.next(0), Turn::Wait { until: None }, "final reads must end too");
    driver.end(one, ok());
    driver.end(two, ok());
    assert_eq!(driver.slots.next(0), Turn::Done);
    assert_eq!(driver.slots.generator().seen, 8, "the generator observes every line");
}

#[test]
#[should_panic(expected = "retired")]
fn retired_process_cannot_end_an_op() {
    let mut driver = Driver::new(1, 1, Numbers::new(2));
    let (process, _) = driver.ask().unwrap();
    driver.end(process, info());
    driver.end(process, ok());
}

#[test]
#[should_panic(expected = "no open op")]
fn op_cannot_end_twice() {
    let mut driver = Driver::new(1, 1, Numbers::new(2));
    let (process, _) = driver.ask().unwrap();
    driver.end(process, ok());
    driver.end(process, ok());
}

proptest! {
    /// The guarantees of [`ClientSlots`], checked against the history alone.
    #[test]
    fn slots_keep_their_guarantees(
        concurrency in 1_usize..8,
        count in 1_u16..6,
        fewer in 1_u16..6,
        steps in prop::collection::vec((0_u8..10, 0_usize..8, 0_u64..80), 1..300),
    ) {
        let mut driver = Driver::new(concurrency, count, Numbers::new(u32::MAX));
        let mut talked_to = nodes(count);
        let mut open: Vec<Process> = Vec::new();
        let mut retired = BTreeSet::new();
        // For each slot: the end of its backoff, and the number of consecutive unsuccessful ops.
        let mut backoffs: BTreeMap<u64, (u64, u32)> = BTreeMap::new();
        for (what, whom, pass) in steps {
            driver.now += pass * MILLISECOND;
            while let Some((process, node)) = driver.ask() {
                let slot = process.0 % concurrency as u64;
                prop_assert!(!retired.contains(&process), "{process:?} was retired");
                prop_assert!(open.iter().all(|other| other.0 % concurrency as u64 != slot), "one op per slot");
                prop_assert!(backoffs.get(&slot).is_none_or(|backoff| backoff.0 <= driver.now), "{process:?} backs off");
                let turn = usize::try_from(process.0).unwrap() % talked_to.len();
                prop_assert_eq!(node, talked_to[turn]);
                open.push(process);
            }
            if what == 9 {
                talked_to = nodes(fewer);
                driver.slots.talk_to(talked_to.clone());
            }
            if open.is_empty() {
                continue;
            }
            let process = open.swap_remove(whom % open.len());
            let slot = process.0 % concurrency as u64;
            let outcome = match what { 0..5 => ok(), 5..8 => fail(), _ => info() };
            if matches!(outcome, Outcome::Info(_)) {
                retired.insert(process);
            }
            let rejections = backoffs.get(&slot).map_or(0, |backoff| backoff.1);
            let rejections = if outcome == ok() { 0 } else { rejections + 1 };
            let backoff = if rejections == 0 { 0 } else { (50 << (rejections - 1).min(4)).min(500) };
            backoffs.insert(slot, (driver.now + backoff * MILLISECOND, rejections));
            driver.end(process, outcome);
        }
        // Process numbers that differ by the number of slots must map to the same slot.
        for process in retired {
            let before = process.0.checked_sub(concurrency as u64);
            prop_assert!(before.is_none_or(|before| driver.slots.place(Process(before)) == driver.slots.place(process)));
        }
    }
}

#[test]
fn persistent_clients_keep_reading_at_a_node_that_times_out() {
    let generator = Registers::register().generator(1);
    let mut clients = ClientSlots::new(4, nodes(3), generator).persistent();
    let mut asked: Vec<Vec<(NodeId, bool)>> = vec![Vec::new(); 4];
    for round in 0..20 {
        // Each round lasts 1050 ms: a one-second timeout followed by the minimum backoff of 50 ms.
        let time = round * 1050 * MILLISECOND;
        let mut open = Vec::new();
        while let Turn::Ask { process, node, key, op } = clients.next(time) {
            asked[clients.place(process)].push((node, op.is_read()));
            open.push(Observation { index: 0, time, process, node: Some(node), key, kind: Kind::Invoke(op) });
        }
        for invoked in open {
            clients.observe(&invoked);
            clients.observe(&Observation {
                time: time + 1000 * MILLISECOND,
                kind: Kind::Info(String::new()),
                ..invoked
            });
        }
    }
    for ops in asked {
        assert_eq!(ops.len(), 20);
        assert!(ops.iter().all(|(node, _)| *node == ops[0].0), "{ops:?}");
        assert!(ops.iter().skip(1).step_by(2).all(|(_, is_read)| *is_read), "{ops:?}");
        assert!(ops.iter().any(|(_, is_read)| !is_read), "{ops:?}");
    }
}

#[test]
fn head_start_of_another_node_does_not_delay_the_release_of_a_lock() {
    use checker::lock::{Op, Ret};

    let locks = workload::stagger(1000.0, 1, workload::Locks::default().generator(1));
    let mut clients = ClientSlots::new(1, vec![NodeId(1), NodeId(2)], locks);
    let mut now = 0;
    // Executes the next op, and returns it with its time.
    let mut execute = |clients: &mut ClientSlots<_>| loop {
        match clients.next(now) {
            Turn::Wait { until } => now = until.unwrap(),
            Turn::Ask { process, node, key, op } => {
                for kind in [Kind::Invoke(op), Kind::Ok(Ret::Done)] {
                    let key = key.clone();
                    clients.observe(&Observation {
                        index: 0,
                        time: now,
                        process,
                        node: Some(node),
                        key,
                        kind,
                    });
                }
                break (op, now / MILLISECOND);
            }
            Turn::Done => panic!("the workload never ends"),
        }
    };
    assert!(matches!(execute(&mut clients), (Op::Acquire(_), _)));
    clients.give_head_start(NodeId(2), 5000 * MILLISECOND);
    assert!(matches!(execute(&mut clients), (Op::Release(_), ..300)));
    assert!(matches!(execute(&mut clients), (Op::Acquire(_), 5000)));
}
