use std::fs::File;

use checker::Verdict;
use checker::register::{Op, Ret, register};
use history::Writer;
use serde_json::json;
use tempfile::NamedTempFile;

use super::selection::MAX_KEYS;
use super::*;

/// Enough keys for the history to exceed both `LINES_PER_SIZE_CHECK` and `SHOWN_LINES`.
const KEYS: u64 = 900;

/// A fake run whose ops are evicted from memory at the first size check.
struct Run {
    file: NamedTempFile,
    writer: Writer<File, Op>,
    long: LongHistory,
    memory: Pairing<Op, Ret>,
    checker: Box<dyn Checker<Op, Ret>>,
}

impl Run {
    /// Writes 1 and then 2 to each key, and reads it. `read` returns the result of that read.
    fn main_phase(read: impl Fn(u64) -> u64) -> Run {
        let file = NamedTempFile::new().unwrap();
        let mut run = Run {
            writer: Writer::new(file.reopen().unwrap()),
            long: LongHistory::new(file.path().to_owned(), 0),
            file,
            memory: Pairing::default(),
            checker: register().into(),
        };
        // This write is still in flight when ops are evicted, and takes effect long afterwards.
        run.invoke(1, 0, Op::Write(7));
        for key in 0..KEYS {
            run.op(key, Op::Write(1), Ret::Written);
            run.op(key, Op::Write(2), Ret::Written);
            run.op(key, Op::Read, Ret::Value(Some(read(key))));
        }
        run.complete(1, Outcome::Info("timeout".to_owned()));
        run
    }

    fn invoke(&mut self, process: u64, key: u64, op: Op) {
        let key = Some(Key::new(format!("k{key}")));
        let time = self.writer.next_index();
        let line = self.writer.invoke(time, Process(process), None, key, op).unwrap();
        self.long.push(Line::Client(line), &mut self.memory);
    }

    fn complete(&mut self, process: u64, outcome: Outcome<Ret>) {
        let line = self.writer.complete(self.writer.next_index(), Process(process), outcome).unwrap();
        self.long.push(Line::Client(line), &mut self.memory);
    }

    fn op(&mut self, key: u64, op: Op, ret: Ret) {
        self.invoke(0, key, op);
        self.complete(0, Outcome::Ok(ret));
    }

    fn final_reads(mut self, read: impl Fn(u64) -> u64) -> Run {
        let time = self.writer.next_index();
        let line = self.writer.nemesis(time, "await-health", json!({ "healthy": true }), None).unwrap();
        self.long.push(Line::Nemesis(line), &mut self.memory);
        self.long.conclude();
        for key in 0..KEYS {
            self.op(key, Op::Read, Ret::Value(Some(if key == 0 { 7 } else { read(key) })));
        }
        self
    }

    fn unsettled_keys(&mut self) -> Vec<String> {
        let keys = self.long.unsettled_keys(self.memory.history(), &*self.checker);
        keys.into_iter().map(|(key, _)| key.to_string()).collect()
    }

    fn check(self) -> (Verdict, History<Op, Ret>, Omitted) {
        let (history, omitted) = self.long.finish(&self.memory.finish(), &*self.checker);
        drop(self.file);
        (self.checker.check(&history, &Budget::default()), history, omitted)
    }
}

fn key_of_violation(verdict: &Verdict) -> &str {
    let Verdict::Invalid { witness } = verdict else { panic!("{verdict:?}") };
    witness.key.as_ref().unwrap().as_str()
}

#[test]
fn valid_history_leaves_memory_and_is_counted_in_full() {
    let run = Run::main_phase(|_| 2);
    assert_eq!(run.memory.history().attempts.len(), 0);
    let (verdict, history, omitted) = run.final_reads(|_| 2).check();
    assert_eq!((verdict.word(), &omitted.unproven, &omitted.caveat), ("valid", &None, &None));
    assert!(history.attempts.len() < 2000, "{} ops are kept", history.attempts.len());
    assert!(omitted.remark.unwrap().ends_with("900 passed, 0 failed"));
    assert_eq!(Writes::with_totals(&history.untyped(), false, &omitted.totals).acknowledged(), 1800);
}

#[test]
fn violation_in_a_dropped_key_is_found_without_final_reads() {
    let (verdict, _, omitted) = Run::main_phase(|key| if key == 800 { 1 } else { 2 }).check();
    assert_eq!(key_of_violation(&verdict), "k800");
    assert!(omitted.remark.unwrap().ends_with("899 passed, 1 failed"));
}

#[test]
fn final_read_is_checked_against_the_dropped_ops_of_its_key() {
    let mut run = Run::main_phase(|_| 2).final_reads(|key| if key == 700 { 1 } else { 2 });
    assert_eq!(run.unsettled_keys(), ["k700"]);
    let (verdict, history, omitted) = run.check();
    assert_eq!(key_of_violation(&verdict), "k700");
    assert_eq!(Writes::with_totals(&history.untyped(), true, &omitted.totals).lost(), Some(1));
}

#[test]
fn read_after_the_pass_is_checked_too() {
    for (value, expected) in [(2, "valid"), (1, "invalid")] {
        let mut run = Run::main_phase(|_| 2).final_reads(|_| 2);
        assert_eq!(run.unsettled_keys(), [""; 0]);
        run.op(600, Op::Read, Ret::Value(Some(value)));
        assert_eq!(run.check().0.word(), expected);
    }
}

#[test]
fn many_lost_writes_neither_fill_memory_nor_hide_a_stale_read() {
    let run = Run::main_phase(|key| if key == 850 { 1 } else { 2 });
    let (_, history, _) = run.final_reads(|key| if key < 450 { 2 } else { 1 }).check();
    let has_key = |key: u64| history.attempts.iter().any(|op| op.key == Some(Key::new(format!("k{key}"))));
    assert!(has_key(850));
    assert_eq!((450..850).filter(|key| has_key(*key)).count(), MAX_KEYS);
}

#[test]
fn truncated_file_is_not_valid() {
    let run = Run::main_phase(|_| 2);
    let file = run.file.as_file();
    file.set_len(file.metadata().unwrap().len() / 2).unwrap();
    assert!(run.check().2.caveat.unwrap().ends_with("some of its ops are missing"));
}
