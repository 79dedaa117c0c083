//! The disk of a node in virtual time. Its crash model is in the [machine](crate::virtual_time), which sees
//! the node's system calls.

use std::io;
use std::net::Ipv4Addr;
use std::path::PathBuf;

use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};

use crate::cluster::places::traced::Request;

/// A request for the disk of one host. The response is a `Result`.
#[derive(Serialize, Deserialize)]
pub(crate) enum DiskRequest {
    /// Starts to follow the changes to this directory.
    Open(PathBuf),
    HoldSyncs(bool),
    /// Returns the number of syncs so far.
    Syncs,
    EndStartup,
    /// Makes everything durable.
    Settle,
    /// Returns the files that were written at startup and never synced.
    SparedFiles,
    /// Returns the [`Damage`](super::damage::Damage), and saves the remaining files in the directory
    /// `record`.
    CutPower {
        number: u32,
        seed: u64,
        record: PathBuf,
    },
}

/// The disk of the host with this address.
#[derive(Clone, Copy)]
pub(crate) struct TracedDisk(pub(super) Ipv4Addr);

impl TracedDisk {
    pub(super) fn request<T: DeserializeOwned>(self, request: DiskRequest) -> io::Result<T> {
        Request::Disk(self.0, request).send::<Result<T, String>>()?.map_err(io::Error::other)
    }

    /// Sends a request whose error can be ignored, because it makes every later request fail too.
    pub(super) fn notify(self, request: DiskRequest) {
        let _ = self.request::<()>(request);
    }
}
