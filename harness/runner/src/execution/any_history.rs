//! A type-erased history, so that non-generic code can own the history of any workload.

use history::{History, Operation, Untyped};

/// A history of any workload.
pub(crate) trait AnyHistory {
    fn untyped(&self) -> History<Untyped<'_>, ()>;
}

impl<O: Operation> AnyHistory for History<O, O::Ret> {
    fn untyped(&self) -> History<Untyped<'_>, ()> {
        History::untyped(self)
    }
}
