//! Sends probe and cleanup commands to an external Redis. They aren't recorded in the history.

use std::net::SocketAddr;

use bytes::Bytes;
use tokio::time::timeout;
use workload::redis::{RedisResponse, Reply};

use crate::clients::redis::probe::{Fields, text};
use crate::clients::redis::{Connection, late, resp};
use crate::connection::Login;

/// A connection for probes and cleanup. Its errors are messages for the user.
pub(super) struct Session<'a> {
    connection: Connection,
    login: &'a Login,
}

impl<'a> Session<'a> {
    pub(super) async fn open(address: SocketAddr, login: &'a Login) -> Result<Session<'a>, String> {
        Ok(Session { connection: in_time(login, Connection::open_as(address, login)).await?, login })
    }

    pub(super) async fn call(&mut self, words: &[Bytes]) -> Result<Reply, String> {
        reply_of(in_time(self.login, self.connection.call(words)).await?)
    }

    pub(super) async fn info(&mut self) -> Result<Fields, String> {
        Ok(Fields::of_lines(&text(&self.call(&["INFO".into()]).await?).unwrap_or_default()))
    }

    /// Deletes keys with one pipelined `DEL` each, because they may be in different hash slots.
    pub(super) async fn delete(&mut self, keys: &[Bytes]) -> Result<(), String> {
        let Connection { stream, read } = &mut self.connection;
        for key in keys {
            in_time(self.login, resp::send(stream, &["DEL".into(), key.clone()])).await?;
        }
        for _ in keys {
            reply_of(in_time(self.login, resp::receive(stream, read)).await?)?;
        }
        Ok(())
    }
}

async fn in_time<T>(login: &Login, work: impl Future<Output = std::io::Result<T>>) -> Result<T, String> {
    let limit = login.transport.probe_timeout();
    timeout(limit, work).await.map_err(|_| late(limit))?.map_err(|error| error.to_string())
}

fn reply_of(response: RedisResponse) -> Result<Reply, String> {
    match response {
        RedisResponse::Reply(reply) => Ok(reply),
        RedisResponse::Error(why) => Err(why),
    }
}
