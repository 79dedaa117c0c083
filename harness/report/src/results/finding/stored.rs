//! Interprets the stored name and kind of a finding, including the names that earlier releases saved.

use serde::{Deserialize, Serialize};

use super::names::HISTORY;
use super::{Finding, Kind, Severity, Source};

const MISSES: [&str; 3] = ["lost write", "stale read", "missed write"];

/// The version of the naming rules that produced a saved finding's signature.
///
/// A name can change its meaning. For example, `history: set` included aborted reads in 0.1.5, but no longer
/// does.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
pub enum Naming {
    /// The naming rules of release 0.1.5. This is the default, because that release didn't save a `naming`
    /// key.
    #[default]
    #[serde(rename = "0.1.5")]
    Former,
    /// The rules of this release.
    #[serde(rename = "0.1.6")]
    Current,
}

impl Source {
    /// Returns the source of a stored finding of a real run. Results and saved findings have no key for it,
    /// but the name begins with it.
    pub fn from_stored_name(name: &str) -> Source {
        match name.split_once(": ") {
            Some(("history", _)) => Source::Checker,
            Some(("invariant", _)) => Source::Invariant,
            Some(("log", _)) => Source::Log,
            _ => Source::Other,
        }
    }
}

impl Finding {
    /// Returns the kind to store in the totals of many runs, which have no key for the severity.
    pub(crate) fn stored_kind(&self) -> Kind {
        match self.severity() {
            Severity::Violation => self.kind,
            Severity::Undecided => Kind::Undecided,
            Severity::Inconclusive => Kind::Inconclusive,
        }
    }

    /// True if `name` was saved by an earlier release, and identified this finding there.
    pub(super) fn had_name(&self, name: &str, naming: Naming) -> bool {
        naming == Naming::Former
            && self.former_signatures.iter().any(|former| former == name)
            && !self.was_renamed_before_0_1_5(name)
    }

    /// True if `former` had already stopped being this finding's name by release 0.1.5. No earlier release
    /// saved findings, so a saved finding named `former` must be a different bug.
    fn was_renamed_before_0_1_5(&self, former: &str) -> bool {
        let is_miss = |name: &str| name.strip_prefix(HISTORY).is_some_and(|name| MISSES.contains(&name));
        match self.kind {
            Kind::Restart if self.is_timeout => former == "the cluster did not recover",
            Kind::Crash | Kind::Restart => former == "nodes differ",
            // Lost writes, missed writes and stale reads were once named `history: counter`, or after the
            // isolation anomaly that they caused.
            Kind::History if is_miss(self.plain_name()) && !is_miss(former) => {
                former == "history: counter" || !self.is_name_of_checker(former)
            }
            _ => false,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn former_name_matches_unless_it_meant_another_bug_when_names_were_first_saved() {
        for (kind, name, former, expected) in [
            (Kind::History, "history: missed event", "history: watch", true),
            (Kind::Restart, "failed restart: exit 1", "crash: exit 1", true),
            (Kind::Restart, "failed restart: exit 1", "the cluster did not recover", true),
            (Kind::Restart, "failed restart: exit 1", "nodes differ", false),
            (Kind::History, "history: lost write", "history: G-single-realtime", false),
            (Kind::History, "history: lost write", "history: counter", false),
        ] {
            let mut finding = Finding::new(kind, name, "");
            assert!(!finding.has_name(former, Naming::Former));
            finding.former_signatures.push(former.to_owned());
            assert_eq!(finding.has_name(former, Naming::Former), expected, "{former}");
            assert!(!finding.has_name(former, Naming::Current));
            assert!(finding.matches(former));
        }
    }
}
