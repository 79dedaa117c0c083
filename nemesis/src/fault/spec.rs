//! The properties of a kind of fault. The [table](super::table) has their values.

use super::Harm;
use super::effect::{Effect, Observation};

/// The name of the fault that runs one of the system's maintenance commands, such as a compaction.
pub(crate) const MAINTENANCE: &str = "maintenance";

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

/// The properties of one kind of fault, such as its name, requirements and wording in reports.
#[derive(Debug)]
pub struct KindSpec {
    /// The name in `--nemesis`, schedules and histories.
    pub name: &'static str,
    /// The sentence for `harness list faults`.
    pub description: &'static str,
    /// The capabilities that are required to inject the fault.
    pub needs: &'static [Capability],
    /// How often a search picks this kind, relative to the others.
    pub search_weight: u32,
    /// True if a correct node may stay out of service after the heal.
    pub may_need_repair: bool,
    pub(crate) min_nodes: usize,
    pub(crate) outage: Outage,
    /// The fault with its default parameters, if [`Harm`] has a variant for it.
    pub(crate) harm: Option<Harm>,
    /// The range of durations in random schedules, in milliseconds: long enough to have an effect, but short
    /// enough to leave time for other faults.
    pub(crate) millis: (u64, u64),
    /// Looks for the evidence that the fault took effect.
    pub(crate) evidence: fn(&Observation<'_>) -> Effect,

    /// The fault's name in reports, in singular and plural form, such as "power failure" and "power
    /// failures".
    pub noun: [&'static str; 2],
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
    pub diagnosis: Option<&'static str>,
}

impl KindSpec {
    /// Returns every kind of fault, in display order.
    pub fn all() -> &'static [KindSpec] {
        super::table::TABLE
    }

    /// Looks up a kind by its exact name.
    pub fn find(name: &str) -> Option<&'static KindSpec> {
        KindSpec::all().iter().find(|kind| kind.name == name)
    }

    /// Looks up a kind that has no variant in [`Kind`](crate::Kind).
    pub(crate) fn find_table_only(name: &str) -> Option<&'static KindSpec> {
        KindSpec::all().iter().skip(crate::Kind::ALL.len()).find(|kind| kind.name == name)
    }

    /// Returns an instruction such as `cut the power to n1`.
    pub fn instruction(&self, target: &str) -> String {
        self.inject[0].replace("{target}", target)
    }

    /// Returns a clause such as `killed n1`.
    pub fn in_past_tense(&self, target: &str) -> String {
        self.inject[1].replace("{target}", target)
    }

    /// Returns an instruction such as `Restart them`, or `None` if there is nothing to undo.
    pub fn heal_instruction(&self, is_one_node: bool) -> Option<String> {
        let (them, nodes) = if is_one_node { ("it", "node") } else { ("them", "nodes") };
        Some(self.heal?.replace("{them}", them).replace("{nodes}", nodes))
    }
}

impl PartialEq for KindSpec {
    fn eq(&self, other: &KindSpec) -> bool {
        self.name == other.name
    }
}

impl Eq for KindSpec {}
