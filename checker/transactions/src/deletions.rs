//! Handles writes of null, which delete a register.
//!
//! With deletions, a read of an absent key may have seen either a deletion or the initial state. The checker
//! already handles values with several possible writers, so we represent absence as an ordinary value.

use history::{History, MicroOp, Outcome, Seen, Txn, TxnRead, null_number};

/// Whether any transaction deletes a key.
pub(crate) fn occur_in(history: &History<Txn, TxnRead>) -> bool {
    let mut steps = history.attempts.iter().flat_map(|transaction| &transaction.op.0);
    steps.any(|step| matches!(step, MicroOp::Write(_, value) if *value == null_number()))
}

/// Returns a copy of the history in which each read of an absent key returns `null_number()`, the value that
/// a deletion writes.
pub(crate) fn as_values(history: &History<Txn, TxnRead>) -> History<Txn, TxnRead> {
    let mut history = history.clone();
    for transaction in &mut history.attempts {
        if let Outcome::Ok(TxnRead(reads)) = &mut transaction.outcome {
            for seen in reads {
                *seen = as_value(seen);
            }
        }
    }
    history
}

pub(crate) fn as_value(seen: &Seen) -> Seen {
    if *seen == Seen::Nothing { Seen::Value(null_number()) } else { seen.clone() }
}
