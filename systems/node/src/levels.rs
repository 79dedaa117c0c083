//! Keeps a command out of the log until all members can execute it, so that versions can be mixed during an
//! upgrade.
//!
//! Each member publishes its build's [level](raft::StateMachine::level) in its membership entry (`publish`).
//! The level is therefore known even while the member is down, and to every later leader. A command that
//! needs more than the lowest level is rejected. Both the node that the client calls and the leader check
//! this, because the leader's membership may be newer.
//!
//! A missing field means level 0. That covers members that have not started yet, and releases that predate
//! levels and ignore the field.
//!
//! A member that is added later or downgraded can still encounter an unknown command. It then halts.

use bytes::Bytes;
use prost::Message;
use raft::{Command, Envelope, Membership, NodeId, Proposal, RequestError, StateMachine, Unchanged, Wanted};
use replica::{CallOutcome, Failed, Unknown};
use wire::peer::About;

use crate::cluster_id::ClusterId;

/// Extra fields that a member publishes about itself. They are encoded after [`About`], with distinct
/// protobuf tags, so older releases ignore them.
#[derive(Clone, PartialEq, Message)]
pub(crate) struct Published {
    #[prost(uint32, tag = "5")]
    level: u32,
    #[prost(bytes = "vec", tag = "6")]
    cluster_id: Vec<u8>,
    /// True if the member's peer port accepts remote callers that aren't members, who could use it to bypass
    /// client authentication.
    #[prost(bool, tag = "7")]
    pub(crate) has_open_peer_port: bool,
    /// True if the cluster has a [default quota](crate::default_quota).
    #[prost(bool, tag = "12")]
    pub(crate) has_default_quota: bool,
}

impl Published {
    pub(crate) fn new(level: u32, cluster_id: ClusterId) -> Published {
        Published { level, cluster_id: cluster_id.0.to_be_bytes().into(), ..Published::default() }
    }

    pub(crate) fn cluster_id(&self) -> Option<ClusterId> {
        let bytes = self.cluster_id[..].try_into().ok()?;
        Some(ClusterId(u128::from_be_bytes(bytes)))
    }
}

/// Encodes a member's description, for storage in the Raft membership.
pub(crate) fn describe(about: &About, published: &Published) -> Bytes {
    // Protobuf reads two concatenated messages as one.
    [about.encode_to_vec(), published.encode_to_vec()].concat().into()
}

/// Decodes the fields that a member has published, or returns the defaults.
pub(crate) fn published(members: &Membership, node: NodeId) -> Published {
    members.context(node).and_then(|context| Published::decode(&context[..]).ok()).unwrap_or_default()
}

/// Returns the outdated member that caused a write to be rejected, if any.
pub(crate) fn outdated_member<R>(written: &CallOutcome<R>) -> Option<NodeId> {
    match written {
        CallOutcome::Failed(Failed::Refused(RequestError::Change(Unchanged::Behind(member))))
        | CallOutcome::Unknown(Unknown::Refused(RequestError::Change(Unchanged::Behind(member)))) => {
            Some(*member)
        }
        _ => None,
    }
}

/// Formats the client error for a request that `member` is too old to execute, including the fix.
pub(crate) fn advice(members: &Membership, member: NodeId) -> String {
    format!(
        "this request needs a later version than member {} is known to run: upgrade and start that member, or remove it",
        display_name(members, member)
    )
}

/// Returns a member's name for messages. Falls back to its peer URL, and then to its node ID.
pub(crate) fn display_name(members: &Membership, member: NodeId) -> String {
    let about = members.context(member).and_then(|context| About::decode(&context[..]).ok());
    let About { name, peer_urls, .. } = about.unwrap_or_default();
    // A member that has never started has an address, but no name.
    let known_as = [name].into_iter().chain(peer_urls).find(|text| !text.is_empty());
    known_as.unwrap_or_else(|| member.to_string())
}

/// Tracks the lowest feature level among the members, and rejects commands that need a higher level.
#[derive(Debug)]
pub(crate) struct Levels {
    /// The lowest feature level in the cluster, and a member at that level.
    lowest: (u32, NodeId),
    /// True if a rejection has been logged since `lowest` last changed.
    has_warned: bool,
}

impl Levels {
    /// Assumes feature level 0 until `follow` supplies the membership.
    pub(crate) fn new(own: NodeId) -> Levels {
        Levels { lowest: (0, own), has_warned: false }
    }

    /// Recomputes the lowest level after a membership change.
    pub(crate) fn follow(&mut self, members: &Membership, own: NodeId, own_level: u32) {
        let others = members.nodes().into_iter().filter(|node| *node != own);
        let lowest =
            others.map(|node| (published(members, node).level, node)).fold((own_level, own), Ord::min);
        if lowest != self.lowest {
            *self = Levels { lowest, has_warned: false };
        }
    }

    /// Checks that all members can execute a command. The error names a member that cannot.
    pub(crate) fn admit(
        &mut self,
        machine: &impl StateMachine,
        command: &Command,
    ) -> Result<(), RequestError> {
        let (level, member) = self.lowest;
        let needed = machine.level_of(command);
        if needed <= level {
            return Ok(());
        }
        if !std::mem::replace(&mut self.has_warned, true) {
            tracing::warn!(%member, level, needed, "command rejected until this member is upgraded or removed");
        }
        Err(self.rejection())
    }

    /// Removes forwarded commands that some member cannot execute, and returns the rejection for their
    /// sender.
    pub(crate) fn filter(
        &mut self,
        machine: &impl StateMachine,
        envelope: &mut Envelope,
    ) -> Option<raft::Message> {
        let raft::Message::Forward { proposals } = &mut envelope.message else { return None };
        let is_rejected = |proposal: &mut Proposal| match &proposal.wanted {
            Wanted::Command(command) => self.admit(machine, command).is_err(),
            Wanted::Change(_) | Wanted::Session => false,
        };
        let ids: Vec<_> = proposals.extract_if(.., is_rejected).map(|rejected| rejected.request.id).collect();
        (!ids.is_empty()).then(|| raft::Message::Rejected { ids, why: self.rejection() })
    }

    /// Returns the error for a command that a member is too old to execute. It reuses the membership error
    /// `Unchanged::Behind`, because older releases can decode that and writes never produce it otherwise.
    fn rejection(&self) -> RequestError {
        RequestError::Change(Unchanged::Behind(self.lowest.1))
    }
}

#[cfg(test)]
#[test]
fn description_stays_readable_for_releases_without_levels() {
    let about = About { name: "n1".to_owned(), to_vote: true, ..About::default() };
    assert_eq!(describe(&about, &Published::default()), about.encode_to_vec());
    let later = Published::new(7, ClusterId(1));
    assert_eq!(About::decode(describe(&about, &later)), Ok(about.clone()));
    let members =
        Membership::from_voters([NodeId(1), NodeId(2)]).described(NodeId(1), describe(&about, &later));
    assert_eq!([1, 2].map(|node| published(&members, NodeId(node)).level), [7, 0]);
}

#[cfg(test)]
#[test]
fn advice_names_the_member_as_operators_know_it() {
    let added = About { peer_urls: vec!["http://db7:2380".to_owned()], ..About::default() };
    let started = About { name: "db7".to_owned(), ..added.clone() };
    for (about, expected) in [(added, "member http://db7:2380 is"), (started, "member db7 is")] {
        let members = Membership::from_voters([NodeId(1)])
            .described(NodeId(1), describe(&about, &Published::default()));
        assert!(advice(&members, NodeId(1)).contains(expected), "{expected}");
    }
}
