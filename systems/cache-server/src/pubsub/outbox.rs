//! Holds published messages until the writes that came before them are replicated.
//!
//! Messages leave in the order in which they were published. A message is dropped in the same situations in
//! which a held reply is dropped: when this node is no longer the primary, or when the replicas don't
//! acknowledge in time.

use std::collections::VecDeque;
use std::time::Duration;

use cache::policy::REPLY_TIMEOUT;
use cache::replication::{Progress, Wait};

use super::Publication;
use crate::cluster::Cluster;

/// The size in bytes at which the server stops executing requests until the outbox has drained.
const MAX_BYTES: usize = 64 << 20;

/// The messages that haven't been delivered yet.
#[derive(Debug, Default)]
pub(crate) struct Outbox {
    queue: VecDeque<Queued>,
    bytes: usize,
}

#[derive(Debug)]
struct Queued {
    publication: Publication,
    wait: Option<Wait>,
    since: Duration,
}

impl Queued {
    fn size(&self) -> usize {
        size_of::<Queued>() + self.publication.channel.len() + self.publication.message.len()
    }
}

impl Outbox {
    pub(crate) fn is_full(&self) -> bool {
        self.bytes > MAX_BYTES
    }

    /// Queues a message until the replica acknowledgments in `wait` arrive. `now` starts the timeout for that
    /// wait.
    pub(crate) fn push(&mut self, publication: Publication, wait: Option<Wait>, now: Duration) {
        let queued = Queued { publication, wait, since: now };
        self.bytes += queued.size();
        self.queue.push_back(queued);
    }

    /// Returns the next message, if it may be delivered.
    pub(super) fn pop(&mut self, mut cluster: Option<&mut Cluster>) -> Option<Publication> {
        loop {
            let first = self.queue.front()?;
            let mut progress = Progress::Free;
            if let (Some(wait), Some(cluster)) = (&first.wait, &mut cluster) {
                let now = cluster.now();
                progress = cluster.node.release(wait, now);
                if progress == Progress::Waiting && now.saturating_sub(first.since) <= REPLY_TIMEOUT {
                    return None;
                }
            }
            let first = self.queue.pop_front()?;
            self.bytes -= first.size();
            if progress == Progress::Free {
                return Some(first.publication);
            }
        }
    }
}
