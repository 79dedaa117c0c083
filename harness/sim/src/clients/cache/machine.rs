//! The cache's cluster map as a replicated state machine that checks every change.

use std::hash::{Hash as _, Hasher as _};
use std::sync::Arc;

use bytes::Bytes;
use cache::map::{self, Map, Proposal};
use raft::machine::Unreadable;
use raft::{Entry, Membership, NodeId, StateMachine};
use replica::{Call, Sessions};

use super::process::CacheProcess;
use super::{ClientCommand, SHARDS, situations};
use crate::checks::digest::Digest;
use crate::run::settings::SimSettings;
use crate::system::{Machine, Removal};

/// The cluster map's state machine, wrapped to record the first change that violates a map invariant.
#[derive(Clone)]
pub(crate) struct Cluster {
    machine: map::Machine,
    violation: Option<String>,
}

/// A query to a cache node.
#[derive(Clone, PartialEq, Eq, Hash, Debug)]
pub(crate) enum Query {
    /// A client command. [`CacheProcess`] executes it without going through Raft.
    Command(ClientCommand),
    /// The `CACHE STATUS` command, which reports the async replication window and the number of lost writes.
    Status,
}

/// The reply to a call.
#[derive(Clone, PartialEq, Eq, Hash, Debug)]
pub(crate) enum Reply {
    /// The encoded response to a client's command.
    Answer(Bytes),
    /// The connection was closed without a response.
    Closed,
    /// Whether a proposal changed the map.
    Changed(bool),
    /// The real node would relay the command to this primary. Relaying isn't simulated, so the client resends
    /// the command to the primary instead.
    Relay(NodeId),
}

impl Cluster {
    /// Returns this node's current cluster map, which assigns shards to nodes.
    pub(super) fn map(&self) -> &Arc<Map> {
        self.machine.map()
    }

    /// Describes the first map change that violated an invariant, if any.
    pub(super) fn violation(&self) -> Option<&str> {
        self.violation.as_deref()
    }
}

impl StateMachine for Cluster {
    type Query = Query;
    type Reply = Reply;
    type Frozen = <map::Machine as StateMachine>::Frozen;

    fn apply(&mut self, entry: &Entry, command: &Bytes) -> Reply {
        let before = Arc::clone(self.map());
        let reply = self.machine.apply(entry, command);
        if let (None, Some(proposal)) = (&self.violation, Proposal::decode(command)) {
            self.violation = broken_rule(&before, &proposal, self.machine.map());
        }
        Reply::Changed(reply == map::Reply::Changed(true))
    }

    fn membership(&mut self, entry: &Entry, members: &Membership) -> Reply {
        self.machine.membership(entry, members);
        Reply::Changed(false)
    }

    fn query(&self, query: &Query) -> Reply {
        match query {
            // `CacheProcess` intercepts client commands, so they don't reach the state machine.
            Query::Command(_) => Reply::Closed,
            Query::Status => {
                let mode = &self.map().async_mode;
                let status = format!(
                    "async_window:{}\r\nlost_writes:{}\r\nunknown_losses:{}\r\n",
                    mode.window.unwrap_or_default().as_millis(),
                    mode.lost_writes,
                    mode.unknown_losses()
                );
                Reply::Answer(format!("${}\r\n{status}\r\n", status.len()).into())
            }
        }
    }

    fn freeze(&self) -> Self::Frozen {
        self.machine.freeze()
    }

    fn restore(&mut self, pieces: &mut dyn Iterator<Item = Bytes>) -> Result<(), Unreadable> {
        self.machine.restore(pieces)
    }

    fn encode_reply(reply: &Reply, out: &mut Vec<u8>) {
        map::Machine::encode_reply(&map::Reply::Changed(*reply == Reply::Changed(true)), out);
    }

    fn decode_reply(from: &mut Bytes) -> Result<Reply, Unreadable> {
        Ok(Reply::Changed(map::Machine::decode_reply(from)? == map::Reply::Changed(true)))
    }
}

impl Machine for Cluster {
    const HAS_PUBLISHED_SEEDS: bool = false;
    type Background = ();
    type Second = CacheProcess;

    fn situations(settings: &SimSettings) -> &'static [&'static str] {
        situations::all(settings.cache.is_some_and(|cache| cache.window.is_some()))
    }

    fn initial(_: &SimSettings, bugs: raft::Bugs) -> Cluster {
        Cluster { machine: map::Machine::new(SHARDS, bugs), violation: None }
    }

    fn state(&self, sessions: &Sessions<Reply>) -> u64 {
        let mut digest = Digest::default();
        sessions.hash(&mut digest);
        self.map().hash(&mut digest);
        digest.finish()
    }

    /// Returns a write that goes through the log but changes nothing, because its bytes aren't a valid
    /// proposal.
    fn probe_write(length: usize) -> Call<Query> {
        Call::Write { request: None, command: vec![0; length].into() }
    }

    /// Returns a call that sets a key with a short TTL. It is a `Call::Read`, because cache commands bypass
    /// the Raft log.
    fn other_write(length: usize) -> Call<Query> {
        let key = format!("expires-{}", length % 20);
        let time = (length * 7).to_string();
        let words = ["SET", &key, "x", "PX", &time].map(|word| Bytes::copy_from_slice(word.as_bytes()));
        Call::Read(Query::Command(ClientCommand { words: words.into(), changes: true }))
    }

    /// Returns the next step in removing `member`. A node must hand over its shards and leave the cluster map
    /// before it is removed from Raft.
    fn removal(&self, member: NodeId, is_lost: bool) -> Removal<Query> {
        if self.map().forgotten.contains(&member) {
            Removal::Due
        } else if !self.map().nodes.contains_key(&member) {
            Removal::Free
        } else if self.map().leaving.contains(&member) || !is_lost && !self.map().may_remove(member) {
            Removal::Wait
        } else {
            let proposal =
                if is_lost { Proposal::Leave { node: member } } else { Proposal::Remove { node: member } };
            let command = proposal.encode();
            Removal::First(Call::Write { request: None, command })
        }
    }

    fn follow_members(&self, members: &Membership) -> Option<Call<Query>> {
        let node = self.map().removed_before(members)?;
        Some(Call::Write { request: None, command: Proposal::Leave { node }.encode() })
    }

    fn changes(call: &Call<Query>) -> bool {
        match call {
            Call::Read(Query::Command(asked)) | Call::Stale(Query::Command(asked)) => asked.changes,
            Call::Read(Query::Status) => false,
            _ => true,
        }
    }
}

/// Checks a change to the cluster map against the safety rules labeled C1 to C4 below, and describes the
/// first violation. It doesn't reuse the map's own validation, which may have a bug.
fn broken_rule(before: &Map, proposal: &Proposal, after: &Map) -> Option<String> {
    let (by, is_forced) = match proposal {
        Proposal::Change { by, .. } => (by, false),
        Proposal::Force { by, .. } => (by, true),
        Proposal::Register { node, replaces, .. } => {
            let is_late = before.incarnation(*node) != *replaces && before != after;
            return is_late
                .then(|| format!("the late registration of a process of {node} replaces a newer one"));
        }
        _ => return None,
    };
    let by = before.nodes.iter().find(|(_, known)| known.incarnation == *by).map(|(node, _)| *node);
    before.shards.iter().zip(&after.shards).enumerate().find_map(|(shard, (old, new))| {
        if old == new {
            return None;
        }
        let says = |what: &str| Some(format!("shard {shard}: {what}"));
        let added = new.members.difference(&old.members).count();
        let is_replaced = new.primary != old.primary;
        let has_primary = |primary| new.members.contains(&primary);
        if by.is_none() {
            says("an ended process has changed it (C1)")
        } else if !new.primary.is_some_and(has_primary)
            || !is_forced && new.members.len() < before.min_in_sync && !new.members.is_superset(&old.members)
        {
            says("too few members are left (C2)")
        } else if added > 1 || added == 1 && by != old.primary {
            says("a node was added that the primary did not add (C3)")
        } else if !new.primary.is_some_and(|primary| old.members.contains(&primary)) {
            says("its new primary was no member (C3)")
        } else if is_replaced && by != old.primary && old.primary.is_some_and(has_primary) {
            says("a primary that others replaced is still a member (C4)")
        } else {
            None
        }
    })
}
