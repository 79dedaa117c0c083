//! Progress of a long command, on standard error.
//!
//! On a terminal, one line is updated in place, with the events above it. Elsewhere, plain lines are printed,
//! few enough for a log. Standard output is for results.

use std::io::{self, IsTerminal as _, Write as _};
use std::path::Path;
use std::sync::Mutex;
use std::sync::PoisonError;
use std::time::{Duration, Instant};

use history::printable;
use indicatif::{ProgressBar, ProgressDrawTarget, ProgressStyle};
use runner::{Live, Phase, Progress};

/// The interval of status lines in a log.
const LOG_EVERY: Duration = Duration::from_secs(5);

/// A status line on standard error: updated in place on a terminal, printed now and then elsewhere.
pub struct Board {
    bar: ProgressBar,
    terminal: bool,
    started: Instant,
    /// When the last status line was printed.
    logged: Mutex<Duration>,
}

impl Default for Board {
    fn default() -> Board {
        Board::new()
    }
}

impl Board {
    /// A board without a line.
    pub fn new() -> Board {
        let terminal = io::stderr().is_terminal();
        let bar = ProgressBar::with_draw_target(None, ProgressDrawTarget::stderr());
        let style = ProgressStyle::with_template("{spinner} {msg}");
        bar.set_style(style.unwrap_or_else(|_| ProgressStyle::default_spinner()));
        Board { bar, terminal, started: Instant::now(), logged: Mutex::new(Duration::ZERO) }
    }

    /// Removes the status line.
    pub fn end(&self) {
        self.bar.finish_and_clear();
    }

    /// Prints a line that stays.
    pub fn line(&self, line: &str) {
        let line = printable(line);
        if self.terminal {
            self.bar.println(line);
        } else {
            // If standard error is closed, the run goes on: the verdict is printed elsewhere.
            let _ = writeln!(io::stderr(), "{line}");
        }
    }

    /// Shows the current phase.
    pub fn phase(&self, line: &str) {
        if self.terminal {
            self.now(line);
        } else {
            self.line(line);
        }
    }

    /// Updates the status line.
    pub fn state(&self, line: impl FnOnce() -> String) {
        self.state_at(self.started.elapsed(), line);
    }

    /// Updates the status line; `time` is the time since the start of the run.
    fn state_at(&self, time: Duration, line: impl FnOnce() -> String) {
        if self.terminal {
            self.now(&line());
            return;
        }
        let mut logged = self.logged.lock().unwrap_or_else(PoisonError::into_inner);
        if time >= *logged + LOG_EVERY {
            *logged = time;
            self.line(&line());
        }
    }

    /// Replaces the status line of a terminal.
    fn now(&self, line: &str) {
        self.bar.set_message(printable(line).into_owned());
        self.bar.tick();
    }
}

/// Shows the progress of a run.
pub struct Screen {
    board: Board,
    limit: Duration,
    overtime: Mutex<Duration>,
}

impl Screen {
    /// `limit` is the time limit of the run.
    pub fn new(limit: Duration) -> Screen {
        Screen { board: Board::new(), limit, overtime: Mutex::default() }
    }

    /// Removes the status line.
    pub fn end(&self) {
        self.board.end();
    }

    fn summary(&self, live: &Live) -> String {
        let leader =
            live.leader.map_or_else(|| "leader not known".to_owned(), |leader| format!("{leader} leads"));
        let faults = if live.faults.is_empty() { "calm".to_owned() } else { live.faults.join(", ") };
        let overtime = *self.overtime.lock().unwrap_or_else(PoisonError::into_inner);
        format!(
            "{:5.1}/{:.0} s  ok {}  fail {}  info {}  {leader}  {faults}",
            live.time.as_secs_f64(),
            (self.limit + overtime).as_secs_f64(),
            live.counts.ok,
            live.counts.fail,
            live.counts.info,
        )
    }
}

impl Progress for Screen {
    fn begun(&self, _seed: u64, folder: &Path) {
        self.board.line(&format!("folder: {}", folder.display()));
    }

    fn phase(&self, phase: Phase) {
        self.board.phase(phase.name());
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
