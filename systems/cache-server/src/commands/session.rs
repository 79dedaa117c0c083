//! Executes the commands that manage the connection or the server, such as `HELLO`, `SELECT` and `CLIENT`.

use std::time::Instant;

use bytes::Bytes;
use cache::Command;
use cache::command::table::{self, Spec};
use cache::command::{Client, Hello, number};
use cache::reply::{self, Counts};

use super::info::{REDIS, commands, info, mode};
use super::role::Role;
use super::{Done, Turn, error, is};
use crate::acl::Login;
use crate::connection::Connection;
use crate::replicas::Waiting;
use crate::server::Server;
use crate::tracking;

impl Turn<'_> {
    pub(super) fn session_command(&mut self, spec: &Spec, words: &[&[u8]]) -> Done {
        let has = |place: usize, name| words.get(place).is_some_and(|word| is(word, name));
        match spec.name {
            "auth" => return self.log_in(&words[1..]).and_then(|()| self.status("OK")),
            "hello" => return self.log_in_by_hello(words).and_then(|command| self.answer(command)),
            "acl" => return self.acl_command(words[1], &words[2..]),
            "select" => return self.select(words[1]),
            "role" => {
                Role::from_engine(&self.server.engine).write(&mut self.connection.replies);
                return Ok(());
            }
            "cache" if has(1, "locate") && words.len() == 3 => return self.locate(words[2]),
            "cache" if has(1, "status") && has(2, "local") && words.len() == 3 => return self.local_status(),
            "slowlog" if !has(1, "help") => return self.slowlog(words),
            "command" if has(1, "getkeys") && words.len() > 2 => return self.keys_of(&words[2..]),
            "config" if has(1, "set") => return self.config_set(&words[2..]),
            "config" if has(1, "resetstat") => {
                self.server.counts = Counts::default();
                return self.status("OK");
            }
            "client" if has(1, "list") => return self.client_list(&words[2..]),
            "client" if has(1, "info") => return self.client_info(&words[2..]),
            "client" if has(1, "kill") => return self.client_kill(&words[2..]),
            "client" if has(1, "unblock") => return self.client_unblock(&words[2..]),
            // Suppressing replies isn't supported. Disconnect, or the client would match replies to the wrong
            // commands.
            "client" if has(1, "reply") && !has(2, "on") => self.connection.quit(),
            _ => {}
        }
        let owned: Vec<Bytes> = words.iter().copied().map(Bytes::copy_from_slice).collect();
        let command = Command::parse(&owned, self.now).map_err(error)?;
        self.answer(command)
    }

    fn select(&mut self, database: &[u8]) -> Done {
        self.connection.failed_select = Some(Instant::now());
        self.connection.database =
            match (usize::try_from(number(database).map_err(error)?), &self.server.engine) {
                (Ok(database), engine) if database < engine.databases() => database,
                (_, engine) if engine.is_sharded() => {
                    return Err(error("ERR SELECT is not allowed in cluster mode"));
                }
                _ => return Err(error("ERR DB index is out of range")),
            };
        self.connection.failed_select = None;
        self.status("OK")
    }

    fn keys_of(&mut self, words: &[&[u8]]) -> Done {
        let spec = table::find(words).map_err(|_| error("ERR Invalid command specified"))?;
        let keys: Vec<&[u8]> = spec.keys(words).collect();
        if keys.is_empty() && !spec.has(table::COUNTED_KEYS) {
            return Err(error("ERR The command has no key arguments"));
        }
        reply::strings(&mut self.connection.replies, &keys);
        Ok(())
    }

    fn answer(&mut self, command: Command) -> Done {
        let (server, connection) = (&mut *self.server, &mut *self.connection);
        let out = &mut connection.replies;
        match command {
            Command::Hello(hello) => greet(connection, hello, server),
            Command::Reset => {
                connection.speaks_resp3 = false;
                connection.is_subscribed = false;
                connection.name = Bytes::new();
                connection.database = 0;
                connection.failed_select = None;
                connection.login = Login::anonymous(server.acl.users());
                server.tracking.remove(connection.number);
                server.subscriptions.remove_client(connection.number);
                self.end_transaction();
                return self.status("RESET");
            }
            Command::Client(Client::Id) => reply::integer(out, connection.number.cast_signed()),
            Command::Client(Client::SetName(name)) => {
                connection.name = name;
                reply::status(out, "OK");
            }
            Command::Client(Client::GetName) if connection.name.is_empty() => {
                connection.sink(|out| out.nil());
            }
            Command::Client(Client::GetName) => reply::text(out, &connection.name),
            Command::Client(Client::SetInfo) | Command::Nothing => reply::status(out, "OK"),
            Command::Client(asked) => tracking::answer(connection, asked, server),
            Command::Ping(text) => reply::strings(out, &["pong".into(), text.unwrap_or_default()]),
            Command::Quit => {
                reply::status(out, "OK");
                connection.quit();
            }
            Command::Info => reply::text(out, info(server, &[]).as_bytes()),
            Command::InfoAbout(sections) => reply::text(out, info(server, &sections).as_bytes()),
            Command::Config(patterns) => self.config_get(&patterns),
            Command::Command => connection.sink(|out| commands(table::TABLE.iter().map(Some), out)),
            Command::CommandCount => reply::integer(out, table::TABLE.len().try_into().unwrap_or(0)),
            Command::CommandInfo(names) => {
                connection.sink(|out| commands(names.iter().map(|name| table::named(name)), out));
            }
            Command::Help(help) => help.write(out),
            Command::WaitFor { replicas, timeout } => match server.engine.cluster() {
                Some(cluster) if cluster.is_async() => {
                    // A transaction can't block, so require zero replicas, which makes `WAIT` reply
                    // immediately.
                    let replicas = if self.unit.is_some() { 0 } else { replicas };
                    Waiting::new(replicas, timeout, cluster.now()).answer(connection, cluster);
                }
                cluster => reply::integer(
                    out,
                    cluster.map_or(0, |cluster| cluster.node.replicas().try_into().unwrap_or(0)),
                ),
            },
            other => return self.cluster_command(other),
        }
        Ok(())
    }
}

fn greet(connection: &mut Connection, hello: Hello, server: &Server) {
    if let Some(version) = hello.version {
        connection.speaks_resp3 = version == 3;
    }
    if let Some(name) = hello.name {
        connection.name = name;
    }
    let number = i64::try_from(connection.number).unwrap_or(i64::MAX);
    let version = if connection.speaks_resp3 { 3 } else { 2 };
    let mode = if connection.is_sentinel { "sentinel" } else { mode(server) };
    connection.sink(|out| {
        out.map(7);
        let out = out.bytes();
        for (name, value) in [("server", "redis"), ("version", REDIS)] {
            reply::text(out, name.as_bytes());
            reply::text(out, value.as_bytes());
        }
        for (name, value) in [("proto", version), ("id", number)] {
            reply::text(out, name.as_bytes());
            reply::integer(out, value);
        }
        for (name, value) in [("mode", mode), ("role", "master")] {
            reply::text(out, name.as_bytes());
            reply::text(out, value.as_bytes());
        }
        reply::text(out, b"modules");
        reply::list(out, 0);
    });
}
