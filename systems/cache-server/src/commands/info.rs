//! The introspection commands `INFO` and `COMMAND`.

use cache::command::table::Spec;
use cache::reply::{self, Counts, Sink};
use cache::store::Limit;

use super::role::Role;
use crate::engine::Engine;
use crate::pubsub::Kind;
use crate::server::Server;

/// The Redis version that we report. Some clients require at least this version for client-side caching.
pub(super) const REDIS: &str = "7.4.0";

pub(super) fn mode(server: &Server) -> &'static str {
    if server.engine.is_sharded() { "cluster" } else { "standalone" }
}

pub(super) fn commands<'a>(known: impl ExactSizeIterator<Item = Option<&'a Spec>>, out: &mut dyn Sink) {
    reply::list(out.bytes(), known.len());
    for known in known {
        let Some(known) = known else {
            out.nil();
            continue;
        };
        reply::list(out.bytes(), 10);
        reply::text(out.bytes(), known.name.as_bytes());
        reply::integer(out.bytes(), known.arity);
        out.set(known.flag_names().count());
        known.flag_names().for_each(|flag| reply::status(out.bytes(), flag));
        for key in known.positions {
            reply::integer(out.bytes(), key);
        }
        // Leave the ACL categories, tips, key specs and subcommands empty. Clients work without them.
        out.set(0);
        (0..3).for_each(|_| reply::list(out.bytes(), 0));
    }
}

/// Returns the `INFO` reply with the sections in `names`, or with all sections if `names` is empty.
pub(super) fn info(server: &Server, names: &[bytes::Bytes]) -> String {
    let databases: Vec<(usize, usize)> = match &server.engine {
        Engine::Alone(store) => store.databases().collect(),
        Engine::Cluster(cluster) if server.engine.is_sharded() => vec![(cluster.node.keys(), 0)],
        Engine::Cluster(cluster) => {
            cluster.node.store(0).into_iter().flat_map(cache::Store::databases).collect()
        }
    };
    let enabled = u8::from(server.engine.is_sharded());
    let (used, evicted) = match &server.engine {
        Engine::Alone(store) => (store.used_memory(), store.evicted()),
        Engine::Cluster(cluster) => (cluster.node.used_memory(), cluster.node.evicted()),
    };
    let Limit { bytes, policy } = server.engine.limit();
    let [tracking, tracked, pairs, prefixes] = server.tracking.counts();
    let Counts { commands, hits, misses } = server.counts;
    let in_use = (0..).zip(databases).filter(|(number, (keys, _))| *number == 0 || *keys > 0);
    let keyspace: Vec<String> = in_use
        .map(|(number, (keys, expiring))| format!("db{number}:keys={keys},expires={expiring},avg_ttl=0\r\n"))
        .collect();
    let scripts = server.scripts.as_ref().map_or(0, |scripts| scripts.count());
    let [channels, patterns, shard_channels] =
        [Kind::Channel, Kind::Pattern, Kind::Shard].map(|kind| server.subscriptions.names(kind).len());
    let sections = [
        ("Server", server_section(server, mode(server))),
        (
            "Clients",
            format!(
                "connected_clients:{}\r\nblocked_clients:{}\r\ntracking_clients:{tracking}\r\n",
                server.places.len(),
                server.waiters.len()
            ),
        ),
        (
            "Memory",
            format!(
                "used_memory:{used}\r\nmaxmemory:{bytes}\r\nmaxmemory_policy:{policy}\r\n\
                 number_of_cached_scripts:{scripts}\r\n"
            ),
        ),
        (
            "Stats",
            format!(
                "total_commands_processed:{commands}\r\nevicted_keys:{evicted}\r\nkeyspace_hits:{hits}\r\n\
                 keyspace_misses:{misses}\r\ntracking_total_keys:{tracked}\r\n\
                 tracking_total_items:{pairs}\r\ntracking_total_prefixes:{prefixes}\r\n\
                 pubsub_channels:{channels}\r\npubsub_patterns:{patterns}\r\n\
                 pubsubshard_channels:{shard_channels}\r\n"
            ),
        ),
        ("Replication", Role::from_engine(&server.engine).info()),
        ("Cluster", format!("cluster_enabled:{enabled}\r\n")),
        ("Keyspace", keyspace.concat()),
    ];
    select_sections(&sections, names)
}

impl Server {
    /// Returns the reply to `INFO` on the Sentinel port, given the fields of its Sentinel section.
    pub(crate) fn sentinel_info(&self, fields: String, names: &[bytes::Bytes]) -> String {
        select_sections(&[("Server", server_section(self, "sentinel")), ("Sentinel", fields)], names)
    }
}

fn server_section(server: &Server, mode: &str) -> String {
    let process = match &server.engine {
        Engine::Alone(_) => String::new(),
        Engine::Cluster(cluster) => {
            let node = &cluster.node;
            format!("cache_node:{}\r\ncache_incarnation:{}\r\n", node.id().0, node.incarnation())
        }
    };
    format!(
        "redis_version:{REDIS}\r\nredis_mode:{mode}\r\ncache_version:{}\r\nprocess_id:{}\r\n\
         uptime_in_seconds:{}\r\narch_bits:{}\r\n{process}",
        env!("CARGO_PKG_VERSION"),
        std::process::id(),
        server.started.elapsed().as_secs(),
        usize::BITS,
    )
}

fn select_sections(sections: &[(&str, String)], names: &[bytes::Bytes]) -> String {
    let is_asked = |section: &str| {
        let has = |name: &bytes::Bytes| {
            [section, "all", "default", "everything"]
                .iter()
                .any(|known| name.eq_ignore_ascii_case(known.as_bytes()))
        };
        names.is_empty() || names.iter().any(has)
    };
    let asked = sections.iter().filter(|(name, _)| is_asked(name));
    asked.map(|(name, fields)| format!("# {name}\r\n{fields}")).collect::<Vec<_>>().join("\r\n")
}
