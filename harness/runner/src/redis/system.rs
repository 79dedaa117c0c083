//! Redis, as Debian packages it: a single node that syncs its log before it answers; or a primary with
//! replicas, and a Sentinel beside each node that replaces a lost primary.
//!
//! Replication is asynchronous. A primary that is cut off or killed has acknowledged writes that its successor
//! never got, and until it learns of the successor it answers reads with overwritten values. So the verdict on
//! a run with several nodes and faults is rightly *invalid*.
//!
//! All nodes know each other by the addresses that they announce: their own, or those of their proxies. A node
//! consists of two programs, so a shell starts them. Both programs rewrite their configuration files, and use
//! those again after a restart.

use std::collections::BTreeMap;
use std::ffi::OsString;
use std::fmt::Write as _;
use std::path::PathBuf;

use nemesis::{Kind, NodeId};
use nemesis_net::Launch;
use workload::redis::Dialect;

use crate::cluster::faketime;
use crate::error::Error;
use crate::plan::Plan;
use crate::protocol::Protocol;
use crate::system::addresses::{ClusterMap, Links};
use crate::system::interface::{System, refuses_bugs_and_lossy_disks};
use crate::system::programs::{found, needs_program};

/// The name of the program. It is Redis and Sentinel.
const PROGRAM: &str = "redis-server";

/// The name of the primary and its replicas in Sentinel.
const MAIN: &str = "main";

/// Starts both programs. Its first argument is the program.
const BOTH: &str = "\
[ -e redis.conf ] || printf %s \"$REDIS\" >redis.conf
[ -e sentinel.conf ] || printf %s \"$SENTINEL\" >sentinel.conf
\"$0\" sentinel.conf --sentinel &
exec \"$0\" redis.conf";

/// Redis 7, from `PATH` or from `--bin`.
pub struct Redis;

impl System for Redis {
    fn name(&self) -> &'static str {
        "redis"
    }

    fn description(&self) -> &'static str {
        "Redis: one node, or with --nodes 3 a primary, two replicas and Sentinels"
    }

    fn protocol(&self) -> &dyn Protocol {
        &crate::redis::Redis(Dialect::Redis)
    }

    fn faults(&self) -> &[Kind] {
        const FAULTS: [Kind; 6] =
            [Kind::Partition, Kind::Kill, Kind::Pause, Kind::Packets, Kind::Restart, Kind::Clock];
        let has_clock = faketime::is_installed();
        &FAULTS[..FAULTS.len() - usize::from(!has_clock)]
    }

    fn obstacle(&self, fault: Kind) -> Option<String> {
        faketime::obstacle(PROGRAM.as_ref()).filter(|_| fault == Kind::Clock)
    }

    fn usual_nodes(&self) -> u16 {
        1
    }

    fn links(&self) -> Links {
        Links::PerDestination
    }

    /// Replicas connect to the port for clients.
    fn one_port(&self) -> bool {
        true
    }

    /// The port of the Sentinel.
    fn has_second_port(&self, plan: &Plan) -> bool {
        plan.nodes > 1
    }

    /// Acknowledged writes must survive a kill.
    fn settings(&self) -> BTreeMap<String, String> {
        let durable = [("appendonly", "yes"), ("appendfsync", "always"), ("save", "\"\"")];
        durable.map(|(name, value)| (name.to_owned(), value.to_owned())).into()
    }

    fn check(&self, plan: &Plan) -> Result<(), Error> {
        if plan.nodes == 2 {
            let why =
                "redis needs either one node or at least three: two Sentinels cannot fail over a primary";
            return Err(Error::Plan(why.to_owned()));
        }
        refuses_bugs_and_lossy_disks(self, plan)?;
        faketime::check(plan, &found(plan, PROGRAM))?;
        needs_program(plan, PROGRAM, "redis is not installed: apt-get install redis-server")
    }

    fn program(&self, launch: &Launch) -> PathBuf {
        launch.arguments.last().map_or_else(|| PROGRAM.into(), PathBuf::from)
    }

    fn launch(&self, node: NodeId, map: &ClusterMap, plan: &Plan) -> Launch {
        let program = found(plan, PROGRAM);
        let program = if program.components().count() > 1 {
            std::path::absolute(&program).unwrap_or(program)
        } else {
            program
        };
        let data = map.nodes[&node].data();
        let mut environment = vec![("REDIS".into(), Some(redis(node, map, plan).into()))];
        let script = if map.nodes.len() > 1 {
            environment.push(("SENTINEL".into(), Some(sentinel(node, map).into())));
            BOTH
        } else {
            "[ -e redis.conf ] || printf %s \"$REDIS\" >redis.conf; exec \"$0\" redis.conf"
        };
        Launch {
            program: "/bin/sh".into(),
            arguments: ["-c".into(), script.into(), OsString::from(program)].into(),
            folder: Some(std::path::absolute(&data).unwrap_or(data)),
            environment,
            ..Launch::default()
        }
    }
}

/// The configuration file of Redis. The first node starts as the primary.
fn redis(node: NodeId, map: &ClusterMap, plan: &Plan) -> String {
    let client = map.nodes[&node].client;
    let mut out = format!("bind {}\nport {}\nprotected-mode no\n", client.ip(), client.port());
    if map.nodes.len() > 1 {
        let own = map.advertised(node);
        let _ = writeln!(out, "replica-announce-ip {}\nreplica-announce-port {}", own.ip(), own.port());
        // The default delay waits for more replicas before the first copy is sent.
        out.push_str("repl-diskless-sync-delay 0\n");
        let primary = map.advertised(first(map));
        if node != first(map) {
            let _ = writeln!(out, "replicaof {} {}", primary.ip(), primary.port());
        }
    }
    for (name, value) in plan.settings_of(node) {
        let _ = writeln!(out, "{name} {value}");
    }
    out
}

/// The configuration file of Sentinel. It replaces a primary after half a second, so that this happens within a
/// short fault.
fn sentinel(node: NodeId, map: &ClusterMap) -> String {
    let (listens, primary) = (map.nodes[&node].metrics, map.advertised(first(map)));
    let own = map.second_ports.get(&node).copied().unwrap_or(listens);
    let quorum = map.nodes.len() / 2 + 1;
    format!(
        "bind {}\nport {}\n\
         sentinel monitor {MAIN} {} {} {quorum}\n\
         sentinel down-after-milliseconds {MAIN} 500\n\
         sentinel failover-timeout {MAIN} 2000\n\
         sentinel announce-ip {}\n\
         sentinel announce-port {}\n",
        listens.ip(),
        listens.port(),
        primary.ip(),
        primary.port(),
        own.ip(),
        own.port()
    )
}

fn first(map: &ClusterMap) -> NodeId {
    *map.nodes.keys().next().expect("a cluster has a node")
}
