//! Turns the commands of a system file into process invocations for one node.

use std::collections::BTreeMap;
use std::ffi::OsString;
use std::net::SocketAddr;
use std::path::PathBuf;
use std::sync::{Arc, Mutex, PoisonError};

use itertools::Itertools as _;
use nemesis::{Link, NodeId};
use nemesis_net::Launch;
use report::RunDirectory;
use serde_json::Value;
use system_file::url::Host;
use system_file::{CommandLine, OpCommand, Placeholders};
use workload::application::text_of;

use super::installed::SearchPath;
use super::roster::{Role, Roster};
use crate::cluster::addresses::{ClusterMap, Endpoints, Links};
use crate::cluster::plan::Plan;

/// The placeholder values and paths that one node's commands need.
#[derive(Clone, Debug, Default)]
pub(super) struct Launcher {
    pub(super) values: Placeholders,
    pub(super) search_path: SearchPath,
    run_directory: PathBuf,
    proxy: Option<SocketAddr>,
}

impl Launcher {
    /// Computes the placeholder values, such as `{data}` and `{peers}`, for the commands of `node`.
    pub(super) fn new(
        node: NodeId,
        roster: &Roster,
        map: &ClusterMap,
        links: Links,
        plan: &Plan,
    ) -> Launcher {
        let view = View { node, map, links };
        let role = roster.role_of(node);
        let endpoints = &map.nodes[&node];
        let advertised = map.advertised(node);
        let search_path = SearchPath::with(&roster.path);
        let run_directory = map.run_directory().to_owned();

        // The placeholders of the node itself, and of its role.
        let mut values = own_values(role, node, map);
        let proxy = role.host(node).and(Some(endpoints.client)).filter(|client| *client != endpoints.peer);
        values.set("advertised-address", advertised);
        values.set("advertised-host", advertised.ip());
        values.set("advertised-port", advertised.port());
        values.set("second-port", endpoints.metrics.port());
        values
            .set("advertised-second-port", map.second_ports.get(&node).unwrap_or(&endpoints.metrics).port());
        values.set("cluster", &map.token);
        values.set("clients", plan.concurrency());
        let has_clients = roster.roles[roster.client_role].nodes.contains(&node);
        values.set("has-clients", if has_clients { "yes" } else { "no" });
        values.set("data", endpoints.data().display());
        values.set("config", config_directory(endpoints).display());
        values.set("history", run_directory.join("history.jsonl").display());
        values.set("workload", &plan.workload);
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

        // The placeholders of each named role, such as `{db.members}`.
        let named_roles = roster.roles.iter().filter(|role| !role.spec.is_implicit);
        for (name, role) in named_roles.flat_map(|role| role.names().map(move |name| (name, role))) {
            let mut of_role = view.lists(role);
            of_role.set_address(&address_of(role, role.first(), map));
            values.add(&format!("{name}."), &of_role);
        }

        // The placeholders for the system file's options.
        let (options, _) = roster.settings_of(node, &plan.nodes.settings);
        for (name, value) in options {
            values.set(&name, value);
        }
        Launcher { values, search_path, run_directory, proxy }
    }

    /// Adapts the launcher for a client program, which must connect to an external node through its proxy.
    pub(super) fn for_client(mut self) -> Launcher {
        if let Some(proxy) = self.proxy {
            self.values.set_address(&proxy.into());
        }
        self
    }

    /// Builds the command of an op for one invocation. Its `arguments` become placeholders and variables.
    pub(super) fn launch_op(mut self, command: &OpCommand, arguments: &Value) -> Launch {
        for (name, value) in arguments.as_object().into_iter().flatten() {
            self.values.set(name, text_of(value));
        }
        let mut launch = self.launch(&command.line);
        for (name, value) in &command.environment {
            launch.environment.push((name.into(), Some(self.values.fill(value).into())));
        }
        Launch { stderr: self.run_directory.join(RunDirectory::FAILED_COMMANDS), ..launch }
    }

    /// Fills in a command's placeholders and environment. A relative program path is resolved against the
    /// directory of the system file.
    pub(super) fn launch(&self, command: &CommandLine) -> Launch {
        let directory = command.files.directory(&self.run_directory);
        let mut words = command.words.iter().map(|word| self.values.fill(word));
        let program = PathBuf::from(words.next().expect("a command has a program"));
        let is_path = program.components().count() > 1;
        let variables = self.values.variables().map(|(name, value)| (name.into(), Some(value.into())));
        let path = self.search_path.variable().map(|path| (OsString::from("PATH"), Some(path)));
        Launch {
            program: if is_path {
                directory.join(program.strip_prefix(".").unwrap_or(&program))
            } else {
                program
            },
            arguments: words.map(Into::into).collect(),
            directory: command.files.needs_directory().then_some(directory),
            environment: variables.chain(path).collect(),
            ..Launch::default()
        }
    }
}

/// The launchers of the most recently started cluster. They are shared here because the constructors of
/// clients and probes receive only a node's ID and addresses.
#[derive(Clone, Default)]
pub(super) struct Launchers(Arc<Mutex<BTreeMap<NodeId, Launcher>>>);

impl Launchers {
    pub(super) fn replace(&self, launchers: BTreeMap<NodeId, Launcher>) {
        *self.0.lock().unwrap_or_else(PoisonError::into_inner) = launchers;
    }

    /// Returns a node's launcher. Before a cluster has started, it has only the placeholders that can be
    /// derived from the address.
    pub(super) fn of(&self, node: NodeId, endpoints: &Endpoints) -> Launcher {
        let known = self.0.lock().unwrap_or_else(PoisonError::into_inner).get(&node).cloned();
        known.unwrap_or_else(|| Launcher {
            values: Placeholders::of_address(node, node.0.into(), endpoints.client),
            ..Launcher::default()
        })
    }
}

/// The cluster's addresses from one node's point of view. They can differ between nodes, because each link
/// may have its own proxy.
struct View<'a> {
    node: NodeId,
    map: &'a ClusterMap,
    links: Links,
}

impl View<'_> {
    /// Returns the address at which this node reaches `other`, which is a proxy's address if there is one.
    fn reaches(&self, other: NodeId) -> SocketAddr {
        match self.links {
            Links::PerDestination => self.map.advertised(other),
            Links::PerPair => {
                let proxy = self.map.dial.get(&Link::new(self.node, other));
                proxy.copied().unwrap_or(self.map.nodes[&other].peer)
            }
        }
    }

    /// Formats each node of a role with the role's `member` template.
    fn members<'r>(&'r self, role: &'r Role) -> impl Iterator<Item = (NodeId, String)> + 'r {
        role.nodes.iter().zip(1..).map(|(other, index)| {
            let mut values = Placeholders::of_address(*other, index, self.reaches(*other));
            if let Some(host) = role.host(*other) {
                values.set_address(host);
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

/// Returns the placeholders for a node's name and addresses.
pub(super) fn own_values(role: &Role, node: NodeId, map: &ClusterMap) -> Placeholders {
    let endpoints = &map.nodes[&node];
    let index = role.nodes.range(..=node).count();
    let mut values = Placeholders::of_address(node, index, endpoints.client);
    values.set_address(&address_of(role, node, map));
    values.set("peer-address", endpoints.peer);
    values.set("peer-port", endpoints.peer.port());
    values
}

/// Returns a node's client address. An external node keeps the host name from the system file.
fn address_of(role: &Role, node: NodeId, map: &ClusterMap) -> Host {
    role.host(node).cloned().unwrap_or_else(|| map.nodes[&node].client.into())
}

/// Returns the directory for a node's rendered templates. It is separate from the data directory, which some
/// programs require to be empty.
pub(super) fn config_directory(endpoints: &Endpoints) -> PathBuf {
    endpoints.directory.join("config")
}
