//! Options for tracing, stopping and observing a run.

use std::sync::atomic::{AtomicBool, Ordering};

/// Options of a run. They do not change what happens in it; `black_box` changes what counts as a failure.
#[derive(Clone, Copy, Default, Debug)]
pub struct RunOptions<'a> {
    /// Record what happens, line by line.
    pub trace: bool,
    /// Record the inputs of each Raft core.
    pub core_inputs: bool,
    /// A flag that stops the run when it is set.
    pub stop: Option<&'a AtomicBool>,
    /// Ignore internal invariants, and only report failures that clients or operators could observe.
    pub black_box: bool,
}

impl<'a> RunOptions<'a> {
    /// Records nothing.
    pub fn none() -> RunOptions<'static> {
        RunOptions::default()
    }

    /// Records a trace.
    pub fn traced() -> RunOptions<'static> {
        RunOptions { trace: true, ..RunOptions::default() }
    }

    /// Also records the inputs of each Raft core.
    #[must_use]
    pub fn with_core_inputs(self) -> RunOptions<'a> {
        RunOptions { core_inputs: true, ..self }
    }

    /// Stops the run when `stop` becomes true.
    #[must_use]
    pub fn until(self, stop: &'a AtomicBool) -> RunOptions<'a> {
        RunOptions { stop: Some(stop), ..self }
    }

    /// Observes the cluster from outside only.
    #[must_use]
    pub fn black_box(self) -> RunOptions<'a> {
        RunOptions { black_box: true, ..self }
    }

    /// Whether the run is to be stopped.
    pub(crate) fn is_stopped(&self) -> bool {
        self.stop.is_some_and(|stop| stop.load(Ordering::Relaxed))
    }
}
