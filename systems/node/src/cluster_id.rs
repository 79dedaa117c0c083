//! The random ID of a cluster, by which a data folder of another cluster is recognized.
//!
//! A cluster that is founded again with the same flags has the same name, members, terms and indexes. Raft
//! would take the entries of an old folder for those of the new cluster, and the nodes would serve different
//! data.
//!
//! The ID is agreed through the log: each node publishes it in its description (`publish`), and draws one
//! only if no member has any. A node that has executed such an entry is *settled*, and saves the ID in its
//! folder. Each link names the sender's [`Claim`], and the receiver decides:
//!
//! - Two nodes that are settled on different IDs refuse each other. The one that cannot reach a majority any
//!   more halts.
//! - A settled node follows and elects only nodes that have its ID. By leader completeness, every later
//!   leader has it.
//! - A node halts if it has executed as much as its leader had when that settled, and has met no ID. This
//!   finds folders of releases without IDs.
//!
//! Those releases send no claim, and are trusted. Left out: an old folder that is elected in the moment
//! between the first election of a cluster and the commit of its ID.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;
use std::fs::{self, File};
use std::io::{self, Write as _};
use std::path::{Path, PathBuf};
use std::sync::{Mutex, MutexGuard, PoisonError};

use raft::{Index, Membership, Message, NodeId};
use sha2::{Digest as _, Sha256};

use crate::levels;

/// The file in the data folder.
const FILE: &str = "cluster-id";

/// The ID of a cluster.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) struct ClusterId(pub(crate) u128);

impl ClusterId {
    /// The ID that any of these members has published.
    pub(crate) fn of(members: &Membership) -> Option<ClusterId> {
        members.nodes().into_iter().find_map(|node| levels::published(members, node).cluster_id())
    }
}

/// What a node knows of the ID of its cluster.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum Claim {
    /// Its log has none.
    Unknown,
    /// Its log has this one, which may not be committed.
    Proposed(ClusterId),
    /// This one is committed, at this index or before.
    Settled(ClusterId, Index),
}

/// Which messages of a peer are accepted.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum Trust {
    All,
    /// The peer may have yet to learn the ID. Until then it cannot be a rightful leader.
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
    /// The header in which a link names it.
    pub(crate) const HEADER: &str = "cluster-id";

    /// Parses the output of `Display`.
    pub(crate) fn parse(text: &str) -> Option<Claim> {
        let id = |digits| u128::from_str_radix(digits, 16).ok().map(ClusterId);
        match text.split(' ').collect::<Vec<_>>()[..] {
            ["unknown"] => Some(Claim::Unknown),
            ["proposed", digits] => Some(Claim::Proposed(id(digits)?)),
            ["settled", digits, index] => Some(Claim::Settled(id(digits)?, Index(index.parse().ok()?))),
            _ => None,
        }
    }

    /// How far a node with this claim trusts a peer. Releases without IDs have no claim.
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

/// The claim of this node, and what its peers have said.
#[derive(Debug)]
pub(crate) struct Claims {
    folder: PathBuf,
    state: Mutex<State>,
}

#[derive(Debug)]
struct State {
    own: Claim,
    /// The indexes at which members had settled.
    settled_at: BTreeMap<NodeId, Index>,
    /// The peers that refuse this node as a member of another cluster.
    foreign: BTreeSet<NodeId>,
}

impl Claims {
    /// Reads the saved claim. Without it, the node settles again when it executes its log.
    pub(crate) fn open(folder: &Path) -> Claims {
        let text = fs::read_to_string(folder.join(FILE)).unwrap_or_default();
        let saved = text.lines().next().and_then(Claim::parse).filter(|claim| file_text(*claim) == text);
        let own = saved.unwrap_or(Claim::Unknown);
        let state = State { own, settled_at: BTreeMap::new(), foreign: BTreeSet::new() };
        Claims { folder: folder.to_owned(), state: Mutex::new(state) }
    }

    fn state(&self) -> MutexGuard<'_, State> {
        self.state.lock().unwrap_or_else(PoisonError::into_inner)
    }

    pub(crate) fn own(&self) -> Claim {
        self.state().own
    }

    /// Takes the ID from the membership of the whole log, or from that of its executed part.
    pub(crate) fn follow(&self, latest: &Membership, executed: &replica::Members) {
        let mut state = self.state();
        if matches!(state.own, Claim::Settled(..)) {
            return;
        }
        let Some(id) = ClusterId::of(&executed.now) else {
            state.own = ClusterId::of(latest).map_or(Claim::Unknown, Claim::Proposed);
            return;
        };
        state.own = Claim::Settled(id, executed.since);
        let (folder, claim) = (self.folder.clone(), state.own);
        // A stuck disk must hold up neither the node nor its end.
        std::thread::spawn(move || {
            if let Err(error) = save(&folder, claim) {
                tracing::warn!(%error, "cannot save the cluster ID; retrying at the next start");
            }
        });
    }

    /// Records the claim of a peer that has linked.
    pub(crate) fn note_peer(&self, peer: NodeId, claim: Option<Claim>) {
        let mut state = self.state();
        match claim {
            Some(Claim::Settled(_, index)) => state.settled_at.insert(peer, index),
            _ => state.settled_at.remove(&peer),
        };
    }

    /// Records whether a peer has just refused this node as a member of another cluster.
    pub(crate) fn note_refusal(&self, peer: NodeId, is_foreign: bool) {
        let mut state = self.state();
        if is_foreign {
            state.foreign.insert(peer);
        } else {
            state.foreign.remove(&peer);
        }
    }

    /// Why this node must halt, if its folder belongs to another cluster than its peers.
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
                self.folder.display()
            )
        })
    }
}

/// The content of the file. A flipped bit must not turn the ID into another one.
fn file_text(claim: Claim) -> String {
    let digest = Sha256::digest(claim.to_string());
    let sum = u32::from_be_bytes([digest[0], digest[1], digest[2], digest[3]]);
    format!("{claim}\nchecksum {sum:08x}\n")
}

/// A file that a crash has left incomplete is ignored, so no draft is needed.
fn save(folder: &Path, claim: Claim) -> io::Result<()> {
    let mut file = File::create(folder.join(FILE))?;
    file.write_all(file_text(claim).as_bytes())?;
    file.sync_all()?;
    File::open(folder)?.sync_all()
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
        let folder = tempfile::tempdir().unwrap();
        save(folder.path(), OWN).unwrap();
        assert_eq!(Claims::open(folder.path()).own(), OWN);
        fs::write(folder.path().join(FILE), file_text(OWN).replace("07 3", "06 3")).unwrap();
        assert_eq!(Claims::open(folder.path()).own(), Claim::Unknown);
    }
}
