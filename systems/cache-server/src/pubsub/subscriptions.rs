//! Records which clients have subscribed to which channels and patterns.

use std::collections::{BTreeMap, BTreeSet};

use bytes::Bytes;
use cache::pattern;
use cache::tracking::ClientId;

/// The kind of a subscription. Each kind has its own namespace.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub(crate) enum Kind {
    Channel,
    Pattern,
    Shard,
    /// A channel on the Sentinel port.
    Event,
    /// A pattern on the Sentinel port.
    EventPattern,
}

impl Kind {
    pub(super) const ALL: [Kind; 5] =
        [Kind::Channel, Kind::Pattern, Kind::Shard, Kind::Event, Kind::EventPattern];

    /// Returns the kind that a command such as `psubscribe` or `spublish` refers to.
    pub(crate) fn from_command(name: &str, is_sentinel: bool) -> Kind {
        match name {
            "psubscribe" | "punsubscribe" if is_sentinel => Kind::EventPattern,
            _ if is_sentinel => Kind::Event,
            "psubscribe" | "punsubscribe" => Kind::Pattern,
            "ssubscribe" | "sunsubscribe" | "spublish" => Kind::Shard,
            _ => Kind::Channel,
        }
    }
}

/// The subscriptions of all clients of this node.
#[derive(Debug, Default)]
pub(crate) struct Subscriptions {
    /// For each kind, the subscribers of each channel or pattern.
    by_name: [BTreeMap<Bytes, BTreeSet<ClientId>>; Kind::ALL.len()],
    by_client: BTreeMap<(ClientId, Kind), BTreeSet<Bytes>>,
}

impl Subscriptions {
    pub(crate) fn add(&mut self, client: ClientId, kind: Kind, name: &[u8]) {
        let name = Bytes::copy_from_slice(name);
        self.by_name[kind as usize].entry(name.clone()).or_default().insert(client);
        self.by_client.entry((client, kind)).or_default().insert(name);
    }

    pub(crate) fn remove(&mut self, client: ClientId, kind: Kind, name: &[u8]) {
        if let Some(clients) = self.by_name[kind as usize].get_mut(name)
            && clients.remove(&client)
            && clients.is_empty()
        {
            self.by_name[kind as usize].remove(name);
        }
        if let Some(names) = self.by_client.get_mut(&(client, kind))
            && names.remove(name)
            && names.is_empty()
        {
            self.by_client.remove(&(client, kind));
        }
    }

    /// Removes all subscriptions of a client.
    pub(crate) fn remove_client(&mut self, client: ClientId) {
        for kind in Kind::ALL {
            for name in self.names_of(client, kind) {
                self.remove(client, kind, &name);
            }
        }
    }

    /// Returns the channels or patterns to which a client has subscribed.
    pub(crate) fn names_of(&self, client: ClientId, kind: Kind) -> Vec<Bytes> {
        self.by_client.get(&(client, kind)).into_iter().flatten().cloned().collect()
    }

    pub(crate) fn count_of(&self, client: ClientId, kind: Kind) -> usize {
        self.by_client.get(&(client, kind)).map_or(0, BTreeSet::len)
    }

    /// Returns the channels or patterns that have a subscriber.
    pub(crate) fn names(&self, kind: Kind) -> impl ExactSizeIterator<Item = &Bytes> {
        self.by_name[kind as usize].keys()
    }

    pub(crate) fn subscribers(&self, kind: Kind, name: &[u8]) -> impl Iterator<Item = ClientId> {
        self.by_name[kind as usize].get(name).into_iter().flatten().copied()
    }

    /// Returns a client for each subscription that matches a channel, with the pattern if it has one.
    pub(crate) fn receivers(
        &self,
        kind: Kind,
        channel: &[u8],
    ) -> impl Iterator<Item = (ClientId, Option<&Bytes>)> {
        let pattern_kind = if kind == Kind::Event { Kind::EventPattern } else { Kind::Pattern };
        let patterns = self.by_name[pattern_kind as usize].iter();
        let matching =
            patterns.filter(move |(pattern, _)| kind != Kind::Shard && pattern::matches(pattern, channel));
        let by_pattern = matching
            .flat_map(|(pattern, clients)| clients.iter().map(move |client| (*client, Some(pattern))));
        self.subscribers(kind, channel).map(|client| (client, None)).chain(by_pattern)
    }
}
