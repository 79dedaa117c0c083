//! Keeps the history of a long run out of memory, if its workload retires keys and checks each key
//! separately.
//!
//! Once `history.jsonl` passes a size limit, the run drops its copy of the ops and only counts them by key.
//! The nemesis lines and the final reads stay in memory. After the final reads, we read the file back in one
//! pass. The counts tell us when a key is complete. We then check it together with its final reads, and drop
//! it unless it has a problem.
//!
//! The few keys that remain form an ordinary history, which goes through the usual final check and report. So
//! the verdict and the evidence are as exact as in a short run, and memory grows only with the number of
//! keys.
//!
//! Ops stay untyped wherever possible, because generic code is compiled once per workload.

mod read_back;
mod selection;
#[cfg(test)]
mod tests;

use std::path::PathBuf;
use std::time::{Duration, Instant};
use std::{fs, mem};

use checker::draw::html::Totals;
use checker::{Assessment, Budget, Checker, Diagnosis, Writes, assess_fully};
use history::{Attempt, History, Key, Kind, Line, Operation, Outcome, Pairing, Process, Unreadable, Untyped};
use itertools::Itertools as _;
use read_back::{OpCounts, Overview, PlainOp, ReadBackError, read_keys};
use selection::{KeyResult, Selection};

use crate::execution::any_history::AnyHistory;
use crate::execution::resources::check_budget;

/// The number of history lines between checks of the file's size.
const LINES_PER_SIZE_CHECK: u64 = 1000;
/// Keys whose first op is within this many lines are always kept, because the HTML report shows the start of
/// the history.
const SHOWN_LINES: u64 = 2500;
/// The time limit for checking one key while reading the file back. A key that needs longer is left to the
/// final check.
const TIME_PER_KEY: Duration = Duration::from_secs(1);
/// The number of trailing nemesis lines that each per-key check gets. They show where the final reads begin.
const LAST_NEMESIS_LINES: usize = 2;

type KeyChecker<O> = dyn Checker<O, <O as Operation>::Ret>;

/// A function that checks one key, given its ops from the file and the indexes of its in-memory ops. Returns
/// the result and the key's combined history.
type CheckKey<'a> =
    &'a dyn Fn(&[PlainOp], &[usize], &Budget) -> Result<(Assessment, Box<dyn AnyHistory>), Unreadable>;

/// Decides which lines of a run stay in memory, and recovers the others when they are needed.
pub(super) struct LongHistory {
    path: PathBuf,
    max_resident_bytes: u64,
    /// The per-key counts of the ops that were evicted from memory. `None` while the whole history is in
    /// memory.
    dropped: Option<OpCounts>,
    has_concluded: bool,
    /// The processes with an in-flight op that was kept in memory despite eviction, so its completion must be
    /// kept too.
    resident: Vec<Process>,
    /// The key of the latest client line.
    latest_key: Option<Key>,
    lines: u64,
    pass: Option<Result<Pass, ReadBackError>>,
    took: Duration,
}

/// The result of rereading the history file and checking its keys one at a time.
struct Pass {
    overview: Overview,
    selection: Selection,
    /// The evicted ops of the keys that were selected for the final check.
    ops: Vec<PlainOp>,
    /// The number of ops that were in memory when the file was read back.
    resident_ops: usize,
}

/// A summary of the keys that were checked one at a time and left out of the final check.
pub(super) struct Omitted {
    pub(super) totals: Totals,
    /// The reason why the whole history could not have shown a violation, if there is one.
    pub(super) unproven: Option<String>,
    /// The reason why some keys were not checked, if there is one.
    pub(super) caveat: Option<String>,
    pub(super) remark: Option<String>,
    pub(super) took: Duration,
}

impl LongHistory {
    /// Creates the state for the history file at `path`. Ops are evicted from memory once the file exceeds
    /// `max_resident_bytes`.
    pub(super) fn new(path: PathBuf, max_resident_bytes: u64) -> LongHistory {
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

    /// Adds a line to `memory`, unless its op is evicted. The line must already be in the file.
    pub(super) fn push<Op, Ret>(&mut self, line: Line<Op, Ret>, memory: &mut Pairing<Op, Ret>) {
        let Line::Client(seen) = &line else { return memory.push(line) };
        self.lines = seen.index + 1;
        self.latest_key.clone_from(&seen.key);
        if self.admit(seen.process, seen.index, matches!(seen.kind, Kind::Invoke(_))) {
            memory.push(line);
        }
        if self.dropped.is_none() && !self.has_concluded && self.is_too_long() {
            self.drop_ops(memory);
        }
    }

    /// Returns true if this client line should stay in memory. An invocation that doesn't is counted under
    /// `latest_key`.
    fn admit(&mut self, process: Process, line: u64, is_invocation: bool) -> bool {
        let Some(dropped) = &mut self.dropped else { return true };
        if !is_invocation {
            let Some(position) = self.resident.iter().position(|resident| *resident == process) else {
                return false;
            };
            self.resident.swap_remove(position);
            return true;
        }
        if !self.has_concluded {
            dropped.add(self.latest_key.clone(), line);
            return false;
        }
        // If the last pass over the file discarded this key, force another pass, so that the new op is
        // checked against the key's earlier ops.
        if self.pass.iter().flatten().any(|pass| !pass.selection.contains(&self.latest_key)) {
            self.pass = None;
        }
        self.resident.push(process);
        true
    }

    fn is_too_long(&self) -> bool {
        self.lines.is_multiple_of(LINES_PER_SIZE_CHECK)
            && fs::metadata(&self.path).is_ok_and(|file| file.len() > self.max_resident_bytes)
    }

    fn drop_ops<Op, Ret>(&mut self, memory: &mut Pairing<Op, Ret>) {
        let History { attempts, nemesis, .. } = mem::take(memory).finish();
        let dropped = self.dropped.insert(OpCounts::default());
        for op in &attempts {
            dropped.add(op.key.clone(), op.invoked.index);
        }
        for line in nemesis {
            memory.push(Line::Nemesis(line));
        }
    }

    /// Marks the start of the final reads, which always stay in memory.
    pub(super) fn conclude(&mut self) {
        self.has_concluded = true;
    }

    /// True if some ops are only in the file.
    pub(super) fn has_dropped_ops(&self) -> bool {
        self.dropped.is_some()
    }

    /// Returns the [keys that need another read](Writes::unsettled_keys).
    pub(super) fn unsettled_keys<O: Operation + 'static>(
        &mut self,
        memory: &History<O, O::Ret>,
        checker: &KeyChecker<O>,
    ) -> Vec<(Key, Duration)> {
        // Before the final reads, the caller only needs some key to test reads with. Return the latest key
        // instead of reading the file back.
        if !self.has_concluded {
            let Some(key) = &self.latest_key else { return Vec::new() };
            return vec![(key.clone(), Duration::ZERO)];
        }
        Writes::unsettled_keys(&self.selected(memory, checker).untyped())
    }

    /// Returns the history of the keys that the final check and the report need, and a summary of the other
    /// keys.
    pub(super) fn finish<O: Operation + 'static>(
        mut self,
        memory: &History<O, O::Ret>,
        checker: &KeyChecker<O>,
    ) -> (History<O, O::Ret>, Omitted) {
        let history = self.selected(memory, checker);
        (history, self.into_omitted(&memory.untyped()))
    }

    fn into_omitted(self, memory: &History<Untyped<'_>, ()>) -> Omitted {
        let took = self.took;
        match self.pass.expect("selecting keys runs the pass") {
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
        }
    }

    /// Returns the history of the keys that the final check needs, with all nemesis lines. Reads the file
    /// back if that hasn't been done yet.
    fn selected<O: Operation + 'static>(
        &mut self,
        memory: &History<O, O::Ret>,
        checker: &KeyChecker<O>,
    ) -> History<O, O::Ret> {
        let lines = self.lines;
        let last_nemesis = &memory.nemesis[memory.nemesis.len().saturating_sub(LAST_NEMESIS_LINES)..];
        let (from_file, in_memory) = self.select(&memory.untyped(), &|from_file, in_memory, budget| {
            let attempts = join(from_file, in_memory, memory)?;
            let history = History { attempts, nemesis: last_nemesis.to_vec(), lines, torn: None };
            Ok((assess_fully(checker, &history, budget), Box::new(history)))
        });
        let attempts = join(from_file, &in_memory, memory).expect("the pass has already converted these ops");
        History { attempts, nemesis: memory.nemesis.clone(), lines: lines.max(memory.lines), torn: None }
    }

    /// Returns the selected keys' ops from the file, and the positions of their ops in memory.
    fn select(&mut self, memory: &History<Untyped<'_>, ()>, check: CheckKey<'_>) -> (&[PlainOp], Vec<usize>) {
        if self.pass.is_none() {
            let began = Instant::now();
            self.pass = Some(self.read_back(memory, check));
            self.took += began.elapsed();
        }
        let (Some(Ok(pass)), Some(dropped)) = (&self.pass, &self.dropped) else { return (&[], Vec::new()) };
        let is_selected = |key| pass.selection.contains(key) || !dropped.by_key.contains_key(key);
        (&pass.ops, memory.attempts.iter().positions(|op| is_selected(&op.key)).collect())
    }

    fn read_back(
        &self,
        memory: &History<Untyped<'_>, ()>,
        check: CheckKey<'_>,
    ) -> Result<Pass, ReadBackError> {
        let dropped = self.dropped.as_ref().expect("only a history with dropped ops is read back");
        let key_at = |position: &usize| &memory.attempts[*position].key;
        let mut final_reads: Vec<usize> = (0..memory.attempts.len()).collect();
        final_reads.sort_by_key(key_at);

        let mut budget = check_budget(self.lines / 2);
        let mut selection = Selection::default();
        let mut ops = Vec::new();
        let overview = read_keys(&self.path, dropped, &mut |from_file, totals| {
            // Join the ops from the file with the key's final reads.
            let key = &from_file[0].key;
            let is_shown = from_file[0].invoked.index < SHOWN_LINES || *key == self.latest_key;
            let start = final_reads.partition_point(|position| key_at(position) < key);
            let end = final_reads.partition_point(|position| key_at(position) <= key);

            let began = Instant::now();
            let for_key = Budget { time: budget.time.min(TIME_PER_KEY), ..budget };
            let (assessment, history) = check(&from_file, &final_reads[start..end], &for_key)?;
            budget.time = budget.time.saturating_sub(began.elapsed());

            let history = history.untyped();
            let is_unsettled = !Writes::unsettled_keys(&history).is_empty();
            let diagnosis = Diagnosis::from_assessment(&history, &assessment, None).unwrap_or_default();
            let result = KeyResult {
                key,
                assessment: &assessment,
                anomalies: diagnosis.reports(),
                is_unsettled,
                is_shown,
            };
            if selection.add(&result, dropped.until) {
                ops.extend(from_file);
            } else {
                totals.omit_key(&history);
            }
            Ok(())
        })?;
        ops.sort_unstable_by_key(|op| op.invoked.index);
        Ok(Pass { overview, selection, ops, resident_ops: memory.attempts.len() })
    }
}

/// Converts ops from the file to the types of their workload, and appends the ops at these positions in
/// `memory`.
fn join<O: Operation>(
    from_file: &[PlainOp],
    in_memory: &[usize],
    memory: &History<O, O::Ret>,
) -> Result<Vec<Attempt<O, O::Ret>>, Unreadable> {
    let mut ops = Vec::new();
    for plain in from_file {
        let Attempt { process, node, invoked, completed, .. } = *plain;
        let op = O::read_invocation(&plain.op.0)?;
        let outcome = match &plain.outcome {
            Outcome::Ok(answered) => Outcome::Ok(op.read_completion(answered)?),
            Outcome::Fail(why) => Outcome::Fail(why.clone()),
            Outcome::Info(why) => Outcome::Info(why.clone()),
        };
        ops.push(Attempt { process, node, key: plain.key.clone(), op, invoked, completed, outcome });
    }
    for &position in in_memory {
        ops.push(memory.attempts[position].clone());
    }
    Ok(ops)
}
