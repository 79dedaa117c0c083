//! Orders the moments at which clients acquire and release locks.

use history::{History, Moment};
use rustc_hash::{FxHashMap, FxHashSet};

use super::{Op, Ret};
use crate::span::Span;

/// The effect of a history line on the locks that its client holds.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum LockEvent {
    Acquired,
    Released,
    /// An op ended with `info`, so the client counts as crashed and loses all its locks.
    Left,
}

/// The way in which a history orders the lines of different clients.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Order {
    ByLine,
    /// Lines with equal timestamps may have happened in any order.
    ByTime,
}

impl Order {
    /// Detects how a history is ordered. If one client's ops overlap, the history must have been merged from
    /// several files by timestamp.
    pub(super) fn from_history(history: &History<Op, Ret>) -> Order {
        let mut last_ends = FxHashMap::default();
        let has_overlap = history.attempts.iter().any(|attempt| {
            let last_end = last_ends.insert(attempt.process, attempt.completed).flatten();
            last_end.is_some_and(|end| end.index > attempt.invoked.index)
        });
        if has_overlap { Order::ByTime } else { Order::ByLine }
    }
}

/// Returns all acquires, releases and client crashes in order, each with the index of its span.
pub(super) fn turns(spans: &[Span<'_, Op>], order: Order) -> Vec<(LockEvent, usize)> {
    let mut turns: Vec<(Moment, LockEvent, usize)> = Vec::new();
    for (number, span) in spans.iter().enumerate() {
        let attempt = span.attempt;
        match attempt.op {
            Op::Acquire(_) if span.ret() == Some(&Ret::Refused) => {}
            Op::Acquire(_) => turns.extend(span.when().to.map(|end| (end, LockEvent::Acquired, number))),
            Op::Release(_) if !attempt.failed() => turns.push((attempt.invoked, LockEvent::Released, number)),
            Op::Release(_) | Op::Write(_) => {}
        }
        if attempt.is_open() {
            turns.extend(attempt.completed.map(|end| (end, LockEvent::Left, number)));
        }
    }
    turns.sort_unstable_by_key(|&(at, event, number)| (at.index, event, number));

    let without_moment = |&(_, event, number): &(Moment, LockEvent, usize)| (event, number);
    match order {
        Order::ByLine => turns.iter().map(without_moment).collect(),
        Order::ByTime => {
            let ticks = turns.chunk_by(|one, next| one.0.time == next.0.time);
            ticks.flat_map(|tick| untangle(spans, tick.iter().map(without_moment).collect())).collect()
        }
    }
}

/// Orders lock events with equal timestamps so that holders overlap only if that is unavoidable.
///
/// Locks that were acquired earlier are released first. Next, one client at a time, come the locks that are
/// both acquired and released at this timestamp. Locks that are still held afterwards are acquired last.
fn untangle(spans: &[Span<'_, Op>], mut tick: Vec<(LockEvent, usize)>) -> Vec<(LockEvent, usize)> {
    tick.sort_unstable_by_key(|&(event, number)| (spans[number].attempt.process, number, event));
    let endings = tick.iter().copied().filter(|&(event, _)| event != LockEvent::Acquired);

    // Iterate backwards, so that we know at each acquire whether the lock is released again at the same
    // timestamp.
    let mut released = FxHashSet::default();
    let mut gone = FxHashSet::default();
    let mut brief = Vec::new();
    let mut lasting = Vec::new();
    for &(event, number) in tick.iter().rev() {
        let process = spans[number].attempt.process;
        let hold = (process, spans[number].attempt.key.as_ref());
        match event {
            LockEvent::Released => _ = released.insert(hold),
            LockEvent::Left => _ = gone.insert(process),
            LockEvent::Acquired => {}
        }
        let is_brief = released.contains(&hold) || gone.contains(&process);
        if is_brief { &mut brief } else { &mut lasting }.push((event, number));
    }
    endings.chain(brief.into_iter().rev()).chain(lasting.into_iter().rev()).collect()
}
