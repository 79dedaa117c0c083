//! Parses and formats the names of fault kinds, as typed on the command line.

use std::str::FromStr;

use itertools::Itertools as _;

use crate::fault::at_request::Sweep;
use crate::fault::kind::Kind;
use crate::request::FaultList;

impl Kind {
    /// Returns the kind's name, as used on the command line, in schedules, and as the op name (`f`) in
    /// histories.
    pub fn name(self) -> &'static str {
        self.into()
    }

    /// Looks up a built-in kind by its exact name.
    pub fn find(name: &str) -> Option<Kind> {
        Kind::BUILT_IN.into_iter().find(|kind| kind.name() == name)
    }

    /// Formats kinds as on the command line: `partition,kill`, or `none`.
    pub fn join(kinds: &[Kind]) -> String {
        if kinds.is_empty() { "none".to_owned() } else { kinds.iter().join(",") }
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
    #[error("fault `{kind}` is not supported here; supported: {}, all, none", Kind::join(.supported))]
    Unsupported {
        /// The fault.
        kind: Kind,
        /// All supported faults.
        supported: Vec<Kind>,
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
    if Sweep::find(name).is_some() || Kind::find(name).is_some() {
        return format!("fault `{name}` is not supported here; use `harness run --nemesis {name}`");
    }
    let known = Kind::BUILT_IN.into_iter().map(|kind| -> &str { kind.name() }).chain(others);
    match nearest_kind(name) {
        Some(kind) => format!("unknown fault `{name}`; did you mean `{kind}`?"),
        None => format!("unknown fault `{name}`; known: {}", known.unique().join(", ")),
    }
}

/// Finds the fault name that a typo most likely meant.
fn nearest_kind(name: &str) -> Option<&'static str> {
    const MIN_SIMILARITY: f64 = 0.8;
    let name = name.to_lowercase();
    let scored = Kind::BUILT_IN.iter().map(|kind| (strsim::jaro_winkler(&name, kind.name()), kind.name()));
    let (similarity, nearest) = scored.max_by(|one, other| one.0.total_cmp(&other.0))?;
    (similarity >= MIN_SIMILARITY).then_some(nearest)
}

impl FromStr for Kind {
    type Err = UnknownFault;

    /// Parses a generic kind, ignoring case. The other names depend on the system, because a custom fault may
    /// have the same name as `maintenance` or a request fault.
    fn from_str(text: &str) -> Result<Kind, UnknownFault> {
        let found = Kind::GENERIC.into_iter().find(|kind| kind.name().eq_ignore_ascii_case(text));
        found.ok_or_else(|| UnknownFault::NoSuchFault { name: text.to_owned() })
    }
}

impl FaultList {
    /// Returns the distinct kinds in a list such as `partition,kill`, in order. `all` selects every supported
    /// kind that [a correct system must tolerate](Kind::is_fair). The entries can't have targets.
    pub fn kinds(&self, supported: &[Kind]) -> Result<Vec<Kind>, UnknownFault> {
        let supported = supported.iter().copied().unique().collect_vec();
        if self.is_all() {
            return Ok(supported.into_iter().filter(|kind| kind.is_fair()).collect());
        }
        if let Some(entry) = self.entries.iter().find(|entry| entry.is("all") || entry.is("none")) {
            return Err(UnknownFault::NotAlone { name: entry.name.clone() });
        }
        // Parse the whole entry, so that `kill:db` is an unknown fault.
        let kinds: Vec<Kind> = self.entries.iter().map(|entry| entry.to_string().parse()).try_collect()?;
        match kinds.iter().find(|kind| !supported.contains(kind)) {
            Some(&kind) => Err(UnknownFault::Unsupported { kind, supported }),
            None => Ok(kinds.into_iter().unique().collect()),
        }
    }

    /// Like [`kinds`](FaultList::kinds), for a cluster of this size. Naming a kind that needs more nodes is
    /// an error. `all` omits such kinds, and returns them as the second value.
    pub fn kinds_for(
        &self,
        supported: &[Kind],
        nodes: usize,
    ) -> Result<(Vec<Kind>, Vec<Kind>), UnknownFault> {
        let (kinds, left_out): (Vec<Kind>, Vec<Kind>) =
            self.kinds(supported)?.into_iter().partition(|kind| kind.needs_nodes() <= nodes);
        match left_out.first() {
            Some(&kind) if !self.is_all() => Err(UnknownFault::TooFewNodes { kind, nodes }),
            _ => Ok((kinds, left_out)),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn list(text: &str) -> FaultList {
        text.parse().unwrap()
    }

    fn selected(text: &str, supported: &[Kind]) -> String {
        Kind::join(&list(text).kinds(supported).unwrap())
    }

    #[test]
    fn all_means_the_supported_kinds() {
        let real = list("all").kinds(&Kind::REAL).unwrap();
        assert_eq!(Kind::join(&real), "partition,kill,pause,restart,membership");
        assert_eq!(selected("all", &[Kind::Kill]), "kill");
        assert_eq!(selected("none", &Kind::GENERIC), "none");
        assert_eq!(selected("kill, partition,kill", &Kind::GENERIC), "kill,partition");
    }

    #[test]
    fn unfair_kinds_must_be_chosen_by_name() {
        let all = list("all").kinds(&Kind::GENERIC).unwrap();
        assert_eq!(all, Kind::GENERIC.into_iter().filter(|kind| *kind != Kind::Wipe).collect_vec());
        assert!(Kind::SIMULATED.into_iter().all(|kind| all.contains(&kind)));
        assert!(!all.contains(&Kind::Wipe));
        assert_eq!(selected("wipe,kill", &Kind::GENERIC), "wipe,kill");
        assert!(Kind::REAL.into_iter().all(|kind| all.contains(&kind)));
    }

    #[test]
    fn kind_without_effect_is_rejected_or_omitted_from_all() {
        let of = |text: &str, nodes| list(text).kinds_for(&Kind::GENERIC, nodes);
        let (kinds, left_out) = of("all", 1).unwrap();
        assert_eq!(Kind::join(&left_out), "partition,packets,bit-flip,membership,transfer");
        assert_eq!(Kind::join(&kinds), "kill,pause,power,clock,slow-disk,full-disk,failed-sync,restart");
        assert_eq!(Kind::join(&of("all", 2).unwrap().1), "bit-flip,membership");
        assert_eq!(of("all", 3).unwrap().1, []);
        assert_eq!(of("kill,wipe", 1).unwrap().1, []);
        let message = |text: &str, nodes| of(text, nodes).unwrap_err().to_string();
        assert_eq!(message("kill,partition", 1), "fault `partition` needs at least 2 nodes, but there is 1");
        assert_eq!(message("bit-flip", 2), "fault `bit-flip` needs at least 3 nodes, but there are 2");
    }

    #[test]
    fn kinds_are_found_by_name() {
        for kind in Kind::BUILT_IN {
            assert_eq!(Kind::find(kind.name()), Some(kind));
            assert_eq!(kind.name().parse::<Kind>().is_ok(), kind.is_generic());
        }
        assert_eq!(Kind::find("custom"), None);
    }

    #[test]
    fn unknown_fault_error_lists_the_known_ones() {
        let message = |text: &str, supported: &[Kind]| list(text).kinds(supported).unwrap_err().to_string();
        let known = itertools::join(Kind::GENERIC, ", ");
        assert_eq!(
            message("partitoin,kill", &Kind::GENERIC),
            "unknown fault `partitoin`; did you mean `partition`?"
        );
        assert_eq!(
            message("", &Kind::GENERIC),
            format!(
                "unknown fault ``; known: {known}, maintenance, lose-response, lose-request, delay-request, all, none"
            )
        );
        for (typed, meant) in
            [("packet", "packets"), ("pakets", "packets"), ("pase", "pause"), ("Kil", "kill")]
        {
            let message = message(typed, &Kind::GENERIC);
            assert!(message.contains(&format!("did you mean `{meant}`?")), "{message}");
        }
        assert_eq!(
            message("power", &Kind::REAL),
            "fault `power` is not supported here; supported: partition,kill,pause,restart,membership, all, none"
        );
        assert_eq!(
            message("maintenance", &Kind::SIMULATED),
            "fault `maintenance` is not supported here; use `harness run --nemesis maintenance`"
        );
        assert_eq!(message("all,kill", &Kind::GENERIC), "`all` cannot be combined with other faults");
    }
}
