//! etcd itself, as Debian packages it.
//!
//! Clients and probes are those of `raft-node`, which speaks the same protocol. Three things differ.
//!
//! * *One address per member.* etcd derives member ids from `--initial-cluster`, so all members must get the
//!   same list: a member is known to all by the address of its proxy, and listens elsewhere. Links are told
//!   apart by the process that opened the connection ([`nemesis_net::proxy::origin`]), so the link a→b consists
//!   of the connections that a opened to b. Messages need not go that way: the member that opens a stream in
//!   etcd *receives* on it. A cut of both directions is a partition. After a cut of one direction, members also
//!   send over other connections, so it has less effect.
//! * *Its timers are long* for a fault of five seconds: an election takes a second or two. So they are set to
//!   those of `raft-node`, and `run.json` records that.
//! * *It has no bugs to switch on*, only its real ones. Version 3.4.23 can return a stale read after a pause (etcd issue
//!   20418), rarely. The verdict on such a run is rightly *invalid*.

use std::collections::BTreeMap;
use std::env;
use std::ffi::OsString;
use std::net::SocketAddr;

use nemesis::{Kind, NodeId};
use nemesis_net::Launch;

use crate::error::Error;
use crate::plan::Plan;
use crate::protocol::Protocol;
use crate::system::addresses::{ClusterMap, Links, url};
use crate::system::interface::{System, refuses_bugs_and_lossy_disks};
use crate::system::programs::{found, needs_program};

/// The name of the program.
const PROGRAM: &str = "etcd";

/// etcd 3.4 or later, from `PATH` or from `--bin`.
pub struct Etcd;

impl System for Etcd {
    fn name(&self) -> &'static str {
        "etcd"
    }

    fn description(&self) -> &'static str {
        "etcd: three members"
    }

    fn protocol(&self) -> &dyn Protocol {
        &crate::etcd::Etcd
    }

    fn faults(&self) -> &[Kind] {
        &[Kind::Partition, Kind::Kill, Kind::Pause, Kind::Packets, Kind::Restart, Kind::Membership]
    }

    fn obstacle(&self, fault: Kind) -> Option<String> {
        let why = "etcd is written in Go, so it reads the time without libc, and its clock cannot be changed";
        (fault == Kind::Clock).then(|| why.to_owned())
    }

    fn links(&self) -> Links {
        Links::PerDestination
    }

    /// etcd requires an election timeout of at least five heartbeats.
    fn settings(&self) -> BTreeMap<String, String> {
        let timers = [("heartbeat-interval", "50"), ("election-timeout", "300")];
        timers.map(|(flag, millis)| (flag.to_owned(), millis.to_owned())).into()
    }

    fn check(&self, plan: &Plan) -> Result<(), Error> {
        refuses_bugs_and_lossy_disks(self, plan)?;
        needs_program(plan, PROGRAM, "etcd is not installed: apt-get install etcd-server")
    }

    fn peer_url(&self, node: NodeId, map: &ClusterMap) -> String {
        url(map.advertised(node))
    }

    fn launch(&self, node: NodeId, map: &ClusterMap, plan: &Plan) -> Launch {
        let url = |address: SocketAddr| OsString::from(url(address));
        let members: Vec<String> =
            map.nodes.keys().map(|member| format!("{member}={}", self.peer_url(*member, map))).collect();
        let endpoints = &map.nodes[&node];
        let mut flags: Vec<(String, OsString)> = vec![
            ("name".into(), node.to_string().into()),
            ("initial-cluster".into(), members.join(",").into()),
            ("initial-cluster-token".into(), map.token.clone().into()),
            ("initial-advertise-peer-urls".into(), self.peer_url(node, map).into()),
            ("listen-peer-urls".into(), url(endpoints.peer)),
            ("listen-client-urls".into(), url(endpoints.client)),
            ("advertise-client-urls".into(), url(endpoints.client)),
            ("listen-metrics-urls".into(), url(endpoints.metrics)),
            ("data-dir".into(), endpoints.data().into()),
            ("logger".into(), "zap".into()),
        ];
        flags.extend(plan.settings_of(node).into_iter().map(|(key, value)| (key.to_owned(), value.into())));
        let arguments = flags.into_iter().flat_map(|(flag, value)| [format!("--{flag}").into(), value]);
        let program = found(plan, PROGRAM);
        let environment = removed(env::vars_os().map(|(name, _)| name));
        Launch { program, arguments: arguments.collect(), environment, ..Launch::default() }
    }
}

/// The environment variables that etcd must not get.
///
/// etcd reads each flag from a variable too, and the environment of the harness must not change what is tested.
/// `ETCD_UNSUPPORTED_ARCH` stays: etcd does not start without it on some machines.
fn removed(environment: impl Iterator<Item = OsString>) -> Vec<(OsString, Option<OsString>)> {
    let is_etcds = |name: &OsString| name.as_encoded_bytes().starts_with(b"ETCD_");
    let names = environment.filter(is_etcds).filter(|name| name != "ETCD_UNSUPPORTED_ARCH");
    names.map(|name| (name, None)).collect()
}

#[cfg(test)]
mod tests {
    use std::path::PathBuf;

    use nemesis::Link;
    use nemesis::ids::cluster;

    use super::*;
    use crate::plan::Disk;
    use crate::system::Endpoints;

    fn map(nodes: u16) -> ClusterMap {
        let address = |port: u16| SocketAddr::from(([127, 0, 0, 1], port));
        let endpoints = |node: NodeId| Endpoints {
            client: address(1000 + node.0),
            peer: address(2000 + node.0),
            metrics: address(3000 + node.0),
            folder: PathBuf::from(format!("run/{node}")),
        };
        let links = [(1, 2), (2, 1)].map(|(from, to)| Link::new(NodeId(from), NodeId(to)));
        let dial = links.into_iter().zip([address(4002), address(4001)]).filter(|_| nodes > 1);
        ClusterMap {
            token: "t".to_owned(),
            nodes: cluster(nodes).into_iter().map(|node| (node, endpoints(node))).collect(),
            dial: dial.collect(),
            second_ports: BTreeMap::new(),
        }
    }

    fn said(map: &ClusterMap) -> String {
        let plan = Plan { bin: Some("/opt/etcd".into()), settings: Etcd.settings(), ..Plan::default() };
        let arguments = Etcd.launch(NodeId(1), map, &plan).arguments;
        arguments.iter().map(|argument| argument.to_string_lossy()).collect::<Vec<_>>().join(" ")
    }

    #[test]
    fn member_is_known_by_its_proxy_and_listens_elsewhere() {
        assert_eq!(
            said(&map(2)),
            "--name n1 --initial-cluster n1=http://127.0.0.1:4001,n2=http://127.0.0.1:4002 \
             --initial-cluster-token t --initial-advertise-peer-urls http://127.0.0.1:4001 \
             --listen-peer-urls http://127.0.0.1:2001 --listen-client-urls http://127.0.0.1:1001 \
             --advertise-client-urls http://127.0.0.1:1001 --listen-metrics-urls http://127.0.0.1:3001 \
             --data-dir run/n1/data --logger zap --election-timeout 300 --heartbeat-interval 50"
        );
        assert!(said(&map(1)).contains("--initial-cluster n1=http://127.0.0.1:2001 "), "{}", said(&map(1)));
    }

    #[test]
    fn bugs_and_lossy_disks_are_refused_as_wrong_input() {
        let plan = Plan { bugs: vec!["skip-read-quorum".to_owned()], ..Plan::default() };
        let error = Etcd.check(&plan).unwrap_err();
        assert_eq!(error.to_string(), "`skip-read-quorum` cannot be enabled: etcd has no bugs for `--bug`");
        assert_eq!(error.exit_code(), 254);
        let error = Etcd.check(&Plan { disk: Disk::Lossy, ..Plan::default() }).unwrap_err();
        assert_eq!(error.exit_code(), 254);
        assert!(error.to_string().contains("etcd has no lossy disk"), "{error}");
    }

    #[test]
    fn environment_does_not_change_the_settings_of_etcd() {
        let names = ["PATH", "ETCD_QUOTA_BACKEND_BYTES", "MY_ETCD_NAME", "ETCD_UNSUPPORTED_ARCH"];
        let removed = removed(names.into_iter().map(OsString::from));
        assert_eq!(removed, [("ETCD_QUOTA_BACKEND_BYTES".into(), None)]);
    }
}
