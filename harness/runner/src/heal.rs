//! `harness heal`: cleans up after a run that was killed.

use std::ffi::OsString;
use std::io;
use std::path::Path;
use std::process::ExitCode;
use std::time::Duration;

use crate::cluster::cleanup::{Cleanup, Item};
use crate::containers::removal;
use crate::directory::RealRunDirectory;
use crate::error::Error;
use crate::registry;

/// Heals the faults and removes the data that a run left behind. Calls `tell` with a line for each item, and
/// for each other run that also needs cleanup.
///
/// This executes the commands that are recorded in the run directory.
///
/// # Errors
/// Fails if the directory doesn't belong to a run that has ended, or if the cleanup is incomplete.
pub async fn heal(run_directory: &Path, tell: &(dyn Fn(&str) + Sync)) -> Result<(), Error> {
    let cleanup = Cleanup::read(RealRunDirectory::open(run_directory)?, registry::client)?;
    if cleanup.is_empty() {
        tell("this run left nothing to heal or remove");
    }
    cleanup.undo_all(Duration::ZERO, tell).await;
    // Also list other runs that need cleanup. If the user passed `latest`, it may point to a newer run than
    // the one that was killed.
    for line in cleanup.of_other_runs() {
        tell(&line);
    }
    match cleanup.left() {
        Some(left) => Err(Error::Machine { what: "healing", source: io::Error::other(left) }),
        None => Ok(()),
    }
}

/// Runs a helper process and returns its exit code, or returns `None` if the arguments of `main` name no
/// helper.
///
/// A run with containers starts this program again as a guard, which removes the containers if the run is
/// killed.
pub fn helper(arguments: &[OsString]) -> Option<ExitCode> {
    let [name, socket, label, run_directory] = arguments else { return None };
    if name != removal::GUARD {
        return None;
    }
    let label = label.to_string_lossy().into_owned();
    if removal::guard(socket.as_ref(), &label).is_err() {
        return Some(ExitCode::FAILURE);
    }
    // Remove the containers from `cleanup.json`, so that later runs don't ask the user to clean them up.
    let cleanup = RealRunDirectory::open(run_directory.as_ref())
        .and_then(|directory| Cleanup::read(directory, registry::client));
    let _ = cleanup.and_then(|cleanup| cleanup.remove(&Item::Containers { socket: socket.into(), label }));
    Some(ExitCode::SUCCESS)
}
