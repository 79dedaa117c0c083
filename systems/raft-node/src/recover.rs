//! `raft-node recover`: creates a single-node cluster from the surviving data of an old cluster.
//!
//! Use this when a cluster has permanently lost its quorum. [`replica::recover`] explains what can be lost,
//! and why the new cluster has a different name. The command works offline: the source directory must not be
//! in use, and the target directory must not exist. The source may also be a file from
//! `etcdctl snapshot save`.
//!
//! Clients may have seen revisions that the source doesn't have. The new cluster therefore skips a billion
//! revisions and compacts all earlier ones, so that a watcher gets an error instead of missing the rollback.
//!
//! The new node gets an ID that no old member had. A snapshot file doesn't list the members, so recovering
//! from a file may reuse an ID. That is harmless, because the new cluster's name is random. To grow the
//! cluster, add members with empty data directories.

use std::io;
use std::path::{Path, PathBuf};

use bytes::Bytes;
use clap::Args as Flags;
use kv::Store;
use kv::auth::AuthStore;
use node::members::{BadMembers, Members};
use node::{About, DraftDirectory, default_quota};
use raft::{Index, Membership, NodeId};
use replica::Salvaged;
use wal::{DataDirectoryError, DirectoryDisk, Identity};

use crate::args::{BadArgs, host_and_port};
use crate::saved::{self, Backup, BadFile};

/// The flags of `raft-node recover`.
#[derive(Flags, Clone, Debug)]
pub(crate) struct Recover {
    /// Data directory of a surviving node, or a snapshot file
    #[arg(long, value_name = "PATH")]
    pub(crate) from: PathBuf,

    /// The new node's data directory, which must not exist [default: only show the last entry]
    #[arg(long, value_name = "DIR")]
    pub(crate) data_dir: Option<PathBuf>,

    /// The new node's name
    #[arg(long, value_name = "NAME", default_value = "default")]
    pub(crate) name: String,

    /// Addresses that other members will use for the new node
    #[arg(long, value_name = "URL,…", value_delimiter = ',', default_value = "http://127.0.0.1:2380")]
    pub(crate) initial_advertise_peer_urls: Vec<String>,

    /// Skip this many revisions and compact the history, because clients may have seen later revisions; with
    /// 0, the history is kept, but watchers can miss writes and fencing tokens can repeat
    #[arg(long, value_name = "COUNT", default_value_t = 1_000_000_000)]
    #[arg(value_parser = clap::value_parser!(u64).range(..=1 << 60))]
    pub(crate) bump_revision: u64,

    /// Compact the history even with --bump-revision 0
    #[arg(long)]
    pub(crate) mark_compacted: bool,
}

/// The data of the old cluster.
struct Source {
    identity: Identity,
    salvaged: Salvaged<AuthStore>,
    has_default_quota: bool,
}

/// Why a recovery failed.
#[derive(Debug, thiserror::Error)]
pub(crate) enum RecoverError {
    /// A flag is invalid.
    #[error(transparent)]
    Args(#[from] BadArgs),
    /// A file or directory cannot be read or written.
    #[error("{path}: {source}")]
    Io {
        /// The path of the file or directory.
        path: String,
        /// The underlying I/O error.
        source: io::Error,
    },
    /// The source directory contains no node data.
    #[error("{0}: this directory contains no node data")]
    NoData(String),
    /// The snapshot file is invalid.
    #[error("{path}: {source}")]
    BadFile {
        /// The path of the file.
        path: String,
        /// The problem with the file's contents.
        source: BadFile,
    },
    /// A data directory cannot be opened.
    #[error(transparent)]
    Directory(#[from] DataDirectoryError),
    /// The initial member list in the source directory is invalid.
    #[error("{path}: invalid member list from its first start: {source}")]
    Members {
        /// The source directory.
        path: String,
        /// The error from parsing the member list.
        source: BadMembers,
    },
    /// The old node's log or snapshot cannot be loaded.
    #[error("{path}: {source}")]
    Open {
        /// The source directory.
        path: String,
        /// The error from opening the log or the snapshot.
        source: replica::OpenError,
    },
    /// The log is empty.
    #[error("{0}: the log of this node is empty, so there is nothing to recover")]
    EmptyLog(String),
    /// The target directory already exists.
    #[error("--data-dir {0}: this directory already exists; choose a new one")]
    DataDirExists(String),
    /// No unused node ID is left for the new node.
    #[error("all 65535 member numbers are used up")]
    NoNumberLeft,
    /// The new data cannot be written.
    #[error("--data-dir {path}: {source}")]
    Write {
        /// The target directory.
        path: String,
        /// The error from writing the recovered state.
        source: replica::recover::PlantError,
    },
}

impl RecoverError {
    /// True if the error is caused by the command-line arguments.
    pub(crate) fn is_usage(&self) -> bool {
        !matches!(self, RecoverError::Io { .. } | RecoverError::Open { .. } | RecoverError::Write { .. })
    }
}

/// Writes the new cluster's data directory, if `flags` names one. Returns a report to print.
///
/// # Errors
/// See [`RecoverError`]. A failed recovery leaves no new directory behind.
pub(crate) fn recover(flags: &Recover) -> Result<String, RecoverError> {
    for url in &flags.initial_advertise_peer_urls {
        host_and_port("initial-advertise-peer-urls", url)?;
    }
    if let Some(directory) = flags.data_dir.as_ref().filter(|directory| directory.exists()) {
        return Err(RecoverError::DataDirExists(directory.display().to_string()));
    }
    let Source { identity: old, mut salvaged, has_default_quota } =
        if flags.from.is_dir() { read_directory(&flags.from)? } else { read_snapshot_file(&flags.from)? };
    let from = flags.from.display();
    let read = format!(
        "read            {from}: last entry {}, revision {}",
        salvaged.last,
        salvaged.machine.store().revision()
    );
    let Some(directory) = &flags.data_dir else { return Ok(read) };
    if flags.bump_revision > 0 || flags.mark_compacted {
        salvaged.machine.store_mut().skip_revisions(flags.bump_revision);
    }
    // Drop all login tokens, because they may have been revoked after the backup was taken.
    salvaged.machine.remove_tokens();
    let node = NodeId(salvaged.members.last_id().0.checked_add(1).ok_or(RecoverError::NoNumberLeft)?);
    let name = flags.name.clone();
    let cluster = old.recovered(rand::random());
    let identity = Identity { cluster, name, node, members: Vec::new() };
    write_directory(flags, &identity, &salvaged, has_default_quota, directory)?;
    Ok(format!("{read}\n{}", report(flags, &identity, &salvaged, directory)))
}

fn write_directory(
    flags: &Recover,
    identity: &Identity,
    salvaged: &Salvaged<AuthStore>,
    has_default_quota: bool,
    directory: &Path,
) -> Result<(), RecoverError> {
    let path = directory.display().to_string();
    let io = |source| RecoverError::Io { path: path.clone(), source };
    let draft = DraftDirectory::create(directory).map_err(io)?;
    let name = flags.name.clone();
    let peer_urls = flags.initial_advertise_peer_urls.clone();
    let about = About { name, peer_urls, ..About::default() };
    let node = identity.node;
    let members =
        Membership::from_voters([node]).described(node, default_quota::describe(&about, has_default_quota));
    let planted = salvaged.plant(identity, members, disk(draft.path())?);
    planted.map_err(|source| RecoverError::Write { path: path.clone(), source })?;
    draft.finish().map_err(io)
}

fn report(flags: &Recover, identity: &Identity, salvaged: &Salvaged<AuthStore>, directory: &Path) -> String {
    let members = &salvaged.members;
    let to = directory.display();
    let name = &flags.name;
    let token = identity.token();
    let urls = &flags.initial_advertise_peer_urls;
    let listen = &urls[0];
    let urls = urls.join(",");
    let revision = salvaged.machine.store().revision();
    let before = if members.nodes().is_empty() {
        String::new()
    } else {
        format!(
            "\nmembers before  {members}; none of them can join the new cluster; add new members, with \
             empty directories"
        )
    };
    format!(
        "written         {to}: {identity}, revision {revision}{before}\n\
                  start it with   raft-node --name {name} --initial-cluster-token {token} --initial-advertise-peer-urls {urls} \
         --listen-peer-urls {listen} --data-dir {to} …"
    )
}

fn read_directory(directory: &Path) -> Result<Source, RecoverError> {
    let path = directory.display().to_string();
    let old = identity_in(directory)?.ok_or_else(|| RecoverError::NoData(path.clone()))?;
    let members = Members::parse(old.token(), &old.members.join(","))
        .map_err(|source| RecoverError::Members { path: path.clone(), source })?;
    let salvaged = Salvaged::from_disk(
        old.clone(),
        node::place::first_membership(&members),
        AuthStore::new(Store::new()),
        disk(directory)?,
    );
    let salvaged = salvaged.map_err(|source| RecoverError::Open { path: path.clone(), source })?;
    if salvaged.last.index == Index(0) {
        return Err(RecoverError::EmptyLog(path));
    }
    let has_default_quota = default_quota::is_published(&salvaged.members);
    Ok(Source { identity: old, salvaged, has_default_quota })
}

fn read_snapshot_file(file: &Path) -> Result<Source, RecoverError> {
    let path = file.display().to_string();
    let bytes = std::fs::read(file).map_err(|source| RecoverError::Io { path: path.clone(), source })?;
    let read = saved::read(&Bytes::from(bytes));
    let Backup { cluster, state, has_default_quota } =
        read.map_err(|source| RecoverError::BadFile { path, source })?;
    let identity = Identity { cluster, name: String::new(), node: NodeId(0), members: Vec::new() };
    Ok(Source { identity, salvaged: Salvaged::from_state(state), has_default_quota })
}

fn identity_in(directory: &Path) -> Result<Option<Identity>, RecoverError> {
    let path = directory.display().to_string();
    Identity::in_directory(directory).map_err(|source| RecoverError::Io { path, source })
}

/// Opens a data directory. Recovery uses the disk synchronously, so the completion callback does nothing.
fn disk(directory: &Path) -> Result<DirectoryDisk, DataDirectoryError> {
    DirectoryDisk::open(directory, |_, _| {})
}
