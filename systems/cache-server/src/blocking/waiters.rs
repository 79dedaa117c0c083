//! The clients that wait in a blocking command, indexed by key and by deadline.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use bytes::Bytes;
use cache::command::table::Spec;
use raft::Index;

/// Identifies one blocked command. Tickets increase in the order in which clients block.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug, Default)]
pub(crate) struct Ticket(u64);

/// A blocked command.
#[derive(Debug)]
pub(super) struct Waiter {
    /// The index of the client's connection in `Server::connections`.
    pub(super) place: usize,
    pub(super) spec: &'static Spec,
    pub(super) words: Vec<Bytes>,
    pub(super) database: usize,
    /// The keys that the command is waiting for. There is at least one.
    pub(super) keys: Vec<Bytes>,
    /// The time on the monotonic clock at which the command times out.
    pub(super) deadline: Option<Duration>,
    /// In a cluster, the primary term in which the keys were last seen to be empty.
    pub(super) term: Option<Index>,
}

/// All blocked commands of this node.
#[derive(Debug, Default)]
pub(crate) struct Waiters {
    last: Ticket,
    all: BTreeMap<Ticket, Waiter>,
    by_key: BTreeSet<(usize, Bytes, Ticket)>,
    by_deadline: BTreeSet<(Duration, Ticket)>,
}

impl Waiters {
    pub(crate) fn len(&self) -> usize {
        self.all.len()
    }

    pub(super) fn add(&mut self, waiter: Waiter) -> Ticket {
        self.last.0 += 1;
        let ticket = self.last;
        self.by_key.extend(waiter.keys.iter().map(|key| (waiter.database, key.clone(), ticket)));
        self.by_deadline.extend(waiter.deadline.map(|deadline| (deadline, ticket)));
        self.all.insert(ticket, waiter);
        ticket
    }

    pub(crate) fn remove(&mut self, ticket: Ticket) {
        let Some(waiter) = self.all.remove(&ticket) else { return };
        for key in waiter.keys {
            self.by_key.remove(&(waiter.database, key, ticket));
        }
        if let Some(deadline) = waiter.deadline {
            self.by_deadline.remove(&(deadline, ticket));
        }
    }

    pub(super) fn get_mut(&mut self, ticket: Ticket) -> Option<&mut Waiter> {
        self.all.get_mut(&ticket)
    }

    /// Returns all tickets, oldest first.
    pub(super) fn tickets(&self) -> Vec<Ticket> {
        self.all.keys().copied().collect()
    }

    /// Returns the ticket of the next client after `after` that is waiting for this key.
    pub(super) fn next_for(&self, database: usize, key: &Bytes, after: Ticket) -> Option<Ticket> {
        let (found_database, found_key, ticket) =
            self.by_key.range((database, key.clone(), Ticket(after.0 + 1))..).next()?;
        (*found_database == database && found_key == key).then_some(*ticket)
    }

    pub(super) fn next_deadline(&self) -> Option<(Duration, Ticket)> {
        self.by_deadline.first().copied()
    }

    /// Sets a blocked command's deadline to `until`. Does nothing if the command has no timeout.
    pub(super) fn postpone(&mut self, ticket: Ticket, until: Duration) {
        if let Some(deadline) = self.all.get_mut(&ticket).and_then(|waiter| waiter.deadline.as_mut()) {
            self.by_deadline.remove(&(*deadline, ticket));
            self.by_deadline.insert((until, ticket));
            *deadline = until;
        }
    }
}
