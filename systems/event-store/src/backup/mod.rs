//! Backups of a running store, and new clusters that begin with one.
//!
//! A backup is a folder with copies of the event files, and the file `state`: a snapshot, which names these
//! files by their hashes and has the later events. Event files never change, so the next backup copies only
//! new ones. `state` is replaced last, in one step, so an interrupted backup leaves the previous one.
//!
//! Projections are not copied. Their definitions and their output are events, from which each node computes
//! their state.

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

use crate::client::Failure;
use crate::files::Shelf;

/// Checks that a folder has this event file of a store, without damage.
fn check_file(store: &Store, folder: &Path, number: u64) -> Result<(), Fault> {
    Audit::new(store.view()).check_file(Shelf::new(folder).archive().files(), number).map(drop)
}

/// The event at a position of the store whose event files are in this folder.
fn event_at(store: &Store, folder: &Path, position: u64) -> Result<Option<Event>, Failure> {
    let event = store.view().stored_event(Shelf::new(folder).archive(), position);
    event.map_err(|why| Failure::of_fault(folder, &Fault::unread(position, &why)))
}

/// Turns an error into a failure that names its path.
fn at<E: std::fmt::Display>(path: &Path) -> impl Fn(E) -> Failure {
    move |why| Failure::from(format!("{}: {why}", path.display()))
}
