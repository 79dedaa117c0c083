//! The commands of the Sentinel port.
//!
//! They reveal only the addresses of nodes, which every client needs. So they require a login, but no
//! permissions.

use bytes::Bytes;
use cache::command::{CommandError, shown, table};
use cache::replication::AdmissionError;
use cache::reply;

use super::view::{self, Fields};
use crate::acl::Denied;
use crate::commands::{Turn, denied_request};
use crate::connection::Connection;
use crate::engine::Engine;
use crate::topology::host_and_port;

impl Turn<'_> {
    /// Responds to a request on the Sentinel port. Returns false if the command only concerns the connection,
    /// and should be executed as on the client port.
    pub(crate) fn sentinel_command(&mut self, words: &[&[u8]]) -> bool {
        let lowercase =
            |index: usize| shown(words.get(index).copied().unwrap_or_default()).to_ascii_lowercase();
        let command = lowercase(0);
        let subcommand = lowercase(1);
        let only_listens = self.connection.only_listens();
        let done = match (command.as_str(), subcommand.as_str()) {
            ("auth" | "hello" | "quit" | "reset", _)
            | ("client", "id" | "setname" | "getname" | "setinfo") => {
                return false;
            }
            _ if self.connection.login.is_missing() => Err(denied_request(Denied::NotLoggedIn, words)),
            ("subscribe" | "psubscribe" | "unsubscribe" | "punsubscribe", _) => table::find(words)
                .map_err(|rejected| AdmissionError::Error(rejected.to_string()))
                .and_then(|spec| self.pubsub_command(spec, words)),
            ("ping", _) if only_listens => return false,
            _ if only_listens => Err(AdmissionError::Error(format!(
                "ERR Can't execute '{command}': only (P)SUBSCRIBE / (P)UNSUBSCRIBE / PING / QUIT / RESET are allowed \
                 in this context"
            ))),
            ("sentinel", _) if words.len() > 1 => self.discover(&subcommand, &words[2..]),
            _ => self.describe_sentinel(&command, &words[1..]),
        };
        if let Err(rejection) = done {
            self.reply_with_error(&rejection);
        }
        true
    }

    /// Executes `PING`, `ROLE` or `INFO`, and rejects any other command.
    fn describe_sentinel(&mut self, command: &str, arguments: &[&[u8]]) -> Result<(), AdmissionError> {
        let Engine::Cluster(cluster) = &self.server.engine else {
            unreachable!("--sentinel requires a cluster")
        };
        let name = &self.server.sentinel.name;
        let out = &mut self.connection.replies;
        match (command, arguments) {
            ("ping", []) => reply::status(out, "PONG"),
            ("ping", [text]) => reply::text(out, text),
            ("role", []) => {
                reply::list(out, 2);
                reply::text(out, b"sentinel");
                reply::strings(out, &[name]);
            }
            ("info", _) => {
                let sections: Vec<Bytes> = arguments.iter().copied().map(Bytes::copy_from_slice).collect();
                reply::text(out, self.server.sentinel_info(view::info(cluster, name), &sections).as_bytes());
            }
            ("ping" | "role" | "sentinel", _) => return Err(wrong_count(command.to_owned())),
            _ => {
                return Err(AdmissionError::Error(format!(
                    "ERR unknown command '{command}' on the Sentinel port; send it to the client port"
                )));
            }
        }
        Ok(())
    }

    /// Executes a subcommand of `SENTINEL`.
    fn discover(&mut self, subcommand: &str, arguments: &[&[u8]]) -> Result<(), AdmissionError> {
        let Engine::Cluster(cluster) = &self.server.engine else {
            unreachable!("--sentinel requires a cluster")
        };
        let name = &self.server.sentinel.name;
        let connection = &mut *self.connection;
        let unknown = || AdmissionError::Error("ERR No such master with that name".to_owned());
        match (subcommand, arguments) {
            ("get-master-addr-by-name", [asked]) => match view::primary(cluster) {
                Some(primary) if *asked == name.as_bytes() && view::is_primary_up(cluster) => {
                    let (host, port) = host_and_port(cluster.node.map(), primary);
                    reply::strings(&mut connection.replies, &[host, port.to_string()]);
                }
                // This reply can't mark a primary as down, so send null, which makes the client try the next
                // Sentinel.
                _ => connection.write_null_array(),
            },
            ("masters", []) => write_list(connection, view::master(cluster, name).as_slice()),
            ("master" | "replicas" | "slaves" | "sentinels", [asked]) if *asked != name.as_bytes() => {
                return Err(unknown());
            }
            ("master", [_]) => write_fields(connection, &view::master(cluster, name).ok_or_else(unknown)?),
            ("replicas" | "slaves", [_]) => write_list(connection, &view::replicas(cluster)),
            ("sentinels", [_]) => write_list(connection, &view::sentinels(cluster)),
            ("get-master-addr-by-name" | "masters" | "master" | "replicas" | "slaves" | "sentinels", _) => {
                return Err(wrong_count(format!("sentinel|{subcommand}")));
            }
            _ => {
                return Err(AdmissionError::Error(format!(
                    "ERR unknown subcommand '{subcommand}'. This server supports GET-MASTER-ADDR-BY-NAME, MASTERS, \
                     MASTER, REPLICAS and SENTINELS."
                )));
            }
        }
        Ok(())
    }
}

fn wrong_count(command: String) -> AdmissionError {
    AdmissionError::Error(CommandError::Count(command).to_string())
}

fn write_list(connection: &mut Connection, nodes: &[Fields]) {
    reply::list(&mut connection.replies, nodes.len());
    for fields in nodes {
        write_fields(connection, fields);
    }
}

fn write_fields(connection: &mut Connection, fields: &Fields) {
    connection.sink(|out| out.map(fields.len()));
    for (name, value) in fields {
        reply::text(&mut connection.replies, name.as_bytes());
        reply::text(&mut connection.replies, value.as_bytes());
    }
}
