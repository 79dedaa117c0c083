//! Watches which node of each role leads, for the faults, the clients and the report.

use std::sync::Arc;
use std::time::Duration;

use itertools::Itertools as _;
use nemesis::{NodeId, Role, Time};
use tokio::sync::watch;
use tokio_util::sync::CancellationToken;
use tokio_util::task::AbortOnDropHandle;

use crate::cluster::Cluster;
use crate::cluster::leaders::Leaders;
use crate::cluster::probe::{Leadership, ROUND};
use crate::execution::recorder::Recorder;
use crate::settings::layout::{Layout, LeaderSource};

/// The polling interval when a fault may need to hit a new leader immediately.
const QUICK_ROUND: Duration = Duration::from_millis(25);

/// Polls the nodes for their leaders until it is dropped.
pub(super) struct Observer {
    /// The leader of the default role, which is the leader of the cluster.
    pub(super) leader: watch::Receiver<Leadership>,
    /// The name and current leader of each other role that has a leader.
    pub(super) other_roles: Vec<(String, watch::Receiver<Leadership>)>,
    pub(super) leaders: Leaders,
    _tasks: Vec<AbortOnDropHandle<()>>,
}

impl Observer {
    /// Starts polling. `is_followed` is true if faults react to leader changes.
    pub(super) async fn start(
        cluster: &Cluster,
        recorder: &Arc<Recorder>,
        is_followed: bool,
        cancel: &CancellationToken,
    ) -> Observer {
        // Poll faster if faults react to leader changes, unless each poll runs the system file's `leader`
        // command, which is expensive.
        let round = if is_followed && !cluster.layout.needs_leader { QUICK_ROUND } else { ROUND };
        let mut tasks = Vec::new();
        let mut watch_role = |role: &Role| {
            let (sender, receiver) = watch::channel(Leadership::default());
            let interval = cluster.poll_interval(role.nodes(), round);
            let watching = cluster.probes().only(role.nodes()).watch(interval, sender);
            tasks.push(AbortOnDropHandle::new(tokio::spawn(watching)));
            receiver
        };
        let roles = &cluster.layout.roles;
        let mut leader = watch_role(roles.default_role());
        let others =
            roles.as_slice().iter().filter(|role| role.has_leader() && *role != roles.default_role());
        let other_roles = others.map(|role| (role.name().to_owned(), watch_role(role))).collect();

        // If clients send all ops to the leader, wait until a leader is known. Startup just saw a leader, so
        // this wait is usually short.
        if cluster.layout.follows_leader {
            let is_known = leader.wait_for(|leadership| leadership.leader.is_some());
            let limit = cluster.layout.timeouts.for_start();
            drop(cancel.run_until_cancelled(tokio::time::timeout(limit, is_known)).await);
        }
        let clock = Arc::clone(recorder);
        let leaders = Leaders::record(leader.clone(), move || clock.time());
        Observer { leader, other_roles, leaders, _tasks: tasks }
    }
}

/// Returns a warning if several nodes claim leadership before any fault, for example because each node
/// proxies to the primary. Faults that target the leader may then miss it.
pub(super) async fn several_leaders(cluster: &Cluster) -> Option<String> {
    if !cluster.layout.expects_one_leader || cluster.layout.leader != LeaderSource::Observed {
        return None;
    }
    let statuses = cluster.probes().only(cluster.layout.roles.default_role().nodes()).statuses().await;
    let leaders = statuses
        .iter()
        .filter(|(_, status)| status.leader == status.member)
        .map(|(node, _)| node)
        .collect_vec();
    (leaders.len() > 1).then(|| {
        format!(
            "{} all seem to be the leader, so a fault aimed at the leader may hit any of them; if there \
             should be only one leader, set or correct the key `leader`",
            leaders.iter().join(" ")
        )
    })
}

/// Returns the observed leaders for the run's record. The result is empty if the default role has only one
/// node, or if the run doesn't observe the leader.
pub(super) fn leaders_over_time(leaders: &[(Time, Option<NodeId>)], layout: &Layout) -> checker::Leadership {
    if !layout.can_show_failover() {
        return checker::Leadership::default();
    }
    let convert = |(time, leader): &(Time, Option<NodeId>)| {
        (time.since(Time::default()), leader.map(|node| history::NodeId(node.0)))
    };
    leaders.iter().map(convert).collect()
}
