//! A network of hosts, and the faults of its links.

use std::collections::{BTreeMap, BTreeSet};
use std::fs::{self, File};
use std::io::{self, Read as _, Seek as _};
use std::mem;
use std::net::{Ipv4Addr, SocketAddr};
use std::os::fd::OwnedFd;
use std::os::unix::net::UnixStream;
use std::path::Path;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use nemesis::{Link, LinkConditions, LinkCounts, LinkTraffic, NodeId, Nodes, RequestTraps, Sever};
use nix::mount::{MntFlags, umount2};

use crate::addresses::{Names, address};
use crate::capture::Capture;
use crate::forward::Forwarder;
use crate::holder::HeldHost;
use crate::host::{HOSTS, bind};
use crate::namespaces::{ETH0, Namespace, has_entered};
use crate::requests::{Excerpt, Follower, Release};
use crate::switch::Switch;
use crate::wire::Disturbed;
use crate::{addresses, cannot, netlink};

/// The settings of a network.
#[derive(Debug, Default)]
pub struct NetworkSettings {
    /// The delay between nodes in each direction, without any fault.
    pub delay: Duration,
    /// The random seed for link faults such as packet loss and jitter.
    pub seed: u64,
    /// The pcapng file to record all frames in.
    pub capture: Option<File>,
}

/// A network with one host per node. This process is the host of the [clients](NodeId::CLIENTS).
pub struct Network {
    forwarder: Forwarder,
    hosts: BTreeMap<NodeId, Namespace>,
    holders: BTreeMap<NodeId, Holder>,
    _own_host: OwnHost,
}

/// A handle to the helper container that owns a host's network namespace. Dropping it makes that container
/// exit.
struct Holder {
    socket_tables: Vec<File>,
    _connection: UnixStream,
}

impl Network {
    /// Opens a network for these nodes, and writes the file `hosts` to `directory`. The process must have
    /// [entered](crate::enter) its namespaces, and have no other network.
    pub fn open(nodes: &Nodes, directory: &Path, settings: NetworkSettings) -> io::Result<Network> {
        if let Some(node) = nodes.iter().find(|node| !(1..addresses::CLIENTS.into()).contains(&node.0)) {
            return Err(io::Error::other(format!("there is no address for {node}")));
        }
        let ids: Vec<NodeId> = nodes.iter().copied().chain([NodeId::CLIENTS]).collect();
        let names: Vec<_> = ids.iter().map(|host| (address(*host), host.to_string())).collect();
        let own_host = OwnHost::claim(&names, &directory.join("hosts"))?;
        let mut hosts = BTreeMap::from([(NodeId::CLIENTS, Namespace::current()?)]);
        for node in nodes {
            hosts.insert(*node, Namespace::new()?);
        }
        // Put the switch's ports in their own namespace. In a host's namespace, the kernel would accept that
        // host's frames from any port, bypassing the switch.
        let ports = Namespace::new()?;
        let sockets = ports.within(|| {
            hosts.iter().map(|(id, host)| Ok((*id, host.connect(*id, address(*id), &ports)?))).collect()
        })?;
        let forwarder = start_switch(sockets, &names, settings)?;
        Ok(Network { forwarder, hosts, holders: BTreeMap::new(), _own_host: own_host })
    }

    /// Like [`Network::open`], for hosts that belong to containers. This process gets the address
    /// `own_address`.
    pub fn open_held(
        held: Vec<HeldHost>,
        own_address: Ipv4Addr,
        directory: &Path,
        settings: NetworkSettings,
    ) -> io::Result<Network> {
        let mut names = vec![(own_address, NodeId::CLIENTS.to_string())];
        let mut sockets = BTreeMap::new();
        let mut holders = BTreeMap::new();
        for HeldHost { id, addresses, names: own_names, tap, socket_tables, connection } in held {
            if let Some(address) = addresses.first() {
                names.extend(own_names.into_iter().map(|name| (*address, name)));
            }
            sockets.insert(id, tap);
            holders.insert(id, Holder { socket_tables, _connection: connection });
        }
        let own_host = OwnHost::claim(&names, &directory.join("hosts"))?;
        let clients = Namespace::current()?;
        let ports = Namespace::new()?;
        sockets
            .insert(NodeId::CLIENTS, ports.within(|| clients.connect(NodeId::CLIENTS, own_address, &ports))?);
        // Route all addresses to the switch, because containers can have static addresses in any subnet.
        netlink::route_everything(ETH0).map_err(cannot("add a route"))?;
        let forwarder = start_switch(sockets, &names, settings)?;
        Ok(Network { forwarder, hosts: [(NodeId::CLIENTS, clients)].into(), holders, _own_host: own_host })
    }

    /// Runs `work` in a host's network namespace. Any sockets, threads and processes that it creates stay
    /// there.
    pub fn within<T: Send>(&self, host: NodeId, work: impl FnOnce() -> T + Send) -> io::Result<T> {
        let unknown = || io::Error::new(io::ErrorKind::NotFound, format!("there is no {host}"));
        self.hosts.get(&host).ok_or_else(unknown)?.within(|| Ok(work()))
    }

    /// The addresses at which a host accepts TCP connections.
    pub fn listening(&self, host: NodeId) -> io::Result<BTreeSet<SocketAddr>> {
        if let Some(holder) = self.holders.get(&host) {
            let mut tables = String::new();
            for mut table in &holder.socket_tables {
                table.rewind()?;
                table.read_to_string(&mut tables)?;
            }
            return Ok(addresses::listening(&tables).collect());
        }
        let read = |table| fs::read_to_string(format!("/proc/thread-self/net/{table}")).unwrap_or_default();
        self.within(host, || addresses::listening(&["tcp", "tcp6"].map(read).concat()).collect())
    }

    /// Cuts these links. When this returns, no further IP packet from a host passes. ARP isn't affected.
    pub fn partition(&self, links: &BTreeSet<Link>, how: Sever) -> io::Result<()> {
        self.on_each(links, |switch, _, link| switch.wire(link).partition(how)).map(drop)
    }

    /// Heals these links, and returns the traffic that each blocked. Connections resume immediately.
    pub fn heal_partition(&self, links: &BTreeSet<Link>) -> io::Result<BTreeMap<Link, LinkCounts>> {
        self.on_each(links, Switch::heal_partition)
    }

    /// Applies these conditions to the packets on these links. `conditions.connections` is the percentage of
    /// TCP connections that are affected.
    pub fn disturb(&self, links: &BTreeSet<Link>, conditions: &LinkConditions) -> io::Result<()> {
        self.on_each(links, |switch, _, link| switch.wire(link).disturb(*conditions)).map(drop)
    }

    /// Returns, for each link, counts of the packets and connections that `disturb` has affected.
    pub fn disturbed(&self, links: &BTreeSet<Link>) -> io::Result<BTreeMap<Link, Disturbed>> {
        self.on_each(links, |switch, _, link| switch.wire(link).counts().copied().unwrap_or_default())
    }

    /// Removes the conditions that `disturb` applied to these links.
    pub fn calm(&self, links: &BTreeSet<Link>) -> io::Result<()> {
        self.on_each(links, Switch::calm).map(drop)
    }

    /// Returns the traffic of each link that has been used.
    pub fn traffic(&self) -> io::Result<BTreeMap<Link, LinkTraffic>> {
        self.forwarder.change(|switch, now| switch.traffic(now))
    }

    /// Starts parsing the requests on new connections between roles, and reports them to `traps`. When a
    /// request triggers a trap (a *hit*), its connection is held until [`Network::release`]. `redact` removes
    /// secrets from request names.
    pub fn follow_requests(&self, traps: RequestTraps, redact: impl Fn(&str) -> String + Send + 'static) {
        self.forwarder.lock().switch.follower = Some(Follower::new(traps, Box::new(redact)));
    }

    /// Calls `work` with the request traps, while the switch is locked. Returns `None` unless
    /// [`Network::follow_requests`] was called.
    pub fn with_traps<T>(&self, work: impl FnOnce(&mut RequestTraps) -> T) -> Option<T> {
        self.forwarder.lock().switch.follower.as_mut().map(|follower| work(&mut follower.traps))
    }

    /// Resumes or resets a connection that a request trap is holding. `hit` identifies the triggering of the
    /// trap. Does nothing if the connection was already released.
    pub fn release(&self, hit: u64, how: Release) -> io::Result<()> {
        self.forwarder.change_state(|state, now| state.switch.release(now, hit, how, &mut state.ports))
    }

    /// Takes the bytes that were captured from each request that triggered a trap, keyed by hit ID. An
    /// excerpt is available once its connection is released.
    pub fn take_excerpts(&self) -> BTreeMap<u64, Excerpt> {
        let mut state = self.forwarder.lock();
        state.switch.follower.as_mut().map_or_default(|follower| mem::take(&mut follower.excerpts))
    }

    /// Returns the IDs of the trap hits whose connections are still held.
    pub fn held(&self) -> Vec<u64> {
        self.forwarder
            .lock()
            .switch
            .follower
            .iter()
            .flat_map(|follower| follower.held.keys().copied())
            .collect()
    }

    /// Adds a comment to the packet capture, if capturing is enabled.
    pub fn comment(&self, comment: &str) {
        if let Some(capture) = &mut self.forwarder.lock().ports.capture {
            capture.comment(comment);
        }
    }

    /// Flushes and closes the packet capture. Fails if it was truncated or a write failed.
    pub fn finish_capture(&self) -> io::Result<()> {
        self.forwarder.lock().ports.capture.take().map_or(Ok(()), Capture::finish)
    }

    /// How many packets were lost without any fault, because a buffer was full.
    pub fn overflows(&self) -> u64 {
        let mut state = self.forwarder.lock();
        state.ports.overflows() + state.switch.overflows
    }

    /// Why the switch has stopped, if it has.
    pub fn failure(&self) -> Option<String> {
        self.forwarder.lock().failure.clone()
    }

    /// Changes all these links atomically. Changes nothing if any link is unknown.
    fn on_each<T>(
        &self,
        links: &BTreeSet<Link>,
        change: impl Fn(&mut Switch, Duration, Link) -> T,
    ) -> io::Result<BTreeMap<Link, T>> {
        self.forwarder.change(|switch, now| match links.iter().find(|link| !switch.has(**link)) {
            Some(link) => Err(io::Error::new(io::ErrorKind::NotFound, format!("there is no link {link}"))),
            None => Ok(links.iter().map(|link| (*link, change(switch, now, *link))).collect()),
        })?
    }
}

fn start_switch(
    ports: BTreeMap<NodeId, OwnedFd>,
    names: &Names,
    settings: NetworkSettings,
) -> io::Result<Forwarder> {
    let hosts: Vec<NodeId> = ports.keys().copied().collect();
    let capture = settings.capture.map(|file| Capture::new(file, names));
    Forwarder::start(Switch::new(&hosts, settings.delay, settings.seed), ports, capture)
}

/// A guard for this process's `eth0` interface and `/etc/hosts` mount. Dropping it removes both, so that the
/// next network can be opened.
struct OwnHost {
    has_names: bool,
}

static IS_CLAIMED: AtomicBool = AtomicBool::new(false);

impl OwnHost {
    fn claim(names: &Names, file: &Path) -> io::Result<OwnHost> {
        // Require a private namespace. Without it, running as root would reconfigure the machine's real
        // network.
        if !has_entered() {
            return Err(io::Error::other("the process has not entered its namespaces"));
        }
        if IS_CLAIMED.swap(true, Ordering::Acquire) {
            return Err(io::Error::other("the process has a private network already"));
        }
        let mut host = OwnHost { has_names: false };
        if Path::new(HOSTS).exists() {
            fs::write(file, addresses::hosts_file(names))
                .and_then(|()| bind(file, HOSTS.as_ref()))
                .map_err(cannot("set the host names"))?;
            host.has_names = true;
        }
        Ok(host)
    }
}

impl Drop for OwnHost {
    fn drop(&mut self) {
        // Ignore errors. A leftover interface makes the next network fail to open, and a leftover mount is
        // mounted over.
        let _ = netlink::remove_pair(ETH0);
        if self.has_names {
            let _ = umount2(HOSTS, MntFlags::MNT_DETACH);
        }
        IS_CLAIMED.store(false, Ordering::Release);
    }
}
