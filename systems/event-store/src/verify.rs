//! Checks the data of a node that is not running.

use std::collections::BTreeMap;
use std::path::Path;

use events::Store;
use events::access::AuthStore;
use events::audit::Fault;
use node::members::Members;
use projections::{Codes, Registry};
use replica::recover::Salvaged;
use wal::{DirectoryDisk, Identity};

use crate::files::EventFiles;
use crate::projections::StateFiles;

/// Loads the store from a stopped node's data directory, including log entries that may not be committed.
/// Like a normal startup, this removes the remains of an interrupted write.
pub(crate) fn salvage(directory: &Path) -> Result<Store, Fault> {
    let unchecked = |why: &dyn std::fmt::Display| Fault {
        position: 0,
        why: format!("{}: {why}", directory.display()),
        is_passing: true,
    };
    let identity = Identity::in_directory(directory).map_err(|why| unchecked(&why))?;
    let identity = identity.ok_or_else(|| unchecked(&"this directory contains no node data"))?;
    let members =
        Members::parse(identity.token(), &identity.members.join(",")).map_err(|why| unchecked(&why))?;
    // Pass a no-op completion callback, because the disk is only used synchronously.
    let disk = DirectoryDisk::open(directory, |_, _| {}).map_err(|why| unchecked(&why))?;
    let empty = AuthStore::from(Store::new());
    let salvaged = Salvaged::from_disk(identity, node::place::first_membership(&members), empty, disk);
    Ok(salvaged.map_err(|why| Fault { is_passing: false, ..unchecked(&why) })?.machine.into())
}

/// Checks the data directory of a stopped node.
pub(crate) fn check_directory(
    directory: &Path,
    codes: &Codes,
    progress: impl FnMut(u64) -> bool,
) -> Result<String, Fault> {
    let store = salvage(directory)?;
    let event_files = EventFiles::new(directory);
    let files = StateFiles::new(directory);
    // Limit a projection's state to a third of the memory. No server is running in this process, but the
    // check holds two copies of a state at a time.
    let registry = Registry::new(codes.clone()).with_max_memory(node::memory() / 3);
    projections::verify::check(
        store.view(),
        event_files.archive(),
        &files,
        (registry, &BTreeMap::new()),
        progress,
    )
}
