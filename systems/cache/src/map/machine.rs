//! The map as a state machine of Raft, and its formats in the log and in snapshots.
//!
//! Both formats begin with a version byte. The fields follow in their order, as `postcard` encodes them. Snapshots have
//! version 3. Those of version 2 lack the last field, with what is kept for async mode, and those of version 1 also all that
//! concerns nodes which come and go.

use std::collections::BTreeMap;
use std::sync::Arc;

use bytes::Bytes;
use raft::machine::Unreadable;
use raft::{Entry, Index, Membership, NodeId, StateMachine};
use serde::Deserialize;

use super::{AsyncMode, Map, Placement, Proposal, Registered, Shard, in_turns};
use crate::bug::Bugs;

/// The version of log entries.
const VERSION: u8 = 1;
/// The version of snapshots that this build writes. It also reads those before.
const SNAPSHOT: u8 = 3;

/// A snapshot of version 1.
#[derive(Deserialize)]
struct First {
    version: Index,
    copies: usize,
    min_in_sync: usize,
    losses: u64,
    founders: Option<usize>,
    nodes: BTreeMap<NodeId, Registered>,
    shards: Vec<Shard>,
}

impl From<First> for Map {
    fn from(first: First) -> Map {
        let First { version, copies, min_in_sync, losses, founders, nodes, shards } = first;
        let all: Vec<NodeId> = nodes.keys().copied().collect();
        // All nodes were there when the shards were assigned.
        let homes = if copies == 0 { Vec::new() } else { in_turns(&all, shards.len(), copies) };
        let placement = Placement { homes, ..Placement::default() };
        let map = Map::new(0);
        Map { version, copies, min_in_sync, losses, founders, nodes, shards, placement, ..map }
    }
}

/// Reads the fields of a snapshot of version 2. The cluster replicates synchronously.
fn second(fields: &[u8]) -> Result<Map, postcard::Error> {
    // The fields of a map follow each other, so the missing one is appended.
    postcard::from_bytes(&postcard::to_extend(&AsyncMode::default(), fields.to_vec())?)
}

/// The replicated map. Readers share it.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Machine {
    map: Arc<Map>,
    bugs: Bugs,
}

/// The result of a proposal or of a query.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum Reply {
    /// Whether it changed the map.
    Changed(bool),
    /// The map.
    Map(Arc<Map>),
}

impl Machine {
    /// Starts with the map of a cluster in which no process has registered.
    pub fn new(shards: usize, bugs: Bugs) -> Machine {
        Machine { map: Arc::new(Map::new(shards)), bugs }
    }

    /// The current map.
    pub fn map(&self) -> &Arc<Map> {
        &self.map
    }
}

impl Proposal {
    /// Encodes it for the log.
    pub fn encode(&self) -> Bytes {
        let fields = postcard::to_extend(self, vec![VERSION]);
        fields.expect("a proposal has nothing that cannot be written").into()
    }

    /// Decodes an entry of the log. `None` if it is no valid proposal.
    pub fn decode(bytes: &[u8]) -> Option<Proposal> {
        let (version, fields) = bytes.split_first()?;
        (*version == VERSION).then(|| postcard::from_bytes(fields).ok())?
    }
}

impl StateMachine for Machine {
    type Query = ();
    type Reply = Reply;
    type Frozen = std::option::IntoIter<Bytes>;

    fn check(&self, command: &Bytes) -> Result<(), Unreadable> {
        // No version can execute a truncated proposal, so all nodes ignore it alike.
        let why = match command.split_first() {
            None => return Ok(()),
            Some((&VERSION, fields)) => match postcard::take_from_bytes::<Proposal>(fields) {
                Ok((_, [])) | Err(postcard::Error::DeserializeUnexpectedEnd) => return Ok(()),
                Ok((_, rest)) => format!("has {} bytes too many", rest.len()),
                Err(_) => "is of an unknown kind".to_owned(),
            },
            Some((version, _)) => format!("has version {version}, this build reads {VERSION}"),
        };
        Err(Unreadable(format!("a change of the cache's map {why}")))
    }

    fn apply(&mut self, entry: &Entry, command: &Bytes) -> Reply {
        // An invalid proposal changes nothing, on any node.
        let changed = Proposal::decode(command).is_some_and(|proposal| {
            let mut map = Map::clone(&self.map);
            let changed = map.apply_with(entry.id.index, &proposal, self.bugs);
            if changed {
                self.map = Arc::new(map);
            }
            changed
        });
        Reply::Changed(changed)
    }

    fn membership(&mut self, _: &Entry, _: &Membership) -> Reply {
        Reply::Changed(false)
    }

    fn query(&self, (): &()) -> Reply {
        Reply::Map(Arc::clone(&self.map))
    }

    fn freeze(&self) -> Self::Frozen {
        let fields = postcard::to_extend(&*self.map, vec![SNAPSHOT]);
        Some(Bytes::from(fields.expect("a map has nothing that cannot be written"))).into_iter()
    }

    fn restore(&mut self, pieces: &mut dyn Iterator<Item = Bytes>) -> Result<(), Unreadable> {
        let bytes: Vec<u8> = pieces.flatten().collect();
        let why = match bytes.split_first() {
            Some((version @ 1..=SNAPSHOT, fields)) => {
                let read = match version {
                    1 => postcard::from_bytes::<First>(fields).map(Map::from),
                    2 => second(fields),
                    _ => postcard::from_bytes(fields),
                };
                match read {
                    Ok(map) => {
                        self.map = Arc::new(map);
                        return Ok(());
                    }
                    Err(why) => why.to_string(),
                }
            }
            Some((version, _)) => format!("version {version}, and this build reads 1 to {SNAPSHOT}"),
            None => "it is empty".to_owned(),
        };
        Err(Unreadable(format!("the map of the cache: {why}")))
    }

    fn encode_reply(reply: &Reply, out: &mut Vec<u8>) {
        out.push((*reply == Reply::Changed(true)).into());
    }

    fn decode_reply(from: &mut Bytes) -> Result<Reply, Unreadable> {
        match from.first() {
            Some(changed @ (0 | 1)) => {
                let changed = *changed == 1;
                drop(from.split_to(1));
                Ok(Reply::Changed(changed))
            }
            _ => Err(Unreadable("a reply of the map".to_owned())),
        }
    }
}
