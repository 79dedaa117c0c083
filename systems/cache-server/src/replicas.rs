//! `WAIT` in async mode, where a reply doesn't imply that the write has been replicated.

use std::time::Duration;

use cache::reply;

use crate::cluster::Cluster;
use crate::connection::{Blocked, Connection};

/// The maximum wait for a client that has closed its side, even if it set no timeout.
const HANGUP_TIMEOUT: Duration = Duration::from_secs(5);

/// A pending `WAIT`.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Waiting {
    replicas: usize,
    since: Duration,
    /// The timeout, or `None` to wait forever.
    limit: Option<Duration>,
}

impl Waiting {
    pub(crate) fn new(replicas: usize, timeout: u64, now: Duration) -> Waiting {
        let limit = Some(Duration::from_millis(timeout)).filter(|limit| !limit.is_zero());
        Waiting { replicas, since: now, limit }
    }

    /// Replies with the number of replicas that have caught up with this client, if there are enough or the
    /// timeout has expired. Otherwise the client stays blocked.
    pub(crate) fn answer(self, connection: &mut Connection, cluster: &Cluster) {
        let waited = cluster.now().saturating_sub(self.since);
        let is_over =
            self.limit.is_some_and(|limit| waited >= limit) || connection.hung_up && waited >= HANGUP_TIMEOUT;
        let replicas = match cluster.node.replicas_with(&connection.awaited) {
            Some(replicas) if replicas < self.replicas && !is_over => {
                connection.blocked = Some(Blocked::Replicas(self));
                return;
            }
            Some(replicas) => replicas,
            None => {
                // Some of the client's writes may have been lost, so report zero replicas. The next `WAIT`
                // covers only later commands.
                connection.awaited = cache::replication::AwaitedBatches::default();
                0
            }
        };
        reply::integer(&mut connection.replies, i64::try_from(replicas).unwrap_or(i64::MAX));
    }
}
