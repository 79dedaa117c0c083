//! Turns the commands of a system file into launches for one node.

use std::collections::BTreeMap;
use std::ffi::OsString;
use std::net::SocketAddr;
use std::path::{Path, PathBuf};
use std::sync::{Arc, Mutex, PoisonError};

use itertools::Itertools as _;
use nemesis::{Link, NodeId};
use nemesis_net::Launch;
use workload::registry::Choice;

use super::description::{CommandLine, Files};
use super::installed::SearchPath;
use super::placeholders::Placeholders;
use super::roster::{Role, Roster};
use crate::plan::Plan;
use crate::running::Host;
use crate::system::addresses::{ClusterMap, Endpoints, Links};

/// All that the commands for one node depend on.
#[derive(Clone, Debug, Default)]
pub(crate) struct Launcher {
    pub(super) values: Placeholders,
    pub(super) search_path: SearchPath,
    run_folder: PathBuf,
    proxy: Option<SocketAddr>,
}

impl Launcher {
    /// The launcher of a node in this cluster.
    pub(super) fn new(
        node: NodeId,
        roster: &Roster,
        map: &ClusterMap,
        links: Links,
        plan: &Plan,
        workload: &Choice,
    ) -> Launcher {
        let view = View { node, map, links };
        let role = roster.role_of(node);
        let endpoints = &map.nodes[&node];
        let advertised = map.advertised(node);

        let search_path = SearchPath::with(&roster.path);

        let mut values = own_values(role, node, map);
        let proxy = role.running().and(Some(endpoints.client)).filter(|client| *client != endpoints.peer);
        values.set("advertised-address", advertised);
        values.set("advertised-host", advertised.ip());
        values.set("advertised-port", advertised.port());
        values.set("second-port", endpoints.metrics.port());
        values
            .set("advertised-second-port", map.second_ports.get(&node).unwrap_or(&endpoints.metrics).port());
        values.set("cluster", &map.token);
        values.set("clients", plan.concurrency());
        values.set("data", endpoints.data().display());
        values.set("config", config_folder(endpoints).display());
        values.set("history", run_folder(map).join("history.jsonl").display());
        values.set("workload", workload);
        values.set("program", role.program(&search_path).unwrap_or_default().display());
        values.set("first", address_of(role, role.first(), map).name);
        values.set(
            "peers",
            view.members(role).filter(|(other, _)| *other != node).map(|(_, text)| text).join(","),
        );
        values.add("", &view.lists(role));
        for other in map.nodes.keys() {
            values.set(&other.to_string(), view.reaches(*other));
        }

        let named_roles = roster.roles.iter().filter(|role| !role.spec.is_implicit);
        for (name, role) in named_roles.flat_map(|role| role.names().map(move |name| (name, role))) {
            let mut of_role = view.lists(role);
            of_role.set_address(&address_of(role, role.first(), map));
            values.add(&format!("{name}."), &of_role);
        }

        let (options, _) = roster.settings_of(node, &plan.settings);
        for (name, value) in options {
            values.set(&name, value);
        }
        Launcher { values, search_path, run_folder: run_folder(map), proxy }
    }

    /// The same for a client program, whose connections must pass the proxy of a node that already runs.
    pub(crate) fn for_client(mut self) -> Launcher {
        if let Some(proxy) = self.proxy {
            self.values.set_address(&proxy.into());
        }
        self
    }

    /// How to start this command. A program with a path is relative to the folder of its system file.
    pub(crate) fn launch(&self, command: &CommandLine) -> Launch {
        let folder = command.files.folder(&self.run_folder);
        // Otherwise the command stays in the user's folder, so that paths in `--set` mean what the user expects.
        let needs_folder = match command.files {
            Files::Folder(_) => true,
            Files::BuiltIn(entry) => entry.needs_folder(),
        };
        let mut words = command.words.iter().map(|word| self.values.fill(word));
        let program = PathBuf::from(words.next().expect("a command has a program"));
        let is_path = program.components().count() > 1;
        let variables = self.values.variables().map(|(name, value)| (name.into(), Some(value.into())));
        let path = self.search_path.variable().map(|path| (OsString::from("PATH"), Some(path)));
        Launch {
            program: if is_path {
                folder.join(program.strip_prefix(".").unwrap_or(&program))
            } else {
                program
            },
            arguments: words.map(Into::into).collect(),
            folder: needs_folder.then_some(folder),
            environment: variables.chain(path).collect(),
            ..Launch::default()
        }
    }
}

/// The launchers of the cluster that was started last. Clients and probes share them, since they are created from the
/// address of a node alone.
#[derive(Clone, Default)]
pub(crate) struct Launchers(Arc<Mutex<BTreeMap<NodeId, Launcher>>>);

impl Launchers {
    pub(super) fn replace(&self, launchers: BTreeMap<NodeId, Launcher>) {
        *self.0.lock().unwrap_or_else(PoisonError::into_inner) = launchers;
    }

    /// Without a cluster, it has only the placeholders that follow from the address.
    pub(crate) fn of(&self, node: NodeId, endpoints: &Endpoints) -> Launcher {
        let known = self.0.lock().unwrap_or_else(PoisonError::into_inner).get(&node).cloned();
        known.unwrap_or_else(|| Launcher {
            values: Placeholders::of_address(node, node.0.into(), endpoints.client),
            ..Launcher::default()
        })
    }
}

/// The cluster as one node sees it.
struct View<'a> {
    node: NodeId,
    map: &'a ClusterMap,
    links: Links,
}

impl View<'_> {
    /// Other nodes are reached through the proxies, if there are any.
    fn reaches(&self, other: NodeId) -> SocketAddr {
        match self.links {
            Links::PerDestination => self.map.advertised(other),
            Links::PerPair => {
                let proxy = self.map.dial.get(&Link::new(self.node, other));
                proxy.copied().unwrap_or(self.map.nodes[&other].peer)
            }
        }
    }

    /// Each node of a role, written as its key `member` says.
    fn members<'r>(&'r self, role: &'r Role) -> impl Iterator<Item = (NodeId, String)> + 'r {
        role.nodes.iter().zip(1..).map(|(other, index)| {
            let mut values = Placeholders::of_address(*other, index, self.reaches(*other));
            if role.running().is_some() {
                values.set_address(&address_of(role, *other, self.map));
            }
            (*other, values.fill(&role.spec.member))
        })
    }

    fn lists(&self, role: &Role) -> Placeholders {
        let mut values = Placeholders::default();
        values.set("members", self.members(role).map(|(_, text)| text).join(","));
        values.set("addresses", role.nodes.iter().map(|node| address_of(role, *node, self.map)).join(","));
        values.set("nodes", role.nodes.len());
        values
    }
}

/// The name and the addresses of a node.
pub(super) fn own_values(role: &Role, node: NodeId, map: &ClusterMap) -> Placeholders {
    let endpoints = &map.nodes[&node];
    let index = role.nodes.range(..=node).count();
    let mut values = Placeholders::of_address(node, index, endpoints.client);
    values.set_address(&address_of(role, node, map));
    values.set("peer-address", endpoints.peer);
    values.set("peer-port", endpoints.peer.port());
    values
}

/// Where a node listens for clients. A node that already runs keeps the name that the file gives it.
fn address_of(role: &Role, node: NodeId, map: &ClusterMap) -> Host {
    match role.running() {
        Some(running) => running.url.hosts[role.nodes.range(..node).count()].clone(),
        None => map.nodes[&node].client.into(),
    }
}

/// The folder for a node's templates. Its data folder will not do: some programs need that to be empty.
pub(super) fn config_folder(endpoints: &Endpoints) -> PathBuf {
    endpoints.folder.join("config")
}

/// The folders of nodes are `RUN/nodes/NODE`.
pub(super) fn run_folder(map: &ClusterMap) -> PathBuf {
    let of_node = map.nodes.values().next().and_then(|endpoints| endpoints.folder.ancestors().nth(2));
    of_node.unwrap_or(Path::new("")).to_owned()
}
