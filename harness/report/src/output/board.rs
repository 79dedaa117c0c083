//! Progress of a long command, on standard error.
//!
//! On a terminal, one line is updated in place, with the events above it. Elsewhere, plain lines are printed,
//! few enough for a log. Standard output is for results.

use std::io::{self, IsTerminal as _, Write as _};
use std::sync::{Mutex, PoisonError};
use std::time::{Duration, Instant};

use history::printable;
use indicatif::{ProgressBar, ProgressDrawTarget, ProgressStyle};

/// The minimum time between status lines when standard error isn't a terminal.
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
    /// Creates a board with an empty status line.
    pub fn new() -> Board {
        let terminal = io::stderr().is_terminal();
        let bar = ProgressBar::with_draw_target(None, ProgressDrawTarget::stderr());
        let style = ProgressStyle::with_template("{spinner} {msg}");
        bar.set_style(style.unwrap_or_else(|_| ProgressStyle::default_spinner()));
        Board { bar, terminal, started: Instant::now(), logged: Mutex::new(Duration::ZERO) }
    }

    /// A board that prints nothing, for a step of a larger job that shows its own progress.
    pub fn hidden() -> Board {
        // Set `terminal`, so that all output goes to the hidden bar and is discarded.
        Board { bar: ProgressBar::hidden(), terminal: true, ..Board::new() }
    }

    /// Removes the status line.
    pub fn end(&self) {
        self.bar.finish_and_clear();
    }

    /// Prints a permanent line above the status line.
    pub fn line(&self, line: &str) {
        let line = printable(line);
        if self.terminal {
            self.bar.println(line);
        } else {
            // Ignore a write error. Progress is optional, and the verdict goes to standard output.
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
    pub fn state_at(&self, time: Duration, line: impl FnOnce() -> String) {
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
