//! The time limits of a system, and their defaults.

use std::time::Duration;

use workload::OP_TIMEOUT;

/// How long a cluster may take to start, unless its system or the user says otherwise.
const START_TIMEOUT: Duration = Duration::from_secs(30);
/// The extra time allowed for the first op of a client program, which must start and connect.
const CLIENT_TIMEOUT: Duration = Duration::from_secs(10);
/// The default timeout of an op that runs a command, which may be a whole test suite.
pub(crate) const COMMAND_TIMEOUT: Duration = Duration::from_mins(2);

/// The timeouts of a system. `None` selects the default.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub struct Timeouts {
    /// The time for a role's nodes to become ready, at startup and again after the last fault.
    pub start: Option<Duration>,
    /// The timeout for each `prepare` or `setup` command. Defaults to `start`.
    pub setup: Option<Duration>,
    /// The timeout for each op.
    pub op: Option<Duration>,
    /// The timeout for each op that runs a command.
    pub command: Option<Duration>,
    /// The time for a client program to start.
    pub client: Option<Duration>,
    /// The time for another node to replace the leader. If it is set, a run waits for a failover.
    pub failover: Option<Duration>,
}

impl Timeouts {
    /// Fills in the missing timeouts from `defaults`.
    #[must_use]
    pub fn or(self, defaults: Timeouts) -> Timeouts {
        Timeouts {
            start: self.start.or(defaults.start),
            setup: self.setup.or(defaults.setup),
            op: self.op.or(defaults.op),
            command: self.command.or(defaults.command),
            client: self.client.or(defaults.client),
            failover: self.failover.or(defaults.failover),
        }
    }

    /// Returns the timeout for a role's nodes to become ready.
    pub fn for_start(self) -> Duration {
        self.start.unwrap_or(START_TIMEOUT)
    }

    /// Returns the timeout for each `prepare` or `setup` command.
    pub fn for_setup(self) -> Duration {
        self.setup.unwrap_or(self.for_start())
    }

    /// Returns the timeout for nodes to recover after the last fault. It is never below the default startup
    /// timeout, because recovering takes more work than starting empty.
    pub fn for_recovery(self) -> Duration {
        self.for_start().max(START_TIMEOUT)
    }

    /// Returns the timeout for each client op.
    pub fn for_op(self) -> Duration {
        self.op.unwrap_or(OP_TIMEOUT)
    }

    /// Returns the timeout for each op that runs a command.
    pub fn for_command(self) -> Duration {
        self.command.unwrap_or(COMMAND_TIMEOUT)
    }

    /// Returns the timeout for a client program to start.
    pub fn for_client(self) -> Duration {
        self.client.unwrap_or(CLIENT_TIMEOUT)
    }
}
