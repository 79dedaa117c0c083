//! Reads transaction histories that have no real-time order. These files can't be streamed line by line.

use history::{History, Txn, TxnRead, Untimed};
use report::exit::CliError;

use super::{Remarks, Source, file_error, unreadable};

/// The name of the text format that has one line per transaction step.
const STEPS: &str = "polysi-text";

impl Source {
    /// True if the file contains transactions but doesn't record when they began. Only
    /// [`Source::read_untimed`] can read such a file.
    pub(crate) fn is_untimed(&self) -> bool {
        self.opening.untimed().is_some()
    }

    /// True if the file is in the `polysi-text` format, in which every register's initial value is 0.
    pub(crate) fn begins_with_zero(&self) -> bool {
        self.opening.untimed() == Some(Untimed::Steps)
    }

    /// Returns the format's name. Some formats have no variant in [`history::Format`].
    pub(crate) fn format_name(&self) -> String {
        if self.opening.untimed() == Some(Untimed::Steps) {
            STEPS.to_owned()
        } else {
            self.format.to_string()
        }
    }

    /// Rejects a file that has no real-time order. `purpose` completes the error message.
    pub(crate) fn require_real_time(&self, purpose: &str) -> Result<(), CliError> {
        if !self.is_untimed() {
            return Ok(());
        }
        let why =
            format_args!("has transactions, but does not say when each began, so it cannot be {purpose}");
        Err(file_error(&self.path, why))
    }

    /// Reads the whole history, treating all transactions as concurrent. Returns the history, its number of
    /// lines, and remarks for the user.
    pub(crate) fn read_untimed(self) -> Result<(History<Txn, TxnRead>, u64, Remarks), CliError> {
        let path = self.path.clone();
        let format = self.format;
        let mut remarks = Remarks::default();
        let has_steps = self.opening.untimed() == Some(Untimed::Steps);
        let history = if has_steps {
            self.opening
                .read_steps()
                .map_err(|error| file_error(&path, format_args!("as {STEPS}: {error}")))?
        } else {
            let mut reader = self.reader::<Txn>().ahead();
            let history = reader.read_completions().map_err(|error| unreadable(&path, format, &error))?;
            remarks.add(&path, &reader)?;
            history
        };
        let (lines, place) = if has_steps {
            let steps = history.attempts.iter().map(|attempt| attempt.op.0.len()).sum();
            (steps, "the number of its first line, and a read of 0 is shown as an empty read")
        } else {
            (history.attempts.len() + history.nemesis.len(), "the index of its line")
        };
        remarks.notes.extend([
            "the file does not say when transactions began: only the order within each process is known, and real time is \
             not checked"
                .to_owned(),
            format!("the index at which a transaction ends is synthetic; it begins at {place}"),
        ]);
        Ok((history, lines as u64, Remarks { doubt: None, ..remarks }))
    }
}
