//! `search --known`: separates the findings that a team has already saved from new ones.
//!
//! A finding *matches* a saved one if it has the same name, [system, settings](Identity) and [conditions]. If
//! its run had [further faults](super::further_faults), it is known only if those faults alone don't cause it
//! too. If only a sampled setting differs, it matches if it recurs with the saved value.

mod reruns;

use std::path::{Path, PathBuf};

use itertools::Itertools as _;
use report::exit::CliError;
use report::recheck::SavedFinding;
use report::words::{program, quote};
use report::{Finding, Kind, Naming, RunDirectory, RunOutcome, RunRecord, RunVerdict, SavedEngine, Severity};

use self::reruns::{REPEATS, Repetition};
use super::further_faults::{further_faults, without_damage};
use super::process::Ended;
use super::recorded::record_of;
use super::reduce::first_candidate;
use crate::case::{Case, Identity};
use crate::conditions::{self, requests};
use crate::saved_findings::{self, Located};

/// The number of times to repeat a run with the sampled settings of a known finding, until that finding
/// appears.
const REPEATS_WITH_SETTINGS: u64 = 4;

/// The saved findings that a search compares its runs with.
pub(super) struct KnownFindings(Vec<KnownFinding>);

struct KnownFinding {
    /// The directory of the saved finding, which identifies it in the search's output.
    path: String,
    saved: SavedFinding,
    identity: Identity,
}

impl KnownFinding {
    /// True if this finding can't explain a rerun for the findings with this `name`. The rerun spares the
    /// finding's requests, but would still match if it kills their sender.
    fn is_ruled_out(&self, name: &str) -> bool {
        self.saved.name == name && !self.saved.requests.is_empty()
    }
}

impl KnownFindings {
    /// Reads the findings in the `--known` directories. Skips findings that aren't from real runs, such as
    /// simulations, because a search can't produce them.
    pub(super) fn read(paths: &[PathBuf]) -> Result<KnownFindings, CliError> {
        let findings = saved_findings::find_all(paths);
        let mut findings =
            findings.map_err(|error| CliError::usage(format_args!("--known {}", error.why())))?;
        findings.retain(|located| located.saved.engine == SavedEngine::Run);
        if let Some(Located { directory, .. }) = findings.iter().find(|located| located.saved.name.is_empty())
        {
            return Err(CliError::usage(format_args!(
                "--known {}: this finding is from an earlier release, and has no name; repeat it with `harness run \
                 --replay`, and `harness reduce` the new run",
                directory.display()
            )));
        }
        let mut known = Vec::new();
        for Located { directory, saved } in findings {
            if !saved.is_reduced() && !conditions::has_single_trigger(&saved) {
                return Err(unreduced_error(&directory, &saved));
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
    fn matches(&self, case: &Case, outcome: &RunOutcome) -> Result<Vec<&KnownFinding>, CliError> {
        self.matches_by(case, outcome, Identity::matches)
    }

    /// Like [`KnownFindings::matches`], but compares the identities with `is_same_system`.
    fn matches_by(
        &self,
        case: &Case,
        outcome: &RunOutcome,
        is_same_system: fn(&Identity, &Identity) -> bool,
    ) -> Result<Vec<&KnownFinding>, CliError> {
        let is_explained =
            |saved: &SavedFinding| outcome.findings().any(|finding| saved.explains(finding, outcome));
        let is_named = |saved: &SavedFinding| outcome.findings().any(|finding| saved.names(finding));
        let mut matches = self.0.iter().filter(|known| is_named(&known.saved)).collect_vec();
        if !matches.is_empty() {
            let identity = Identity::from_case(case);
            matches.retain(|known| is_same_system(&known.identity, &identity));
            match record_of(outcome)? {
                Some(run) => matches.retain(|known| {
                    requests::without_substituted_faults(&known.saved, &run).is_some_and(|rest| {
                        is_explained(&rest) && conditions::missing_fault(&rest, &run).is_none()
                    })
                }),
                None => matches.retain(|known| is_explained(&known.saved) && known.saved.targets.is_empty()),
            }
        }
        Ok(matches)
    }

    /// Like [`KnownFindings::matches`], but also returns the findings that have other sampled settings and
    /// recur when the run is repeated with those. If that is interrupted and the run has no other bug, it
    /// becomes inconclusive.
    fn matches_with_any_settings(
        &self,
        case: &Case,
        outcome: &mut RunOutcome,
        run: &dyn Fn(&Case) -> Result<Ended, CliError>,
    ) -> Result<Vec<&KnownFinding>, CliError> {
        let mut matches = self.matches(case, outcome)?;
        let similar = self.matches_by(case, outcome, Identity::matches_chosen)?;
        for &known in &similar {
            if matches.iter().any(|other| other.saved.name == known.saved.name) {
                continue;
            }
            match self.recurs_with_saved_settings(known, case, outcome, run)? {
                Some(true) => matches.push(known),
                None if !has_new_bug(outcome, &similar) => {
                    mark_interrupted(outcome);
                    return Ok(Vec::new());
                }
                _ => {}
            }
        }
        Ok(matches)
    }

    /// Repeats a run with the sampled settings of `known`. Returns whether that finding appeared, or `None`
    /// after an interruption.
    fn recurs_with_saved_settings(
        &self,
        known: &KnownFinding,
        case: &Case,
        outcome: &RunOutcome,
        run: &dyn Fn(&Case) -> Result<Ended, CliError>,
    ) -> Result<Option<bool>, CliError> {
        let mut case = match record_of(outcome)? {
            Some(record) => first_candidate(case, &record)?.0.to_case(),
            None => case.clone(),
        };
        known.identity.apply_sampled_settings(&mut case);
        let seed = case.flags().seed.unwrap_or_default();
        for attempt in 0..REPEATS_WITH_SETTINGS {
            // Vary the seed, because a run in virtual time would only repeat itself.
            let case = case.with_seed(seed.wrapping_add(attempt));
            match run(&case)? {
                Ended::Outcome(rerun) => {
                    if self.matches(&case, &rerun)?.iter().any(|other| other.saved.name == known.saved.name) {
                        return Ok(Some(true));
                    }
                }
                Ended::Failure(_) => {}
                Ended::Interrupted | Ended::NotStarted => return Ok(None),
            }
        }
        Ok(Some(false))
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
        outcome: &mut RunOutcome,
        run: &dyn Fn(&Case) -> Result<Ended, CliError>,
    ) -> Result<(), CliError> {
        // Strip a suffix such as "(after a flipped bit)" from findings that also occur without that damage,
        // so that they can match a known finding.
        let ordinary = self.known_without_damage(case, outcome, run)?;
        for finding in outcome.finding.iter_mut().chain(&mut outcome.other_findings) {
            if ordinary.contains(finding) {
                *finding = without_precondition(finding);
            }
        }

        let mut matches = self.matches_with_any_settings(case, outcome, run)?;
        for name in matches.iter().map(|known| known.saved.name.clone()).unique().collect_vec() {
            let saved =
                matches.iter().map(|known| &known.saved).filter(|saved| saved.name == name).collect_vec();
            let Some(record) = record_of(outcome)? else { break };
            let Some(further) = further_faults(case, &record, &saved)? else { continue };
            let has_recurred = |run: &RunOutcome| {
                run.findings().any(|finding| {
                    saved
                        .iter()
                        .any(|saved| saved.names(finding) || saved.names(&without_precondition(finding)))
                })
            };
            match self.rerun(&further, &record, &name, run)? {
                Repetition::Passed => {}
                Repetition::Failed(failed) if !has_new_bug(outcome, &matches) => {
                    let tested = outcome.coverage.clone();
                    (*case, *outcome) = *failed;
                    matches = self.matches_with_any_settings(case, outcome, run)?;
                    matches.retain(|known| !known.is_ruled_out(&name));
                    // Keep the original run's coverage, because its faults were tested too.
                    outcome.coverage.merge(&tested);
                    break;
                }
                Repetition::Interrupted if !has_new_bug(outcome, &matches) => {
                    mark_interrupted(outcome);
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
        Ok(())
    }

    /// Returns the findings that followed disk damage (a bit flip or the `posix` crash model), but recur as
    /// known findings in a rerun without that damage.
    ///
    /// This needs its own rerun, because removing a known power failure would remove the effects of the
    /// `posix` model too.
    fn known_without_damage(
        &self,
        case: &Case,
        outcome: &RunOutcome,
        run: &dyn Fn(&Case) -> Result<Ended, CliError>,
    ) -> Result<Vec<Finding>, CliError> {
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
                // Ignore the sampled settings, which the caller compares afterward.
                matches = self.matches_by(&undamaged, &rerun, Identity::matches_chosen)?;
            }
        }
        findings.retain(|finding| is_matched(&without_precondition(finding), &matches));
        Ok(findings)
    }

    /// Records the matches as known, and removes their findings from the outcome.
    fn move_out(&self, matches: &[&KnownFinding], seed: u64, outcome: &mut RunOutcome) {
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
        let has_outage = known.iter().any(|finding| {
            finding.severity() == Severity::Violation
                && matches!(finding.kind, Kind::Crash | Kind::Restart | Kind::Liveness)
        });
        if !known.is_empty() {
            new.retain(|finding| {
                finding.verdict() == RunVerdict::Invalid
                    || (finding.severity() == Severity::Undecided && !has_outage)
            });
        }
        outcome.set_findings(new);
    }
}

/// Returns the error for a finding whose faults may not all be necessary. It would hide any other bug that
/// one of them triggers.
fn unreduced_error(directory: &Path, saved: &SavedFinding) -> CliError {
    let harness = program();
    let path = directory.to_string_lossy();
    let fix = if RunDirectory::results_metadata(directory).is_some() {
        format!("run `{harness} reduce {}`", quote(&path))
    } else {
        format!(
            "run `{harness} run --replay {}` and `{harness} reduce latest`, and save that report",
            quote(&path)
        )
    };
    CliError::usage(format_args!(
        "--known {path}: this finding is not reduced to the faults that it needs, so it could hide another \
         `{}`\n  hint: {fix}; raise its --for if it runs out of time",
        history::printable(&saved.name)
    ))
}

fn mark_interrupted(outcome: &mut RunOutcome) {
    outcome.set_findings([Finding::new(Kind::Inconclusive, "interrupted", "the run was interrupted")]);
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

fn has_new_bug(outcome: &RunOutcome, matches: &[&KnownFinding]) -> bool {
    outcome
        .findings()
        .any(|finding| finding.verdict() == RunVerdict::Invalid && !is_matched(finding, matches))
}

#[cfg(test)]
mod tests;
