//! Gives each container its names and addresses.

use std::net::Ipv4Addr;

use itertools::Itertools as _;
use nemesis::NodeId;

use crate::containers::{Deployment, Service};
use crate::error::Error;

/// The first network ID for the containers of one-shot services. They aren't nodes, but the switch needs a
/// `NodeId` for every host.
const FIRST_ONE_SHOT: u16 = 100;

/// The names and addresses of one container.
#[derive(Clone, Debug)]
pub(super) struct Host {
    pub(super) id: NodeId,
    pub(super) service: String,
    /// The name of the service, with the number of the replica if there are several.
    pub(super) name: String,
    /// The container's own host name.
    pub(super) hostname: String,
    /// All DNS names that resolve to this container, in lower case.
    pub(super) names: Vec<String>,
    /// The aliases that Compose `links` give this container. Clients can resolve them too, because a server
    /// may redirect a client to an alias.
    pub(super) link_aliases: Vec<String>,
    /// The container's IP addresses. DNS returns the first one.
    pub(super) addresses: Vec<Ipv4Addr>,
}

impl Host {
    pub(super) fn address(&self) -> Ipv4Addr {
        self.addresses[0]
    }
}

pub(super) struct Hosts {
    pub(super) all: Vec<Host>,
    /// The IP address from which the harness's clients connect.
    pub(super) clients: Ipv4Addr,
}

impl Hosts {
    pub(super) fn assign(deployment: &Deployment) -> Result<Hosts, Error> {
        let project = &deployment.project;
        let nodes = deployment
            .nodes
            .iter()
            .map(|(node, (name, replica))| (*node, (&project.services[name], *replica)));
        let one_shots = project.services.values().filter(|service| service.is_one_shot);
        let one_shots =
            one_shots.flat_map(|service| (1..=service.replicas).map(move |replica| (service, replica)));

        // Stay inside the Compose file's subnet, because services may only trust addresses from it.
        let own_network = (Ipv4Addr::from(private_net::address(NodeId(1)).to_bits() - 1), 24);
        let (network, prefix_length) = project.subnet.unwrap_or(own_network);
        let host_bits = u32::MAX.checked_shr(prefix_length.into()).unwrap_or(0);
        let first = network.to_bits() & !host_bits;
        let taken = project.services.values().flat_map(|service| &service.static_addresses).collect_vec();
        // Skip addresses that end in 0 or 255, which are reserved because each interface is configured as a
        // /24.
        let is_free =
            |address: &Ipv4Addr| !taken.contains(&address) && !matches!(address.octets()[3], 0 | 255);
        let mut free = (1..host_bits).map(|offset| Ipv4Addr::from(first + offset)).filter(is_free);
        let mut next_address = || {
            let why = format!(
                "the subnet {network}/{prefix_length} has too few addresses for the services and the clients"
            );
            free.next().ok_or(Error::Plan(why))
        };

        let mut all = Vec::new();
        for (id, (service, replica)) in nodes.chain((FIRST_ONE_SHOT..).map(NodeId).zip(one_shots)) {
            let mut addresses = service.static_addresses.iter().copied().unique().collect_vec();
            if addresses.is_empty() {
                addresses.push(next_address()?);
            }
            all.push(host(id, service, replica, &project.name, addresses));
        }

        // Add node IDs such as `n1` as DNS names, because a system file's commands may use `{node}` as a host
        // name.
        let used = all.iter().flat_map(|host| host.names.clone()).collect_vec();
        for host in all.iter_mut().filter(|host| deployment.nodes.contains_key(&host.id)) {
            host.names.extend(Some(host.id.to_string()).filter(|name| !used.contains(name)));
        }

        // Let clients resolve the aliases of Compose links, except for aliases that are ambiguous or already
        // in use.
        let links = project.services.values().flat_map(|service| &service.links);
        let links = links.map(|(target, alias)| (target, alias.to_lowercase())).unique().collect_vec();
        for (target, alias) in &links {
            let is_ambiguous = links.iter().any(|(other, name)| name == alias && other != target);
            if is_ambiguous || used.contains(alias) || alias.contains(char::is_whitespace) {
                continue;
            }
            for host in all.iter_mut().filter(|host| host.service == **target) {
                host.link_aliases.push(alias.clone());
            }
        }
        Ok(Hosts { all, clients: next_address()? })
    }
}

fn host(id: NodeId, service: &Service, replica: u16, project: &str, addresses: Vec<Ipv4Addr>) -> Host {
    let own = &service.name;
    let name = if service.replicas > 1 { format!("{own}-{replica}") } else { own.clone() };
    let hostname = service.hostname.clone().unwrap_or(name.clone());
    // Include both forms of the container name: Compose v2 joins its parts with `-`, and v1 with `_`.
    let mut names = vec![
        hostname.clone(),
        own.clone(),
        format!("{project}-{own}-{replica}"),
        format!("{project}_{own}_{replica}"),
    ];
    names.extend(service.domain.iter().map(|domain| format!("{hostname}.{domain}")));
    names.extend(service.aliases.iter().cloned());
    let qualified =
        names.iter().cartesian_product(&service.networks).map(|(name, network)| format!("{name}.{network}"));
    names.extend(qualified.collect_vec());
    // Drop names that contain whitespace, which would corrupt the clients' `hosts` file.
    let names =
        names.iter().filter(|name| !name.contains(char::is_whitespace)).map(|name| name.to_lowercase());
    Host {
        id,
        service: own.clone(),
        name,
        hostname,
        names: names.unique().collect(),
        link_aliases: Vec::new(),
        addresses,
    }
}
