//! Catches the workers' panics, and numbers them in the order in which they began.
//!
//! A panic poisons a mutex while it unwinds, so a second thread can panic and be caught before the first.
//! Only a panic hook sees the true order. The hook also silences the repeated panics of a reduction.

use std::cell::{Cell, OnceCell};
use std::panic::{self, AssertUnwindSafe};
use std::sync::atomic::{AtomicU64, Ordering::SeqCst};
use std::sync::{Arc, Once};

thread_local! {
    /// The panic counter shared by the workers of one stress test. Unset on threads that aren't workers.
    static COUNTER: OnceCell<Arc<AtomicU64>> = const { OnceCell::new() };
    static LATEST_NUMBER: Cell<Option<u64>> = const { Cell::new(None) };
}

pub(super) struct Panic {
    pub number: u64,
    pub message: String,
}

/// Makes the current thread count its panics in `counter`.
pub(super) fn register_worker(counter: Arc<AtomicU64>) {
    static INSTALL_HOOK: Once = Once::new();
    INSTALL_HOOK.call_once(|| {
        let previous = panic::take_hook();
        panic::set_hook(Box::new(move |info| {
            let number = COUNTER.try_with(|counter| Some(counter.get()?.fetch_add(1, SeqCst))).ok().flatten();
            LATEST_NUMBER.set(number);
            if matches!(number, None | Some(0)) {
                previous(info);
            }
        }));
    });
    COUNTER.with(|cell| cell.set(counter)).expect("a worker registers once");
}

pub(super) fn catch<R>(call: impl FnOnce() -> R) -> Result<R, Panic> {
    panic::catch_unwind(AssertUnwindSafe(call)).map_err(|payload| {
        let literal = payload.downcast_ref::<&str>().copied();
        let formatted = payload.downcast_ref::<String>().map(String::as_str);
        Panic {
            // If the user has replaced our panic hook, the panic has no sequence number, so order it last.
            number: LATEST_NUMBER.take().unwrap_or(u64::MAX),
            message: literal.or(formatted).unwrap_or("(no message)").to_owned(),
        }
    })
}
