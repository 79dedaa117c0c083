//! Options for tracing, stopping and observing a run.

use std::sync::atomic::{AtomicBool, Ordering};

/// Options for observing and stopping a run. They don't affect the simulated events, but `black_box` changes
/// what counts as a failure.
#[derive(Clone, Copy, Default, Debug)]
pub struct RunOptions<'a> {
    /// Record a trace, with one line per event.
    pub(crate) trace: bool,
    /// Record the inputs of each Raft core.
    pub(crate) core_inputs: bool,
    /// A flag that stops the run when it is set.
    pub(crate) stop: Option<&'a AtomicBool>,
    /// Ignore internal invariants, and only report failures that clients or operators could observe.
    pub(crate) black_box: bool,
}

impl<'a> RunOptions<'a> {
    /// Returns the default options, which record no trace.
    pub fn none() -> RunOptions<'static> {
        RunOptions::default()
    }

    /// Returns the default options with tracing enabled.
    pub fn traced() -> RunOptions<'static> {
        RunOptions { trace: true, ..RunOptions::default() }
    }

    /// Also records the inputs of each Raft core.
    #[must_use]
    pub(crate) fn with_core_inputs(self) -> RunOptions<'a> {
        RunOptions { core_inputs: true, ..self }
    }

    /// Stops the run when `stop` becomes true.
    #[must_use]
    pub fn until(self, stop: &'a AtomicBool) -> RunOptions<'a> {
        RunOptions { stop: Some(stop), ..self }
    }

    /// Ignores internal invariants, and only reports failures that clients or operators could observe.
    #[must_use]
    pub fn black_box(self) -> RunOptions<'a> {
        RunOptions { black_box: true, ..self }
    }

    /// True if the stop flag is set.
    pub(crate) fn is_stopped(&self) -> bool {
        self.stop.is_some_and(|stop| stop.load(Ordering::Relaxed))
    }
}
