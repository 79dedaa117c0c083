//! The commands with which clients choose what they are told about changed keys: `CLIENT TRACKING` and its relatives, and
//! `SUBSCRIBE` to the only channel that exists, for clients that do not speak RESP3.

use std::collections::BTreeMap;

use bytes::Bytes;
use cache::command::table::{self, Spec};
use cache::command::{Client, Mode, Refused, TrackingOptions, shown};
use cache::reply::{self, Sink};
use cache::tracking::{ClientId, Tracking};
use cache::{Command, Millis};

use crate::connection::Connection;
use crate::invalidation::CHANNEL;

/// Answers a subcommand of `CLIENT` about tracking. All others are ignored.
pub(crate) fn answer(
    connection: &mut Connection,
    asked: Client,
    tracking: &mut Tracking,
    places: &BTreeMap<ClientId, usize>,
) {
    let number = connection.number;
    let done = match asked {
        Client::Tracking(options) => set(number, options, tracking, places),
        Client::Caching(is_cached) => tracking.except(number, is_cached),
        Client::GetRedirect => {
            return reply::integer(&mut connection.replies, redirect(tracking, number));
        }
        Client::TrackingInfo => return connection.sink(|out| info(tracking, number, out)),
        _ => return,
    };
    match done {
        Ok(()) => reply::status(&mut connection.replies, "OK"),
        Err(why) => reply::error(&mut connection.replies, &why),
    }
}

fn set(
    number: ClientId,
    options: TrackingOptions,
    tracking: &mut Tracking,
    places: &BTreeMap<ClientId, usize>,
) -> Result<(), String> {
    if options.redirect.is_some_and(|client| !places.contains_key(&client)) {
        return Err("ERR The client ID you want redirect to does not exist".to_owned());
    }
    tracking.set(number, options)
}

/// The connection that gets the invalidations: 0 is the client's own, and -1 means that it tracks no keys.
fn redirect(tracking: &Tracking, number: ClientId) -> i64 {
    let client = tracking.client(number);
    client.map_or(-1, |client| i64::try_from(client.redirect.unwrap_or(0)).unwrap_or(i64::MAX))
}

fn info(tracking: &Tracking, number: ClientId, out: &mut dyn Sink) {
    let mut flags = Vec::new();
    let mut prefixes = &[][..];
    match tracking.client(number) {
        Some(client) => {
            flags.push("on");
            for mode in &client.modes {
                flags.push(mode.name());
                match mode {
                    Mode::OptIn if client.is_excepted => flags.push("caching-yes"),
                    Mode::OptOut if client.is_excepted => flags.push("caching-no"),
                    _ => {}
                }
            }
            if client.is_broken {
                flags.push("broken_redirect");
            }
            prefixes = &client.prefixes;
        }
        None => flags.push("off"),
    }
    out.map(3);
    reply::text(out.bytes(), b"flags");
    out.set(flags.len());
    for flag in flags {
        reply::text(out.bytes(), flag.as_bytes());
    }
    reply::text(out.bytes(), b"redirect");
    reply::integer(out.bytes(), redirect(tracking, number));
    reply::text(out.bytes(), b"prefixes");
    reply::list(out.bytes(), prefixes.len());
    for prefix in prefixes {
        reply::text(out.bytes(), prefix);
    }
}

/// Answers `SUBSCRIBE` and `UNSUBSCRIBE`.
pub(crate) fn subscribe(connection: &mut Connection, is_on: bool, channels: &[Bytes]) {
    if let Some(other) = channels.iter().find(|channel| *channel != CHANNEL) {
        let why = format!("ERR there is no channel '{}': only {CHANNEL}", String::from_utf8_lossy(other));
        return reply::error(&mut connection.replies, &why);
    }
    let was_on = std::mem::replace(&mut connection.is_subscribed, is_on);
    let name = if is_on { "subscribe" } else { "unsubscribe" };
    for _ in 0..channels.len().max(1) {
        let is_push = connection.speaks_resp3;
        let out = &mut connection.replies;
        if is_push {
            out.extend_from_slice(b">3\r\n");
        } else {
            reply::list(out, 3);
        }
        reply::text(out, name.as_bytes());
        if channels.is_empty() && !was_on {
            connection.sink(|out| out.nil());
        } else {
            reply::text(&mut connection.replies, CHANNEL.as_bytes());
        }
        reply::integer(&mut connection.replies, is_on.into());
    }
}

/// Why a client that has subscribed may not send this command, if it may not: in RESP2, the messages of the channel could not
/// be told from its reply. As in Redis, a command that does not exist gets another error.
pub(crate) fn forbidden(connection: &Connection, spec: &Spec, words: &[&[u8]]) -> Option<String> {
    if !connection.only_listens()
        || ["subscribe", "unsubscribe", "ping", "quit", "reset"].contains(&spec.name)
    {
        return None;
    }
    let owned: Vec<Bytes> = words.iter().copied().map(Bytes::copy_from_slice).collect();
    if let Err(refused @ (Refused::Count(_) | Refused::Subcommand(..))) = Command::parse(&owned, Millis(0)) {
        return Some(refused.to_string());
    }
    let name = match (table::help(words[0]), words.get(1)) {
        (Some(_), Some(subcommand)) => format!("{}|{}", spec.name, shown(subcommand).to_ascii_lowercase()),
        _ => spec.name.to_owned(),
    };
    let allowed = "only (P|S)SUBSCRIBE / (P|S)UNSUBSCRIBE / PING / QUIT / RESET are allowed in this context";
    Some(format!("ERR Can't execute '{name}': {allowed}"))
}
