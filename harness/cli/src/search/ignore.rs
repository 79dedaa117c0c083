//! `search --ignore`: discounts findings by name, and tracks the patterns that never matched.

use std::sync::atomic::{AtomicBool, Ordering};

use report::words::quote;
use report::{Finding, RunOutcome, RunVerdict};

use super::process::discount;

/// The values of `--ignore`, each with a flag that is set once it has matched a violation.
pub(super) struct IgnoreList(Vec<(String, AtomicBool)>);

impl IgnoreList {
    pub(super) fn new(patterns: &[String]) -> IgnoreList {
        IgnoreList(patterns.iter().map(|pattern| (pattern.clone(), AtomicBool::new(false))).collect())
    }

    pub(super) fn matches(&self, finding: &Finding) -> bool {
        self.0.iter().any(|(pattern, _)| finding.matches(pattern))
    }

    /// Makes the matching violations of a run inconclusive.
    pub(super) fn apply(&self, outcome: &mut RunOutcome) {
        for finding in outcome.findings().filter(|finding| finding.verdict() == RunVerdict::Invalid) {
            for (pattern, is_used) in &self.0 {
                is_used.fetch_or(finding.matches(pattern), Ordering::Relaxed);
            }
        }
        discount(outcome, "ignored", |finding| self.matches(finding));
    }

    /// Returns a warning for each unused pattern, which may be misspelled or out of date.
    pub(super) fn warnings(&self) -> Vec<String> {
        let unused = self.0.iter().filter(|(_, is_used)| !is_used.load(Ordering::Relaxed));
        unused
            .map(|(pattern, _)| format!("warning: --ignore {} matched no new finding", quote(pattern)))
            .collect()
    }
}

#[cfg(test)]
mod tests {
    use report::Kind;

    use super::*;

    #[test]
    fn only_unused_patterns_get_a_warning() {
        let ignored = IgnoreList::new(&["lost", "write", "lsot"].map(str::to_owned));
        let mut outcome = RunOutcome::default();
        outcome.set_findings([Finding::new(Kind::History, "lost write", "")]);
        ignored.apply(&mut outcome);
        assert_eq!(outcome.finding.unwrap().severity(), report::Severity::Inconclusive);
        assert_eq!(ignored.warnings(), ["warning: --ignore lsot matched no new finding"]);
    }
}
