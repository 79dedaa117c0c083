//! Tests the search's time and memory use, and its verdicts when it hits a limit.
#![expect(clippy::unwrap_used, reason = "the helpers are tests too")]

use std::time::Duration;

use checker::generate::{Plan, Values};
use checker::mutex::mutex;
use checker::register::{Op, Ret, cas_register, register};
use checker::{Budget, Checker, Verdict, Why};
use history::{History, Key, Line, Outcome, Pairing, Process, Writer};
use rand::{RngExt, SeedableRng};
use rand_chacha::ChaCha8Rng;

const MIB: usize = 1 << 20;
const LONG: Duration = Duration::from_hours(1);

/// Writes a history line by line; the time of each line is its index.
struct Script {
    writer: Writer<std::io::Sink, Op>,
    pairing: Pairing<Op, Ret>,
}

impl Script {
    fn new() -> Script {
        Script { writer: Writer::new(std::io::sink()), pairing: Pairing::default() }
    }

    fn ask(&mut self, process: u64, key: &str, op: Op) {
        let time = self.writer.next_index();
        let seen = self.writer.invoke(time, Process(process), None, Some(Key::new(key)), op).unwrap();
        self.pairing.push(Line::Client(seen));
    }

    fn end(&mut self, process: u64, outcome: Outcome<Ret>) {
        let time = self.writer.next_index();
        let seen = self.writer.complete(time, Process(process), outcome).unwrap();
        self.pairing.push(Line::Client(seen));
    }

    fn done(&mut self, process: u64, key: &str, op: Op, ret: Ret) {
        self.ask(process, key, op);
        self.end(process, Outcome::Ok(ret));
    }

    fn finish(self) -> History<Op, Ret> {
        self.pairing.finish()
    }
}

/// Adds forty concurrent writes, two of each value, followed by a violation. A search must try all subsets of
/// the writes to prove the violation.
fn hard(script: &mut Script) {
    for process in 0..40 {
        script.ask(process, "hard", Op::Write(process / 2));
    }
    for process in 0..40 {
        script.end(process, Outcome::Ok(Ret::Written));
    }
    use_write_twice(script, "hard", 0);
}

/// Adds a violation that only a search can find. `value` is overwritten and read back twice, but its single
/// in-flight write can explain only one of the reads.
fn use_write_twice(script: &mut Script, key: &str, value: u64) {
    script.ask(99, key, Op::Write(value));
    for _ in 0..2 {
        script.done(100, key, Op::Write(99), Ret::Written);
        script.done(100, key, Op::Read, Ret::Value(Some(value)));
    }
    script.end(99, Outcome::Ok(Ret::Written));
}

/// Forty writes without responses need little memory, because such a write matters only if its value is read.
#[test]
fn unanswered_ops_alone_are_not_hard() {
    let mut script = Script::new();
    for process in 0..40 {
        script.ask(process, "x", Op::Write(process / 2));
    }
    script.done(100, "x", Op::Read, Ret::Value(Some(99)));
    assert_eq!(check(&script.finish(), LONG, MIB).word(), "invalid");
}

fn check(history: &History<Op, Ret>, time: Duration, memory: usize) -> Verdict {
    register().check(history, &Budget { time, memory, ..Budget::default() })
}

#[test]
fn search_without_enough_memory_is_unknown() {
    let mut script = Script::new();
    hard(&mut script);
    assert_eq!(check(&script.finish(), LONG, 4 * MIB), Verdict::Unknown { why: Why::OutOfMemory });
}

#[test]
fn search_without_enough_time_is_unknown() {
    let mut script = Script::new();
    hard(&mut script);
    let verdict = check(&script.finish(), Duration::from_millis(20), usize::MAX);
    assert_eq!(verdict, Verdict::Unknown { why: Why::OutOfTime });
}

/// A step limit gives the same verdict on every machine, unlike a time limit.
#[test]
fn search_without_enough_steps_is_always_unknown() {
    let mut script = Script::new();
    hard(&mut script);
    let history = script.finish();
    let verdict = |steps| {
        let budget = Budget { time: Duration::MAX, memory: usize::MAX, steps };
        register().check(&history, &budget)
    };
    let mut enough = 1 << 10;
    while verdict(enough) == (Verdict::Unknown { why: Why::OutOfTime }) && enough < 1 << 13 {
        enough *= 2;
    }
    assert_eq!(enough, 1 << 13, "the search takes many more steps");
    let mut easy = Script::new();
    easy.done(1, "x", Op::Write(1), Ret::Written);
    let budget = Budget { time: Duration::MAX, memory: usize::MAX, steps: 1 << 10 };
    assert_eq!(register().check(&easy.finish(), &budget).word(), "valid");
}

#[test]
fn invalid_key_outweighs_unknown_one() {
    let mut script = Script::new();
    hard(&mut script);
    script.done(101, "easy", Op::Write(1), Ret::Written);
    script.done(101, "easy", Op::Read, Ret::Value(Some(2)));
    let Verdict::Invalid { witness } = check(&script.finish(), LONG, 4 * MIB) else {
        panic!("the easy key is invalid")
    };
    assert_eq!(witness.key, Some(Key::new("easy")));
}

#[test]
fn evidence_always_comes_from_the_same_key() {
    let mut script = Script::new();
    for key in 0..64 {
        for value in 0..20 + key % 5 {
            script.done(0, &format!("k{key}"), Op::Write(value), Ret::Written);
        }
        script.done(1, &format!("k{key}"), Op::Read, Ret::Value(Some(0)));
    }
    let history = script.finish();
    for _ in 0..20 {
        let Verdict::Invalid { witness } = check(&history, LONG, 64 * MIB) else {
            panic!("all keys are invalid")
        };
        assert_eq!(witness.key, Some(Key::new("k14")), "the first by name of the longest");
    }
}

#[test]
fn unknown_key_outweighs_valid_one() {
    let mut script = Script::new();
    hard(&mut script);
    script.done(101, "easy", Op::Write(1), Ret::Written);
    let assessment = register().assess(&script.finish(), &Budget { memory: 4 * MIB, ..Budget::default() });
    assert_eq!(assessment.verdict.word(), "unknown");
    assert_eq!(
        assessment.remarks,
        [
            "verified: no response has a value that was never written, written only later, or definitely overwritten",
            "verified: the history is linearizable for 1 of its 2 keys"
        ]
    );
    // `harness check --json` prints this object.
    let expected = serde_json::json!({ "name": "some-keys", "description": "the history is linearizable for 1 of its 2 keys" });
    assert_eq!(serde_json::json!(assessment.verified[1]), expected);
}

/// The longest key is searched first, and here that would exhaust the step budget. The stale read on the
/// shorter key must still be found.
#[test]
fn hard_key_does_not_hide_a_stale_read_in_another_key() {
    let mut script = Script::new();
    hard(&mut script);
    for value in [1, 1, 2] {
        script.done(101, "stale", Op::Write(value), Ret::Written);
    }
    script.done(101, "stale", Op::Read, Ret::Value(Some(1)));
    let verdict = register().check(&script.finish(), &Budget { steps: 1 << 12, ..Budget::default() });
    let Verdict::Invalid { witness } = verdict else { panic!("1 was overwritten") };
    assert_eq!(witness.key, Some(Key::new("stale")));
}

#[test]
fn empty_history_is_valid() {
    assert_eq!(check(&History::default(), LONG, 0).word(), "valid");
}

/// Generates `ops` ops by ten clients on one key, each taking effect at a random point in its interval. Once
/// `wrong_at` ops have been invoked, all reads return 0.
fn long(ops: u64, wrong_at: Option<u64>) -> History<Op, Ret> {
    let mut rng = ChaCha8Rng::seed_from_u64(1);
    let mut script = Script::new();
    let mut content = None;
    let mut open: Vec<Option<(Op, Option<Ret>)>> = vec![None; 10];
    let mut asked = 0;
    while asked < ops {
        let process = rng.random_range(0..open.len());
        let slot = &mut open[process];
        match *slot {
            None => {
                let op = if rng.random_bool(0.5) { Op::Read } else { Op::Write(asked) };
                asked += 1;
                *slot = Some((op, None));
                script.ask(process as u64, "x", op);
            }
            Some((Op::Write(value), None)) => {
                content = Some(value);
                *slot = Some((Op::Write(value), Some(Ret::Written)));
            }
            Some((op, None)) => {
                let wrong = wrong_at.is_some_and(|at| asked >= at);
                *slot = Some((op, Some(Ret::Value(if wrong { Some(0) } else { content }))));
            }
            Some((_, Some(ret))) => {
                script.end(process as u64, Outcome::Ok(ret));
                *slot = None;
            }
        }
    }
    script.finish()
}

/// Concurrent writes have a huge number of possible orders, but without reads any order is valid, so the
/// check must stay within its memory limit.
#[test]
fn many_concurrent_ops_are_valid() {
    for clients in [24, 60, 300, 1_100] {
        let mut script = Script::new();
        (0..clients).for_each(|process| script.ask(process, "x", Op::Write(process / 2)));
        (0..clients).for_each(|process| script.end(process, Outcome::Ok(Ret::Written)));
        assert_eq!(check(&script.finish(), LONG, 64 * MIB).word(), "valid", "{clients} clients");
    }
}

/// A search over 200 concurrent writes would run out of memory, but no search is needed to see that 99 was
/// never written.
#[test]
fn value_never_written_is_found_among_many_clients() {
    let mut script = Script::new();
    (0..200).for_each(|process| script.ask(process, "x", Op::Write(process % 5)));
    (0..200).for_each(|process| script.end(process, Outcome::Ok(Ret::Written)));
    (0..200).for_each(|process| script.ask(process, "x", Op::Write(process % 5)));
    script.done(200, "x", Op::Read, Ret::Value(Some(99)));
    (0..200).for_each(|process| script.end(process, Outcome::Ok(Ret::Written)));
    let Verdict::Invalid { witness } = check(&script.finish(), LONG, 64 * MIB) else {
        panic!("99 was never written")
    };
    assert!(witness.sentence.contains("no op can have put 99 there"), "{}", witness.sentence);
}

/// The frontier search's checkpoints count towards the memory limit. Sixteen long-running writes make each
/// checkpoint large, and 4,000 reads cause many checkpoints.
#[test]
fn checkpoints_count_as_memory() {
    let mut script = Script::new();
    script.done(17, "x", Op::Write(50), Ret::Written);
    (0..16).for_each(|process| script.ask(process, "x", Op::Write(process / 2)));
    script.ask(16, "x", Op::Write(0));
    script.end(16, Outcome::Ok(Ret::Written));
    (0..4_000).for_each(|_| script.done(17, "x", Op::Read, Ret::Value(Some(0))));
    use_write_twice(&mut script, "x", 50);
    (0..16).for_each(|process| script.end(process, Outcome::Ok(Ret::Written)));
    assert_eq!(check(&script.finish(), LONG, 2 * MIB).word(), "unknown");
}

/// The checker must stop reducing a witness that is too large to be useful. Here it would take thousands of
/// responses to show that the mutex was acquired once too often.
#[test]
fn reduction_of_evidence_ends() {
    use history::MutexOp::{Acquire, Release};
    let mut writer = Writer::new(std::io::sink());
    let mut pairing = Pairing::default();
    let all = std::iter::repeat_n([Acquire, Release], 10_000).flatten().chain([Acquire, Acquire]);
    for op in all {
        let time = writer.next_index();
        let asked = writer.invoke(time, Process(0), None, None, op).unwrap();
        let done = writer.complete(time, Process(0), Outcome::Ok(history::MutexDone)).unwrap();
        pairing.push(Line::Client(asked));
        pairing.push(Line::Client(done));
    }
    let budget = Budget { time: LONG, memory: 64 * MIB, ..Budget::default() };
    let Verdict::Invalid { witness } = mutex().check(&pairing.finish(), &budget) else {
        panic!("the mutex was acquired twice")
    };
    assert!(!witness.minimal && witness.shortest, "{witness:?}");
}

/// A specialized algorithm (a rule) stores every op, so it can run out of memory where the frontier search
/// still succeeds.
#[test]
fn search_needs_less_memory_than_a_rule() {
    let plan = Plan { ops: 50_000, clients: 10, keys: 1, values: Values::Few(5), ..Plan::default() };
    let verdict =
        cas_register().check(&plan.cas_register(), &Budget { time: LONG, memory: MIB, ..Budget::default() });
    let Verdict::Valid { linearization: Some(orders) } = verdict else {
        panic!("a mebibyte is enough for the frontier")
    };
    assert_eq!(orders.keys[0].by.engine, "frontier");
}

#[test]
fn memory_does_not_grow_with_the_square_of_the_length() {
    let history = long(50_000, None);
    // The limit rules out storing one bit per op in each search state: two million such states would take 12
    // GiB.
    assert_eq!(check(&history, LONG, 128 * MIB).word(), "valid");
}

#[test]
fn wrong_read_late_in_a_long_history_is_explained() {
    let history = long(5_000, Some(4_500));
    let Verdict::Invalid { witness } = check(&history, LONG, 512 * MIB) else { panic!("one read is wrong") };
    assert!(witness.shortest);
    assert!(witness.sentence.contains("read 0 (index"), "{}", witness.sentence);
    assert!(witness.sentence.contains("before that read began"), "{}", witness.sentence);
}

// The tests below guard against unsound optimizations of the search.

/// The read of 2 needs both unanswered ops to have taken effect: cas 0→1 and then cas 1→2.
#[test]
fn chain_of_unanswered_cas_explains_a_read() {
    let mut script = Script::new();
    script.done(0, "x", Op::Write(0), Ret::Written);
    script.ask(1, "x", Op::Cas { from: 0, to: 1 });
    script.ask(2, "x", Op::Cas { from: 1, to: 2 });
    script.done(0, "x", Op::Read, Ret::Value(Some(2)));
    let verdict = cas_register().check(&script.finish(), &Budget::default());
    let Verdict::Valid { linearization } = verdict else { panic!("the two cas explain the read") };
    assert_eq!(linearization.unwrap().keys[0].order, [0, 2, 3, 4]);
}

/// Neither compare-and-set expects the register's value, 0, so neither can explain the read of 2.
#[test]
fn unconnected_unanswered_cas_explain_nothing() {
    let mut script = Script::new();
    script.done(0, "x", Op::Write(0), Ret::Written);
    script.ask(1, "x", Op::Cas { from: 1, to: 2 });
    script.ask(2, "x", Op::Cas { from: 3, to: 1 });
    script.done(0, "x", Op::Read, Ret::Value(Some(2)));
    assert_eq!(cas_register().check(&script.finish(), &Budget::default()).word(), "invalid");
}

/// A read may return 1 after 2 overwrote it, because a second write of 1 is still in flight.
#[test]
fn value_written_twice_may_return() {
    let mut script = Script::new();
    script.done(0, "x", Op::Write(1), Ret::Written);
    script.ask(1, "x", Op::Write(1));
    script.done(0, "x", Op::Write(2), Ret::Written);
    script.done(0, "x", Op::Read, Ret::Value(Some(2)));
    script.done(0, "x", Op::Read, Ret::Value(Some(1)));
    assert_eq!(register().check(&script.finish(), &Budget::default()).word(), "valid");
}

/// An unanswered write may take effect long after its client gave up.
#[test]
fn unanswered_write_may_take_effect_late() {
    let mut script = Script::new();
    script.ask(0, "x", Op::Write(1));
    script.end(0, Outcome::Info("no answer".into()));
    script.done(1, "x", Op::Write(2), Ret::Written);
    script.done(1, "x", Op::Read, Ret::Value(Some(2)));
    script.done(1, "x", Op::Read, Ret::Value(Some(1)));
    assert_eq!(register().check(&script.finish(), &Budget::default()).word(), "valid");
}

/// A write without a response takes effect at most once.
#[test]
fn unanswered_write_takes_effect_at_most_once() {
    let mut script = Script::new();
    script.ask(0, "x", Op::Write(1));
    script.end(0, Outcome::Info("no answer".into()));
    script.done(1, "x", Op::Read, Ret::Value(Some(1)));
    script.done(1, "x", Op::Write(2), Ret::Written);
    script.done(1, "x", Op::Read, Ret::Value(Some(1)));
    let Verdict::Invalid { witness } = register().check(&script.finish(), &Budget::default()) else {
        panic!("1 was overwritten")
    };
    assert_eq!(
        witness.sentence,
        "process 1 read 1 (index 7), but process 1's write of 2 (index 5) was acknowledged before that read \
         began, and 1 was put there only once, by process 0's write of 1 (index 0, unanswered), and before that: process 1 read 1 (index 3) before process 1's \
         write of 2 (index 5) began"
    );
}
