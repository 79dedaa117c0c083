//! Builds command lines for the bundled servers: `raft-node`, `cache-server` and `event-store`.

use std::ffi::OsString;

use nemesis::{Kind, NodeId};
use nemesis_net::Launch;

use crate::cluster::addresses::{ClusterMap, Endpoints, url};
use crate::settings::plan::{Disk, Plan};

/// A flag and its value.
pub(crate) type Flag = (String, OsString);

/// The faults that the bundled servers support.
pub(crate) const FAULTS: [Kind; 10] = [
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
    let needs = plan.faults().iter().any(|kind| SELF_INJECTED_FAULTS.contains(kind));
    needs.then(|| ("fault-dir".into(), endpoints.faults().into()))
}

/// Builds a server's launch command from `flags` and the plan. By default, it re-executes this binary under
/// the server's name, so only one file needs to be installed and the versions always match.
pub(crate) fn launch(server: &str, mut flags: Vec<Flag>, node: NodeId, plan: &Plan) -> Launch {
    if plan.disk == Disk::Lossy {
        flags.push(("disk".into(), plan.disk.as_str().into()));
    }
    flags.extend(plan.bugs.iter().map(|bug| ("bug".into(), bug.into())));
    flags.extend(plan.settings_of(node).into_iter().map(|(flag, value)| (flag.to_owned(), value.into())));
    let arguments = flags.into_iter().flat_map(|(flag, value)| [format!("--{flag}").into(), value]);
    let (program, name) = match &plan.bin {
        Some(path) => (path.clone(), None),
        None => ("/proc/self/exe".into(), Some(server.into())),
    };
    Launch { program, name, arguments: arguments.collect(), ..Launch::default() }
}
