//! `search --known`: separates the findings that a team has already saved from new ones.
//!
//! A finding *matches* a saved one if it has the same name, [system, settings](Identity) and [conditions]. If
//! its run had [further faults](super::further_faults), it is known only if those faults alone don't cause it
//! too.

use std::path::PathBuf;

use engine::{Finding, Kind, Naming, Outcome, RunRecord, Verdict};
use frontend::Board;
use frontend::exit::Refusal;
use frontend::recheck::{SavedEngine, SavedFinding};
use itertools::Itertools as _;

use super::further_faults::{without_damage, without_known_faults};
use super::process::Ended;
use super::recorded::record_of;
use super::variations::{FAULT_NOT_TESTED, allow_missed_steps};
use crate::case::{self, Case, Identity};
use crate::conditions::{self, requests};
use crate::saved_findings::{self, Located};

/// The number of times to repeat a run without the known faults. Once is not enough in real time, where a
/// second bug may not appear in every run.
const REPEATS: usize = 2;

/// The saved findings that a search compares its runs with.
pub(super) struct KnownFindings(Vec<KnownFinding>);

struct KnownFinding {
    /// The directory of the saved finding, which identifies it in the search's output.
    path: String,
    saved: SavedFinding,
    identity: Identity,
}

/// The result of repeating a run without the faults that trigger the known findings.
enum Repetition {
    Passed,
    Failed(Box<(Case, Outcome)>),
    Undecided,
    Interrupted,
}

impl KnownFindings {
    /// Reads the findings in the `--known` directories. Skips findings that aren't from real runs, such as
    /// simulations, because a search can't produce them.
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
        let mut known = Vec::new();
        for Located { directory, saved } in findings {
            let is_reduced = saved.rate.is_some_and(|rate| rate.runs > 0);
            if !is_reduced && saved.targets.values().flatten().count() > 1 {
                Board::new().line(&format!(
                    "warning: {} isn't reduced, so it matches any `{}` that its faults cause; `harness reduce` narrows it",
                    directory.display(),
                    saved.name
                ));
            }
            // If the directory is a run, treat all of its findings as known. A bug report has only one
            // finding.
            let others = RunRecord::read(&directory).into_iter().flat_map(|run| run.findings);
            for name in
                [saved.name.clone()].into_iter().chain(others.map(|finding| finding.signature)).unique()
            {
                let mut saved = saved.clone();
                saved.name = name;
                let path = directory.to_string_lossy().into_owned();
                let mut identity = Identity::read(&directory)?;
                // For a bug report from 0.1.5, don't require the settings that a search sampled to match.
                // That release didn't compare them, and a `search --known` that passed with it must still
                // pass.
                identity.requires_sampled = saved.naming != Naming::Former;
                known.push(KnownFinding { path, saved, identity });
            }
        }
        Ok(KnownFindings(known))
    }

    pub(super) fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    /// Returns a string that identifies the known findings. It must be the same in all parts of a split
    /// search.
    pub(super) fn fingerprint(&self) -> String {
        let flag = |KnownFinding { saved, .. }: &KnownFinding| {
            format!(" --known '{} [{}]'", saved.name, saved.faults.join(","))
        };
        self.0.iter().map(flag).collect()
    }

    /// Returns the saved findings that match a finding of this run.
    fn matches(&self, case: &Case, outcome: &Outcome) -> Result<Vec<&KnownFinding>, Refusal> {
        let is_explained =
            |saved: &SavedFinding| outcome.findings().any(|finding| saved.explains(finding, outcome));
        let is_named = |saved: &SavedFinding| outcome.findings().any(|finding| saved.names(finding));
        let mut matches = self.0.iter().filter(|known| is_named(&known.saved)).collect_vec();
        if !matches.is_empty() {
            let identity = Identity::from_case(case);
            matches.retain(|known| known.identity.matches(&identity));
            match record_of(outcome)? {
                Some(run) => matches.retain(|known| {
                    let rest = requests::without_substituted_faults(&known.saved, &run);
                    is_explained(&rest) && conditions::missing_fault(&rest, &run).is_none()
                }),
                None => matches.retain(|known| is_explained(&known.saved) && known.saved.targets.is_empty()),
            }
        }
        Ok(matches)
    }

    /// Moves the known findings of a run from the findings in `outcome` to `outcome.known`. The `run`
    /// callback executes a case.
    ///
    /// If the run also fails without the known faults, that rerun replaces `case` and `outcome`, so that the
    /// reducer works on the new bug instead of the known one.
    pub(super) fn separate(
        &self,
        seed: u64,
        case: &mut Case,
        outcome: &mut Outcome,
        run: &dyn Fn(&Case) -> Result<Ended, Refusal>,
    ) -> Result<(), Refusal> {
        // Strip a suffix such as "(after a flipped bit)" from findings that also occur without that damage,
        // so that they can match a known finding.
        let ordinary = self.known_without_damage(case, outcome, run)?;
        for finding in outcome.finding.iter_mut().chain(&mut outcome.other_findings) {
            if ordinary.contains(finding) {
                *finding = without_precondition(finding);
            }
        }

        let mut matches = self.matches(case, outcome)?;
        for name in matches.iter().map(|known| known.saved.name.clone()).unique().collect_vec() {
            let saved =
                matches.iter().map(|known| &known.saved).filter(|saved| saved.name == name).collect_vec();
            let Some(record) = record_of(outcome)? else { break };
            let Some(rest) = without_known_faults(case, &record, &saved)? else { continue };
            let has_recurred = |run: &Outcome| {
                run.findings().any(|finding| {
                    saved
                        .iter()
                        .any(|saved| saved.names(finding) || saved.names(&without_precondition(finding)))
                })
            };
            match self.repeat(rest, run)? {
                Repetition::Passed => {}
                Repetition::Failed(failed) if !has_new_bug(outcome, &matches) => {
                    let tested = outcome.coverage.clone();
                    (*case, *outcome) = *failed;
                    matches = self.matches(case, outcome)?;
                    // Keep the original run's coverage, because its faults were tested too.
                    outcome.coverage.merge(&tested);
                    break;
                }
                Repetition::Interrupted if !has_new_bug(outcome, &matches) => {
                    outcome.set_findings([Finding::new(
                        Kind::Inconclusive,
                        "interrupted",
                        "the run was interrupted",
                    )]);
                    matches.clear();
                    break;
                }
                Repetition::Failed(failed) if !has_recurred(&failed.1) => {}
                _ => matches.retain(|known| known.saved.name != name),
            }
        }
        self.move_out(&matches, seed, outcome);

        // Restore the suffix of any finding that turned out to be new, so that its name matches the run's
        // record.
        for finding in outcome.finding.iter_mut().chain(&mut outcome.other_findings) {
            if let Some(original) =
                ordinary.iter().find(|original| without_precondition(original) == *finding)
            {
                finding.clone_from(original);
            }
        }
        self.note_sampled_settings(case, outcome);
        Ok(())
    }

    /// Adds a note for each saved finding that resembles a new finding, but has different sampled settings.
    ///
    /// The finding stays new. A different value may trigger the same bug, as with a snapshot interval, or
    /// another bug, as with a replication mode.
    fn note_sampled_settings(&self, case: &Case, outcome: &mut Outcome) {
        for KnownFinding { path, saved, identity } in &self.0 {
            if outcome.findings().any(|finding| saved.explains(finding, outcome))
                && let Some(setting) = identity.missing_sampled_setting(&Identity::from_case(case))
            {
                let note = format!(
                    "the new finding may be the same bug as {path}, which only matches runs with `{}`; if it is, \
                     save it as a known finding too",
                    history::printable(&setting)
                );
                outcome.notes.insert(format!("sampled settings of {path}"), note);
            }
        }
    }

    /// Returns the findings that followed disk damage (a bit flip or the `posix` crash model), but recur as
    /// known findings in a rerun without that damage.
    ///
    /// This needs its own rerun, because removing a known power failure would remove the effects of the
    /// `posix` model too.
    fn known_without_damage(
        &self,
        case: &Case,
        outcome: &Outcome,
        run: &dyn Fn(&Case) -> Result<Ended, Refusal>,
    ) -> Result<Vec<Finding>, Refusal> {
        let is_saved = |finding: &Finding| self.0.iter().any(|known| known.saved.explains(finding, outcome));
        let mut findings = outcome.findings().cloned().collect_vec();
        findings.retain(|finding| !is_saved(finding) && is_saved(&without_precondition(finding)));
        if findings.is_empty() {
            return Ok(findings);
        }
        let Some(record) = record_of(outcome)? else { return Ok(Vec::new()) };
        let undamaged = without_damage(case, &record)?;
        let mut matches = Vec::new();
        for _ in 0..REPEATS {
            if matches.is_empty()
                && let Ended::Outcome(rerun) = run(&undamaged)?
            {
                matches = self.matches(&undamaged, &rerun)?;
            }
        }
        findings.retain(|finding| is_matched(&without_precondition(finding), &matches));
        Ok(findings)
    }

    fn repeat(
        &self,
        mut case: Case,
        run: &dyn Fn(&Case) -> Result<Ended, Refusal>,
    ) -> Result<Repetition, Refusal> {
        let mut result = Repetition::Undecided;
        let repeats = if case.flags().virtual_time { 1 } else { REPEATS };
        for _ in 0..repeats {
            let mut outcome = match run(&case)? {
                Ended::Outcome(outcome) => *outcome,
                Ended::Failure(_) => continue,
                Ended::Interrupted | Ended::NotStarted => return Ok(Repetition::Interrupted),
            };
            let matches = self.matches(&case, &outcome)?;
            if has_new_bug(&outcome, &matches) {
                case.file = outcome.folder.as_ref().map(|folder| folder.join(case::FILE));
                return Ok(Repetition::Failed(Box::new((case, outcome))));
            }
            self.move_out(&matches, 0, &mut outcome);
            // Accept steps that never fired. They may wait for requests from error handlers that only the
            // removed faults trigger.
            allow_missed_steps(&mut outcome);
            // The rerun passes if its only problem is that injected faults had no effect, since those can't
            // have caused the finding. After any other problem, it may have missed a second bug.
            let has_skipped_fault = record_of(&outcome)?.is_some_and(|run| !run.details.skipped.is_empty());
            if outcome.findings().all(|doubt| doubt.signature == FAULT_NOT_TESTED && !has_skipped_fault) {
                result = Repetition::Passed;
            }
        }
        Ok(result)
    }

    /// Records the matches as known, and removes their findings from the outcome.
    fn move_out(&self, matches: &[&KnownFinding], seed: u64, outcome: &mut Outcome) {
        // Iterate in reverse, so that a saved run with several findings is listed under the name of its
        // first.
        for KnownFinding { path, saved, .. } in self.0.iter().rev() {
            outcome.known.entry(path.clone()).or_default().name.clone_from(&saved.name);
        }
        for known in matches {
            outcome.known.entry(known.path.clone()).or_default().seeds.insert(seed);
        }
        let mut new =
            outcome.findings().filter(|finding| !is_matched(finding, matches)).cloned().collect_vec();

        // If the run hit a known bug, drop its `Inconclusive` entries, such as a fault without effect. If the
        // bug is a crash or an outage, also drop its `Undecided` entries, such as failed final reads.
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

fn without_precondition(finding: &Finding) -> Finding {
    let mut plain = finding.clone();
    finding.plain_name().clone_into(&mut plain.signature);
    plain.precondition = None;
    plain
}

fn is_matched(finding: &Finding, matches: &[&KnownFinding]) -> bool {
    matches.iter().any(|known| known.saved.names(finding))
}

fn has_new_bug(outcome: &Outcome, matches: &[&KnownFinding]) -> bool {
    outcome.findings().any(|finding| finding.verdict() == Verdict::Invalid && !is_matched(finding, matches))
}

#[cfg(test)]
mod tests {
    use engine::{Coverage, Rule};

    use super::*;

    fn coverage(faults: &[&str]) -> Coverage {
        let mut coverage = Coverage::default();
        for kind in faults {
            coverage.add_faults(kind, 1);
        }
        coverage
    }

    /// Returns the new findings of a run, and the search's verdict. Three findings are known: a stale read, a
    /// crash, and a lost write that needs a partition.
    fn new_findings(faults: &[&str], findings: &[(Kind, &str)]) -> (Vec<String>, Verdict) {
        let known = [("stale read", &[][..]), ("crash", &[]), ("lost write", &["partition"])].map(
            |(name, faults)| KnownFinding {
                path: name.into(),
                identity: Identity::from_case(&Case::default()),
                saved: SavedFinding::new(SavedEngine::Run, name, &coverage(faults)),
            },
        );
        let mut outcome = Outcome::default();
        outcome.coverage = coverage(faults);
        outcome.set_findings(findings.iter().map(|(kind, name)| Finding::new(*kind, *name, "")));
        KnownFindings(known.into())
            .separate(1, &mut Case::default(), &mut outcome, &|_| unreachable!())
            .unwrap();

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
    fn finding_is_known_only_if_the_further_faults_pass_alone() {
        let directory = tempfile::tempdir().unwrap();
        let folder = engine::Folder::open(directory.path()).unwrap();
        let record = conditions::tests::run(&["node"; 3], &[("kill", 1), ("pause", 2)]);
        record.save(&folder).unwrap();
        let steps = "step = [{ at = '1s', until = '2s', fault = 'kill', nodes = ['n1'] },
                             { at = '3s', until = '4s', fault = 'pause', nodes = ['n2'] }]";
        folder.write("schedule.toml", steps).unwrap();
        let known = KnownFindings(vec![KnownFinding {
            path: "known".to_owned(),
            saved: SavedFinding::new(SavedEngine::Run, "lost write", &coverage(&["kill"])),
            identity: Identity::from_case(&Case::default()),
        }]);

        // `without_kill` is the result of the rerun without the kill. Returns whether the finding is known,
        // and whether the case to reduce still contains the kill.
        let separate = |without_kill: Option<Kind>| {
            let mut case = Case { schedule: Some(steps.to_owned()), ..Case::default() };
            let mut outcome = Outcome::default();
            outcome.coverage = record.coverage.clone();
            outcome.folder = Some(directory.path().to_owned());
            outcome.set_findings([Finding::new(Kind::History, "lost write", "")]);
            let repeat = |_: &Case| {
                let mut outcome = Outcome::default();
                outcome.set_findings(without_kill.map(|kind| Finding::new(kind, "lost write", "")));
                Ok(Ended::Outcome(Box::new(outcome)))
            };
            known.separate(1, &mut case, &mut outcome, &repeat).unwrap();
            assert_eq!(outcome.coverage.effective("kill"), 1);
            (outcome.has_only_known_findings(), case.schedule.unwrap().contains("kill"))
        };
        assert_eq!(separate(None), (true, true));
        assert_eq!(separate(Some(Kind::History)), (false, false));
        assert_eq!(separate(Some(Kind::Undecided)), (false, true));
        assert_eq!(separate(Some(Kind::Inconclusive)), (false, true));

        // A finding that follows disk damage is known only if it also recurs without that damage.
        for recurs in [true, false] {
            let mut damaged = Finding::new(Kind::History, "lost write (after damage)", "");
            damaged.precondition = Some("after damage".to_owned());
            let mut outcome = Outcome::default();
            outcome.coverage = record.coverage.clone();
            outcome.folder = Some(directory.path().to_owned());
            outcome.set_findings([damaged]);
            let repeat = |case: &Case| {
                let mut rerun = Outcome::default();
                if recurs && case.schedule.as_ref().unwrap().contains("kill") {
                    rerun.coverage = coverage(&["kill"]);
                    rerun.set_findings([Finding::new(Kind::History, "lost write", "")]);
                }
                Ok(Ended::Outcome(Box::new(rerun)))
            };
            let mut case = Case { schedule: Some(steps.to_owned()), ..Case::default() };
            known.separate(1, &mut case, &mut outcome, &repeat).unwrap();
            assert_eq!(outcome.has_only_known_findings(), recurs);
        }
    }

    #[test]
    fn suspicion_counts_unless_a_known_outage_explains_it() {
        let doubt = (Kind::Undecided, "no agreement");
        assert_eq!(new_findings(&[], &[doubt]).1, Verdict::Unknown);
        assert_eq!(new_findings(&[], &[(Kind::History, "stale read"), doubt]).1, Verdict::Unknown);
        assert_eq!(new_findings(&[], &[(Kind::Crash, "crash"), doubt]).1, Verdict::Valid);
    }

    #[test]
    fn finding_with_another_sampled_value_is_new_and_gets_a_note() {
        let sampled = |setting: &str| {
            let mut case = Case::default();
            case.generated.settings.push(setting.parse().unwrap());
            case
        };
        let known = KnownFindings(vec![KnownFinding {
            path: "known".to_owned(),
            saved: SavedFinding::new(SavedEngine::Run, "lost write", &coverage(&[])),
            identity: Identity::from_case(&sampled("snapshot-count=50")),
        }]);

        // Returns whether the finding is known, and whether a note names the saved setting.
        let separate = |name: &str, mut case: Case| {
            let mut outcome = Outcome::default();
            outcome.set_findings([Finding::new(Kind::History, name, "")]);
            known.separate(1, &mut case, &mut outcome, &|_| unreachable!()).unwrap();
            let has_note = outcome.notes.values().any(|note| note.contains("`snapshot-count=50`"));
            (outcome.has_only_known_findings(), has_note)
        };
        assert_eq!(separate("lost write", sampled("snapshot-count=50")), (true, false));
        assert_eq!(separate("lost write", sampled("snapshot-count=500")), (false, true));
        assert_eq!(separate("stale read", sampled("snapshot-count=500")), (false, false));

        let mut chosen = Case::default();
        chosen.chosen.settings.push("snapshot-count=500".parse().unwrap());
        assert_eq!(separate("lost write", chosen), (false, false));
    }

    #[test]
    fn report_of_release_0_1_5_matches_the_renamed_finding() {
        let report = tempfile::tempdir().unwrap();
        let saved = r#"{"format": 1, "engine": "run", "name": "history: watch", "faults": [],
            "rate": {"failed": 5, "runs": 5}, "threads": 1}"#;
        let case = r#"{"format": 2, "chosen": {"system": "etcd", "workload": "watch"},
            "generated": {"set": ["snapshot-count=500"]},
            "flags": ["--set=snapshot-count=500", "--system=etcd", "--workload=watch"]}"#;
        std::fs::write(report.path().join(SavedFinding::FILE), saved).unwrap();
        std::fs::write(report.path().join(case::FILE), case).unwrap();

        let mut renamed = Finding::new(Kind::History, "history: missed event", "");
        renamed.former_signatures.push("history: watch".to_owned());
        let mut outcome = Outcome::default();
        outcome.set_findings([renamed]);
        let known = KnownFindings::read(&[report.path().to_owned()]).unwrap();
        let mut case = Case::read(report.path()).unwrap();
        case.generated.settings.clear();
        known.separate(1, &mut case, &mut outcome, &|_| unreachable!()).unwrap();
        assert!(outcome.has_only_known_findings());
    }
}
