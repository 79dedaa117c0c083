//! Shows the progress of a run with real processes on standard error.

use std::path::Path;
use std::sync::{Mutex, PoisonError};
use std::time::Duration;

use report::Board;
use runner::{Live, Phase, Progress};

/// Shows the progress of a run.
pub(crate) struct Screen {
    board: Board,
    limit: Duration,
    overtime: Mutex<Duration>,
    /// The activity to show in the status line. `None` while the workload runs, when the line shows the time
    /// limit and the active faults instead.
    activity: Mutex<Option<String>>,
}

impl Screen {
    /// Creates the display for a run whose time limit is `limit`.
    pub(crate) fn new(limit: Duration) -> Screen {
        Screen { board: Board::new(), limit, overtime: Mutex::default(), activity: Mutex::default() }
    }

    /// Removes the status line.
    pub(crate) fn end(&self) {
        self.board.end();
    }

    fn summary(&self, live: &Live) -> String {
        // Show nothing if no leader is known, because many systems never have a leader.
        let leader = live.leader.map_or_else(String::new, |leader| format!("{leader} leads  "));
        let faults = if live.faults.is_empty() { "no fault".to_owned() } else { live.faults.join(", ") };
        let overtime = *self.overtime.lock().unwrap_or_else(PoisonError::into_inner);
        let (limit, state) = match self.activity.lock().unwrap_or_else(PoisonError::into_inner).clone() {
            Some(activity) => (String::new(), activity),
            None => (format!("/{:.0}", (self.limit + overtime).as_secs_f64()), faults),
        };
        format!(
            "{:5.1}{limit} s  ok {}  fail {}  info {}  {leader}{state}",
            live.time.as_secs_f64(),
            live.counts.ok,
            live.counts.fail,
            live.counts.info,
        )
    }
}

impl Progress for Screen {
    fn begun(&self, _seed: u64, directory: &Path) {
        let working_directory = std::env::current_dir().unwrap_or_default();
        let path = directory.strip_prefix(working_directory).unwrap_or(directory);
        self.board.line(&format!("directory: {}", path.display()));
    }

    fn phase(&self, phase: Phase) {
        let activity = (phase != Phase::Running).then(|| phase.name().to_owned());
        *self.activity.lock().unwrap_or_else(PoisonError::into_inner) = activity;
        self.board.phase(phase.name());
    }

    fn activity(&self, line: &str) {
        *self.activity.lock().unwrap_or_else(PoisonError::into_inner) = Some(line.to_owned());
    }

    fn fault(&self, time: Duration, line: &str) {
        self.board.line(&format!("{:6.1} s  {line}", time.as_secs_f64()));
    }

    fn announce(&self, line: &str) {
        self.board.line(line);
    }

    fn warning(&self, line: &str) {
        self.board.line(&format!("warning: {line}"));
    }

    fn extended(&self, overtime: Duration) {
        *self.overtime.lock().unwrap_or_else(PoisonError::into_inner) = overtime;
    }

    fn tick(&self, live: &Live) {
        self.board.state_at(live.time, || self.summary(live));
    }
}
