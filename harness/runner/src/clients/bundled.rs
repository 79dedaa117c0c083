//! The properties and command lines that the bundled servers share: `raft-node`, `cache-server` and
//! `event-store`.

use std::collections::{BTreeMap, BTreeSet};
use std::ffi::OsString;
use std::time::Duration;

use nemesis::{Capability, Kind, NodeId};
use nemesis_net::Launch;
use system_file::Timeouts;

use crate::cluster::addresses::{ClusterMap, Endpoints, Links, url};
use crate::cluster::interface::protocol::Protocol;
use crate::cluster::interface::system_spec::{Origin, SystemSpec};
use crate::cluster::plan::Plan;
use crate::settings::layout::Layout;
use crate::settings::options::Disk;

/// A flag and its value.
pub(crate) type Flag = (String, OsString);

/// The faults that the bundled servers support.
const FAULTS: [Kind; 10] = [
    Kind::Partition,
    Kind::Kill,
    Kind::Pause,
    Kind::Packets,
    Kind::Clock,
    Kind::SlowDisk,
    Kind::FullDisk,
    Kind::FailedSync,
    Kind::Restart,
    Kind::Membership,
];

/// The faults that a node injects into itself, controlled by files in its fault directory.
const SELF_INJECTED_FAULTS: [Kind; 4] = [Kind::Clock, Kind::SlowDisk, Kind::FullDisk, Kind::FailedSync];

const DEFAULT_NODES: u16 = 3;

/// Describes a bundled server that has no unusual properties.
pub(crate) fn spec(name: &str, description: &str) -> SystemSpec {
    SystemSpec {
        name: name.to_owned(),
        source: name.to_owned(),
        description: description.to_owned(),
        origin: Origin::Bundled,
        missing_feature: None,
        needs_full_build: false,
        faults: FAULTS.to_vec(),
        // The harness injects the disk faults that a node can't simulate itself.
        faults_by_name: Kind::needing(Capability::Disks).filter(|kind| !FAULTS.contains(kind)).collect(),
        unsupported_faults: BTreeMap::new(),
        replacement_time: Duration::ZERO,
        join_arguments: ["--initial-cluster-state", "existing"].map(str::to_owned).into(),
        settings: BTreeMap::new(),
        variations: Vec::new(),
        secret_options: BTreeSet::new(),
        network: None,
        links: Links::PerPair,
        has_running_nodes: false,
        hides_from_local_users: false,
        has_one_port: false,
        has_second_port: false,
        leaves_shared_memory: false,
        reports_own_version: false,
    }
}

/// Returns the layout of a cluster whose nodes all speak this protocol.
pub(crate) fn layout(protocol: &dyn Protocol, nodes: Option<u16>) -> Layout {
    let nodes = nodes.unwrap_or(DEFAULT_NODES);
    Layout::of_one_role(nodes, protocol.spec().ports, Timeouts::default().for_start())
}

/// Returns a node's flags for its name, directories, metrics address and peers.
pub(crate) fn of_cluster(node: NodeId, map: &ClusterMap, plan: &Plan) -> Vec<Flag> {
    let endpoints = &map.nodes[&node];
    let members = map.nodes.iter().map(|(member, endpoints)| format!("{member}={}", url(endpoints.peer)));
    let mut flags: Vec<Flag> = vec![
        ("name".into(), node.to_string().into()),
        ("initial-cluster".into(), members.collect::<Vec<_>>().join(",").into()),
        ("initial-cluster-token".into(), map.token.clone().into()),
        ("listen-metrics-urls".into(), url(endpoints.metrics).into()),
        ("data-dir".into(), endpoints.data().into()),
    ];
    let links = map.dial.iter().filter(|(link, _)| link.from == node);
    flags.extend(fault_dir(endpoints, plan));
    flags.extend(
        links.map(|(link, address)| ("peer-dial".into(), format!("{}={}", link.to, url(*address)).into())),
    );
    flags
}

/// Returns the `--fault-dir` flag if any planned fault needs it.
pub(crate) fn fault_dir(endpoints: &Endpoints, plan: &Plan) -> Option<Flag> {
    let needs = plan.faults.kinds().iter().any(|kind| SELF_INJECTED_FAULTS.contains(kind));
    needs.then(|| ("fault-dir".into(), endpoints.faults().into()))
}

/// Builds a server's launch command from `flags` and the plan. By default, it re-executes this binary under
/// the server's name, so only one file needs to be installed and the versions always match.
pub(crate) fn launch(server: &str, mut flags: Vec<Flag>, node: NodeId, plan: &Plan) -> Launch {
    if plan.disks.kind == Disk::Lossy {
        flags.push(("disk".into(), plan.disks.kind.as_str().into()));
    }
    flags.extend(plan.nodes.bugs.iter().map(|bug| ("bug".into(), bug.into())));
    flags.extend(
        plan.nodes.settings_of(node).into_iter().map(|(flag, value)| (flag.to_owned(), value.into())),
    );
    let arguments = flags.into_iter().flat_map(|(flag, value)| [format!("--{flag}").into(), value]);
    let (program, name) = match &plan.nodes.bin {
        Some(path) => (path.clone(), None),
        None => ("/proc/self/exe".into(), Some(server.into())),
    };
    Launch { program, name, arguments: arguments.collect(), ..Launch::default() }
}
