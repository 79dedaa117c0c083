//! `CLUSTER` and `CACHE`: commands about the cluster.

use cache::command::Request;
use cache::map::Proposal;
use cache::replication::AdmissionError;
use cache::{Command, reply};

use super::{Done, Turn, error};
use crate::cluster::Cluster;
use crate::connection::Blocked;
use crate::engine::Engine;
use crate::preview;
use crate::topology::{locate, topology};

const NO_CLUSTER: &str = "ERR This instance has cluster support disabled";

impl Turn<'_> {
    pub(super) fn cluster_command(&mut self, command: Command) -> Done {
        let cluster = require_cluster(&mut self.server.engine)?;
        let requester = (self.place, self.connection.number);
        let connection = &mut *self.connection;
        // The Raft thread responds to these requests, so the connection blocks until then.
        let wait = |is_asked: bool| {
            if is_asked { Ok(Some(Blocked::Status)) } else { Err(error("CLUSTERDOWN too many requests")) }
        };
        match command {
            Command::Cluster(_) if cluster.is_starting() => return Err(AdmissionError::Later),
            // Respond like a standalone Redis, because some clients use `CLUSTER` to detect whether the
            // server is sharded.
            Command::Cluster(_) if cluster.node.map().is_unsharded() => return Err(error(NO_CLUSTER)),
            Command::Cluster(asked) => connection.sink(|out| topology(&asked, cluster, out)),
            Command::Preview(asked) => reply::text(
                &mut connection.replies,
                preview::describe(cluster.node.map(), &asked).map_err(error)?.as_bytes(),
            ),
            Command::Digest => digest(cluster, &mut connection.replies),
            Command::Request(Request::TakeOver) => {
                cluster.take_over();
                reply::status(&mut connection.replies, "OK");
            }
            Command::Request(Request::PauseMoves(is_paused)) => {
                connection.blocked = wait(cluster.ask_for(requester, Proposal::Pause(is_paused)))?;
            }
            Command::Request(Request::Forget(id)) => {
                connection.blocked = wait(cluster.ask_to_forget(requester, &id))?;
            }
            Command::Status => connection.blocked = wait(cluster.ask_status(requester))?,
            _ => return Err(error(cache::command::CommandError::Syntax)),
        }
        Ok(())
    }

    /// Executes `CACHE LOCATE`.
    pub(super) fn locate(&mut self, key: &[u8]) -> Done {
        let cluster = require_cluster(&mut self.server.engine)?;
        if cluster.is_starting() {
            return Err(AdmissionError::Later);
        }
        self.connection.sink(|out| locate(key, cluster, out));
        Ok(())
    }

    /// Executes `CACHE STATUS LOCAL`.
    pub(super) fn local_status(&mut self) -> Done {
        let cluster = require_cluster(&mut self.server.engine)?;
        reply::text(&mut self.connection.replies, cluster.local_status().as_bytes());
        Ok(())
    }
}

fn require_cluster(engine: &mut Engine) -> Result<&mut Cluster, AdmissionError> {
    engine.cluster().ok_or_else(|| error(NO_CLUSTER))
}

/// Writes the last sequence number and the content digest of each shard for which this node is in sync.
/// Copies that are still being transferred are skipped, because they lag until the move finishes.
fn digest(cluster: &Cluster, out: &mut Vec<u8>) {
    let shards = 0..cluster.node.map().shards.len();
    let held: Vec<String> = shards
        .filter_map(|shard| {
            let is_member = cluster.node.map().shards[shard].members.contains(&cluster.node.id());
            let (seq, digest) = cluster.node.digest(shard).filter(|_| is_member)?;
            Some(format!("{shard} {seq} {digest:016x}"))
        })
        .collect();
    reply::strings(out, &held);
}
