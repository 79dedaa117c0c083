//! Records failed disk changes, so that `Disk::wait` can report them.

use std::collections::BTreeMap;
use std::io;

use crate::disk::Ticket;

/// The errors of a disk's failed changes. Once a change fails, all later changes fail with the same error.
/// The exception is a failed change to a draft (a temporary file), which doesn't affect later changes.
#[derive(Debug, Default)]
pub(crate) struct Failures {
    first: Option<(Ticket, StoredError)>,
    /// The errors of failed operations on drafts (temporary files). Cleared whenever a new draft is opened.
    drafts: BTreeMap<Ticket, StoredError>,
}

#[derive(Debug)]
struct StoredError(io::ErrorKind, String);

impl StoredError {
    fn error(&self) -> io::Error {
        io::Error::new(self.0, self.1.clone())
    }
}

impl Failures {
    /// Remembers the error if the disk operation `ticket` failed. `of_draft` is true for an operation on a
    /// temporary file, whose failure isn't fatal.
    pub(crate) fn record(&mut self, ticket: Ticket, result: &io::Result<()>, of_draft: bool) {
        let (Err(error), None) = (result, &self.first) else { return };
        let why = StoredError(error.kind(), error.to_string());
        if of_draft {
            self.drafts.insert(ticket, why);
        } else {
            self.first = Some((ticket, why));
        }
    }

    /// Returns the first fatal error, if there has been one.
    pub(crate) fn check(&self) -> io::Result<()> {
        self.first.as_ref().map_or(Ok(()), |(_, why)| Err(why.error()))
    }

    /// Returns the result of a completed change.
    pub(crate) fn result_of(&self, ticket: Ticket) -> io::Result<()> {
        let first = self.first.as_ref().filter(|(failed, _)| *failed <= ticket).map(|(_, why)| why);
        first.or_else(|| self.drafts.get(&ticket)).map_or(Ok(()), |why| Err(why.error()))
    }

    /// Discards the errors of earlier drafts. Called when a new draft is opened.
    pub(crate) fn forget_drafts(&mut self) {
        self.drafts.clear();
    }
}
