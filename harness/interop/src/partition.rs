//! A cluster whose leader can be cut off from the other nodes, while clients still reach all of them.

use std::collections::BTreeSet;
use std::io::{Read as _, Write as _};
use std::net::TcpStream;
use std::thread;
use std::time::{Duration, Instant};

use nemesis::{Link, NodeId, Sever};
use nemesis_net::Port;
use nemesis_net::proxy::Network;
use tokio::runtime::Runtime;

use crate::{Cluster, START_TIMEOUT, ours, port_flag, reserve, url};

/// Three nodes of `event-store`, with a proxy on each link between them.
pub struct Divisible {
    cluster: Cluster,
    metrics: Vec<Port>,
    network: Network,
    /// Runs the proxies.
    _runtime: Runtime,
}

impl Divisible {
    /// Starts the cluster.
    ///
    /// # Panics
    /// If `event-store` is not built, or does not accept connections.
    #[must_use]
    pub fn event_store() -> Divisible {
        let ports = reserve(3);
        let metrics: Vec<Port> = reserve(3).into_iter().map(|(port, _)| port).collect();
        let links = || {
            let numbers = || 1..=3u16;
            let links = numbers().flat_map(move |from| numbers().map(move |to| (from, to)));
            links.filter(|(from, to)| from != to).map(|(from, to)| Link::new(NodeId(from), NodeId(to)))
        };
        let runtime = Runtime::new().expect("threads can be started");
        let ends = links().map(|link| (link, ports[usize::from(link.to.0) - 1].1.address()));
        let network = runtime.block_on(Network::open(ends)).expect("the machine has free ports");
        let cluster =
            Cluster::start_on(&ours("EVENT_STORE", "event-store"), ports, |number, client, peer| {
                let from_here = links().filter(|link| usize::from(link.from.0) == number);
                let dial = from_here.map(|link| {
                    let local_addr = network.local_addr(link).expect("each link has a proxy");
                    ("peer-dial", format!("{}=http://{local_addr}", link.to))
                });
                let metrics = ("listen-metrics-urls", url(&metrics[number - 1]));
                port_flag(client, peer).into_iter().chain([metrics]).chain(dial).collect()
            });
        Divisible { cluster, metrics, network, _runtime: runtime }
    }

    /// Waits for a leader, and returns its index.
    fn leader(&self) -> usize {
        let deadline = Instant::now() + START_TIMEOUT;
        loop {
            let leads = |port: &Port| {
                let mut page = String::new();
                let mut stream = TcpStream::connect(port.address()).ok()?;
                stream.write_all(b"GET /metrics HTTP/1.1\r\nhost: n\r\nconnection: close\r\n\r\n").ok()?;
                stream.read_to_string(&mut page).ok()?;
                page.lines().any(|line| line == "raft_is_leader 1").then_some(())
            };
            if let Some(leader) = self.metrics.iter().position(|port| leads(port).is_some()) {
                return leader;
            }
            assert!(Instant::now() < deadline, "the cluster has no leader");
            thread::sleep(Duration::from_millis(20));
        }
    }

    /// The client addresses of all nodes, starting with the leader's.
    #[must_use]
    pub fn endpoints(&self) -> String {
        let mut all: Vec<&crate::Node> = self.cluster.nodes.iter().collect();
        all.rotate_left(self.leader());
        let all: Vec<String> = all.iter().map(|node| node.client.address().to_string()).collect();
        all.join(",")
    }

    /// Cuts the leader off from the other nodes.
    ///
    /// # Panics
    /// If there is no leader.
    pub fn cut_off_leader(&self) {
        let leader = self.leader();
        let cut = NodeId(u16::try_from(leader + 1).expect("there are three nodes"));
        let others = (1..=3).map(NodeId).filter(|other| *other != cut);
        let links: BTreeSet<Link> =
            others.flat_map(|other| [Link::new(cut, other), Link::new(other, cut)]).collect();
        self.network.partition(&links, Sever::Hold).expect("all links have proxies");
    }
}
