//! Transaction histories without invocation times.
//!
//! Elle accepts histories with only completions, and PolySI, Plume and IsoVista use [one line per
//! step](crate::formats::step_lines). These files give the order within each process, but no real-time order
//! between processes.
//!
//! A sequence of invocations and completions cannot express that. If two processes have two ops each, some op
//! of one process must complete before an op of the other begins. We therefore build the [`History`]
//! directly. Every transaction is invoked before any completes, and the order of the attempts preserves the
//! order within each process.

use crate::attempt::History;
use crate::names::Moment;
use crate::ops::txn::{Txn, TxnRead};
use crate::reader::Flaw;

/// The layout of a transaction history that has no real-time order.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Untimed {
    /// Completions without invocations: see [`Reader::read_completions`](crate::Reader::read_completions).
    Completions,
    /// Lines like `w(key,value,session,txn)`: see [`Opening::read_steps`](crate::Opening::read_steps).
    Steps,
}

/// The maximum number of lines. The checker stores indexes in 32 bits, and [`overlap`] needs room for the
/// completions that it adds.
const MAX_LINES: u64 = 1_000_000_000;

/// Makes all transactions concurrent. Each completes at its invocation index plus a power of ten, so either
/// index identifies it in the file. For example, with 500 lines, index 42 completes at 1042.
pub(crate) fn overlap(history: &mut History<Txn, TxnRead>) -> Result<(), Flaw> {
    if history.lines > MAX_LINES {
        return Err(Flaw::Malformed(format!("without invocations, indexes must be below {MAX_LINES}")));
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
