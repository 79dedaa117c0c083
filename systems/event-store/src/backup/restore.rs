//! `event-store restore`: writes the data directory of one node of a new cluster.
//!
//! As with etcd, the command runs once for each node. Raft assumes that nodes with the same log position have
//! the same state, and never compares the restored snapshots. So the new cluster's name gets a suffix that is
//! a hash of the snapshot. Nodes with different cluster names reject each other, which also keeps out the
//! nodes of the old cluster.

use std::fs::{self, File};
use std::path::{Path, PathBuf};

use bytes::Bytes;
use clap::Args;
use events::Store;
use events::access::AuthStore;
use node::DraftDirectory;
use node::members::Members;
use node::place;
use raft::{StateMachine as _, Wall};
use replica::Salvaged;
use sha2::{Digest as _, Sha256};
use wal::attachment::file_name;
use wal::{DirectoryDisk, Identity};

use super::{at, check_file, event_at, state};
use crate::client::SubcommandError;
use crate::verify::salvage;

#[derive(Args, Clone, Debug)]
pub(crate) struct Restore {
    /// Backup directory, or the data directory of a stopped node
    #[arg(value_name = "DIR")]
    from: PathBuf,

    /// The new node's data directory, which must be missing or empty [default: NAME.events]
    #[arg(long, value_name = "DIR")]
    data_dir: Option<PathBuf>,

    /// The new node's name in --initial-cluster
    #[arg(long, value_name = "NAME", default_value = "default")]
    name: String,

    /// All nodes of the new cluster and their peer addresses; restore each of them from the same backup
    /// [default: a single-node cluster]
    #[arg(long, value_name = "NAME=URL,…")]
    initial_cluster: Option<String>,

    /// The new cluster's name
    #[arg(long, value_name = "TEXT", default_value = "cluster")]
    initial_cluster_token: String,

    /// Number of positions to skip, so that subscribers of $all can't miss new events; use the same value for
    /// all nodes, or 0 to reuse the positions after the backup
    #[arg(long, alias = "bump-revision", value_name = "COUNT", default_value_t = 1_000_000_000)]
    bump_position: u64,
}

impl Restore {
    pub(crate) fn run(self) -> Result<String, SubcommandError> {
        let (members, mut identity) = self.place().map_err(SubcommandError::usage)?;
        let target = self.data_dir.clone().unwrap_or_else(|| format!("{}.events", self.name).into());
        if fs::read_dir(&target).map_or(target.exists(), |mut entries| entries.next().is_some()) {
            return Err(SubcommandError::usage(format!(
                "--data-dir {}: this directory is not empty\n  hint: choose a new or empty directory",
                target.display()
            )));
        }
        let mut store = self.read()?;
        let position = store.position();

        // Copy the event files into a temporary directory. Verify the copies, not the originals, because the
        // node will read the copies.
        let draft = DraftDirectory::create(&target).map_err(at(&target))?;
        for number in 1..=store.files() as u64 {
            self.copy_file(number, draft.path())?;
            check_file(&store, draft.path(), number)
                .map_err(|fault| SubcommandError::of_fault(&self.from, &fault))?;
        }

        // Carry over the last event's timestamp, so that timestamps never decrease even if the new cluster's
        // clocks are behind.
        let stamp = event_at(&store, draft.path(), position)?.map_or(Wall(0), |last| last.stamp);
        let positions = self.bump(&mut store, stamp)?;
        identity.cluster = identity.recovered(fingerprint(&store, &identity.members));
        let mut salvaged = Salvaged::from_state(AuthStore::from(store));
        salvaged.stamp = stamp;
        let disk = DirectoryDisk::open(draft.path(), |_, _| {}).map_err(at(&target))?;
        salvaged.plant(&identity, place::first_membership(&members), disk).map_err(at(&target))?;
        draft.finish().map_err(at(&target))?;
        Ok(format!(
            "{}: restored up to position {position}\n{positions}\n\
             the new cluster is {:?}; this name must be the same for all nodes\n\
             start the node with the same --name, --initial-cluster, --initial-cluster-token and --data-dir",
            target.display(),
            identity.cluster
        ))
    }

    /// Applies `--bump-position`. Returns a line that tells the operator which positions new events will get.
    ///
    /// A scavenged backup gets a gap too. Nothing in a backup shows whether a cluster accepted appends after
    /// it was taken.
    fn bump(&self, store: &mut Store, stamp: Wall) -> Result<String, SubcommandError> {
        let count = self.bump_position;
        if count == 0 {
            let warning = "warning: later positions will be reused, so a subscriber with a later checkpoint \
                           will miss events";
            return Ok(warning.to_owned());
        }
        let skipped = store.skip_positions(count, stamp);
        let position =
            skipped.map_err(|why| SubcommandError::usage(format!("--bump-position {count}: {why}")))?;
        Ok(format!("new events start after position {position}"))
    }

    /// The members of the new cluster, and this node's identity in it.
    fn place(&self) -> Result<(Members, Identity), String> {
        let token = &self.initial_cluster_token;
        let found = node::cluster::members(&self.name, self.initial_cluster.as_deref(), token);
        let (members, own) = found.map_err(|why| why.to_string())?;
        let identity = place::first_identity(&members, own, &self.name);
        Ok((members, identity))
    }

    fn read(&self) -> Result<Store, SubcommandError> {
        let from = &self.from;
        let state = from.join(state::FILE);
        if state.exists() {
            state::read(&state)
        } else if from.join(Identity::FILE).exists() {
            salvage(from).map_err(|fault| SubcommandError::of_check(&fault))
        } else if from.is_dir() {
            Err(SubcommandError::damaged(format!(
                "{}: this directory has no complete backup",
                from.display()
            )))
        } else {
            Err(SubcommandError::usage(format!("{}: there is no such directory", from.display())))
        }
    }

    fn copy_file(&self, number: u64, directory: &Path) -> Result<(), SubcommandError> {
        let from = self.from.join(file_name(number));
        let to = directory.join(file_name(number));
        if !from.exists() {
            return Err(SubcommandError::damaged(format!(
                "{} is missing: the backup is incomplete",
                from.display()
            )));
        }
        // Avoid `fs::copy`, which would carry over the permissions of a read-only backup.
        let mut source = File::open(&from).map_err(at(&from))?;
        let mut copy = File::create(&to).map_err(at(&to))?;
        std::io::copy(&mut source, &mut copy).and_then(|_| copy.sync_all()).map_err(at(&to))
    }
}

/// Hashes everything that the nodes of the new cluster must agree on: the member list and the whole state.
/// The state includes the hashes of its event files.
fn fingerprint(store: &Store, members: &[String]) -> u32 {
    let mut hasher = Sha256::new();
    let members = Bytes::from(members.join(","));
    for piece in std::iter::once(members).chain(store.freeze()) {
        hasher.update((piece.len() as u64).to_le_bytes());
        hasher.update(&piece);
    }
    let digest = hasher.finalize();
    u32::from_be_bytes([digest[0], digest[1], digest[2], digest[3]])
}
