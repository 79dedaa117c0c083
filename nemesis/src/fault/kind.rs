//! The kinds of faults, and lists of them as typed on the command line.

use std::fmt;
use std::str::FromStr;
use std::sync::LazyLock;

use strum::{Display, IntoStaticStr, VariantArray};

use crate::fault::at_request::Sweep;
use crate::fault::spec::{Capability, KindSpec};
use crate::ids;
use crate::request::FaultList;

/// A kind of fault, as named on the command line and in schedules.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Debug, Display, IntoStaticStr, VariantArray)]
#[strum(serialize_all = "kebab-case")]
pub enum Kind {
    /// Links between nodes are cut.
    Partition,
    /// Processes are killed.
    Kill,
    /// Processes are stopped for a while.
    Pause,
    /// Nodes lose power, which discards unsynced data.
    Power,
    /// Messages are delayed, lost, duplicated, or reordered.
    Packets,
    /// Clocks are wrong.
    Clock,
    /// Disks are slow.
    SlowDisk,
    /// Disks are full.
    FullDisk,
    /// A sync fails.
    FailedSync,
    /// One bit on a disk is flipped.
    BitFlip,
    /// A disk loses all data.
    Wipe,
    /// Processes are shut down and restarted.
    Restart,
    /// Members are replaced by new ones.
    Membership,
    /// Leaders are asked to transfer their leadership.
    Transfer,
}

impl Kind {
    /// All kinds, in display order.
    pub const ALL: [Kind; 14] = *Kind::VARIANTS.as_array().unwrap();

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

    /// Returns this kind's row in the table of faults.
    pub fn spec(self) -> &'static KindSpec {
        &KindSpec::all()[self as usize]
    }

    /// True if this kind can't be injected without the capability.
    pub fn needs(self, capability: Capability) -> bool {
        self.spec().needs.contains(&capability)
    }

    /// Returns the kinds that need the capability.
    pub fn needing(capability: Capability) -> impl Iterator<Item = Kind> {
        Kind::ALL.into_iter().filter(move |kind| kind.needs(capability))
    }

    /// True if a correct system must keep its guarantees under this kind of fault. `--nemesis all` only
    /// includes such kinds, so `wipe` must be requested by name.
    pub fn is_fair(self) -> bool {
        self != Kind::Wipe
    }

    /// Returns the minimum cluster size for this kind. A single node has no links, and no peer to transfer
    /// leadership to. A bit flip or a member replacement can take a node out, so the others must form a
    /// majority without it.
    pub fn needs_nodes(self) -> usize {
        self.spec().min_nodes
    }

    /// Returns the kind's name, as used on the command line, in schedules, and as the op name (`f`) in
    /// histories.
    pub fn name(self) -> &'static str {
        self.spec().name
    }

    /// Returns the op name (`f`) that histories use for healing this kind, such as `heal-kill`.
    pub fn heal_name(self) -> &'static str {
        static NAMES: LazyLock<[String; 14]> = LazyLock::new(|| Kind::ALL.map(|kind| format!("heal-{kind}")));
        &NAMES[self as usize]
    }
}

/// Why a list of faults is invalid.
#[derive(Clone, PartialEq, Eq, Debug, thiserror::Error)]
pub enum UnknownFault {
    /// There is no fault with this name.
    #[error("{}", unknown_fault(name, ["all", "none"]))]
    NoSuchFault {
        /// The name.
        name: String,
    },
    /// The fault exists, but is not among the kinds that the caller supports.
    #[error("fault `{kind}` is not supported here; supported: {supported}, all, none")]
    Unsupported {
        /// The fault.
        kind: Kind,
        /// All supported faults.
        supported: Kinds,
    },
    /// The cluster is too small for the fault to have an effect.
    #[error("fault `{kind}` needs at least {needs} nodes, but there {}", there_are(*.nodes), needs = .kind.needs_nodes())]
    TooFewNodes {
        /// The fault.
        kind: Kind,
        /// The number of nodes.
        nodes: usize,
    },
    /// `all` or `none` is combined with other names.
    #[error("`{name}` cannot be combined with other faults")]
    NotAlone {
        /// `all` or `none`.
        name: String,
    },
}

fn there_are(nodes: usize) -> String {
    if nodes == 1 { "is 1".to_owned() } else { format!("are {nodes}") }
}

/// Returns the error message for an unknown fault name. It suggests a similar name if there is one, and
/// otherwise lists the built-in faults and `others`.
pub(crate) fn unknown_fault<'a>(name: &str, others: impl IntoIterator<Item = &'a str>) -> String {
    if Sweep::find(name).is_some() {
        return format!("fault `{name}` is not supported here; use `harness run --nemesis {name}`");
    }
    let known = KindSpec::all().iter().map(|kind| kind.name).chain(others);
    match nearest_kind(name) {
        Some(kind) => format!("unknown fault `{name}`; did you mean `{kind}`?"),
        None => format!(
            "unknown fault `{name}`; known: {}",
            itertools::join(itertools::Itertools::unique(known), ", ")
        ),
    }
}

/// Finds the fault name that a typo most likely meant.
fn nearest_kind(name: &str) -> Option<&'static str> {
    const MIN_SIMILARITY: f64 = 0.8;
    let name = name.to_lowercase();
    let scored = KindSpec::all().iter().map(|kind| (strsim::jaro_winkler(&name, kind.name), kind.name));
    let (similarity, nearest) = scored.max_by(|one, other| one.0.total_cmp(&other.0))?;
    (similarity >= MIN_SIMILARITY).then_some(nearest)
}

impl FromStr for Kind {
    type Err = UnknownFault;

    fn from_str(text: &str) -> Result<Kind, UnknownFault> {
        let found = Kind::ALL.into_iter().find(|kind| kind.name().eq_ignore_ascii_case(text));
        found.ok_or_else(|| UnknownFault::NoSuchFault { name: text.to_owned() })
    }
}

/// The distinct fault kinds of a run, in the requested order. Displayed as on the command line:
/// `partition,kill` or `none`.
#[derive(Clone, PartialEq, Eq, Hash, Debug, Default)]
pub struct Kinds(Vec<Kind>);

impl Kinds {
    /// Collects these kinds, and removes duplicates.
    pub fn of(kinds: impl IntoIterator<Item = Kind>) -> Kinds {
        Kinds(itertools::Itertools::unique(kinds.into_iter()).collect())
    }

    /// Parses a list such as `partition,kill`, or `none`, or `all`. `all` selects every supported kind that
    /// [a correct system must tolerate](Kind::is_fair).
    pub fn parse(text: &str, supported: &[Kind]) -> Result<Kinds, UnknownFault> {
        let Ok(list) = text.parse();
        Kinds::resolve(&list, supported)
    }

    pub(crate) fn resolve(list: &FaultList, supported: &[Kind]) -> Result<Kinds, UnknownFault> {
        if list.is_all() {
            return Ok(Kinds::of(supported.iter().copied().filter(|kind| kind.is_fair())));
        }
        if let Some(entry) = list.entries.iter().find(|entry| entry.is("all") || entry.is("none")) {
            return Err(UnknownFault::NotAlone { name: entry.name.clone() });
        }
        // `Kinds` can't hold a target, so `kill:db` is an unknown fault here.
        let kinds = list.entries.iter().map(|entry| entry.to_string().parse());
        let kinds = kinds.collect::<Result<Vec<Kind>, _>>()?;
        match kinds.iter().find(|kind| !supported.contains(kind)) {
            Some(&kind) => {
                let supported = Kinds::of(supported.iter().copied());
                Err(UnknownFault::Unsupported { kind, supported })
            }
            None => Ok(Kinds::of(kinds)),
        }
    }

    /// Like [`parse`](Kinds::parse), for a cluster of this size. Naming a kind that needs more nodes is an
    /// error. `all` omits such kinds, and returns them as the second value.
    pub fn parse_for(text: &str, supported: &[Kind], nodes: usize) -> Result<(Kinds, Kinds), UnknownFault> {
        let Ok(list) = text.parse();
        Kinds::select(&list, supported, nodes)
    }

    /// Like [`parse_for`](Kinds::parse_for), for a list that is already parsed.
    pub fn select(
        list: &FaultList,
        supported: &[Kind],
        nodes: usize,
    ) -> Result<(Kinds, Kinds), UnknownFault> {
        let (kinds, left_out) = Kinds::resolve(list, supported)?.on(nodes);
        match left_out.as_slice().first() {
            Some(&kind) if !list.is_all() => Err(UnknownFault::TooFewNodes { kind, nodes }),
            _ => Ok((kinds, left_out)),
        }
    }

    /// Splits the kinds into those that work on this many nodes, and those that need more.
    pub fn on(self, nodes: usize) -> (Kinds, Kinds) {
        let (can, cannot) = self.0.into_iter().partition(|kind| kind.needs_nodes() <= nodes);
        (Kinds(can), Kinds(cannot))
    }

    /// True if the list has no kinds.
    pub fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    /// The kinds, in order.
    pub fn as_slice(&self) -> &[Kind] {
        &self.0
    }
}

impl fmt::Display for Kinds {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        if self.0.is_empty() {
            return f.write_str("none");
        }
        f.write_str(&ids::list(&self.0).replace(' ', ","))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn all_means_the_supported_kinds() {
        let real = Kinds::parse("all", &Kind::REAL).unwrap();
        assert_eq!(real.to_string(), "partition,kill,pause,restart,membership");
        assert_eq!(Kinds::parse("all", &[Kind::Kill]).unwrap().to_string(), "kill");
        assert_eq!(Kinds::parse("none", &Kind::ALL).unwrap().to_string(), "none");
        assert_eq!(Kinds::parse("kill, partition,kill", &Kind::ALL).unwrap().to_string(), "kill,partition");
    }

    #[test]
    fn unfair_kinds_must_be_chosen_by_name() {
        let all = Kinds::parse("all", &Kind::ALL).unwrap();
        assert_eq!(all, Kinds::of(Kind::ALL.into_iter().filter(|kind| *kind != Kind::Wipe)));
        assert!(Kind::SIMULATED.into_iter().all(|kind| all.as_slice().contains(&kind)));
        assert!(!all.as_slice().contains(&Kind::Wipe));
        assert_eq!(Kinds::parse("wipe,kill", &Kind::ALL).unwrap().to_string(), "wipe,kill");
        assert!(Kind::REAL.into_iter().all(|kind| all.as_slice().contains(&kind)));
    }

    #[test]
    fn kind_without_effect_is_rejected_or_omitted_from_all() {
        let of = |text: &str, nodes| Kinds::parse_for(text, &Kind::ALL, nodes);
        let (kinds, left_out) = of("all", 1).unwrap();
        assert_eq!(left_out.to_string(), "partition,packets,bit-flip,membership,transfer");
        assert_eq!(kinds.to_string(), "kill,pause,power,clock,slow-disk,full-disk,failed-sync,restart");
        assert_eq!(of("all", 2).unwrap().1.to_string(), "bit-flip,membership");
        assert_eq!(of("all", 3).unwrap().1, Kinds::default());
        assert_eq!(of("kill,wipe", 1).unwrap().1, Kinds::default());
        let message = |text: &str, nodes| of(text, nodes).unwrap_err().to_string();
        assert_eq!(message("kill,partition", 1), "fault `partition` needs at least 2 nodes, but there is 1");
        assert_eq!(message("bit-flip", 2), "fault `bit-flip` needs at least 3 nodes, but there are 2");
    }

    #[test]
    fn kind_has_a_name_and_a_heal_name() {
        for kind in Kind::ALL {
            assert_eq!(kind.name().parse(), Ok(kind));
            assert_eq!(kind.heal_name(), format!("heal-{kind}"));
        }
    }

    #[test]
    fn unknown_fault_error_lists_the_known_ones() {
        let message = |text: &str, supported: &[Kind]| Kinds::parse(text, supported).unwrap_err().to_string();
        let known = itertools::join(Kind::ALL, ", ");
        assert_eq!(
            message("partitoin,kill", &Kind::ALL),
            "unknown fault `partitoin`; did you mean `partition`?"
        );
        assert_eq!(
            message("", &Kind::ALL),
            format!(
                "unknown fault ``; known: {known}, maintenance, lose-response, lose-request, delay-request, read-only, all, none"
            )
        );
        for (typed, meant) in
            [("packet", "packets"), ("pakets", "packets"), ("pase", "pause"), ("Kil", "kill")]
        {
            let message = message(typed, &Kind::ALL);
            assert!(message.contains(&format!("did you mean `{meant}`?")), "{message}");
        }
        assert_eq!(
            message("power", &Kind::REAL),
            "fault `power` is not supported here; supported: partition,kill,pause,restart,membership, all, none"
        );
        assert_eq!(message("all,kill", &Kind::ALL), "`all` cannot be combined with other faults");
    }
}
