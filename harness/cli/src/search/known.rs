//! `search --known`: separates the findings that a team has already saved from new ones.

use std::path::PathBuf;

use engine::{Finding, Kind, Known, Outcome, Verdict};
use frontend::exit::Refusal;
use frontend::recheck::SavedEngine;

use crate::saved_findings::{self, Located};

/// The saved findings that a search compares its runs with.
pub(super) struct KnownFindings(Vec<Located>);

impl KnownFindings {
    /// Reads the directories of `--known`. The findings of other engines can't occur in a search, and are left out.
    pub(super) fn read(paths: &[PathBuf]) -> Result<KnownFindings, Refusal> {
        let findings = saved_findings::find_all(paths);
        let mut findings =
            findings.map_err(|error| Refusal::wrong(format_args!("--known {}", error.why())))?;
        findings.retain(|located| located.saved.engine == SavedEngine::Run);
        if let Some(Located { directory, .. }) = findings.iter().find(|located| located.saved.name.is_empty())
        {
            return Err(Refusal::wrong(format_args!(
                "--known {}: this finding is from an earlier release, and has no name; repeat it with `harness run \
                 --replay`, and `harness reduce` the new run",
                directory.display()
            )));
        }
        Ok(KnownFindings(findings))
    }

    pub(super) fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    /// Describes what the parts of a search must agree on.
    pub(super) fn fingerprint(&self) -> String {
        let flag = |Located { saved, .. }: &Located| {
            format!(" --known '{} [{}]'", saved.name, saved.faults.join(","))
        };
        self.0.iter().map(flag).collect()
    }

    /// Moves the known findings of the run with this seed out of its findings.
    pub(super) fn separate(&self, seed: u64, outcome: &mut Outcome) {
        let mut new: Vec<Finding> = outcome.findings().cloned().collect();
        for Located { directory, saved } in &self.0 {
            let mut known = Known::default();
            known.name.clone_from(&saved.name);
            if outcome.findings().any(|finding| saved.explains(finding, outcome)) {
                known.seeds.insert(seed);
            }
            new.retain(|finding| !saved.explains(finding, outcome));
            outcome.known.insert(directory.to_string_lossy().into_owned(), known);
        }
        // A known bug is no reason to call a run inconclusive. A known outage also explains its suspicions, such as final
        // reads that have failed.
        let known: Vec<&Finding> = outcome.findings().filter(|finding| !new.contains(finding)).collect();
        let has_outage =
            known.iter().any(|finding| matches!(finding.kind, Kind::Crash | Kind::Restart | Kind::Liveness));
        if !known.is_empty() {
            new.retain(|finding| {
                finding.verdict() == Verdict::Invalid || (finding.kind == Kind::Undecided && !has_outage)
            });
        }
        outcome.set_findings(new);
    }
}

#[cfg(test)]
mod tests {
    use engine::{Coverage, Rule};
    use frontend::recheck::SavedFinding;

    use super::*;

    fn coverage(faults: &[&str]) -> Coverage {
        let mut coverage = Coverage::default();
        for kind in faults {
            coverage.add_faults(kind, 1);
        }
        coverage
    }

    /// Returns the new findings of a run and the verdict of its search, if a stale read, a crash, and a lost write
    /// under a partition are known.
    fn new_findings(faults: &[&str], findings: &[(Kind, &str)]) -> (Vec<String>, Verdict) {
        let known = [("stale read", &[][..]), ("crash", &[]), ("lost write", &["partition"])].map(
            |(name, faults)| Located {
                directory: name.into(),
                saved: SavedFinding::new(SavedEngine::Run, name, &coverage(faults)),
            },
        );
        let mut outcome = Outcome::default();
        outcome.coverage = coverage(faults);
        outcome.set_findings(findings.iter().map(|(kind, name)| Finding::new(*kind, *name, "")));
        KnownFindings(known.into()).separate(1, &mut outcome);

        let mut rule = Rule::default();
        rule.min_valid_runs = 5;
        let totals = rule.count(outcome);
        assert_eq!(totals.valid_runs(), 0, "a run with a known finding is not valid");
        (totals.failures.keys().cloned().collect(), Rule::verdict(&totals, &rule.doubts(&totals, true)))
    }

    #[test]
    fn known_finding_hides_neither_another_name_nor_another_fault() {
        let [stale, lost] = ["stale read", "lost write"].map(|name| (Kind::History, name));
        let new_loss = (vec!["lost write".to_owned()], Verdict::Invalid);
        assert_eq!(new_findings(&["kill"], &[stale, lost]), new_loss);
        assert_eq!(new_findings(&["kill"], &[lost]), new_loss);
        assert_eq!(new_findings(&["kill", "partition"], &[stale, lost]), (Vec::new(), Verdict::Valid));
    }

    #[test]
    fn suspicion_counts_unless_a_known_outage_explains_it() {
        let doubt = (Kind::Undecided, "no agreement");
        assert_eq!(new_findings(&[], &[doubt]).1, Verdict::Unknown);
        assert_eq!(new_findings(&[], &[(Kind::History, "stale read"), doubt]).1, Verdict::Unknown);
        assert_eq!(new_findings(&[], &[(Kind::Crash, "crash"), doubt]).1, Verdict::Valid);
    }
}
