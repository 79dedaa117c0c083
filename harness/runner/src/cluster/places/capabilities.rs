//! Describes what the nodes' environment supports. Nodes run either as ordinary processes or in virtual time.
//! Other code queries these capabilities instead of checking for a specific environment.

use nemesis::{Capability, Kind};

use super::traced;

/// The properties of the environment in which the nodes run.
#[derive(Clone, Copy, Debug)]
#[expect(clippy::struct_excessive_bools, reason = "the properties are independent")]
pub struct Capabilities {
    /// The fault injection mechanisms that the environment provides, or `None` if it has no restrictions.
    pub(super) faults: Option<&'static [Capability]>,
    pub(super) default_rate: Option<f64>,
    pub(super) repeats_exactly: bool,
    pub(super) has_own_clock: bool,
    pub(super) has_own_machine: bool,
    pub(super) has_own_network: bool,
}

impl Default for Capabilities {
    fn default() -> Capabilities {
        Capabilities::ORDINARY
    }
}

impl Capabilities {
    /// The capabilities of every environment that runs nodes as ordinary processes.
    pub const ORDINARY: Capabilities = Capabilities {
        faults: None,
        default_rate: None,
        repeats_exactly: false,
        has_own_clock: false,
        has_own_machine: false,
        has_own_network: false,
    };

    /// The capabilities of virtual time. Such a run must execute under the [tracer](crate::virtual_time).
    pub const VIRTUAL_TIME: Capabilities = traced::CAPABILITIES;

    /// True if this kind of fault can be injected in this environment. The system under test or the host
    /// machine may have further restrictions.
    pub fn supports(self, fault: Kind) -> bool {
        self.faults.is_none_or(|provided| fault.capabilities().iter().all(|need| provided.contains(need)))
    }

    /// Returns the default for `--rate` in operations per second, or `None` to use the general default.
    /// Virtual time needs a low rate, because its clock barely advances while clients keep the nodes busy.
    pub fn default_rate(self) -> Option<f64> {
        self.default_rate
    }

    /// True if running the same case always produces the same history.
    pub fn repeats_exactly(self) -> bool {
        self.repeats_exactly
    }

    /// True if the nodes use a virtual clock, which stops while they compute and skips ahead while they wait.
    /// A run then keeps a CPU core busy, and an overloaded host can't cause a timeout.
    pub fn has_own_clock(self) -> bool {
        self.has_own_clock
    }

    /// True if the whole run must execute under the virtual-time tracer, which has its own view of the file
    /// system.
    pub fn has_own_machine(self) -> bool {
        self.has_own_machine
    }

    /// True if the environment provides its own network, so `--network` doesn't apply.
    pub(crate) fn has_own_network(self) -> bool {
        self.has_own_network
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn virtual_time_supports_only_faults_that_the_tracer_can_inject() {
        let supports = |kind| Capabilities::VIRTUAL_TIME.supports(kind);
        assert!(
            [Kind::Partition, Kind::Kill, Kind::Pause, Kind::Restart, Kind::Power, Kind::Clock]
                .into_iter()
                .all(supports)
        );
        assert!(
            ![
                Kind::Packets,
                Kind::SlowDisk,
                Kind::FullDisk,
                Kind::FailedSync,
                Kind::BitFlip,
                Kind::Wipe,
                Kind::Membership,
                Kind::Transfer
            ]
            .into_iter()
            .any(supports)
        );
    }
}
