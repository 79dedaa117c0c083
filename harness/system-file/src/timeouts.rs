//! The time limits of a system, and their defaults.

use std::time::Duration;

use workload::PATIENCE;

/// How long a cluster may take to start, unless its system or the user says otherwise.
const START_TIMEOUT: Duration = Duration::from_secs(30);
/// How much longer the first op of a client program may take: it has to start and to connect.
const CLIENT_TIMEOUT: Duration = Duration::from_secs(10);

/// Time limits. Each one that is not given has a default.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
#[non_exhaustive]
pub struct Timeouts {
    /// Until the nodes of a role serve clients: at the start, and again after the last fault.
    pub start: Option<Duration>,
    /// For each command that prepares or sets up nodes. By default, the same as `start`.
    pub setup: Option<Duration>,
    /// For each op.
    pub op: Option<Duration>,
    /// For the start of a client program.
    pub client: Option<Duration>,
    /// Until another node has replaced the leader. If it is given, a run waits for a failover.
    pub failover: Option<Duration>,
}

impl Timeouts {
    /// These limits, and for the missing ones those of `defaults`.
    #[must_use]
    pub fn or(self, defaults: Timeouts) -> Timeouts {
        Timeouts {
            start: self.start.or(defaults.start),
            setup: self.setup.or(defaults.setup),
            op: self.op.or(defaults.op),
            client: self.client.or(defaults.client),
            failover: self.failover.or(defaults.failover),
        }
    }

    /// The limit for the start of a role.
    pub fn for_start(self) -> Duration {
        self.start.unwrap_or(START_TIMEOUT)
    }

    /// The limit for a command that prepares or sets up nodes.
    pub fn for_setup(self) -> Duration {
        self.setup.unwrap_or(self.for_start())
    }

    /// A node that recovers has more to do than one that starts empty, so a short `start` does not apply.
    pub fn for_recovery(self) -> Duration {
        self.for_start().max(START_TIMEOUT)
    }

    /// The limit for an op.
    pub fn for_op(self) -> Duration {
        self.op.unwrap_or(PATIENCE)
    }

    /// The limit for the start of a client program.
    pub fn for_client(self) -> Duration {
        self.client.unwrap_or(CLIENT_TIMEOUT)
    }
}
