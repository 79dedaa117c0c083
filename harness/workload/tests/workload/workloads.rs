//! Tests workloads other than registers in virtual time. A correct system must be valid, and a system with
//! the bug that the workload targets must be invalid.
#![expect(clippy::unwrap_used, reason = "the helpers are tests too")]

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use checker::unique_ids::{Generate, Id};
use checker::{Budget, async_set, bank, counter, lock, set};
use history::{History, Key, Kind, Line, MicroOp, Observation, Outcome, Pairing, Seen, Txn, TxnRead};
use workload::{
    AsyncSets, Banks, Counters, Generator, ListAppend, Locks, Next, Now, Sets, UniqueIds, Workload, stagger,
    until,
};

use crate::support::{Run, drive, mostly};

const SECOND: u64 = 1_000_000_000;

/// Runs a workload for two virtual seconds against the system that `execute` models.
fn run<W: Workload<Op: Clone, Ret: Clone>>(
    workload: &W,
    seed: u64,
    mut execute: impl FnMut(Option<&Key>, &W::Op) -> W::Ret,
) -> Run<W::Op, W::Ret> {
    let mut generator = until(2 * SECOND, workload.generator(seed));
    drive(&mut generator, 6, seed, &mut |key, op, rng| mostly(rng, 4, 4, || execute(key, op)))
}

fn history<Op: Clone, Ret: Clone>(run: &Run<Op, Ret>) -> History<Op, Ret> {
    let mut pairing = Pairing::default();
    run.lines.iter().cloned().map(Line::Client).for_each(|line| pairing.push(line));
    pairing.finish()
}

fn verdict<W: Workload<Op: Clone, Ret: Clone>>(
    workload: &W,
    seed: u64,
    execute: impl FnMut(Option<&Key>, &W::Op) -> W::Ret,
) -> &'static str {
    let history = history(&run(workload, seed, execute));
    let [checker] = &workload.checkers()[..] else { panic!("one checker") };
    checker.check(&history, &Budget::default()).word()
}

/// Returns a model set store that drops every value that is a multiple of `lost`.
fn sets(lost: u64) -> impl FnMut(Option<&Key>, &set::Op) -> set::Ret {
    let mut sets: BTreeMap<Key, BTreeSet<u64>> = BTreeMap::new();
    move |key, op| {
        let set = sets.entry(key.unwrap().clone()).or_default();
        match *op {
            set::Op::Add(value) => {
                if value % lost != 0 {
                    set.insert(value);
                }
                set::Ret::Added
            }
            set::Op::Read => set::Ret::Elements(Arc::new(set.clone())),
        }
    }
}

#[test]
fn set_with_a_lost_add_is_invalid() {
    for seed in 0..5 {
        assert_eq!(verdict(&Sets::default(), seed, sets(u64::MAX)), "valid", "{seed}");
        assert_eq!(verdict(&Sets::default(), seed, sets(300)), "invalid", "{seed}");
    }
}

/// A bug to plant in `lossy_sets`, which loses one add in 100 even without a bug.
#[derive(Clone, Copy, PartialEq)]
enum LossBug {
    None,
    /// Losses are not counted.
    NotCounted,
    /// At one point, every set with more than five elements also loses its oldest element.
    LosesOld,
}

fn lossy_sets(bug: LossBug) -> impl FnMut(Option<&Key>, &async_set::Op) -> async_set::Ret {
    let mut sets: BTreeMap<Key, Vec<u64>> = BTreeMap::new();
    let mut writes = 0;
    move |key, op| {
        let set = sets.entry(key.unwrap().clone()).or_default();
        match *op {
            async_set::Op::Add(value) => {
                if value % 100 == 0 {
                    writes += u64::from(bug != LossBug::NotCounted);
                } else {
                    set.push(value);
                }
                if bug == LossBug::LosesOld && value == 300 {
                    for set in sets.values_mut().filter(|set| set.len() > 5) {
                        set.remove(0);
                        writes += 1;
                    }
                }
                async_set::Ret::Added
            }
            async_set::Op::Read => async_set::Ret::Elements(set.as_slice().into()),
            async_set::Op::Losses => {
                async_set::Ret::Losses(async_set::Losses { writes, unknown: 0, window: 100 })
            }
        }
    }
}

#[test]
fn async_set_must_count_losses_and_lose_only_the_latest() {
    for seed in 0..5 {
        assert_eq!(verdict(&AsyncSets::default(), seed, lossy_sets(LossBug::None)), "valid", "{seed}");
        assert_eq!(
            verdict(&AsyncSets::default(), seed, lossy_sets(LossBug::NotCounted)),
            "invalid",
            "{seed}"
        );
        assert_eq!(verdict(&AsyncSets::default(), seed, lossy_sets(LossBug::LosesOld)), "invalid", "{seed}");
    }
}

/// Returns a model counter store that applies one in every `repeated` adds twice.
fn counters(repeated: u64) -> impl FnMut(Option<&Key>, &counter::Op) -> counter::Ret {
    let mut sums: BTreeMap<Key, i64> = BTreeMap::new();
    let mut adds = 0;
    move |key, op| {
        let sum = sums.entry(key.unwrap().clone()).or_default();
        match *op {
            counter::Op::Add(delta) => {
                adds += 1;
                *sum += if adds % repeated == 0 { 2 * delta } else { delta };
                counter::Ret::Added
            }
            counter::Op::Read => counter::Ret::Value(*sum),
        }
    }
}

#[test]
fn counter_with_a_repeated_add_is_invalid() {
    for seed in 0..5 {
        assert_eq!(verdict(&Counters::default(), seed, counters(u64::MAX)), "valid", "{seed}");
        assert_eq!(verdict(&Counters::default(), seed, counters(300)), "invalid", "{seed}");
    }
}

/// A bug to plant in the model bank.
#[derive(Clone, Copy, PartialEq)]
enum BankBug {
    None,
    /// One transfer in 300 only withdraws.
    Loses,
    /// One read in 300 returns the balances before the last transfer.
    Stale,
}

fn banks(bug: BankBug) -> impl FnMut(Option<&Key>, &bank::Op) -> bank::Ret {
    let mut banks: BTreeMap<Key, (Vec<i64>, Vec<i64>)> = BTreeMap::new();
    let mut ops = 0;
    move |key, op| {
        ops += 1;
        let now = |wanted| bug == wanted && ops % 300 == 0;
        let (balances, old) = banks.entry(key.unwrap().clone()).or_insert((vec![10; 4], vec![10; 4]));
        match *op {
            bank::Op::Transfer { from, to, amount } => {
                let enough = balances[usize::from(from)] >= i64::from(amount);
                if enough {
                    old.clone_from(balances);
                    balances[usize::from(from)] -= i64::from(amount);
                    balances[usize::from(to)] += if now(BankBug::Loses) { 0 } else { i64::from(amount) };
                }
                bank::Ret::Moved(enough)
            }
            bank::Op::Read if now(BankBug::Stale) => bank::Ret::Balances(old.as_slice().into()),
            bank::Op::Read => bank::Ret::Balances(balances.as_slice().into()),
        }
    }
}

#[test]
fn bank_with_lost_money_or_stale_reads_is_invalid() {
    for seed in 0..5 {
        assert_eq!(verdict(&Banks::default(), seed, banks(BankBug::None)), "valid", "{seed}");
        assert_eq!(verdict(&Banks::default(), seed, banks(BankBug::Loses)), "invalid", "{seed}");
        assert_eq!(verdict(&Banks::default(), seed, banks(BankBug::Stale)), "invalid", "{seed}");
    }
}

#[test]
fn transfers_use_all_pairs_of_accounts() {
    let run = run(&Banks::default(), 1, banks(BankBug::None));
    let mut pairs = BTreeSet::new();
    for line in run.lines {
        if let Kind::Invoke(bank::Op::Transfer { from, to, amount }) = line.kind {
            assert!(from != to && (1..=5).contains(&amount));
            pairs.insert((from, to));
        }
    }
    assert_eq!(pairs.len(), 12);
}

/// Issues sequential IDs that wrap around at `restart`.
fn ids(restart: u64) -> impl FnMut(Option<&Key>, &Generate) -> Id {
    let mut last = 0;
    move |_, Generate| {
        last += 1;
        Id(last % restart)
    }
}

#[test]
fn repeated_ids_are_invalid() {
    for seed in 0..5 {
        assert_eq!(verdict(&UniqueIds, seed, ids(u64::MAX)), "valid", "{seed}");
        assert_eq!(verdict(&UniqueIds, seed, ids(1000)), "invalid", "{seed}");
    }
}

/// Returns a model list store without bugs.
fn lists() -> impl FnMut(Option<&Key>, &Txn) -> TxnRead {
    let mut lists: BTreeMap<Key, Vec<i64>> = BTreeMap::new();
    move |_, txn| {
        let step = |step: &MicroOp| match step {
            MicroOp::Append(key, value) => {
                lists.entry(key.clone()).or_default().push(*value);
                None
            }
            MicroOp::Read(key) => Some(lists.get(key).cloned().map_or(Seen::Nothing, Seen::List)),
            MicroOp::Write(..) => panic!("list-append has no writes"),
        };
        TxnRead(txn.0.iter().filter_map(step).collect())
    }
}

#[test]
fn list_append_uses_each_value_once_and_replaces_keys() {
    let plan = ListAppend::default();
    let run = run(&plan, 3, lists());
    let mut appended: BTreeMap<Key, u32> = BTreeMap::new();
    let (mut values, mut used, mut read) = (BTreeSet::new(), BTreeSet::new(), BTreeSet::new());
    for line in &run.lines {
        let Kind::Invoke(txn) = &line.kind else { continue };
        assert!((1..=plan.longest).contains(&txn.0.len()));
        for step in &txn.0 {
            match step {
                MicroOp::Append(key, value) => {
                    assert!(values.insert(*value), "{value} was appended before");
                    *appended.entry(key.clone()).or_default() += 1;
                    used.insert(key.clone());
                }
                MicroOp::Read(key) if line.index >= run.concluded_at => {
                    read.insert(key.clone());
                }
                MicroOp::Read(key) => {
                    used.insert(key.clone());
                }
                MicroOp::Write(..) => panic!("list-append has no writes"),
            }
        }
    }
    assert_eq!(appended.values().max(), Some(&plan.share.ops));
    assert_eq!(read, used, "all keys are read at the end");
}

#[test]
fn generators_are_deterministic() {
    let lines = |seed| {
        let sets = run(&Sets::default(), seed, sets(u64::MAX)).lines;
        let counters = run(&Counters::default(), seed, counters(u64::MAX)).lines;
        let banks = run(&Banks::default(), seed, banks(BankBug::None)).lines;
        let ids = run(&UniqueIds, seed, ids(u64::MAX)).lines;
        (sets, counters, banks, ids, run(&ListAppend::default(), seed, lists()).lines)
    };
    assert_eq!(lines(7), lines(7));
    assert_ne!(lines(7), lines(8));
}

/// A generator wrapper that publishes the virtual time to the model system.
struct Clocked<G> {
    inner: G,
    clock: Arc<AtomicU64>,
}

impl<G: Generator> Generator for Clocked<G> {
    type Op = G::Op;
    type Ret = G::Ret;

    fn next(&mut self, now: Now<'_>) -> Next<G::Op> {
        self.clock.store(now.time, Ordering::Relaxed);
        self.inner.next(now)
    }

    fn observe(&mut self, seen: &Observation<G::Op, G::Ret>) {
        self.inner.observe(seen);
    }

    fn conclude(&mut self) {
        self.inner.conclude();
    }
}

/// Runs `workload` against expiring locks and returns the verdict. If `checks_writes` is set, writes with
/// stale fencing tokens are rejected.
fn lock_verdict(workload: &Locks, rate: f64, checks_writes: bool) -> &'static str {
    let clock = Arc::new(AtomicU64::new(0));
    let time = Arc::clone(&clock);
    let (mut held, mut written) = (BTreeMap::new(), BTreeMap::new());
    let mut last = 0;
    let mut execute = |key: Option<&Key>, op: &lock::Op| {
        let (key, now) = (key.unwrap().clone(), time.load(Ordering::Relaxed));
        let holder = held.get(&key).copied().filter(|(_, until)| *until > now);
        match *op {
            lock::Op::Acquire(_) if holder.is_some() => lock::Ret::Refused,
            lock::Op::Acquire(hold) => {
                last += 1;
                held.insert(key, (hold, now + workload.expiry_ms * 1_000_000));
                if workload.fencing { lock::Ret::Token(last) } else { lock::Ret::Done }
            }
            lock::Op::Release(hold) => {
                let holds = holder.is_some_and(|(holder, _)| holder == hold);
                if holds {
                    held.remove(&key);
                }
                lock::Ret::from_done(holds)
            }
            lock::Op::Write(token) => {
                let greatest = written.entry(key).or_default();
                let done = !checks_writes || token >= *greatest;
                *greatest = token.max(*greatest);
                lock::Ret::from_done(done)
            }
        }
    };
    let inner = until(20 * SECOND, stagger(rate, 1, workload.generator(1)));
    let run = drive(&mut Clocked { inner, clock }, 6, 1, &mut |key, op, rng| {
        let outcome = mostly(rng, 4, 4, || execute(key, op));
        workload.taken(op, outcome, Duration::ZERO).unwrap()
    });
    workload.checkers()[0].check(&history(&run), &Budget::default()).word()
}

#[test]
fn lock_that_expires_is_safe_only_with_fencing() {
    let plain = Locks::default();
    for rate in [0.0, 10.0] {
        assert_eq!(lock_verdict(&plain, rate, false), "valid", "{rate} ops a second");
    }
    assert_eq!(lock_verdict(&plain.with_pauses(), 0.0, false), "invalid");
    let fenced = Locks { fencing: true, ..plain.with_pauses() };
    assert_eq!(lock_verdict(&fenced, 0.0, true), "valid");
    assert_eq!(lock_verdict(&fenced, 0.0, false), "invalid");
}

#[test]
fn lock_run_without_a_paused_holder_says_so() {
    let with_pauses = Locks::default().with_pauses();
    assert!(matches!(with_pauses.remark_on_pauses(0), Some(workload::Remark::Doubt(_))));
    assert!(matches!(with_pauses.remark_on_pauses(1), Some(workload::Remark::Note(_))));
    let Some(workload::Remark::Note(note)) = Locks::default().remark_on_pauses(0) else { panic!("no note") };
    assert!(note.starts_with("not tested: "), "{note}");
}

#[test]
fn late_acquire_response_grants_no_lock() {
    let (acquire, given) = (lock::Op::Acquire(1), || Outcome::Ok(lock::Ret::Done));
    let taken = |op, ms| Locks::default().taken(&op, given(), Duration::from_millis(ms)).unwrap();
    assert_eq!(taken(acquire, 100), given());
    assert!(matches!(taken(acquire, 200), Outcome::Info(_)));
    assert_eq!(taken(lock::Op::Write(1), 200), given(), "a write that was accepted late was accepted");
    let fenced = Locks { fencing: true, ..Locks::default() };
    let without_number = fenced.taken(&acquire, given(), Duration::ZERO);
    assert!(without_number.unwrap_err().contains("--fencing"));
}
