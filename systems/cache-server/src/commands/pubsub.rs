//! The commands that subscribe, unsubscribe and publish, and `PUBSUB`.

use bytes::Bytes;
use cache::command::table::{self, Spec};
use cache::command::{CommandError, shown};
use cache::{Command, Millis, pattern, reply};

use super::{Done, Turn, error};
use crate::pubsub::{Kind, Publication, confirm, may_receive};

const MAX_PUBLISHED_BYTES: usize = 64 << 20;

impl Turn<'_> {
    pub(crate) fn pubsub_command(&mut self, spec: &Spec, words: &[&[u8]]) -> Done {
        let kind = Kind::from_command(spec.name, self.connection.is_sentinel);
        match spec.name {
            "pubsub" => return self.describe_subscriptions(words[1], &words[2..]),
            "unsubscribe" | "punsubscribe" | "sunsubscribe" => self.unsubscribe(spec.name, &words[1..]),
            "publish" | "spublish" => {
                self.route_shard_channels(spec, words)?;
                self.publish(kind, words[1], words[2])?;
            }
            _ => {
                self.route_shard_channels(spec, words)?;
                for name in &words[1..] {
                    self.server.subscriptions.add(self.connection.number, kind, name);
                    confirm(self.connection, &self.server.subscriptions, spec.name, Some(name));
                }
            }
        }
        Ok(())
    }

    /// Routes a sharded pub/sub command as if it read a key named like the channel. This redirects the client
    /// to the shard's primary, and keeps a deposed primary from replying.
    fn route_shard_channels(&mut self, spec: &Spec, words: &[&[u8]]) -> Done {
        if let Some(channel) = spec.keys(words).next()
            && self.server.engine.cluster().is_some()
        {
            self.unit_for(spec.keys(words), false)?;
            self.peek(table::PEEK, 0, channel)?;
        }
        Ok(())
    }

    fn publish(&mut self, kind: Kind, channel: &[u8], message: &[u8]) -> Done {
        let receivers = self.server.subscriptions.receivers(kind, channel).count();
        if receivers > 0 || self.server.engine.cluster().is_some() {
            // Limit the total size per request. Messages are buffered until the request ends, and a script
            // could publish without bound.
            let bytes =
                self.server.published_bytes + size_of::<Publication>() + channel.len() + message.len();
            if bytes > MAX_PUBLISHED_BYTES {
                // An error would stop a script between its writes, so drop the message instead. Redis loses
                // it too, because it disconnects the subscribers at their output buffer limit.
                if self.unit.is_some_and(|unit| unit.has_written) {
                    reply::integer(&mut self.connection.replies, 0);
                    return Ok(());
                }
                return Err(error(CommandError::Other(
                    "ERR one command, transaction or script can publish at most 64 MiB",
                )));
            }
            self.server.published_bytes = bytes;
            let channel = Bytes::copy_from_slice(channel);
            let message = Bytes::copy_from_slice(message);
            self.server.published.push(Publication { kind, channel, message });
            self.server.needs_dispatch = true;
        }
        reply::integer(&mut self.connection.replies, receivers.try_into().unwrap_or(i64::MAX));
        Ok(())
    }

    /// Unsubscribes the client from `names`. An empty list means all subscriptions that `command` covers,
    /// such as all patterns for `PUNSUBSCRIBE`.
    fn unsubscribe(&mut self, command: &str, names: &[&[u8]]) {
        let client = self.connection.number;
        let kind = Kind::from_command(command, self.connection.is_sentinel);
        let subscriptions = &mut self.server.subscriptions;
        let names = match names {
            [] => subscriptions.names_of(client, kind),
            _ => names.iter().copied().map(Bytes::copy_from_slice).collect(),
        };
        if names.is_empty() {
            confirm(self.connection, subscriptions, command, None);
        }
        for name in names {
            subscriptions.remove(client, kind, &name);
            confirm(self.connection, subscriptions, command, Some(&name));
        }
    }

    /// Executes `PUBSUB`.
    fn describe_subscriptions(&mut self, subcommand: &[u8], arguments: &[&[u8]]) -> Done {
        let (subscriptions, out) = (&self.server.subscriptions, &mut self.connection.replies);
        let count = |count: usize| i64::try_from(count).unwrap_or(i64::MAX);
        let name = shown(subcommand).to_ascii_lowercase();
        let kind = if name.starts_with("shard") { Kind::Shard } else { Kind::Channel };
        match (name.as_str(), arguments) {
            ("channels" | "shardchannels", [] | [_]) => {
                let matches = |channel: &&Bytes| arguments.iter().all(|glob| pattern::matches(glob, channel));
                let login = &self.connection.login;
                let is_visible =
                    |channel: &&Bytes| login.may_use_channel(channel) && may_receive(login, channel, None);
                let channels: Vec<&Bytes> =
                    subscriptions.names(kind).filter(matches).filter(is_visible).collect();
                reply::strings(out, &channels);
            }
            ("numsub" | "shardnumsub", channels) => {
                reply::list(out, 2 * channels.len());
                for channel in channels {
                    reply::text(out, channel);
                    reply::integer(out, count(subscriptions.subscribers(kind, channel).count()));
                }
            }
            ("numpat", []) => reply::integer(out, count(subscriptions.names(Kind::Pattern).len())),
            ("help", []) => table::help(b"pubsub").into_iter().for_each(|help| help.write(out)),
            ("channels" | "shardchannels" | "numpat" | "help", _) => {
                return Err(error(CommandError::Count(format!("pubsub|{name}"))));
            }
            _ => return Err(error(CommandError::Subcommand(shown(subcommand), "PUBSUB"))),
        }
        Ok(())
    }
}

/// Returns an error if a subscriber may not send this command. In RESP2, its reply would be indistinguishable
/// from a channel message. As in Redis, an unknown subcommand gets a different error.
#[cold]
pub(super) fn forbidden_for_subscriber(spec: &Spec, words: &[&[u8]]) -> Option<String> {
    if spec.name.ends_with("subscribe") || ["ping", "quit", "reset"].contains(&spec.name) {
        return None;
    }
    let owned: Vec<Bytes> = words.iter().copied().map(Bytes::copy_from_slice).collect();
    if let Err(rejected @ (CommandError::Count(_) | CommandError::Subcommand(..))) =
        Command::parse(&owned, Millis(0))
    {
        return Some(rejected.to_string());
    }
    let name = match (table::help(words[0]), words.get(1)) {
        (Some(_), Some(subcommand)) => format!("{}|{}", spec.name, shown(subcommand).to_ascii_lowercase()),
        _ => spec.name.to_owned(),
    };
    let allowed = "only (P|S)SUBSCRIBE / (P|S)UNSUBSCRIBE / PING / QUIT / RESET are allowed in this context";
    Some(format!("ERR Can't execute '{name}': {allowed}"))
}
