//! Keeps the history of a long run out of memory, if its workload retires keys and checks each key separately.
//!
//! Once `history.jsonl` passes a size limit, the run drops its copy of the ops and only counts them by key. The nemesis
//! lines and the final reads stay in memory. After the final reads, we read the file back in one pass. The counts tell us
//! when a key is complete. We then check it together with its final reads, and drop it unless it has a problem.
//!
//! The few keys that remain form an ordinary history, which goes through the usual final check and report. So the verdict
//! and the evidence are as exact as in a short run, and memory grows only with the number of keys.

mod read_back;
mod selection;
#[cfg(test)]
mod tests;

use std::path::PathBuf;
use std::time::{Duration, Instant};
use std::{fs, mem};

use checker::draw::html::Totals;
use checker::{Budget, Checker, Writes};
use history::{Attempt, History, Key, Kind, Line, Operation, Outcome, Pairing, Process, Unreadable};
use read_back::{OpCounts, Overview, PlainOp, ReadBackError, read_keys};
use selection::{KeyResult, Selection};

use crate::execution::resources::check_budget;

/// The number of lines between two looks at the size of the file.
const LINES_PER_SIZE_CHECK: u64 = 1000;
/// The HTML report of a valid run draws the first ops, so we keep the keys that begin within this many lines.
const SHOWN_LINES: u64 = 2500;
/// The time limit for one key during the pass. A key that needs longer is left to the final check.
const TIME_PER_KEY: Duration = Duration::from_secs(1);
/// The number of nemesis lines that are enough to tell where the final reads begin.
const LAST_NEMESIS_LINES: usize = 2;

type Ops<O> = Vec<Attempt<O, <O as Operation>::Ret>>;
type KeyChecker<O> = dyn Checker<O, <O as Operation>::Ret>;

/// Decides which lines of a run stay in memory, and recovers the others when they are needed.
pub(super) struct LongHistory<O: Operation> {
    path: PathBuf,
    max_resident_bytes: u64,
    /// The ops that are only in the file. `None` while the whole history is in memory.
    dropped: Option<OpCounts>,
    has_concluded: bool,
    /// The processes whose open op is in memory, after earlier ops were dropped.
    resident: Vec<Process>,
    /// The key of the latest client line.
    latest_key: Option<Key>,
    lines: u64,
    pass: Option<Result<Pass<O>, ReadBackError>>,
    took: Duration,
}

/// The result of reading the file back.
struct Pass<O: Operation> {
    overview: Overview,
    selection: Selection,
    /// The dropped ops of the selected keys.
    ops: Ops<O>,
    /// The number of ops that were in memory at the time.
    resident_ops: usize,
}

/// The facts about the keys that the final check doesn't get.
pub(super) struct Omitted {
    pub(super) totals: Totals,
    /// The reason why the whole history could not have shown a violation, if there is one.
    pub(super) unproven: Option<String>,
    /// The reason why some keys were not checked, if there is one.
    pub(super) caveat: Option<String>,
    pub(super) remark: Option<String>,
    pub(super) took: Duration,
}

impl<O: Operation> LongHistory<O> {
    /// Creates the state for the history in `path`, which leaves memory once the file is larger than this.
    pub(super) fn new(path: PathBuf, max_resident_bytes: u64) -> LongHistory<O> {
        LongHistory {
            path,
            max_resident_bytes,
            dropped: None,
            has_concluded: false,
            resident: Vec::new(),
            latest_key: None,
            lines: 0,
            pass: None,
            took: Duration::ZERO,
        }
    }

    /// Adds a line, which must already be in the file, to `memory` if it belongs there.
    pub(super) fn push(&mut self, line: Line<O, O::Ret>, memory: &mut Pairing<O, O::Ret>) {
        let seen = match &line {
            Line::Client(seen) => seen,
            Line::Nemesis(_) => return memory.push(line),
        };
        self.lines = seen.index + 1;
        self.latest_key.clone_from(&seen.key);
        let Some(dropped) = &mut self.dropped else {
            memory.push(line);
            if !self.has_concluded && self.is_too_long() {
                self.drop_ops(memory);
            }
            return;
        };

        if !matches!(seen.kind, Kind::Invoke(_)) {
            if let Some(position) = self.resident.iter().position(|process| *process == seen.process) {
                self.resident.swap_remove(position);
                memory.push(line);
            }
        } else if self.has_concluded {
            // A new op on a key that the pass has dropped must be checked against that key's earlier ops.
            if self.pass.iter().flatten().any(|pass| !pass.selection.contains(&seen.key)) {
                self.pass = None;
            }
            self.resident.push(seen.process);
            memory.push(line);
        } else {
            dropped.add(seen.key.clone(), seen.index);
        }
    }

    fn is_too_long(&self) -> bool {
        self.lines.is_multiple_of(LINES_PER_SIZE_CHECK)
            && fs::metadata(&self.path).is_ok_and(|file| file.len() > self.max_resident_bytes)
    }

    fn drop_ops(&mut self, memory: &mut Pairing<O, O::Ret>) {
        let History { attempts, nemesis, .. } = mem::take(memory).finish();
        let dropped = self.dropped.insert(OpCounts::default());
        for op in attempts {
            dropped.add(op.key, op.invoked.index);
        }
        for line in nemesis {
            memory.push(Line::Nemesis(line));
        }
    }

    /// Notes that only final reads follow.
    pub(super) fn conclude(&mut self) {
        self.has_concluded = true;
    }

    /// True if some ops are only in the file.
    pub(super) fn has_dropped_ops(&self) -> bool {
        self.dropped.is_some()
    }

    /// Returns the [keys that need another read](Writes::unsettled_keys).
    pub(super) fn unsettled_keys(
        &mut self,
        memory: &History<O, O::Ret>,
        checker: &KeyChecker<O>,
    ) -> Vec<(Key, Duration)> {
        // Before the final reads no key is settled, and the caller needs only one.
        if !self.has_concluded {
            return self.latest_key.iter().map(|key| (key.clone(), Duration::ZERO)).collect();
        }
        Writes::unsettled_keys(&self.selected(memory, checker).untyped())
    }

    /// Returns the history of the keys that the final check and the report need, and the facts about the other keys.
    pub(super) fn finish(
        mut self,
        memory: &History<O, O::Ret>,
        checker: &KeyChecker<O>,
    ) -> (History<O, O::Ret>, Omitted) {
        let history = self.selected(memory, checker);
        let took = self.took;
        let omitted = match self.pass.expect("selecting keys runs the pass") {
            Ok(Pass { overview: Overview { mut totals, unproven }, selection, resident_ops, .. }) => {
                for op in &memory.attempts[resident_ops..] {
                    totals.add(op);
                }
                Omitted {
                    totals,
                    unproven,
                    caveat: selection.caveat(),
                    remark: Some(selection.remark()),
                    took,
                }
            }
            Err(error) => {
                let caveat =
                    Some(format!("{} could not be read back for the check: {error}", self.path.display()));
                Omitted { totals: Totals::default(), unproven: None, caveat, remark: None, took }
            }
        };
        (history, omitted)
    }

    /// Returns all ops of the selected keys, with all nemesis lines. Reads the file back unless that has happened.
    fn selected(&mut self, memory: &History<O, O::Ret>, checker: &KeyChecker<O>) -> History<O, O::Ret> {
        if self.pass.is_none() {
            let began = Instant::now();
            self.pass = Some(self.read_back(memory, checker));
            self.took += began.elapsed();
        }
        let mut attempts = Vec::new();
        if let (Some(Ok(pass)), Some(dropped)) = (&self.pass, &self.dropped) {
            let is_selected = |key| pass.selection.contains(key) || !dropped.by_key.contains_key(key);
            attempts.clone_from(&pass.ops);
            attempts.extend(memory.attempts.iter().filter(|op| is_selected(&op.key)).cloned());
        }
        History { attempts, nemesis: memory.nemesis.clone(), lines: self.lines.max(memory.lines), torn: None }
    }

    fn read_back(
        &self,
        memory: &History<O, O::Ret>,
        checker: &KeyChecker<O>,
    ) -> Result<Pass<O>, ReadBackError> {
        let dropped = self.dropped.as_ref().expect("only a history with dropped ops is read back");
        let mut final_reads: Vec<_> = memory.attempts.iter().collect();
        final_reads.sort_by(|one, other| one.key.cmp(&other.key));
        let nemesis = memory.nemesis[memory.nemesis.len().saturating_sub(LAST_NEMESIS_LINES)..].to_vec();
        let mut of_key = History { attempts: Vec::new(), nemesis, lines: self.lines, torn: None };

        let mut budget = check_budget(self.lines / 2);
        let mut selection = Selection::default();
        let mut ops = Vec::new();
        let overview = read_keys(&self.path, dropped, &mut |plain, totals| {
            // Join the ops from the file with the key's final reads.
            let key = plain[0].key.clone();
            let is_shown = plain[0].invoked.index < SHOWN_LINES || key == self.latest_key;
            of_key.attempts = plain.into_iter().map(typed).collect::<Result<_, _>>()?;
            let from_file = of_key.attempts.len();
            let later = final_reads[final_reads.partition_point(|op| op.key < key)..].iter();
            of_key.attempts.extend(later.take_while(|op| op.key == key).map(|op| (*op).clone()));

            let began = Instant::now();
            let for_key = Budget { time: budget.time.min(TIME_PER_KEY), ..budget };
            let assessment = checker.assess(&of_key, &for_key);
            budget.time = budget.time.saturating_sub(began.elapsed());

            let is_unsettled = !Writes::unsettled_keys(&of_key.untyped()).is_empty();
            let result = KeyResult { key: &key, assessment: &assessment, is_unsettled, is_shown };
            if selection.add(&result, dropped.until) {
                ops.extend(of_key.attempts.drain(..from_file));
            } else {
                totals.omit_key(&of_key.untyped());
            }
            Ok(())
        })?;
        ops.sort_unstable_by_key(|op| op.invoked.index);
        Ok(Pass { overview, selection, ops, resident_ops: memory.attempts.len() })
    }
}

/// Converts an op from the file to the types of its workload.
fn typed<O: Operation>(plain: PlainOp) -> Result<Attempt<O, O::Ret>, Unreadable> {
    let Attempt { process, node, key, op, invoked, completed, outcome } = plain;
    let op = O::read_ask(&op.0)?;
    let outcome = match outcome {
        Outcome::Ok(answered) => Outcome::Ok(op.read_answer(&answered)?),
        Outcome::Fail(why) => Outcome::Fail(why),
        Outcome::Info(why) => Outcome::Info(why),
    };
    Ok(Attempt { process, node, key, op, invoked, completed, outcome })
}
