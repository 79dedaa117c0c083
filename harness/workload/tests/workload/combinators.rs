//! Tests that each combinator keeps its guarantees for any generators and any op outcomes.
#![expect(clippy::unwrap_used, reason = "the helpers are tests too")]

use std::collections::{BTreeMap, BTreeSet};
use std::sync::{Arc, Mutex};

use history::{Key, Kind, Observation};
use proptest::prelude::*;
use rand::{RngExt, SeedableRng};
use rand_chacha::ChaCha8Rng;
use workload::{FinalReads, Generator, Keys, Next, Now, Share, Spread, Subject, per_key, stagger, until};

use crate::support::{Run, drive, mostly};

const SECOND: u64 = 1_000_000_000;

/// A test op: the index of the generator that produced it, and an op number. Final reads are numbered from
/// [`FINAL`].
type Op = (usize, u32);
type Lines = Vec<Observation<Op, ()>>;

const FINAL: u32 = 1_000_000;

/// Generates a fixed number of ops for random processes, followed by two final reads. Waits at random, and
/// records the history lines that it observes.
#[derive(Clone)]
struct TestGenerator {
    part: usize,
    left: u32,
    rng: ChaCha8Rng,
    finish: Option<FinalReads<Op>>,
    seen: Arc<Mutex<Lines>>,
}

impl TestGenerator {
    fn new(part: usize, ops: u32) -> TestGenerator {
        let rng = ChaCha8Rng::seed_from_u64(part as u64);
        TestGenerator { part, left: ops, rng, finish: None, seen: Arc::default() }
    }
}

impl Generator for TestGenerator {
    type Op = Op;
    type Ret = ();

    fn next(&mut self, now: Now<'_>) -> Next<Op> {
        if let Some(finish) = &mut self.finish {
            return finish.next(now);
        }
        if self.left == 0 {
            return Next::Done;
        }
        if now.free.is_empty() {
            return Next::Wait { until: None };
        }
        if self.rng.random_bool(0.1) {
            return Next::Wait { until: Some(now.time + 100_000) };
        }
        self.left -= 1;
        let process = now.free[self.rng.random_range(0..now.free.len())];
        Next::Invoke { process, key: None, op: (self.part, self.left) }
    }

    fn observe(&mut self, seen: &Observation<Op, ()>) {
        self.seen.lock().unwrap().push(seen.clone());
        if let Some(finish) = &mut self.finish {
            finish.observe(seen);
        }
    }

    fn conclude(&mut self) {
        self.finish = Some(FinalReads::new((0..2).map(|number| (None, (self.part, FINAL + number)))));
    }

    fn given_up(&self) -> usize {
        self.finish.as_ref().map_or(0, FinalReads::given_up)
    }
}

/// The number of client slots, and the percentage of ops that fail or have an unknown outcome.
#[derive(Clone, Copy, Debug)]
struct Setup {
    concurrency: u64,
    fail: u32,
    info: u32,
    seed: u64,
}

fn setups() -> impl Strategy<Value = Setup> {
    let setup = (1_u64..8, 0_u32..20, 0_u32..30, any::<u64>());
    setup.prop_map(|(concurrency, fail, info, seed)| Setup { concurrency, fail, info, seed })
}

impl Setup {
    fn run(self, generator: &mut dyn Generator<Op = Op, Ret = ()>) -> Run<Op, ()> {
        let Setup { concurrency, fail, info, seed } = self;
        drive(generator, concurrency, seed, &mut |_, _, rng| mostly(rng, fail, info, || ()))
    }
}

fn generators(ops: &[u32]) -> Vec<TestGenerator> {
    ops.iter().enumerate().map(|(part, &ops)| TestGenerator::new(part, ops)).collect()
}

/// Groups the history lines by the index of the generator that produced the op.
fn by_part(run: &Run<Op, ()>, parts: usize) -> Vec<Lines> {
    let mut by_part = vec![Vec::new(); parts];
    let mut invoked_by = BTreeMap::new();
    for line in &run.lines {
        if let Kind::Invoke((part, _)) = line.kind {
            invoked_by.insert(line.process, part);
        }
        by_part[invoked_by[&line.process]].push(line.clone());
    }
    by_part
}

fn invoked(lines: &[Observation<Op, ()>]) -> Vec<u32> {
    lines.iter().filter_map(|line| if let Kind::Invoke(op) = line.kind { Some(op.1) } else { None }).collect()
}

/// Checks the guarantees common to all combinators: every part generates all of its ops and then its final
/// reads, and observes exactly its own history lines.
fn check_parts(run: &Run<Op, ()>, generators: &[TestGenerator]) -> Result<(), TestCaseError> {
    for (lines, generator) in by_part(run, generators.len()).iter().zip(generators) {
        prop_assert_eq!(lines, &*generator.seen.lock().unwrap());
        let (finals, main): (Vec<u32>, Vec<u32>) = invoked(lines).into_iter().partition(|&op| op >= FINAL);
        prop_assert_eq!(main, (0..generator.left).rev().collect::<Vec<u32>>());
        let finals: BTreeSet<u32> = finals.into_iter().collect();
        prop_assert_eq!(finals, [FINAL, FINAL + 1].into());
        let concluded = lines.iter().position(|line| line.index >= run.concluded_at);
        let early = &lines[..concluded.unwrap_or(lines.len())];
        prop_assert!(invoked(early).iter().all(|&op| op < FINAL), "final reads come last");
    }
    Ok(())
}

proptest! {
    #![proptest_config(ProptestConfig { failure_persistence: None, ..ProptestConfig::with_cases(100) })]

    #[test]
    fn keys_are_replaced_after_their_share(
        seed in any::<u64>(),
        zipf in any::<bool>(),
        ops in 1_u32..20,
        unanswered in 1_u32..6,
    ) {
        let spread = if zipf { Spread::Zipf { live: 5, exponent: 1.2 } } else { Spread::Halves { hot: 1, quiet: 4 } };
        let mut keys = Keys::new(spread, Share { ops, unanswered });
        let mut rng = ChaCha8Rng::seed_from_u64(seed);
        let mut drawn: BTreeMap<Key, (u32, u32)> = BTreeMap::new();
        for _ in 0..400 {
            let key = keys.draw(&mut rng);
            let counts = drawn.entry(key.clone()).or_default();
            prop_assert!(counts.0 < ops && counts.1 < unanswered, "{} was replaced", key);
            counts.0 += 1;
            if rng.random_bool(0.2) {
                counts.1 += 1;
                keys.unanswered(&key);
            }
        }
        let used: BTreeSet<Key> = keys.used().iter().cloned().collect();
        prop_assert_eq!(used.len(), keys.used().len());
        prop_assert_eq!(used, drawn.into_keys().collect::<BTreeSet<Key>>());
    }

    #[test]
    fn final_reads_are_repeated_until_answered_or_three_times(
        setup in setups(),
        count in 0_u32..20,
    ) {
        struct FinalOnly(Option<FinalReads<Op>>, u32);
        impl Generator for FinalOnly {
            type Op = Op;
            type Ret = ();
            fn next(&mut self, now: Now<'_>) -> Next<Op> {
                self.0.as_mut().map_or(Next::Done, |reads| reads.next(now))
            }
            fn observe(&mut self, seen: &Observation<Op, ()>) {
                self.0.as_mut().unwrap().observe(seen);
            }
            fn conclude(&mut self) {
                self.0 = Some(FinalReads::new((0..self.1).map(|number| (None, (0, number)))));
            }
        }
        let mut only = FinalOnly(None, count);
        let run = setup.run(&mut only);
        let mut tries: BTreeMap<u32, (u32, bool)> = BTreeMap::new();
        let mut open = BTreeMap::new();
        for line in &run.lines {
            match line.kind {
                Kind::Invoke((_, number)) => {
                    let (tries, answered) = tries.entry(number).or_default();
                    prop_assert!(*tries < 3 && !*answered);
                    *tries += 1;
                    open.insert(line.process, number);
                }
                Kind::Ok(()) => tries.get_mut(&open[&line.process]).unwrap().1 = true,
                Kind::Fail(_) | Kind::Info(_) => {}
            }
        }
        prop_assert_eq!(tries.len(), count as usize);
        let unanswered: Vec<u32> = tries.values().filter(|(_, answered)| !answered).map(|&(tries, _)| tries).collect();
        prop_assert!(unanswered.iter().all(|&tries| tries == 3));
        prop_assert_eq!(only.0.unwrap().given_up(), unanswered.len());
    }

    #[test]
    fn rate_and_limit_do_not_change_ops(setup in setups(), ops in 0_u32..40) {
        let generators = generators(&[ops]);
        let mut paced = until(100 * SECOND, stagger(1000.0, setup.seed, generators[0].clone()));
        check_parts(&setup.run(&mut paced), &generators)?;
    }
}

const CALM: Setup = Setup { concurrency: 4, fail: 0, info: 0, seed: 1 };

#[test]
fn keys_with_zipf_get_a_share_of_one_over_their_rank() {
    let endless = Share { ops: u32::MAX, unanswered: u32::MAX };
    let mut keys = Keys::new(Spread::Zipf { live: 10, exponent: 1.0 }, endless);
    let mut rng = ChaCha8Rng::seed_from_u64(1);
    let mut counts: BTreeMap<Key, u32> = BTreeMap::new();
    for _ in 0..60_000 {
        *counts.entry(keys.draw(&mut rng)).or_default() += 1;
    }
    let first = counts[&Key::new("k0")];
    for rank in 1..10_u32 {
        let share = counts[&Key::new(format!("k{rank}"))] * (rank + 1) * 100 / first;
        assert!((90..110).contains(&share), "{share} % of the expected share of rank {rank}");
    }
}

#[test]
fn per_key_reads_every_used_key_at_the_end() {
    struct Numbers(u32);
    impl Subject for Numbers {
        type Op = Op;
        type Ret = ();
        fn change(&mut self, _: &mut ChaCha8Rng) -> Op {
            self.0 += 1;
            (0, self.0)
        }
        fn read() -> Op {
            (0, FINAL)
        }
    }
    let keys = Keys::new(Spread::Zipf { live: 3, exponent: 0.0 }, Share { ops: 10, unanswered: 2 });
    let mut generator = until(SECOND, per_key(Numbers(0), keys, 1));
    let run = Setup { info: 10, ..CALM }.run(&mut generator);
    let (mut main, mut last) = (BTreeSet::new(), BTreeSet::new());
    let (mut looks, mut changes) = (0, 0);
    for line in run.lines {
        let Kind::Invoke((_, number)) = line.kind else { continue };
        if line.index >= run.concluded_at {
            assert_eq!(number, FINAL, "the last phase has reads only");
            last.insert(line.key.unwrap());
        } else {
            *(if number == FINAL { &mut looks } else { &mut changes }) += 1;
            main.insert(line.key.unwrap());
        }
    }
    assert!(main.len() > 50);
    assert_eq!(main, last);
    assert!((40..60).contains(&(100 * looks / (looks + changes))), "{looks} reads, {changes} changes");
}
