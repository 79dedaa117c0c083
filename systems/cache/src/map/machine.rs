//! The Raft state machine for the cluster map, and its log and snapshot formats.
//!
//! Both formats begin with a version byte. The fields follow in their order, as `postcard` encodes them.
//!
//! | Format | Version | Content |
//! |---|---|---|
//! | log entry | 1 | a [`Proposal`] |
//! | log entry | 2 | a [`RingEntry`] |
//! | log entry | 3 | a [`Feature`] that is enabled |
//! | snapshot | 1 | a map without membership changes and async mode; only read |
//! | snapshot | 2 | a map without async mode; only read |
//! | snapshot | 3 | a map, then the last [`Rebalance`] if there was one. Earlier releases ignore that part |
//! | snapshot | 4 | the same fields, for a cluster that uses the ring |
//! | snapshot | 5, 6 | the fields of versions 3 and 4, for a cluster that has enabled collections |
//! | snapshot | 7, 8 | the fields of versions 3 and 4, for a cluster that has enabled streams |
//! | snapshot | 9 | the fields of version 3, for an unsharded cluster |

use std::sync::Arc;

use bytes::Bytes;
use raft::machine::Unreadable;
use raft::{Bugs, Entry, Membership, StateMachine};
use serde::Serialize;
use serde::de::DeserializeOwned;

use super::ring::RingEntry;
use super::{Feature, Map, Proposal, stored};
use crate::DecodeError;
use crate::placement::{Rebalance, Strategy};

/// The version of log entries that hold a [`Proposal`].
const VERSION: u8 = 1;
/// The version of log entries that hold a [`RingEntry`].
const RING_VERSION: u8 = 2;
/// The version of log entries that hold a [`Feature`].
const FEATURE_VERSION: u8 = 3;
/// The snapshot versions that this build writes. The version number encodes the map's placement strategy and
/// newest enabled feature.
const SNAPSHOTS: [(u8, Strategy, Option<Feature>); 7] = [
    (3, Strategy::Balanced, None),
    (4, Strategy::Ring, None),
    (5, Strategy::Balanced, Some(Feature::Collections)),
    (6, Strategy::Ring, Some(Feature::Collections)),
    (7, Strategy::Balanced, Some(Feature::Streams)),
    (8, Strategy::Ring, Some(Feature::Streams)),
    (9, Strategy::Balanced, Some(Feature::Unsharded)),
];
const LATEST_SNAPSHOT: u8 = SNAPSHOTS[SNAPSHOTS.len() - 1].0;
/// The feature level (protocol version) that introduced hash ring placement.
const RING_LEVEL: u32 = 1;

/// Reads the fields of a snapshot of version 3 or later.
fn current(fields: &[u8], version: u8) -> Result<Map, DecodeError> {
    let (_, strategy, feature) = SNAPSHOTS[usize::from(version - SNAPSHOTS[0].0)];
    let (map, rest) = postcard::take_from_bytes::<Map>(fields)?;
    let last_rebalance = if rest.is_empty() { None } else { Some(postcard::from_bytes::<Rebalance>(rest)?) };
    Ok(Map { strategy, last_rebalance, feature, ..map })
}

/// Appends a value to `bytes`.
pub(super) fn append(mut bytes: Vec<u8>, value: &impl Serialize) -> Vec<u8> {
    postcard::to_extend(value, &mut bytes).expect("all types of the map can be serialized");
    bytes
}

/// Decodes a log entry if it has this version.
fn decode<T: DeserializeOwned>(command: &[u8], version: u8) -> Option<T> {
    postcard::from_bytes(command.strip_prefix(&[version])?).ok()
}

/// Fails if a log entry has an unknown variant or trailing bytes, which suggests that a later release wrote
/// it.
fn check_fields<T: DeserializeOwned>(fields: &[u8]) -> Result<(), Unreadable> {
    match postcard::take_from_bytes::<T>(fields).map_err(DecodeError::from) {
        // Let a truncated entry pass. No release can decode it, so every node ignores it and the maps stay
        // equal.
        Ok((_, [])) | Err(DecodeError::Truncated) => Ok(()),
        Ok((_, rest)) => Err(unreadable_entry(&format!("has {} bytes too many", rest.len()))),
        Err(_) => Err(unreadable_entry("is of an unknown kind")),
    }
}

fn unreadable_entry(problem: &str) -> Unreadable {
    Unreadable(format!("a change of the cache's map {problem}"))
}

/// The Raft state machine that holds the cluster map. Queries share the map through an `Arc`.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Machine {
    map: Arc<Map>,
    bugs: Bugs,
}

/// The result of a proposal or of a query.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum Reply {
    /// True if the proposal changed the map.
    Changed(bool),
    /// The current cluster map, in response to a query.
    Map(Arc<Map>),
}

impl Machine {
    /// Creates the state machine of a cluster in which no process has registered yet.
    pub fn new(shards: usize, bugs: Bugs) -> Machine {
        Machine { map: Arc::new(Map::new(shards)), bugs }
    }

    /// The current map.
    pub fn map(&self) -> &Arc<Map> {
        &self.map
    }

    /// Returns the Raft log entry that makes a new cluster place its shards with the hash ring. It has no
    /// effect once the shards are assigned.
    pub fn select_ring() -> Bytes {
        append(vec![RING_VERSION], &RingEntry::Select).into()
    }

    /// Returns the log entry that enables lists, sets, sorted sets and pub/sub.
    ///
    /// An older node can't decode the messages for these features. The entry has feature level 2, so it
    /// enters the log only if every member supports that level. An older node that joins later halts at the
    /// entry, before it reads its own registration, so it never holds a shard.
    pub fn enable_collections() -> Bytes {
        append(vec![FEATURE_VERSION], &Feature::Collections).into()
    }

    /// Returns the log entry that enables streams, and with them [collections](Machine::enable_collections).
    /// It has feature level 3.
    pub fn enable_streams() -> Bytes {
        append(vec![FEATURE_VERSION], &Feature::Streams).into()
    }

    /// Returns the log entry that makes a new cluster [unsharded](Map::is_unsharded), and enables collections
    /// and streams. It has feature level 3, and no effect once the shards are assigned or the ring is
    /// selected.
    pub fn select_unsharded() -> Bytes {
        append(vec![FEATURE_VERSION], &Feature::Unsharded).into()
    }
}

impl Map {
    /// Encodes a proposal as a log entry. Unlike [`Proposal::encode`], this also works in ring and unsharded
    /// clusters, which use a different format for registrations.
    pub fn encode(&self, proposal: &Proposal) -> Bytes {
        if self.needs_ring_entry(proposal) {
            append(vec![RING_VERSION], &RingEntry::Register(proposal.clone())).into()
        } else {
            proposal.encode()
        }
    }
}

impl Proposal {
    /// Encodes the proposal for the log of a cluster with the default placement. See also [`Map::encode`].
    pub fn encode(&self) -> Bytes {
        append(vec![VERSION], self).into()
    }

    /// Decodes an entry of the log. `None` if it is not a valid proposal.
    pub fn decode(bytes: &[u8]) -> Option<Proposal> {
        match decode(bytes, RING_VERSION) {
            Some(RingEntry::Register(proposal)) => Some(proposal),
            Some(RingEntry::Select) | None => decode(bytes, VERSION),
        }
    }
}

impl StateMachine for Machine {
    type Query = ();
    type Reply = Reply;
    type Frozen = std::option::IntoIter<Bytes>;

    fn check(&self, command: &Bytes) -> Result<(), Unreadable> {
        match command.split_first() {
            None => Ok(()),
            Some((&VERSION, fields)) => check_fields::<Proposal>(fields),
            Some((&RING_VERSION, fields)) => check_fields::<RingEntry>(fields),
            Some((&FEATURE_VERSION, fields)) => check_fields::<Feature>(fields),
            Some((version, _)) => Err(unreadable_entry(&format!(
                "has version {version}, this build reads 1 to {FEATURE_VERSION}"
            ))),
        }
    }

    fn level(&self) -> u32 {
        Feature::Unsharded.level()
    }

    fn level_of(&self, command: &Bytes) -> u32 {
        if self.check(command).is_err() {
            return u32::MAX;
        }
        if command.starts_with(&[FEATURE_VERSION]) {
            return decode(command, FEATURE_VERSION).unwrap_or(Feature::Collections).level();
        }
        // Once the ring or the unsharded mode is selected, ring entries need no feature level. A member with
        // an older release halts at the selecting entry, so it never reads them. Requiring the level would
        // only stop restarted nodes from registering until that member was upgraded.
        if command.starts_with(&[RING_VERSION]) && !self.map.excludes_old_releases() { RING_LEVEL } else { 0 }
    }

    fn apply(&mut self, entry: &Entry, command: &Bytes) -> Reply {
        let index = entry.id.index;
        let mut map = Map::clone(&self.map);
        let changed = if let Some(proposal) = decode(command, VERSION) {
            !map.needs_ring_entry(&proposal) && map.apply(index, &proposal, self.bugs)
        } else if let Some(ring_entry) = decode(command, RING_VERSION) {
            map.apply_ring_entry(index, &ring_entry, self.bugs)
        } else if let Some(feature) = decode(command, FEATURE_VERSION) {
            map.enable(index, feature)
        } else {
            // Ignore an entry that can't be decoded. Every node does so, which keeps the maps equal.
            false
        };
        if changed {
            self.map = Arc::new(map);
        }
        Reply::Changed(changed)
    }

    fn membership(&mut self, _: &Entry, _: &Membership) -> Reply {
        Reply::Changed(false)
    }

    fn query(&self, (): &()) -> Reply {
        Reply::Map(Arc::clone(&self.map))
    }

    fn freeze(&self) -> Self::Frozen {
        let (version, ..) = SNAPSHOTS
            .into_iter()
            .find(|(_, strategy, feature)| *strategy == self.map.strategy && *feature == self.map.feature)
            .expect("an unsharded cluster never uses the ring");
        let mut bytes = append(vec![version], &*self.map);
        if let Some(rebalance) = &self.map.last_rebalance {
            bytes = append(bytes, rebalance);
        }
        Some(Bytes::from(bytes)).into_iter()
    }

    fn restore(&mut self, pieces: &mut dyn Iterator<Item = Bytes>) -> Result<(), Unreadable> {
        let bytes: Vec<u8> = pieces.flatten().collect();
        let why = match bytes.split_first() {
            Some((version @ 1..=LATEST_SNAPSHOT, fields)) => {
                let read = match version {
                    1 => stored::version_1(fields),
                    2 => stored::version_2(fields),
                    _ => current(fields, *version),
                };
                match read {
                    Ok(map) => {
                        self.map = Arc::new(map);
                        return Ok(());
                    }
                    Err(why) => why.to_string(),
                }
            }
            Some((version, _)) => {
                format!("version {version}, and this build reads 1 to {LATEST_SNAPSHOT}")
            }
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
