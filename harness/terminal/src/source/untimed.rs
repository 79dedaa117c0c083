//! Files of transactions that have no order in real time. They can only be read as a whole.

use history::{History, Txn, TxnRead, Untimed};

use super::{Remarks, Source, refuse, unreadable};
use frontend::exit::Refusal;

/// The name of the format with a line for each step.
const STEPS: &str = "polysi-text";

impl Source {
    /// Whether it has transactions, but does not say when they began. Then only [`Source::read_untimed`] can
    /// read it.
    pub fn is_untimed(&self) -> bool {
        self.opening.untimed().is_some()
    }

    /// True if the format defines every register's initial value as 0.
    pub fn begins_with_zero(&self) -> bool {
        self.opening.untimed() == Some(Untimed::Steps)
    }

    /// Returns the format's name. Some formats have no variant in [`history::Format`].
    pub fn format_name(&self) -> String {
        if self.opening.untimed() == Some(Untimed::Steps) {
            STEPS.to_owned()
        } else {
            self.format.to_string()
        }
    }

    /// Rejects a file that has no real-time order. `purpose` completes the error message.
    pub fn require_real_time(&self, purpose: &str) -> Result<(), Refusal> {
        if !self.is_untimed() {
            return Ok(());
        }
        let why =
            format_args!("has transactions, but does not say when each began, so it cannot be {purpose}");
        Err(refuse(&self.path, why))
    }

    /// Reads the whole history, in which all transactions overlap. Also returns how many lines belong to it.
    pub fn read_untimed(self) -> Result<(History<Txn, TxnRead>, u64, Remarks), Refusal> {
        let (path, format, mut remarks) = (self.path.clone(), self.format, Remarks::default());
        let has_steps = self.opening.untimed() == Some(Untimed::Steps);
        let history = if has_steps {
            self.opening.read_steps().map_err(|error| refuse(&path, format_args!("as {STEPS}: {error}")))?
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
