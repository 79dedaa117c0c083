//! `ROLE` and `INFO replication`: this cache's replication, in the terms of Redis.
//!
//! Redis replicates whole nodes, and this cache replicates shards. Every node is therefore a master, and its
//! replicas are the nodes that hold an in-sync copy of at least one shard that it serves. Offsets count
//! batches, not bytes.
//!
//! In an unsharded cluster, only the primary is a master. Sentinel clients check this after they connect.

use std::fmt::Write as _;

use cache::reply;

use crate::engine::Engine;
use crate::sentinel::is_primary_up;
use crate::topology::host_and_port;

/// The replication state of this node.
#[derive(Default)]
pub(super) struct Role {
    /// The number of the last replication batch that this node has sent, or has received from `primary`.
    offset: u64,
    replicas: Vec<Replica>,
    /// The primary of an unsharded cluster, unless that is this node.
    primary: Option<Primary>,
}

struct Primary {
    host: String,
    port: i64,
    is_up: bool,
}

struct Replica {
    host: String,
    port: i64,
    /// The number of the last replication batch that the replica has acknowledged.
    offset: u64,
}

impl Role {
    pub(super) fn from_engine(engine: &Engine) -> Role {
        let mut role = Role::default();
        let Engine::Cluster(cluster) = engine else { return role };
        let map = cluster.node.map();
        if !engine.is_sharded() && !cluster.node.leads(0) {
            let primary = map.shards[0].primary;
            let (host, port) = primary.map_or_else(|| ("?".to_owned(), 0), |node| host_and_port(map, node));
            let received =
                primary.and_then(|node| Some(cluster.node.taken_from(node, map.incarnation(node)?)));
            role.offset = received.unwrap_or(0);
            role.primary = Some(Primary { host, port, is_up: is_primary_up(cluster) });
            return role;
        }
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
        let mut text = match &self.primary {
            Some(Primary { host, port, is_up }) => format!(
                "role:slave\r\nmaster_host:{host}\r\nmaster_port:{port}\r\nmaster_link_status:{}\r\n\
                 slave_repl_offset:{}\r\n",
                if *is_up { "up" } else { "down" },
                self.offset
            ),
            None => "role:master\r\n".to_owned(),
        };
        let _ = write!(text, "connected_slaves:{}\r\n", self.replicas.len());
        for (number, Replica { host, port, offset }) in self.replicas.iter().enumerate() {
            // Always report `lag=0`. The field is in whole seconds, and a replica that lags by 0.4 s is no
            // longer listed.
            let _ =
                write!(text, "slave{number}:ip={host},port={port},state=online,offset={offset},lag=0\r\n");
        }
        let _ = write!(text, "master_repl_offset:{}\r\n", self.offset);
        text
    }

    /// Writes the reply to `ROLE`.
    pub(super) fn write(&self, out: &mut Vec<u8>) {
        if let Some(Primary { host, port, is_up }) = &self.primary {
            reply::list(out, 5);
            reply::text(out, b"slave");
            reply::text(out, host.as_bytes());
            reply::integer(out, *port);
            reply::text(out, if *is_up { "connected" } else { "connect" }.as_bytes());
            reply::integer(out, self.offset.cast_signed());
            return;
        }
        reply::list(out, 3);
        reply::text(out, b"master");
        reply::integer(out, self.offset.cast_signed());
        reply::list(out, self.replicas.len());
        for Replica { host, port, offset } in &self.replicas {
            reply::strings(out, &[host.clone(), port.to_string(), offset.to_string()]);
        }
    }
}
