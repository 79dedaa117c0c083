//! Controls a node's disk in virtual time. The [tracer](crate::virtual_time) sees the node's system calls and
//! tracks its unsynced data, so this module only sends requests to the tracer.

use std::io;
use std::net::Ipv4Addr;
use std::path::PathBuf;

use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};

use crate::cluster::places::traced::Request;

/// A request to the tracer about one host's disk. The response is a `Result`.
#[derive(Serialize, Deserialize)]
pub(crate) enum DiskRequest {
    /// Starts tracking writes to this directory.
    Open(PathBuf),
    HoldSyncs(bool),
    /// Returns the number of syncs so far.
    Syncs,
    EndStartup,
    /// Marks all writes so far as synced.
    Settle,
    /// Makes every later power failure restore the current files.
    SetCheckpoint,
    /// Returns the files that were written at startup and never synced, but have become durable anyway.
    SparedFiles,
    /// Simulates a power failure, and returns the [`Damage`](super::damage::Damage). Saves a copy of the
    /// surviving files in the directory `record`.
    CutPower {
        number: u32,
        seed: u64,
        record: PathBuf,
    },
}

/// A handle to a node's disk in the virtual-time tracer, identified by the node's IP address.
#[derive(Clone, Copy)]
pub(crate) struct TracedDisk(pub(super) Ipv4Addr);

impl TracedDisk {
    pub(super) fn request<T: DeserializeOwned>(self, request: DiskRequest) -> io::Result<T> {
        Request::Disk(self.0, request).send::<Result<T, String>>()?.map_err(io::Error::other)
    }

    /// Sends a request and ignores any error. The error isn't lost, because all later requests for this disk
    /// fail too.
    pub(super) fn notify(self, request: DiskRequest) {
        let _ = self.request::<()>(request);
    }
}
