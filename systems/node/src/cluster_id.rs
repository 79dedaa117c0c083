//! A random cluster ID, which detects a data directory left over from a different cluster.
//!
//! A cluster that is recreated with the same flags has the same name and members, and reuses terms and
//! indexes. Raft would mistake the entries in an old directory for the new cluster's entries, and the nodes
//! would diverge.
//!
//! Nodes agree on the ID through the log. Each node includes it in the member description that it publishes
//! (see `publish.rs`), and generates an ID only if no member has one. A node that has applied such an entry
//! is *settled*, and saves the ID to disk. Every peer connection carries the sender's [`Claim`], and these
//! rules apply:
//!
//! - Nodes that are settled on different IDs reject each other. A node that loses its quorum this way halts.
//! - A settled node follows and votes for only nodes that have its ID. By leader completeness, every later
//!   leader has the ID.
//! - A node halts if it has applied its log up to the index at which its leader settled, and still has no ID.
//!   This catches stale directories from releases that predate cluster IDs.
//!
//! Peers that run those releases send no claim, and are trusted. One case goes undetected: a node with a
//! stale directory wins an election before the new cluster has committed its ID.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;
use std::fs::{self, File};
use std::io::{self, Write as _};
use std::path::{Path, PathBuf};
use std::sync::{Mutex, MutexGuard, PoisonError};

use raft::{Index, Membership, Message, NodeId};
use sha2::{Digest as _, Sha256};

use crate::levels;

/// The name of the file in the data directory that stores the cluster ID.
const FILE: &str = "cluster-id";

/// The ID of a cluster.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) struct ClusterId(pub(crate) u128);

impl ClusterId {
    /// Returns the cluster ID from the members' published descriptions, or `None` if no member has published
    /// one.
    pub(crate) fn from_members(members: &Membership) -> Option<ClusterId> {
        members.nodes().into_iter().find_map(|node| levels::published(members, node).cluster_id())
    }
}

/// A node's current knowledge of its cluster ID, which it sends to peers when it connects.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum Claim {
    /// The node's log contains no cluster ID.
    Unknown,
    /// The node's log contains this ID, but the entry may not be committed yet.
    Proposed(ClusterId),
    /// The ID was committed at or before the given log index.
    Settled(ClusterId, Index),
}

/// The Raft messages to accept from a peer, based on comparing its cluster ID with ours.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum Trust {
    All,
    /// The peer may not have replicated the cluster ID yet. It can't be a legitimate leader until it has, so
    /// drop the messages that it sends as a leader or candidate.
    OnlyAsFollower,
    /// The peer belongs to another cluster.
    None,
}

impl Trust {
    pub(crate) fn admits(self, message: &Message) -> bool {
        let is_of_leader_or_candidate = matches!(
            message,
            Message::RequestPreVote { .. }
                | Message::RequestVote { .. }
                | Message::Append { .. }
                | Message::Heartbeat { .. }
                | Message::Snapshot { .. }
                | Message::TimeoutNow
        );
        self == Trust::All || self == Trust::OnlyAsFollower && !is_of_leader_or_candidate
    }
}

impl Claim {
    /// The gRPC header that carries the claim on a peer connection.
    pub(crate) const HEADER: &str = "cluster-id";

    /// Parses a claim as `Display` formats it: `unknown`, `proposed ID` or `settled ID INDEX`.
    pub(crate) fn parse(text: &str) -> Option<Claim> {
        let id = |digits| u128::from_str_radix(digits, 16).ok().map(ClusterId);
        match text.split(' ').collect::<Vec<_>>()[..] {
            ["unknown"] => Some(Claim::Unknown),
            ["proposed", digits] => Some(Claim::Proposed(id(digits)?)),
            ["settled", digits, index] => Some(Claim::Settled(id(digits)?, Index(index.parse().ok()?))),
            _ => None,
        }
    }

    /// Decides which messages to accept from a peer, by comparing cluster IDs. `peer` is `None` if the peer
    /// runs a release without cluster IDs.
    pub(crate) fn trusts(self, peer: Option<Claim>) -> Trust {
        let (Claim::Settled(own, _), Some(peer)) = (self, peer) else { return Trust::All };
        match peer {
            Claim::Proposed(id) | Claim::Settled(id, _) if id == own => Trust::All,
            Claim::Settled(..) => Trust::None,
            Claim::Proposed(_) | Claim::Unknown => Trust::OnlyAsFollower,
        }
    }
}

impl fmt::Display for Claim {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Claim::Unknown => f.write_str("unknown"),
            Claim::Proposed(ClusterId(id)) => write!(f, "proposed {id:032x}"),
            Claim::Settled(ClusterId(id), Index(index)) => write!(f, "settled {id:032x} {index}"),
        }
    }
}

/// Tracks this node's cluster ID, and any evidence from peers that they belong to a different cluster.
#[derive(Debug)]
pub(crate) struct Claims {
    directory: PathBuf,
    state: Mutex<State>,
}

#[derive(Debug)]
struct State {
    own: Claim,
    /// The log index that each peer reported. The peer's cluster ID was committed at or before that index.
    settled_at: BTreeMap<NodeId, Index>,
    /// The peers that reject this node because its cluster ID differs from theirs.
    foreign: BTreeSet<NodeId>,
}

impl Claims {
    /// Loads the saved cluster ID. If the file is missing or corrupt, the node learns the ID again when it
    /// applies its log.
    pub(crate) fn open(directory: &Path) -> Claims {
        let text = fs::read_to_string(directory.join(FILE)).unwrap_or_default();
        let saved = text.lines().next().and_then(Claim::parse).filter(|claim| file_text(*claim) == text);
        let own = saved.unwrap_or(Claim::Unknown);
        let state = State { own, settled_at: BTreeMap::new(), foreign: BTreeSet::new() };
        Claims { directory: directory.to_owned(), state: Mutex::new(state) }
    }

    fn state(&self) -> MutexGuard<'_, State> {
        self.state.lock().unwrap_or_else(PoisonError::into_inner)
    }

    pub(crate) fn own(&self) -> Claim {
        self.state().own
    }

    /// Updates this node's claim after a membership change. An ID in the applied membership (`executed`) is
    /// final, and is saved. An ID that is only in `latest` counts as proposed.
    pub(crate) fn follow(&self, latest: &Membership, executed: &replica::Members) {
        let mut state = self.state();
        if matches!(state.own, Claim::Settled(..)) {
            return;
        }
        let Some(id) = ClusterId::from_members(&executed.now) else {
            state.own = ClusterId::from_members(latest).map_or(Claim::Unknown, Claim::Proposed);
            return;
        };
        state.own = Claim::Settled(id, executed.since);
        let directory = self.directory.clone();
        let claim = state.own;
        // Save on a detached thread, so that a hung disk blocks neither the event loop nor shutdown.
        std::thread::spawn(move || {
            if let Err(error) = save(&directory, claim) {
                tracing::warn!(%error, "cannot save the cluster ID; retrying at the next start");
            }
        });
    }

    /// Records the claim that a peer sent when it connected.
    pub(crate) fn note_peer(&self, peer: NodeId, claim: Option<Claim>) {
        let mut state = self.state();
        match claim {
            Some(Claim::Settled(_, index)) => state.settled_at.insert(peer, index),
            _ => state.settled_at.remove(&peer),
        };
    }

    /// Records whether a peer rejected the latest connection attempt because of a cluster ID mismatch.
    pub(crate) fn record_rejection(&self, peer: NodeId, is_foreign: bool) {
        let mut state = self.state();
        if is_foreign {
            state.foreign.insert(peer);
        } else {
            state.foreign.remove(&peer);
        }
    }

    /// Returns an error message if this node must halt because its data directory is from a different
    /// cluster.
    pub(crate) fn mismatch(&self, members: &Membership, status: &replica::Status) -> Option<String> {
        let state = self.state();
        let is_foreign = if let Claim::Settled(..) = state.own {
            !state.foreign.is_empty() && !members.decide(&(&members.nodes() - &state.foreign))
        } else {
            let due = status.leader.and_then(|leader| state.settled_at.get(&leader));
            due.is_some_and(|index| status.applied >= *index)
        };
        is_foreign.then(|| {
            format!(
                "{} belongs to a different cluster from the other nodes, although both clusters were \
                 created with the same flags. To keep the data of the other nodes, remove this member and \
                 add a new one with an empty directory. To keep the data in this directory, stop all nodes \
                 and restore a new cluster from it",
                self.directory.display()
            )
        })
    }
}

/// Formats the `cluster-id` file. It has a checksum, so that a corrupt ID is not mistaken for another
/// cluster's ID.
fn file_text(claim: Claim) -> String {
    let digest = Sha256::digest(claim.to_string());
    let sum = u32::from_be_bytes([digest[0], digest[1], digest[2], digest[3]]);
    format!("{claim}\nchecksum {sum:08x}\n")
}

/// Writes and syncs the `cluster-id` file. No atomic rename is needed, because a torn file fails its checksum
/// and is ignored.
fn save(directory: &Path, claim: Claim) -> io::Result<()> {
    let mut file = File::create(directory.join(FILE))?;
    file.write_all(file_text(claim).as_bytes())?;
    file.sync_all()?;
    File::open(directory)?.sync_all()
}

#[cfg(test)]
mod tests {
    use super::*;

    const OWN: Claim = Claim::Settled(ClusterId(7), Index(3));

    #[test]
    fn settled_node_follows_only_nodes_with_its_id() {
        for (peer, trust) in [
            (None, Trust::All),
            (Some(Claim::Settled(ClusterId(7), Index(9))), Trust::All),
            (Some(Claim::Proposed(ClusterId(7))), Trust::All),
            (Some(Claim::Proposed(ClusterId(8))), Trust::OnlyAsFollower),
            (Some(Claim::Unknown), Trust::OnlyAsFollower),
            (Some(Claim::Settled(ClusterId(8), Index(3))), Trust::None),
        ] {
            assert_eq!(OWN.trusts(peer), trust, "{peer:?}");
            assert_eq!(Claim::Proposed(ClusterId(7)).trusts(peer), Trust::All);
            assert_eq!(peer.and_then(|claim| Claim::parse(&claim.to_string())), peer);
        }
        assert!(!Trust::OnlyAsFollower.admits(&Message::TimeoutNow));
        assert!(Trust::OnlyAsFollower.admits(&Message::Outdated));
    }

    #[test]
    fn damaged_file_is_ignored() {
        let directory = tempfile::tempdir().unwrap();
        save(directory.path(), OWN).unwrap();
        assert_eq!(Claims::open(directory.path()).own(), OWN);
        fs::write(directory.path().join(FILE), file_text(OWN).replace("07 3", "06 3")).unwrap();
        assert_eq!(Claims::open(directory.path()).own(), Claim::Unknown);
    }
}
