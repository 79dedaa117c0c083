//! Completes an op that began with `WATCH`. Reads the watched keys with `MGET`, then sends `MULTI`, the
//! workload's commands and `EXEC`.
//!
//! Any failure before `EXEC` is sent is definite. The connection is reused only after a reply to `EXEC`,
//! because otherwise `WATCH` or `MULTI` may still be active.

use std::net::SocketAddr;
use std::time::Duration;

use bytes::Bytes;
use tokio::time::{Instant, timeout_at};
use workload::redis::{RedisResponse, Reply, is_definite};
use workload::store::OVERTAKEN;

use super::{Client, Connection, Moved, late, redirected};
use crate::cluster::interface::pending_op::PendingOp;
use crate::cluster::interface::protocol::ClientError;

impl Client {
    /// Runs the transaction on a connection that is already watching `keys`.
    pub(super) async fn transact(
        &mut self,
        address: SocketAddr,
        mut connection: Connection,
        keys: &[Bytes],
        deadline: Instant,
        pending: &mut PendingOp,
    ) -> Result<Option<Moved>, ClientError> {
        let limit = pending.timeout;
        let watched = match connection.reply(&[&["MGET".into()], keys].concat(), deadline, limit).await {
            Ok(watched) => watched,
            Err(why) => return Ok(not_executed(why, pending)),
        };
        let mut queued = vec![vec!["MULTI".into()]];
        let commands = pending.typed.redis().transaction(&watched)?;
        queued.extend(commands.into_iter().map(|command| self.on_own_keys(command).words));
        for words in queued {
            if let Err(why) = connection.reply(&words, deadline, limit).await {
                return Ok(not_executed(why, pending));
            }
        }
        match connection.reply(&["EXEC".into()], deadline, limit).await {
            Ok(reply) => {
                self.connections.insert(address, connection);
                match reply {
                    Reply::Nil => pending.conflicted(OVERTAKEN.to_owned()),
                    reply => pending.typed.redis().replied(reply)?,
                }
            }
            Err(why) if is_definite(&why) || why.starts_with("EXECABORT ") => {
                return Ok(not_executed(why, pending));
            }
            Err(why) => pending.unknown(why),
        }
        Ok(None)
    }
}

/// Handles an error that means the transaction wasn't executed. Returns the target of a `MOVED` redirect, and
/// records any other error as `fail`.
fn not_executed(why: String, pending: &mut PendingOp) -> Option<Moved> {
    let moved = redirected(&why);
    if moved.is_none() {
        pending.failed(why);
    }
    moved
}

impl Connection {
    /// Sends a command and returns its reply. Server errors, I/O errors and timeouts become messages.
    async fn reply(&mut self, words: &[Bytes], deadline: Instant, limit: Duration) -> Result<Reply, String> {
        match timeout_at(deadline, self.call(words)).await {
            Ok(Ok(RedisResponse::Reply(reply))) => Ok(reply),
            Ok(Ok(RedisResponse::Error(said))) => Err(said),
            Ok(Err(error)) => Err(error.to_string()),
            Err(_elapsed) => Err(late(limit)),
        }
    }
}
