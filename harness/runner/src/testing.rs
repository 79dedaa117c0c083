//! Pauses and advances Tokio's clock in tests of clients that use real sockets and processes.
//!
//! An op times out after a second, and a busy machine can stall a server for longer. Tests therefore stop the
//! clock, and advance it explicitly to test a timeout.

use std::sync::mpsc;
use std::time::Duration;

use workload::PATIENCE;

/// The time after which a test is considered hung.
pub(crate) const DEADLINE: Duration = Duration::from_mins(2);

/// A guard that keeps Tokio's paused clock from auto-advancing, until it is dropped or `DEADLINE` has passed.
pub(crate) struct StoppedClock {
    _release: mpsc::Sender<()>,
}

/// Stops the clock of a single-threaded runtime.
pub(crate) fn stop_clock() -> StoppedClock {
    tokio::time::pause();
    // Keep a blocking task running. Without it, Tokio advances a paused clock to the next timer whenever all
    // tasks are idle.
    let (release, released) = mpsc::channel();
    tokio::task::spawn_blocking(move || released.recv_timeout(DEADLINE));
    StoppedClock { _release: release }
}

/// Advances a stopped clock beyond the timeout of the ops that have begun.
pub(crate) async fn let_ops_time_out() {
    tokio::time::advance(2 * PATIENCE).await;
}
