//! Backs up a running store, and restores a new cluster from a backup.
//!
//! A backup is a directory with copies of the event files, and a snapshot called `state`. The snapshot lists
//! the hashes of those files, and contains the events that aren't in a file yet. Event files never change, so
//! the next backup copies only new ones. `state` is replaced last and atomically, so an interrupted backup
//! leaves the previous backup intact.
//!
//! Projection states are not copied. Definitions and emitted output are stored as events, from which each
//! node recomputes the states.

mod restore;
mod scavenge;
mod service;
mod state;
mod take;

use std::path::Path;

use events::audit::{Audit, Fault};
use events::{Event, Store};

pub(crate) use restore::Restore;
pub(crate) use scavenge::Scavenge;
pub(crate) use service::Service;
pub(crate) use take::Backup;

use crate::client::SubcommandError;
use crate::files::EventFiles;

/// Checks that the store's event file `number` exists in the given directory and is intact.
fn check_file(store: &Store, directory: &Path, number: u64) -> Result<(), Fault> {
    Audit::new(store.view()).check_file(EventFiles::new(directory).archive().files(), number).map(drop)
}

/// Reads the event at `position`, using the event files in the given directory.
fn event_at(store: &Store, directory: &Path, position: u64) -> Result<Option<Event>, SubcommandError> {
    let event = store.view().stored_event(EventFiles::new(directory).archive(), position);
    event.map_err(|why| SubcommandError::of_fault(directory, &Fault::unread(position, &why)))
}

/// Returns a `map_err` callback that converts an error to a `SubcommandError`, prefixed with `path`.
fn at<E: std::fmt::Display>(path: &Path) -> impl Fn(E) -> SubcommandError {
    move |why| SubcommandError::from(format!("{}: {why}", path.display()))
}
