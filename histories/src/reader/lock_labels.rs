//! Tracks the strings that `acquire` and `release` carry as their values, which the lock models ignore.
//!
//! Such a string is usually a request ID or the name of its client. But it may also name one of several
//! locks, and then a violation that mixes those locks is not real.

use std::collections::HashMap;

use crate::names::Process;

/// The string values of the `acquire` and `release` ops read so far.
#[derive(Debug, Default)]
pub(super) struct LockLabels {
    /// The first process that used each string.
    users: HashMap<String, Process>,
    /// The first string that two processes used.
    shared: Option<String>,
}

impl LockLabels {
    pub(super) fn add(&mut self, label: &str, process: Process) {
        if *self.users.entry(label.to_owned()).or_insert(process) != process {
            self.shared.get_or_insert_with(|| label.to_owned());
        }
    }

    /// True if more than one distinct label was seen.
    pub(super) fn differ(&self) -> bool {
        self.users.len() > 1
    }

    /// Returns a label that is probably a lock name: several processes used it, and it isn't the only label.
    pub(super) fn possible_name(&self) -> Option<&str> {
        self.shared.as_deref().filter(|_| self.differ())
    }
}
