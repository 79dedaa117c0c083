//! Prints live output during a search: each new finding, and the progress of a reduction.

use std::collections::BTreeSet;
use std::path::Path;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::sync::mpsc::{self, RecvTimeoutError};
use std::sync::{Mutex, PoisonError};
use std::thread;
use std::time::{Duration, Instant};

use history::text::count;
use report::render::abridged;
use report::signals::is_interrupted;
use report::words::quote;
use report::{Board, RunDirectory, RunOutcome, RunVerdict};

const REFRESH_INTERVAL: Duration = Duration::from_millis(200);

/// Prints each new finding as soon as a run reports it. Waiting for the series would delay it, because the
/// series processes results in seed order.
#[derive(Default)]
pub(super) struct Announcer {
    pub(super) board: Board,
    signatures: Mutex<BTreeSet<String>>,
}

impl Announcer {
    /// Prints a run's findings that no earlier run had. `run` is its directory, for the link to the report.
    pub(super) fn announce(&self, seed: u64, outcome: &RunOutcome, run: &Path) {
        // Hold the lock while printing, so that the output of concurrent runs doesn't interleave.
        let mut signatures = self.signatures.lock().unwrap_or_else(PoisonError::into_inner);
        // Report a failing maintenance command immediately, so that the user can fix it without waiting for
        // the summary.
        for (signature, note) in &outcome.notes {
            if signature.starts_with("maintenance:") && signatures.insert(signature.clone()) {
                self.board.line(&format!("note: seed {seed}: {note}"));
            }
        }

        let known = signatures.len();
        for finding in outcome.findings().filter(|finding| finding.verdict() == RunVerdict::Invalid) {
            if !signatures.insert(finding.signature.clone()) {
                continue;
            }
            let synopsis = finding.synopsis();
            self.board.line(&format!("found with seed {seed}: {}", abridged(&synopsis.headline)));
            for sentence in &synopsis.sentences {
                self.board.line(&format!("  {}", abridged(sentence)));
            }
        }
        let report = run.join(RunDirectory::PAGE);
        if signatures.len() > known && report.is_file() {
            self.board.line(&format!("  report: {}", relative(&report)));
        }
    }
}

fn relative(path: &Path) -> String {
    let working_directory = std::env::current_dir().unwrap_or_default();
    quote(&path.strip_prefix(working_directory).unwrap_or(path).to_string_lossy())
}

/// Calls `work` while showing the elapsed time and the number of remaining `faults`. A separate thread
/// updates this status, because one attempt can take minutes.
pub(super) fn while_reducing<T>(faults: &AtomicUsize, work: impl FnOnce() -> T) -> T {
    let board = Board::new();
    let started = Instant::now();
    let status = || {
        if is_interrupted() {
            return "stopping the runs in progress".to_owned();
        }
        let seconds = started.elapsed().as_secs();
        let faults = count(faults.load(Ordering::Relaxed), "fault");
        format!(
            "reducing and measuring ({seconds} s, {faults} left); press Ctrl-C to stop and keep the finding"
        )
    };
    board.phase(&status());
    let result = thread::scope(|scope| {
        // Dropping the sender ends the thread, even if the work panics.
        let (_is_working, work_ended) = mpsc::channel::<()>();
        let (board, status) = (&board, &status);
        scope.spawn(move || {
            while work_ended.recv_timeout(REFRESH_INTERVAL) == Err(RecvTimeoutError::Timeout) {
                board.state(status);
            }
        });
        work()
    });
    board.end();
    result
}
