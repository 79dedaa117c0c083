//! Sends invalidations for client-side caching.
//!
//! An invalidation is sent immediately, ahead of replies that are still waiting for acknowledgements. Those
//! replies may contain stale values, so the invalidation is [repeated](cache::tracking::Repeats) after each
//! of them.
//!
//! As in Redis, a message has a single key, except in broadcast mode: there, the keys that changed together
//! are sorted into one message per prefix.

use std::collections::{BTreeMap, BTreeSet};

use bytes::Bytes;
use cache::reply;
use cache::tracking::{ClientId, Notice, Tracking};

use crate::connection::Connection;

/// The pub/sub channel on which RESP2 clients receive invalidations.
pub(crate) const CHANNEL: &str = "__redis__:invalidate";

/// Queues all pending invalidations on their connections. Returns the indexes of those connections.
pub(crate) fn send(
    tracking: &mut Tracking,
    connections: &mut [Option<Connection>],
    places: &BTreeMap<ClientId, usize>,
) -> Vec<usize> {
    let mut notified = Vec::new();
    for (client, notices) in tracking.take_all() {
        if let Some(own) = places.get(&client).and_then(|place| connections[*place].as_mut()) {
            own.repeat_later(&notices);
        }
        notified.extend(send_to(client, &notices, tracking, connections, places));
    }
    notified
}

/// Sends a client's invalidations. Returns the connection that received a message: the client's own, or its
/// redirect target.
pub(crate) fn send_to(
    client: ClientId,
    notices: &[Notice],
    tracking: &mut Tracking,
    connections: &mut [Option<Connection>],
    places: &BTreeMap<ClientId, usize>,
) -> Option<usize> {
    let known = tracking.client(client)?;
    let target = known.redirect.unwrap_or(client);
    let login_of = |client| Some(&connections[*places.get(&client)?].as_ref()?.login);
    // Treat a redirect to another user's connection as broken. Either side may have switched users since it
    // was set up.
    let is_foreign =
        login_of(client).zip(login_of(target)).is_some_and(|(own, other)| !own.is_same_user(other));
    let place = if is_foreign { None } else { places.get(&target).copied() };
    let Some((place, connection)) = place.and_then(|place| Some((place, connections[place].as_mut()?)))
    else {
        // Tell the client that it will no longer receive invalidations.
        let is_known = known.is_broken;
        tracking.break_redirect(client);
        if is_known {
            return None;
        }
        let own = *places.get(&client)?;
        report_broken_redirect(connections[own].as_mut()?, target);
        return Some(own);
    };
    // As in Redis, a RESP2 client only receives invalidations through a redirect.
    if known.redirect.is_none() && !connection.speaks_resp3 {
        return None;
    }
    add(connection, notices, &known.prefixes, usize::MAX);
    Some(place)
}

/// Sends invalidations to the client that is being served. Its newest replies start at offset `from`. If they
/// may be held for replication (`may_wait`), the invalidations go both before and after them.
pub(crate) fn send_to_current(
    connection: &mut Connection,
    notices: &[Notice],
    prefixes: &[Bytes],
    from: &mut usize,
    may_wait: bool,
) {
    connection.repeat_later(notices);
    let before = connection.replies.len();
    let has_replied = may_wait && before > *from;
    add(connection, notices, prefixes, if has_replied { *from } else { usize::MAX });
    *from += connection.replies.len() - before;
    if has_replied {
        let again = messages(connection, notices, prefixes);
        connection.replies.extend_from_slice(&again);
    }
}

/// Inserts invalidations before the held replies, and no later than offset `upto`. To bound its buffer, a
/// slow client gets one invalidate-all message instead, and no further invalidations until that is sent.
fn add(connection: &mut Connection, notices: &[Notice], prefixes: &[Bytes], upto: usize) {
    if notices.is_empty() || connection.discards_all() {
        return;
    }
    let notices = if connection.is_behind() { &[Notice::Everything] } else { notices };
    let message = messages(connection, notices, prefixes);
    connection.insert(&message, notices.contains(&Notice::Everything), upto);
}

/// Encodes invalidation messages for a connection. `prefixes` is empty unless the client is in broadcast
/// mode.
fn messages(connection: &Connection, notices: &[Notice], prefixes: &[Bytes]) -> Vec<u8> {
    let mut out = Vec::new();
    // In RESP2, only a subscriber can receive invalidations. It doesn't matter which channel it has
    // subscribed to.
    if !connection.speaks_resp3 && !connection.is_subscribed {
        return out;
    }

    let mut batched = BTreeSet::new();
    for notice in notices {
        match notice {
            Notice::Key(key) if prefixes.iter().any(|prefix| key.starts_with(prefix)) => {
                // Check the ACL, because a broadcast prefix can match keys that the user isn't allowed to
                // read.
                if connection.login.may_read(key) {
                    batched.insert(key);
                }
            }
            Notice::Key(key) if connection.login.may_read(key) => write(connection, Some(&[key]), &mut out),
            // For a key that the user may not read, invalidate everything instead of revealing its name. The
            // client may have cached the key before it switched users.
            Notice::Key(_) | Notice::Everything => write(connection, None, &mut out),
        }
    }
    for prefix in prefixes {
        let keys: Vec<&Bytes> =
            batched.range::<&Bytes, _>(prefix..).copied().take_while(|key| key.starts_with(prefix)).collect();
        if !keys.is_empty() {
            write(connection, Some(&keys), &mut out);
        }
    }
    out
}

/// Encodes the message that invalidates all of a connection's keys.
pub(crate) fn invalidate_all(connection: &Connection) -> Vec<u8> {
    messages(connection, &[Notice::Everything], &[])
}

/// Writes one invalidation message. `None` invalidates all keys.
fn write(connection: &Connection, keys: Option<&[&Bytes]>, out: &mut Vec<u8>) {
    if connection.speaks_resp3 {
        out.extend_from_slice(b">2\r\n");
        reply::text(out, b"invalidate");
    } else {
        reply::list(out, 3);
        reply::text(out, b"message");
        reply::text(out, CHANNEL.as_bytes());
    }
    match keys {
        Some(keys) => reply::strings(out, keys),
        None if connection.speaks_resp3 => out.extend_from_slice(b"_\r\n"),
        None => reply::nil(out),
    }
}

fn report_broken_redirect(connection: &mut Connection, target: ClientId) {
    if connection.speaks_resp3 {
        let mut message = b">2\r\n".to_vec();
        reply::text(&mut message, b"tracking-redir-broken");
        reply::integer(&mut message, i64::try_from(target).unwrap_or(i64::MAX));
        connection.insert(&message, false, usize::MAX);
    }
}
