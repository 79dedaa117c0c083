//! Prevents false violations that only come from the arbitrary order of lines with equal timestamps.
//!
//! `--together` merges files by timestamp. If the merged order is valid, so is the history. A violation may
//! be false, though, because tied lines of different clients may have happened in another order. So the
//! history is checked again, in two ways:
//!
//! - [`Checker::check_by_time`] considers every possible order. Only some checkers support it, and it
//!   explains violations poorly.
//! - *Widening* reorders tied lines, so that all ops that share a timestamp overlap. This only removes
//!   constraints, so a violation that remains is real, and gets the usual explanation.

use std::time::Duration;

use checker::{Assessment, Budget, Checker, Verdict, Witness, assess_fully};
use history::{Attempt, History, Moment, Operation, Process, Untyped};
use itertools::Itertools as _;

/// The time limit for the first try of [`Checker::check_by_time`], which is fast if the history is valid.
const FIRST_TRY: Duration = Duration::from_secs(1);

/// Checks a history that was merged by timestamp. If the result comes from the [widened](widen) history,
/// replaces `history` with it, so that the line indexes match.
pub(super) fn assess_merged<O: Operation>(
    checker: &dyn Checker<O, O::Ret>,
    history: &mut History<O, O::Ret>,
    budget: &Budget,
) -> Assessment {
    let merged = assess_fully(checker, history, budget);
    let Verdict::Invalid { witness } = &merged.verdict else { return merged };
    let Some(widened) = widen(history, witness) else { return merged };

    let half = Budget { time: budget.time / 2, ..*budget };
    let mut exact = checker.check_by_time(history, &Budget { time: half.time.min(FIRST_TRY), ..half });
    if let Some(valid @ Verdict::Valid { .. }) = exact {
        return Assessment::new(valid, Vec::new());
    }

    let mut assessment = assess_fully(checker, &widened, &half);
    if !matches!(assessment.verdict, Verdict::Invalid { .. }) {
        // The widened history has no violation, but widening can hide one, because it keeps the op order of
        // only one client per timestamp. So prefer the result of `check_by_time`, and retry that check with
        // more time if it was inconclusive.
        if matches!(exact, Some(Verdict::Unknown { .. })) {
            exact = checker.check_by_time(history, &half);
        }
        if let Some(verdict) = exact {
            let mut exact = Assessment::new(verdict, Vec::new());
            exact.initial = assessment.initial;
            return exact;
        }
        let remark =
            "ops with equal timestamps were treated as concurrent; a finer clock can reveal more violations";
        assessment.remarks.push(remark.to_owned());
    }
    *history = widened;
    assessment
}

/// An invocation or completion line in the history.
#[derive(Clone, Copy)]
struct Event {
    index: u64,
    time: u64,
    process: Process,
    /// The position of its op in the history.
    op: usize,
    kind: EventKind,
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum EventKind {
    Invocation,
    Completion,
    /// An `info` line. The op may still take effect later, so this line doesn't order it before other ops.
    Timeout,
}

/// Returns a copy of the history in which ops of different clients overlap if they share a timestamp. Returns
/// `None` if nothing needs to change.
fn widen<O: Operation>(history: &History<O, O::Ret>, witness: &Witness) -> Option<History<O, O::Ret>> {
    let ops = widened_ops(&history.untyped(), witness)?;
    let mut attempts = Vec::with_capacity(ops.len());
    for WidenedOp { position, invoked, completed } in ops {
        attempts.push(Attempt { invoked, completed, ..history.attempts[position].clone() });
    }
    Some(History { attempts, nemesis: history.nemesis.clone(), lines: history.lines, torn: history.torn })
}

/// The new invocation and completion of an op after tied lines were reordered. `position` is its index in
/// `history.attempts`.
struct WidenedOp {
    position: usize,
    invoked: Moment,
    completed: Option<Moment>,
}

/// Computes the new line indexes for [`widen`], independently of the op type. Returns the ops in their new
/// order.
fn widened_ops(history: &History<Untyped<'_>, ()>, witness: &Witness) -> Option<Vec<WidenedOp>> {
    let suspects = witness.ops.iter().rev().map(|op| op.process).collect_vec();
    let mut widened = Vec::new();
    let mut events = Vec::new();
    for (op, attempt) in history.attempts.iter().enumerate() {
        widened.push(WidenedOp { position: op, invoked: attempt.invoked, completed: attempt.completed });
        let end = if attempt.is_open() { EventKind::Timeout } else { EventKind::Completion };
        for (at, kind) in [(Some(attempt.invoked), EventKind::Invocation), (attempt.completed, end)] {
            events.extend(at.map(|at| Event {
                index: at.index,
                time: at.time,
                process: attempt.process,
                op,
                kind,
            }));
        }
    }
    let moves = moves(events, &suspects);
    if moves.is_empty() {
        return None;
    }

    for (event, index) in moves {
        let attempt = &mut widened[event.op];
        match &mut attempt.completed {
            Some(end) if event.kind != EventKind::Invocation => end.index = index,
            _ => attempt.invoked.index = index,
        }
    }
    widened.sort_by_key(|attempt| attempt.invoked.index);
    Some(widened)
}

/// Returns the lines that must be reordered, each with its new index.
///
/// At each timestamp, one client keeps the order of its lines. The other clients' invocations move before
/// these lines, and their completions after them. A client in `suspects` is preferred, because the violation
/// may depend on its order.
fn moves(mut events: Vec<Event>, suspects: &[Process]) -> Vec<(Event, u64)> {
    events.sort_unstable_by_key(|event| event.index);
    let mut moves = Vec::new();
    for tick in events.chunk_by(|one, next| one.time == next.time) {
        let busy = clients_with_consecutive_ops(tick);
        if busy.len() < 2 {
            continue;
        }
        let in_sequence = suspects.iter().find(|suspect| busy.contains(suspect)).unwrap_or(&busy[0]);
        let reordered = tick.iter().copied().sorted_by_key(|event| match event.kind {
            _ if event.process == *in_sequence => 1,
            EventKind::Invocation | EventKind::Timeout => 0,
            EventKind::Completion => 2,
        });
        moves.extend(reordered.zip(tick.iter().map(|event| event.index)));
    }
    moves
}

/// Returns the clients that complete one op and invoke another within these lines.
fn clients_with_consecutive_ops(tick: &[Event]) -> Vec<Process> {
    let mut completed = Vec::new();
    let mut busy = Vec::new();
    for Event { process, kind, .. } in tick {
        match kind {
            EventKind::Completion if !completed.contains(process) => completed.push(*process),
            EventKind::Invocation if completed.contains(process) && !busy.contains(process) => {
                busy.push(*process);
            }
            _ => {}
        }
    }
    busy
}

/// Returns a note that suggests `--together` if a violation involves two ops with equal timestamps, which are
/// ordered only by their position in the file.
pub(super) fn note_on_line_order(history: &History<Untyped<'_>, ()>, witness: &Witness) -> Option<String> {
    let is_evidence = |attempt: &&Attempt<Untyped<'_>, ()>| {
        witness.ops.iter().any(|op| op.invoked == attempt.invoked.index && (op.needed || op.named))
    };
    let ops = history.attempts.iter().filter(is_evidence).collect_vec();
    ops.iter().array_combinations().find_map(|[first, second]| {
        let end = first.ret().and(first.completed)?;
        let begin = second.invoked;
        let is_tie = first.process != second.process && end.time == begin.time && end.index < begin.index;
        is_tie.then(|| {
            format!(
                "the lines at index {} and {} have the same timestamp, so their order in the file was used; if the file \
                 was sorted or concatenated, add --together",
                end.index, begin.index
            )
        })
    })
}

#[cfg(test)]
mod tests;
