//! Pub/sub: channels, patterns, shard channels and keyspace notifications.
//!
//! A message is delivered at most once, to the clients that are subscribed at that moment. In a cluster, it
//! first waits in the [`Outbox`] until the writes before it are replicated, so a subscriber never hears of a
//! write that a failover could still lose, except in async mode, where messages are released as early as
//! replies. The node then delivers the message to its own subscribers and forwards it to the other nodes.
//! Messages for shard channels aren't forwarded, because their publishers and subscribers all use the shard's
//! primary.

mod outbox;
mod subscriptions;

use bytes::Bytes;
use cache::reply;

pub(crate) use self::outbox::Outbox;
pub(crate) use self::subscriptions::{Kind, Subscriptions};
use crate::acl::Login;
use crate::connection::Connection;
use crate::engine::Engine;
use crate::server::Server;

/// A published message.
#[derive(Clone, Debug)]
pub(crate) struct Publication {
    /// The namespace of the channel: [`Kind::Channel`], [`Kind::Shard`] or [`Kind::Event`].
    pub(crate) kind: Kind,
    pub(crate) channel: Bytes,
    pub(crate) message: Bytes,
}

/// True if this user may receive a message. Keyspace notifications are hidden if the user may not read their
/// key.
///
/// Other nodes forward notifications as ordinary messages, so only the channel's name identifies them.
pub(crate) fn may_receive(login: &Login, channel: &[u8], message: Option<&[u8]>) -> bool {
    if login.is_unrestricted() {
        return true;
    }
    let key = if let Some(rest) = channel.strip_prefix(b"__keyspace@") {
        // The key follows the database number, as in `__keyspace@0__:cart:1`.
        rest.splitn(2, |byte| *byte == b':').nth(1)
    } else if channel.starts_with(b"__keyevent@") {
        message
    } else {
        None
    };
    key.is_none_or(|key| login.may_read(key))
}

/// Writes the header of a pub/sub message with `count` elements: an array in RESP2, or a push in RESP3.
fn begin_push(connection: &mut Connection, count: usize) {
    let start = connection.replies.len();
    reply::list(&mut connection.replies, count);
    if connection.speaks_resp3 {
        connection.replies[start] = b'>';
    }
}

/// Writes the confirmation for a subscribe or unsubscribe `command`, with the client's number of
/// subscriptions.
pub(crate) fn confirm(
    connection: &mut Connection,
    subscriptions: &Subscriptions,
    command: &str,
    name: Option<&[u8]>,
) {
    let count = |kind| subscriptions.count_of(connection.number, kind);
    let total: usize = Kind::ALL.into_iter().map(count).sum();
    let sharded = count(Kind::Shard);
    connection.is_subscribed = total > 0;
    begin_push(connection, 3);
    reply::text(&mut connection.replies, command.as_bytes());
    connection.sink(|out| out.text_or_nil(name));
    let kind = Kind::from_command(command, connection.is_sentinel);
    let remaining = if kind == Kind::Shard { sharded } else { total - sharded };
    reply::integer(&mut connection.replies, remaining.try_into().unwrap_or(i64::MAX));
}

impl Server {
    /// Delivers the messages whose preceding writes have been replicated. `current` is the connection being
    /// served, if any, which is temporarily missing from `connections`.
    pub(crate) fn release_messages(&mut self, mut current: Option<&mut Connection>) {
        while let Some(publication) = self.outbox.pop(self.engine.cluster()) {
            self.deliver(&publication, current.as_deref_mut());
            if let Engine::Cluster(cluster) = &mut self.engine
                && publication.kind == Kind::Channel
                // An unsharded cluster needs no forwarding, because the primary serves all subscribers.
                && !cluster.node.map().is_unsharded()
            {
                cluster.forward(&publication);
            }
        }
    }

    /// Delivers the messages that other nodes have forwarded.
    pub(crate) fn deliver_forwarded(&mut self) {
        let Engine::Cluster(cluster) = &mut self.engine else { return };
        for (channel, message) in cluster.node.take_published() {
            self.deliver(&Publication { kind: Kind::Channel, channel, message }, None);
        }
    }

    /// Writes a message to every subscriber on this node.
    pub(crate) fn deliver(&mut self, publication: &Publication, mut current: Option<&mut Connection>) {
        let Publication { kind, channel, message } = publication;
        let limit = self.settings.pubsub_buffer_limit();
        for (client, pattern) in self.subscriptions.receivers(*kind, channel) {
            let place = self.places[&client];
            // The connection being served is taken out of `connections`, so fall back to `current`.
            let Some(connection) = self.connections[place].as_mut().or(current.as_deref_mut()) else {
                continue;
            };
            if connection.has_overflowed || !may_receive(&connection.login, channel, Some(message)) {
                continue;
            }
            if !std::mem::replace(&mut connection.is_woken, true) {
                self.woken.push(place);
            }
            let size = pattern.map_or(0, Bytes::len) + channel.len() + message.len();
            if connection.unsent() + size > limit {
                tracing::warn!(
                    client,
                    limit,
                    "closing a subscriber that doesn't keep up with its messages; raise --pubsub-buffer-limit to \
                     allow larger bursts"
                );
                connection.has_overflowed = true;
                continue;
            }
            let header: &[&[u8]] = match pattern {
                Some(pattern) => &[b"pmessage", pattern],
                None if *kind == Kind::Shard => &[b"smessage"],
                None => &[b"message"],
            };
            begin_push(connection, header.len() + 2);
            for text in header.iter().copied().chain([&channel[..], message]) {
                reply::text(&mut connection.replies, text);
            }
        }
    }

    /// Unsubscribes all clients from the channels of shards that have moved, as Redis does. Clients then
    /// subscribe again at the new primary.
    pub(crate) fn close_shard_channels(&mut self, moved: &[usize]) {
        let Engine::Cluster(cluster) = &self.engine else { return };
        let has_moved = |channel: &&Bytes| moved.contains(&cluster.node.shard_of(channel));
        let channels: Vec<Bytes> = self.subscriptions.names(Kind::Shard).filter(has_moved).cloned().collect();
        for channel in channels {
            let clients: Vec<_> = self.subscriptions.subscribers(Kind::Shard, &channel).collect();
            for client in clients {
                self.subscriptions.remove(client, Kind::Shard, &channel);
                let place = self.places[&client];
                if let Some(connection) = &mut self.connections[place] {
                    confirm(connection, &self.subscriptions, "sunsubscribe", Some(&channel));
                    self.woken.push(place);
                }
            }
        }
    }
}
