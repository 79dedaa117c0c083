//! The capabilities of a place. Other code queries these instead of checking which place it has.

use nemesis::Kind;

use super::traced;
use crate::settings::overrides::Overrides;

/// The properties of the place where the nodes of a run live.
#[derive(Clone, Copy, Debug)]
#[expect(clippy::struct_excessive_bools, reason = "the properties are independent")]
pub struct Capabilities {
    /// The only faults that it supports, if it has such a limit.
    pub(super) faults: Option<&'static [Kind]>,
    pub(super) default_rate: Option<f64>,
    pub(super) repeats_exactly: bool,
    pub(super) has_own_clock: bool,
    pub(super) has_own_machine: bool,
    pub(super) has_own_network: bool,
}

/// The capabilities of every place that runs nodes as ordinary processes.
const ORDINARY: Capabilities = Capabilities {
    faults: None,
    default_rate: None,
    repeats_exactly: false,
    has_own_clock: false,
    has_own_machine: false,
    has_own_network: false,
};

impl Capabilities {
    /// Returns the capabilities of the place that these overrides select.
    pub fn of(overrides: &Overrides) -> Capabilities {
        if traced::is_selected(overrides) { traced::CAPABILITIES } else { ORDINARY }
    }

    /// True if the place can inject this kind of fault. The system or the machine may still rule it out.
    pub fn supports(self, fault: Kind) -> bool {
        self.faults.is_none_or(|faults| faults.contains(&fault))
    }

    /// The operations per second without `--rate`, if the place can't run at full speed.
    pub fn default_rate(self) -> Option<f64> {
        self.default_rate
    }

    /// True if a case gives the same history every time.
    pub fn repeats_exactly(self) -> bool {
        self.repeats_exactly
    }

    /// True if time stands still while a node computes or waits for a core. A run then never idles, and a busy machine
    /// can't cause a timeout.
    pub fn has_own_clock(self) -> bool {
        self.has_own_clock
    }

    /// True if the whole run must execute inside a machine, which has its own file system.
    pub fn has_own_machine(self) -> bool {
        self.has_own_machine
    }

    /// True if the place connects the nodes itself, so that `--network` has no choice to make.
    pub(crate) fn has_own_network(self) -> bool {
        self.has_own_network
    }
}
