//! The properties of a kind of fault. The [table](super::kind) has their values.

use strum::VariantArray as _;

use super::NodeFault;
use super::effect::{Effect, Observation};
use super::kind::Kind;

/// Something that a fault requires from the environment in which the nodes run.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Capability {
    /// Intercepting the traffic between nodes.
    Links,
    /// Delaying, dropping or reordering some of the traffic between nodes.
    TrafficShaping,
    /// Signaling and starting processes.
    Processes,
    /// Changing the clocks of a node.
    Clocks,
    /// Intercepting a node's writes and syncs.
    Disks,
    /// Making a disk slow, fail, or return corrupt data.
    DiskErrors,
    /// Deleting a node's data.
    Erasure,
    /// Calling the system's admin API.
    Admin,
}

/// The effect of a fault on the processes of its nodes.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum Outage {
    /// The processes keep running.
    None,
    /// The processes are suspended until the heal.
    Suspended,
    /// The processes may exit, in which case the heal restarts them.
    MayExit,
    /// The processes exit, and the heal restarts them.
    Restarted,
    /// The nodes leave the cluster, and the heal adds them back as new members.
    Replaced,
}

/// One row in the table of faults: the requirements of a kind, and its wording in reports.
pub(crate) struct Properties {
    /// The sentence for `harness list faults`.
    pub(crate) description: &'static str,
    /// The capabilities that are required to inject the fault.
    pub(crate) needs: &'static [Capability],
    /// How often a search picks this kind, relative to the others.
    pub(crate) search_weight: u32,
    /// True if a correct node may stay out of service after the heal.
    pub(crate) may_need_repair: bool,
    pub(crate) min_nodes: usize,
    pub(crate) outage: Outage,
    /// The fault with its default parameters, if it is a built-in [node fault](NodeFault).
    pub(crate) node_fault: Option<NodeFault>,
    /// The range of durations in random schedules, in milliseconds: long enough to have an effect, but short
    /// enough to leave time for other faults.
    pub(crate) millis: (u64, u64),
    /// Looks for the evidence that the fault took effect.
    pub(crate) evidence: fn(&Observation<'_>) -> Effect,

    /// The fault's name in reports, in singular and plural form, such as "power failure" and "power
    /// failures".
    pub(crate) noun: [&'static str; 2],
    /// Templates that describe the injection in the imperative and the past tense, such as `kill {target}`
    /// and `killed {target}`.
    pub(crate) inject: [&'static str; 2],
    /// A template that describes the heal, such as `Restart {them}`. For a single node, `{them}` becomes "it"
    /// and `{nodes}` becomes "node".
    pub(crate) heal: Option<&'static str>,
    /// The template that describes the fault in the diagnosis of a failed run. The checker fills in:
    /// - `{target}`, and `{were}` ("was" or "were");
    /// - the injection times `{began}` and `{confirmed}`;
    /// - `{when}`: "at 2 s", or "between 2 s and 3 s" for a slow injection;
    /// - `{span}`: "from 2 s to 7 s";
    /// - `{restart}`: " and restarted at 7 s".
    pub(crate) diagnosis: Option<&'static str>,
}

impl Kind {
    /// The [generic](super::kind) kinds, in display order.
    pub const GENERIC: [Kind; Kind::Maintenance as usize] = *Kind::VARIANTS.first_chunk().unwrap();

    /// All kinds except [`Kind::Custom`], in display order.
    pub const BUILT_IN: [Kind; Kind::Custom as usize] = *Kind::VARIANTS.first_chunk().unwrap();

    /// The basic kinds for real processes. They need only signals, proxies and admin requests.
    pub const REAL: [Kind; 5] = [Kind::Partition, Kind::Kill, Kind::Pause, Kind::Restart, Kind::Membership];

    /// The kinds that `--nemesis all` selects in the simulator.
    pub const SIMULATED: [Kind; 13] = [
        Kind::Partition,
        Kind::Kill,
        Kind::Pause,
        Kind::Power,
        Kind::Packets,
        Kind::Clock,
        Kind::SlowDisk,
        Kind::FullDisk,
        Kind::FailedSync,
        Kind::BitFlip,
        Kind::Restart,
        Kind::Membership,
        Kind::Transfer,
    ];

    /// True if the fault means the same on every system, and a [`Target`](crate::Target) injects it.
    pub fn is_generic(self) -> bool {
        self < Kind::Maintenance
    }

    /// True if the simulator can inject this kind.
    pub fn is_simulated(self) -> bool {
        Kind::SIMULATED.contains(&self) || self == Kind::Wipe
    }

    /// True if a correct system must keep its guarantees under this kind of fault. `--nemesis all` only
    /// includes such kinds, so `wipe` must be requested by name.
    pub fn is_fair(self) -> bool {
        self != Kind::Wipe
    }

    /// Returns the capabilities that are required to inject this kind.
    pub fn capabilities(self) -> &'static [Capability] {
        self.properties().needs
    }

    /// True if this kind can't be injected without the capability.
    pub fn needs(self, capability: Capability) -> bool {
        self.capabilities().contains(&capability)
    }

    /// Returns the generic kinds that need the capability.
    pub fn needing(capability: Capability) -> impl Iterator<Item = Kind> {
        Kind::GENERIC.into_iter().filter(move |kind| kind.needs(capability))
    }

    /// Returns the minimum cluster size for this kind. A single node has no links, and no peer to transfer
    /// leadership to. A bit flip or a member replacement can take a node out, so the others must form a
    /// majority without it.
    pub fn needs_nodes(self) -> usize {
        self.properties().min_nodes
    }

    /// True if the fault terminates nodes or may make them exit, so that its heal must restart them.
    pub fn ends_nodes(self) -> bool {
        matches!(self.properties().outage, Outage::MayExit | Outage::Restarted)
    }

    /// True if the nodes are down during the fault, and must work again after the heal.
    pub(crate) fn only_stops_nodes(self) -> bool {
        self.properties().outage != Outage::None && !self.may_need_repair()
    }

    /// True if the fault can damage a correct node so that it stays out of service after the heal.
    pub fn may_need_repair(self) -> bool {
        self.properties().may_need_repair
    }

    /// Returns how often a search picks this kind, relative to the others.
    pub fn search_weight(self) -> u32 {
        self.properties().search_weight
    }

    /// Returns the sentence for `harness list faults`.
    pub fn description(self) -> &'static str {
        self.properties().description
    }

    /// Returns the singular and plural nouns for reports, such as "power failure" and "power failures".
    pub fn nouns(self) -> [&'static str; 2] {
        self.properties().noun
    }

    /// Returns the [template](Properties::diagnosis) that describes the fault in the diagnosis of a run.
    pub fn diagnosis(self) -> Option<&'static str> {
        self.properties().diagnosis
    }

    /// Returns an instruction such as `cut the power to n1`.
    pub fn instruction(self, target: &str) -> String {
        self.properties().inject[0].replace("{target}", target)
    }

    /// Returns a clause such as `killed n1`.
    pub fn in_past_tense(self, target: &str) -> String {
        self.properties().inject[1].replace("{target}", target)
    }

    /// Returns an instruction such as `Restart them`, or `None` if there is nothing to undo.
    pub fn heal_instruction(self, is_one_node: bool) -> Option<String> {
        let (them, nodes) = if is_one_node { ("it", "node") } else { ("them", "nodes") };
        Some(self.properties().heal?.replace("{them}", them).replace("{nodes}", nodes))
    }
}
