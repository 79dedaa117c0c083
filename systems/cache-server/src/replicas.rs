//! `WAIT` in async mode, where an answer does not mean that other nodes have the write.

use std::time::Duration;

use cache::reply;

use crate::cluster::Cluster;
use crate::connection::{Blocked, Connection};

/// After this long, a client that has closed its side gets an answer even if it set no limit.
const LONGEST: Duration = Duration::from_secs(5);

/// A `WAIT` that is not answered yet.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Waiting {
    replicas: usize,
    since: Duration,
    /// `None` if there is no limit.
    limit: Option<Duration>,
}

impl Waiting {
    pub(crate) fn new(replicas: usize, timeout: u64, now: Duration) -> Waiting {
        let limit = Some(Duration::from_millis(timeout)).filter(|limit| !limit.is_zero());
        Waiting { replicas, since: now, limit }
    }

    /// Writes the number of replicas that have everything that the client was answered, if these are enough or the time is
    /// up. Otherwise the client goes on waiting.
    pub(crate) fn answer(self, connection: &mut Connection, cluster: &Cluster) {
        let waited = cluster.now().saturating_sub(self.since);
        let is_over =
            self.limit.is_some_and(|limit| waited >= limit) || connection.hung_up && waited >= LONGEST;
        let replicas = match cluster.node.replicas_with(&connection.asked) {
            Some(replicas) if replicas < self.replicas && !is_over => {
                connection.blocked = Some(Blocked::Replicas(self));
                return;
            }
            Some(replicas) => replicas,
            None => {
                // Something may be lost. The next `WAIT` is about what follows.
                connection.asked = cache::replication::Asked::default();
                0
            }
        };
        reply::integer(&mut connection.replies, i64::try_from(replicas).unwrap_or(i64::MAX));
    }
}
