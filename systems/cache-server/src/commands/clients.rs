//! `CLIENT LIST`, `CLIENT INFO`, `CLIENT KILL` and `CLIENT UNBLOCK`. They report only the Redis fields that
//! apply to this server.

use std::io;
use std::net::SocketAddr;

use cache::command::{CommandError, integer, number, shown};
use cache::replication::AdmissionError;
use cache::{Millis, reply};

use super::{Done, Turn, error, is};
use crate::connection::Connection;
use crate::pubsub::Kind;

const SYNTAX: &str = "ERR syntax error";

/// A filter argument of `CLIENT KILL` or `CLIENT LIST`.
enum Filter {
    Ids(Vec<u64>),
    Address(String),
    LocalAddress(String),
    /// The `TYPE` filter. Only `normal` and `pubsub` can match, because replicas don't connect as clients.
    Kind(&'static str),
    OlderThan(u64),
    User(String),
}

impl Filter {
    fn parse(name: &[u8], value: &[u8]) -> Result<Filter, AdmissionError> {
        let number =
            |why| integer(value).and_then(|number| u64::try_from(number).ok()).ok_or_else(|| error(why));
        let text = shown(value);
        match &name.to_ascii_lowercase()[..] {
            b"id" => Ok(Filter::Ids(vec![number("ERR client-id should be greater than 0")?])),
            b"addr" => Ok(Filter::Address(text)),
            b"laddr" => Ok(Filter::LocalAddress(text)),
            b"maxage" => Ok(Filter::OlderThan(number("ERR maxage is not an integer or out of range")?)),
            b"type" => {
                let kind = ["normal", "pubsub", "master", "replica", "slave"]
                    .into_iter()
                    .find(|kind| is(value, kind));
                kind.map(Filter::Kind).ok_or_else(|| error(format_args!("ERR Unknown client type '{text}'")))
            }
            _ => Err(error(SYNTAX)),
        }
    }

    fn matches(&self, connection: &Connection, now: Millis) -> bool {
        let socket = connection.stream.socket();
        match self {
            Filter::Ids(ids) => ids.contains(&connection.number),
            Filter::Address(wanted) => address(connection.peer_addr()) == *wanted,
            Filter::LocalAddress(wanted) => address(socket.local_addr()) == *wanted,
            Filter::Kind(kind) => *kind == if connection.is_subscribed { "pubsub" } else { "normal" },
            Filter::OlderThan(age) => seconds(connection.opened, now) >= *age,
            Filter::User(name) => connection.login.name() == name,
        }
    }
}

fn address(address: io::Result<SocketAddr>) -> String {
    address.map_or_else(|_| "?:0".to_owned(), |address| address.to_string())
}

fn seconds(since: Millis, now: Millis) -> u64 {
    now.0.saturating_sub(since.0) / 1000
}

impl Turn<'_> {
    /// Returns the connections that match all filters, oldest first, each with its index in
    /// `Server::connections`.
    fn matching<'a>(&'a self, filters: &'a [Filter]) -> impl Iterator<Item = (usize, &'a Connection)> {
        // Fall back to `self.connection`, because the calling client is missing from `Server::connections`
        // while it is being served.
        let at = |place: usize| self.server.connection(place).unwrap_or(&*self.connection);
        let all = self.server.places.values().map(move |place| (*place, at(*place)));
        all.filter(|(_, connection)| filters.iter().all(|filter| filter.matches(connection, self.now)))
    }

    fn describe(&self, connection: &Connection) -> String {
        let socket = connection.stream.socket();
        let is_tracking = self.server.tracking.client(connection.number).is_some();
        let flags = [
            (connection.is_subscribed, 'P'),
            (connection.transaction.is_open(), 'x'),
            (connection.ticket().is_some(), 'b'),
            (is_tracking, 't'),
        ];
        let subscriptions = |kind| self.server.subscriptions.count_of(connection.number, kind);
        let flags: String = flags.into_iter().filter(|(is_set, _)| *is_set).map(|(_, flag)| flag).collect();
        format!(
            "id={} addr={} laddr={} name={} age={} idle={} flags={} db={} sub={} psub={} ssub={} qbuf={} omem={} cmd={} user={} resp={}\n",
            connection.number,
            address(connection.peer_addr()),
            address(socket.local_addr()),
            String::from_utf8_lossy(&connection.name),
            seconds(connection.opened, self.now),
            seconds(connection.last_command.1, self.now),
            if flags.is_empty() { "N" } else { &flags },
            connection.database,
            subscriptions(Kind::Channel),
            subscriptions(Kind::Pattern),
            subscriptions(Kind::Shard),
            connection.input.len() + connection.backlog.len(),
            connection.unsent(),
            connection.last_command.0,
            connection.login.name(),
            if connection.speaks_resp3 { 3 } else { 2 },
        )
    }

    pub(super) fn client_info(&mut self, arguments: &[&[u8]]) -> Done {
        if !arguments.is_empty() {
            return Err(error(CommandError::Count("client|info".to_owned())));
        }
        let line = self.describe(self.connection);
        reply::text(&mut self.connection.replies, line.as_bytes());
        Ok(())
    }

    pub(super) fn client_list(&mut self, arguments: &[&[u8]]) -> Done {
        let filter = match arguments {
            [] => None,
            [name, kind] if is(name, "type") => Some(Filter::parse(name, kind)?),
            [name, ids @ ..] if is(name, "id") && !ids.is_empty() => {
                let ids: Option<Vec<u64>> = ids.iter().map(|id| integer(id)?.try_into().ok()).collect();
                Some(Filter::Ids(ids.ok_or_else(|| error("ERR Invalid client ID"))?))
            }
            _ => return Err(error(SYNTAX)),
        };
        let text: String =
            self.matching(filter.as_slice()).map(|(_, client)| self.describe(client)).collect();
        reply::text(&mut self.connection.replies, text.as_bytes());
        Ok(())
    }

    pub(super) fn client_kill(&mut self, arguments: &[&[u8]]) -> Done {
        match arguments {
            [] => return Err(error(CommandError::Count("client|kill".to_owned()))),
            // Handle the legacy form `CLIENT KILL ip:port`.
            [address] if self.kill(&[Filter::Address(shown(address))], false) > 0 => {
                return self.status("OK");
            }
            [_] => return Err(error("ERR No such client")),
            _ => {}
        }
        let (pairs, []) = arguments.as_chunks() else { return Err(error(SYNTAX)) };
        let mut filters = Vec::new();
        let mut spares_itself = true;
        for [name, value] in pairs {
            if is(name, "skipme") && (is(value, "yes") || is(value, "no")) {
                spares_itself = is(value, "yes");
            } else if !is(name, "user") {
                filters.push(Filter::parse(name, value)?);
            } else if let Some(user) = self.server.acl.users().get(value) {
                filters.push(Filter::User(user.name().to_owned()));
            } else {
                return Err(error(format_args!("ERR No such user '{}'", shown(value))));
            }
        }
        let killed = self.kill(&filters, spares_itself);
        reply::integer(&mut self.connection.replies, killed.try_into().unwrap_or(i64::MAX));
        Ok(())
    }

    pub(super) fn client_unblock(&mut self, arguments: &[&[u8]]) -> Done {
        let rejection = match arguments {
            [_] => None,
            [_, reason] if is(reason, "timeout") => None,
            [_, reason] if is(reason, "error") => {
                Some(error("UNBLOCKED client unblocked via CLIENT UNBLOCK"))
            }
            [_, _] => return Err(error("ERR CLIENT UNBLOCK reason should be TIMEOUT or ERROR")),
            _ => return Err(error(CommandError::Count("client|unblock".to_owned()))),
        };
        let client = number(arguments[0]).map_err(error)?.cast_unsigned();
        let ticket =
            self.server.places.get(&client).and_then(|place| self.server.connection(*place)?.ticket());
        let is_unblocked = ticket.is_some_and(|ticket| self.server.unblock(ticket, rejection));
        reply::integer(&mut self.connection.replies, is_unblocked.into());
        Ok(())
    }

    /// Closes the connections that match all filters, and returns their number. If the caller kills its own
    /// connection, it still gets the reply.
    fn kill(&mut self, filters: &[Filter], spares_itself: bool) -> usize {
        let places = self.matching(filters).map(|(place, _)| place);
        let places: Vec<usize> = places.filter(|place| !spares_itself || *place != self.place).collect();
        for place in &places {
            if *place == self.place {
                self.connection.quit();
            } else {
                self.server.close(*place);
            }
        }
        places.len()
    }
}
