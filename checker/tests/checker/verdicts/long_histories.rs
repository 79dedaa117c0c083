//! Tests the checker on long histories with timeouts. It must find and blame a single planted impossible
//! response, and must accept correct counter histories.
#![expect(clippy::unwrap_used, reason = "the helpers are tests too")]

use std::sync::atomic::{AtomicBool, Ordering};

use checker::counter::{self, Counter, counter};
use checker::register::{Op, Register, Ret, cas_register};
use checker::{Budget, Checker, Diagnosis, Interval, Model, RetOf, Verdict};
use history::{Attempt, History, Moment, Outcome, Process};
use rand::{RngExt, SeedableRng};
use rand_chacha::ChaCha8Rng;

/// Simulates the clients of a correct system.
struct Clients<M: Model> {
    model: M,
    state: M::State,
    respond: fn(&M::State, &M::Op) -> RetOf<M>,
    rng: ChaCha8Rng,
    history: History<M::Op, RetOf<M>>,
}

/// An op in flight.
struct Pending<R> {
    op: usize,
    times_out: bool,
    response: Option<R>,
}

impl<M: Model> Clients<M> {
    fn new(model: M, respond: fn(&M::State, &M::Op) -> RetOf<M>, seed: u64) -> Clients<M> {
        let rng = ChaCha8Rng::seed_from_u64(seed);
        Clients { state: model.init(), model, respond, rng, history: History::default() }
    }

    fn next_line(&mut self) -> Moment {
        self.history.lines += 1;
        Moment { index: self.history.lines - 1, time: self.history.lines }
    }

    fn invoke(&mut self, op: M::Op) -> usize {
        let number = self.history.attempts.len();
        let invoked = self.next_line();
        let process = Process(number as u64);
        let outcome = Outcome::Info("timeout".to_owned());
        self.history.attempts.push(Attempt {
            process,
            node: None,
            key: None,
            op,
            invoked,
            completed: None,
            outcome,
        });
        number
    }

    fn execute(&mut self, op: usize) -> RetOf<M> {
        let Attempt { op, invoked, .. } = &self.history.attempts[op];
        let response = (self.respond)(&self.state, op);
        self.model.advance(&mut self.state, op, None, Interval { from: *invoked, to: None });
        response
    }

    fn acknowledge(&mut self, op: usize, response: RetOf<M>) {
        self.history.attempts[op].completed = Some(self.next_line());
        self.history.attempts[op].outcome = Outcome::Ok(response);
    }

    /// Invokes, executes and acknowledges one op, with no other event in between.
    fn run_alone(&mut self, op: M::Op) -> usize {
        let op = self.invoke(op);
        let response = self.execute(op);
        self.acknowledge(op, response);
        op
    }

    /// Runs concurrent ops. `generate` returns an op and whether it times out. Half of the timed-out ops take
    /// effect.
    fn run(
        &mut self,
        ops: usize,
        clients: usize,
        generate: &mut dyn FnMut(&mut ChaCha8Rng) -> (M::Op, bool),
    ) {
        let goal = self.history.attempts.len() + ops;
        let mut slots: Vec<Option<Pending<RetOf<M>>>> = (0..clients).map(|_| None).collect();
        while self.history.attempts.len() < goal || slots.iter().any(Option::is_some) {
            let slot = &mut slots[self.rng.random_range(0..clients)];
            match slot.take() {
                None if self.history.attempts.len() < goal => {
                    let (op, times_out) = generate(&mut self.rng);
                    *slot = Some(Pending { op: self.invoke(op), times_out, response: None });
                }
                Some(Pending { op, times_out: true, .. }) if self.rng.random_bool(0.5) => {
                    self.execute(op);
                }
                None | Some(Pending { times_out: true, .. }) => {}
                Some(Pending { op, response: Some(response), .. }) => self.acknowledge(op, response),
                Some(pending) => {
                    *slot = Some(Pending { response: Some(self.execute(pending.op)), ..pending });
                }
            }
        }
    }
}

// --- registers ------------------------------------------------------------------------------------

/// The kinds of impossible responses.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
enum Wrong {
    StaleRead,
    NeverWritten,
    FutureRead,
    CasSuccess,
    CasFailure,
    /// Two reads return the value of one slow write, with an overwrite between them. Only the full search
    /// detects this.
    WriteUsedTwice,
}

const KINDS: [Wrong; 6] = [
    Wrong::StaleRead,
    Wrong::NeverWritten,
    Wrong::FutureRead,
    Wrong::CasSuccess,
    Wrong::CasFailure,
    Wrong::WriteUsedTwice,
];

/// A value that no other op writes.
const RARE: u64 = 1 << 40;

#[expect(clippy::ref_option, reason = "this is the state of the model")]
fn respond_as_register(state: &Option<u64>, op: &Op) -> Ret {
    match *op {
        Op::Read => Ret::Value(*state),
        Op::Write(_) => Ret::Written,
        Op::Cas { from, .. } => Ret::Swapped(*state == Some(from)),
    }
}

/// Adds an op with an impossible response, and returns its index in `attempts`. No earlier op that involves
/// the value 0 may have timed out, because it could make the response legal.
fn plant(clients: &mut Clients<Register>, wrong: Wrong) -> usize {
    clients.run_alone(Op::Write(0));
    if wrong == Wrong::WriteUsedTwice {
        let slow_write = clients.invoke(Op::Write(0));
        clients.run_alone(Op::Write(1));
        clients.execute(slow_write);
        clients.run_alone(Op::Read);
        clients.run_alone(Op::Write(1));
        let read = clients.invoke(Op::Read);
        clients.acknowledge(read, Ret::Value(Some(0)));
        clients.acknowledge(slow_write, Ret::Written);
        return read;
    }
    if wrong != Wrong::CasFailure {
        clients.run_alone(Op::Write(1));
    }
    let (op, response) = match wrong {
        Wrong::StaleRead | Wrong::WriteUsedTwice => (Op::Read, Ret::Value(Some(0))),
        Wrong::NeverWritten | Wrong::FutureRead => (Op::Read, Ret::Value(Some(RARE))),
        Wrong::CasSuccess => (Op::Cas { from: 0, to: 1 }, Ret::Swapped(true)),
        Wrong::CasFailure => (Op::Cas { from: 0, to: 1 }, Ret::Swapped(false)),
    };
    let op = clients.invoke(op);
    clients.acknowledge(op, response);
    if wrong == Wrong::FutureRead {
        clients.run_alone(Op::Write(RARE));
    }
    op
}

/// Generates a history with one impossible response, and returns the line of that response too. The seed
/// chooses the kind of response, whether values are unique, and whether about 20 ops time out.
fn broken_register(ops: u32, seed: usize) -> (History<Op, Ret>, u64) {
    let wrong = KINDS[seed % KINDS.len()];
    let has_timeouts = (seed / KINDS.len()).is_multiple_of(2);
    let is_unique = !(seed / KINDS.len() / 2).is_multiple_of(2);
    let mut newest = 5;
    let mut generate = |rng: &mut ChaCha8Rng| {
        newest += 1;
        let from = if is_unique { newest - rng.random_range(1..5) } else { rng.random_range(0..5) };
        let to = if is_unique { newest } else { rng.random_range(0..5) };
        let op = [Op::Read, Op::Write(to), Op::Cas { from, to }][rng.random_range(0..3)];
        // Avoid timeouts that could make the planted response legal: ops that involve 0 and, for a planted
        // CAS failure, any write.
        let may_time_out = from != 0 && to != 0 && (wrong != Wrong::CasFailure || op != Op::Write(to));
        (op, has_timeouts && may_time_out && rng.random_ratio(40, ops))
    };
    let mut clients = Clients::new(Register, respond_as_register, seed as u64);
    clients.run(ops as usize * 9 / 10, 10, &mut generate);
    let planted = plant(&mut clients, wrong);
    clients.run(ops as usize / 10, 10, &mut generate);
    let line = clients.history.attempts[planted].completed.unwrap().index;
    (clients.history, line)
}

fn assert_blames_the_planted_response(ops: u32, seed: usize) {
    let (history, line) = broken_register(ops, seed);
    let assessment = cas_register().assess(&history, &Budget::default());
    let Verdict::Invalid { witness } = &assessment.verdict else {
        panic!("seed {seed}: {}", assessment.verdict.word())
    };
    assert!(
        witness.ops.iter().any(|op| op.completed == Some(line) && op.needed),
        "seed {seed}: {witness:#?}"
    );

    // If the search runs out of time, it may blame a later read that contradicts the planted one.
    let wrong = KINDS[seed % KINDS.len()];
    if witness.shortest || wrong != Wrong::WriteUsedTwice {
        assert_eq!(witness.prefix_ends, line, "seed {seed}: {witness:#?}");
    }
    if wrong == Wrong::StaleRead {
        let diagnosis = Diagnosis::from_assessment(&history.untyped(), &assessment, None).unwrap();
        assert!(
            matches!(diagnosis.anomaly(), Some("stale read" | "missed write")),
            "seed {seed}: {diagnosis:?}"
        );
    }
}

#[test]
fn impossible_response_is_blamed() {
    for seed in 0..24 {
        assert_blames_the_planted_response(300, seed);
    }
}

#[test]
#[ignore = "night: checks three million ops while two threads keep the CPU busy"]
fn impossible_response_is_blamed_in_long_histories_under_load() {
    let is_done = AtomicBool::new(false);
    std::thread::scope(|scope| {
        for _ in 0..2 {
            scope.spawn(|| {
                while !is_done.load(Ordering::Relaxed) {
                    std::hint::spin_loop();
                }
            });
        }
        let checks = scope.spawn(|| {
            for seed in 0..50_u32 {
                assert_blames_the_planted_response(25_000 + seed * 75_000 / 49, seed as usize);
            }
        });
        let outcome = checks.join();
        is_done.store(true, Ordering::Relaxed);
        outcome.unwrap();
    });
}

// --- counters -------------------------------------------------------------------------------------

/// A correct history of a counter, in which a tenth of the adds time out.
fn correct_counter(ops: usize, clients: usize, min_delta: i64) -> History<counter::Op, counter::Ret> {
    let respond = |sum: &i64, op: &counter::Op| match op {
        counter::Op::Add(_) => counter::Ret::Added,
        counter::Op::Read => counter::Ret::Value(*sum),
    };
    let mut simulation = Clients::new(Counter, respond, 1);
    simulation.run(ops, clients, &mut |rng| {
        let add = counter::Op::Add(rng.random_range(min_delta..=5));
        if rng.random_bool(0.3) { (counter::Op::Read, false) } else { (add, rng.random_bool(0.1)) }
    });
    simulation.history
}

#[test]
fn counter_with_many_timeouts_is_valid() {
    // This budget is far too small for the general search, so the test passes only if the counter's fast path
    // decides.
    let budget = Budget { steps: 1_000_000, ..Budget::default() };
    for (clients, min_delta) in [(2, 1), (2, -5), (10, 1), (10, -5), (30, 1), (30, -5)] {
        let history = correct_counter(1500, clients, min_delta);
        let Verdict::Valid { linearization } = counter().check(&history, &budget) else {
            panic!("not valid with {clients} clients and adds from {min_delta} to 5")
        };
        checker::verify_linearization(&Counter, &history, &linearization.unwrap()).unwrap();
    }
}

#[test]
fn counter_that_goes_back_is_invalid_despite_timeouts() {
    let mut history = correct_counter(1500, 1, 1);
    let mut reads = history.attempts.iter_mut().filter(|attempt| attempt.op == counter::Op::Read);
    let last = reads.next_back().unwrap();
    let Some(&counter::Ret::Value(previous)) = reads.next_back().unwrap().ret() else {
        panic!("reads succeed")
    };
    last.outcome = Outcome::Ok(counter::Ret::Value(previous - 1));
    let line = last.completed.unwrap().index;

    let Verdict::Invalid { witness } = counter().check(&history, &Budget::default()) else {
        panic!("the sum fell")
    };

    assert_eq!((witness.prefix_ends, &*witness.by.engine), (line, "bounds"));
    assert!(witness.sentence.contains("the sum must be at least"), "{}", witness.sentence);
}

#[test]
fn unknown_counter_reports_that_its_bounds_hold() {
    let assessment = counter().assess(&correct_counter(100, 2, 1), &Budget { steps: 0, ..Budget::default() });
    assert_eq!(assessment.verdict.word(), "unknown");
    assert_eq!(
        assessment.remarks,
        ["verified: every read is within the bounds that the acknowledged and the attempted adds allow"]
    );
    assert_eq!(serde_json::to_value(&assessment.verified).unwrap()[0]["name"], "bounds");
}
