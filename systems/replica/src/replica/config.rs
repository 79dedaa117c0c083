//! The settings of a replica, and their defaults.

use std::time::Duration;

use raft::{Bugs, Membership, SessionId};
use wal::Identity;

use crate::sessions;
use crate::snapshots::Rule;

/// The settings of a replica.
#[derive(Clone, Debug)]
pub struct Config {
    /// This node's identity. Opening fails if the data directory belongs to a different node.
    pub identity: Identity,
    /// The settings of the write-ahead log, such as the segment size.
    pub log: wal::Options,
    /// The cluster's initial membership. Empty for a node that is waiting to be added to a cluster.
    pub membership: Membership,
    /// The ID of the session that this node uses for writes without a request ID. Use a new random number on
    /// every start.
    pub boot: SessionId,
    /// The interval between a leader's heartbeats.
    pub heartbeat: Duration,
    /// The range from which each election timeout is sampled. The upper bound is exclusive.
    pub election: (Duration, Duration),
    /// The timeout for a client call.
    pub call_timeout: Duration,
    /// The maximum number of pending calls.
    pub calls: usize,
    /// The capacity of the session table. It must be the same on all members, because evicting a session
    /// changes which requests are executed.
    pub sessions: usize,
    /// The maximum size of a leader's uncommitted entries, in bytes. The leader rejects further proposals.
    pub uncommitted: usize,
    /// The maximum size of an append message in bytes, and the limit on unacknowledged appends per follower.
    pub append: (usize, raft::Window),
    /// The thresholds that trigger a snapshot.
    pub snapshots: Rule,
    /// The number of entries to keep in the log for slow followers, even though a snapshot covers them.
    pub tail: raft::Tail,
    /// The size limits for the retained entries, in bytes. See [`raft::Config::tail_bytes`].
    pub tail_bytes: raft::Tail,
    /// The assumed bound on clock drift for lease reads, or `None` to disable them.
    pub lease: Option<raft::Lease>,
    /// Whether a sole voter elects itself immediately. Ignored with leases, because the node must wait an
    /// election timeout for the lease of a removed leader to expire.
    pub leads_alone: bool,
    /// The deliberate bugs to enable for testing.
    pub bugs: Bugs,
}

impl Config {
    /// Creates a config with these defaults:
    ///
    /// - Heartbeats are sent every 50 ms, and the election timeout is 300 to 600 ms. Lease reads are off.
    /// - Calls time out after 5 s. The limits are 8,192 pending calls, 10,000 sessions and 64 MiB of
    ///   uncommitted entries.
    /// - An append holds up to 256 KiB. Up to 64 appends or 4 MiB can be in flight to each follower.
    /// - A snapshot is taken every 10,000 entries or 64 MiB, and the log keeps 5,000 entries before it.
    pub fn new(identity: Identity, membership: Membership, boot: SessionId) -> Config {
        Config {
            identity,
            log: wal::Options::default(),
            membership,
            boot,
            heartbeat: Duration::from_millis(50),
            election: (Duration::from_millis(300), Duration::from_millis(600)),
            call_timeout: Duration::from_secs(5),
            calls: 8192,
            sessions: sessions::LIMIT,
            uncommitted: 64 << 20,
            append: (256 << 10, raft::Window { messages: 64, bytes: 4 << 20 }),
            snapshots: Rule::default(),
            tail: raft::Tail::default(),
            tail_bytes: raft::Config::TAIL_BYTES,
            lease: None,
            leads_alone: false,
            bugs: Bugs::none(),
        }
    }
}
