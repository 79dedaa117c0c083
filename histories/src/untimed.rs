//! Transactions from files that do not say when each one began.
//!
//! Elle also reads histories of completions alone, and PolySI, Plume and IsoVista have [a line for each
//! step](crate::formats::step_lines). Such a file shows the order within each process, but not that a transaction ended
//! before one of another process began.
//!
//! No sequence of lines says only that: if two processes have two ops each, some op of one ends before an op of the other
//! begins. So these files become a [`History`] directly. All its transactions begin before the first one ends, and the
//! order of its attempts is the order within each process.

use crate::attempt::History;
use crate::names::Moment;
use crate::ops::txn::{Txn, TxnRead};
use crate::reader::Flaw;

/// A kind of file with transactions, but without their order in real time.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
#[non_exhaustive]
pub enum Untimed {
    /// Lines that end transactions, and none that invoke them: see
    /// [`Reader::read_completions`](crate::Reader::read_completions).
    Completions,
    /// Lines like `w(key,value,session,txn)`: see [`Opening::read_steps`](crate::Opening::read_steps).
    Steps,
}

/// The checker stores indexes in 32 bits, and the ends need room behind the invocations.
const MOST_LINES: u64 = 1_000_000_000;

/// Lets all transactions overlap. Each ends at the index of its invocation plus a power of ten, so that its place in the
/// file can be read from both indexes.
pub(crate) fn overlap(history: &mut History<Txn, TxnRead>) -> Result<(), Flaw> {
    if history.lines > MOST_LINES {
        return Err(Flaw::Malformed(format!("without invocations, indexes must be below {MOST_LINES}")));
    }
    let mut offset = 10;
    while offset < history.lines {
        offset *= 10;
    }
    for attempt in &mut history.attempts {
        let index = attempt.invoked.index;
        attempt.invoked.time = index;
        attempt.completed = Some(Moment { index: offset + index, time: offset + index });
    }
    history.lines += offset;
    Ok(())
}
