//! `ROLE` and `INFO replication`: this cache's replication, in the terms of Redis.
//!
//! Redis replicates whole nodes, and this cache replicates shards. Every node is therefore a master, and its replicas
//! are the nodes that hold an in-sync copy of at least one shard that it serves. Offsets count batches, not bytes.

use std::fmt::Write as _;

use cache::reply;

use crate::engine::Engine;
use crate::topology::host_and_port;

/// The replication state of this node.
#[derive(Default)]
pub(super) struct Role {
    /// The last batch that this node has sent.
    offset: u64,
    replicas: Vec<Replica>,
}

struct Replica {
    host: String,
    port: i64,
    /// The last batch that the replica has acknowledged.
    offset: u64,
}

impl Role {
    pub(super) fn from_engine(engine: &Engine) -> Role {
        let mut role = Role::default();
        let Engine::Cluster(cluster) = engine else { return role };
        let map = cluster.node.map();
        for (peer, sent, acknowledged) in cluster.node.peers() {
            role.offset = role.offset.max(sent);
            let mut served = (0..map.shards.len()).filter(|shard| cluster.node.leads(*shard));
            if cluster.hears(peer) && served.any(|shard| map.shards[shard].members.contains(&peer)) {
                let (host, port) = host_and_port(map, peer);
                role.replicas.push(Replica { host, port, offset: acknowledged });
            }
        }
        role
    }

    /// Returns the fields of `INFO replication`.
    pub(super) fn info(&self) -> String {
        let mut text = format!("role:master\r\nconnected_slaves:{}\r\n", self.replicas.len());
        for (number, Replica { host, port, offset }) in self.replicas.iter().enumerate() {
            // The lag is in whole seconds, and a node that lags by 0.4 s is no longer listed.
            let _ =
                write!(text, "slave{number}:ip={host},port={port},state=online,offset={offset},lag=0\r\n");
        }
        let _ = write!(text, "master_repl_offset:{}\r\n", self.offset);
        text
    }

    /// Writes the reply to `ROLE`.
    pub(super) fn write(&self, out: &mut Vec<u8>) {
        reply::list(out, 3);
        reply::text(out, b"master");
        reply::integer(out, self.offset.cast_signed());
        reply::list(out, self.replicas.len());
        for Replica { host, port, offset } in &self.replicas {
            reply::texts(out, &[host.clone(), port.to_string(), offset.to_string()]);
        }
    }
}
