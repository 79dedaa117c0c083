//! Writes of null, which delete a register.
//!
//! A read of an absent key may then follow a deletion, or show the initial state. That is the case of a value
//! that was written more than once, so absence becomes a value like any other.

use history::{History, MicroOp, Outcome, Seen, Txn, TxnRead, null_number};

/// Whether any transaction deletes a key.
pub(crate) fn occur_in(history: &History<Txn, TxnRead>) -> bool {
    let mut steps = history.attempts.iter().flat_map(|transaction| &transaction.op.0);
    steps.any(|step| matches!(step, MicroOp::Write(_, value) if *value == null_number()))
}

/// The same history, in which each read of an absent key shows that value.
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
