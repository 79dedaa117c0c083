//! Table-driven Raft tests, for scenarios with too many cases to write as golden scripts. `tests/README.md`
//! lists them.
#![cfg(feature = "script")]
#![expect(clippy::unwrap_used, reason = "a test may panic")]

mod elections;
mod membership;
mod replication;
mod terms;

use raft::script::Cluster;
use raft::{Entry, EntryId, Envelope, HardState, Input, Message, NodeId, Payload, Raft, Term, Timer, Wall};

/// A delay that exceeds the minimum election timeout, so that followers grant votes again.
const LATER: std::time::Duration = std::time::Duration::from_millis(500);

/// Creates one no-op entry for each term in `terms`, starting at index 1.
fn entries(terms: &[u64]) -> Vec<Entry> {
    let numbered = terms.iter().zip(1..);
    let entry = |(term, index): (&u64, u64)| Entry {
        id: EntryId::new(index, *term),
        stamp: Wall(0),
        request: None,
        payload: Payload::Noop,
    };
    numbered.map(entry).collect()
}

/// Restarts a node with this term and this log on its disk.
fn restart_with(cluster: &mut Cluster, id: NodeId, term: u64, terms: &[u64]) {
    cluster.crash(id);
    let node = cluster.nodes.get_mut(&id).unwrap();
    node.hard = HardState { term: Term(term), vote: None };
    node.log = entries(terms);
    cluster.start(id);
}

/// The terms of a node's entries.
fn terms(cluster: &Cluster, id: NodeId) -> Vec<u64> {
    let log = core(cluster, id).log();
    log.between(log.base().index(), log.last().index).iter().map(|entry| entry.id.term.0).collect()
}

fn core(cluster: &Cluster, id: NodeId) -> &Raft {
    cluster.nodes[&id].raft.as_ref().unwrap()
}

/// Advances time until no leader counts as live, fires a node's election timer, and delivers all messages.
fn elect(cluster: &mut Cluster, id: NodeId) {
    cluster.advance(LATER);
    cluster.timeout(id, Timer::Election);
    cluster.settle();
}

fn heartbeat(cluster: &mut Cluster, id: NodeId) {
    cluster.timeout(id, Timer::Heartbeat);
    cluster.settle();
}

fn receive(from: u16, to: u16, term: u64, message: Message) -> Input {
    Input::Receive(Envelope { from: NodeId(from), to: NodeId(to), term: Term(term), message })
}
