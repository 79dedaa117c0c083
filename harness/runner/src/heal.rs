//! `harness heal`: cleans up after a run that was killed.

use std::io;
use std::path::Path;
use std::time::Duration;

use crate::cluster::cleanup::Cleanup;
use crate::error::Error;
use crate::folder::Folder;
use crate::registry;

/// Heals the faults and removes the data that the run with this folder has left. `tell` gets a line for each, and
/// for each run beside it that has left something, too.
///
/// It runs the commands that are recorded in the folder.
///
/// # Errors
/// The folder is not that of a run that has ended, or something is still left.
pub async fn heal(run_folder: &Path, tell: &(dyn Fn(&str) + Sync)) -> Result<(), Error> {
    let cleanup = Cleanup::read(Folder::open(run_folder)?, registry::client)?;
    if cleanup.is_empty() {
        tell("this run left nothing to heal or remove");
    }
    cleanup.undo_all(Duration::ZERO, tell).await;
    // `latest` may have moved on since the run that was killed.
    for line in cleanup.of_other_runs() {
        tell(&line);
    }
    match cleanup.left() {
        Some(left) => Err(Error::Machine { what: "healing", source: io::Error::other(left) }),
        None => Ok(()),
    }
}
