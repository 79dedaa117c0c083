//! Tests how `harness recheck` decides whether a finding is fixed, using the results of recorded runs.
//!
//! Each directory in `tests/recorded-runs` has the `results.json` of a real run, without the keys that a
//! recheck doesn't need. The README there says how the runs were made.

use std::path::PathBuf;

use super::*;

fn recorded(name: &str) -> RunOutcome {
    let directory = PathBuf::from_iter([env!("CARGO_MANIFEST_DIR"), "tests/recorded-runs", name]);
    let record = report::RunRecord::read(&directory).unwrap();

    let mut outcome = RunOutcome::default();
    outcome.set_findings(record.findings.into_iter().chain(record.doubts));
    outcome.coverage = record.coverage;
    outcome.directory = Some(directory);
    outcome
}

/// Mock variations that return the named recorded runs in order, and then repeat the last. The second field
/// is the finding to recheck.
struct Playback<'a>(&'a [&'a str], SavedFinding);

impl Variations for Playback<'_> {
    fn run(
        &self,
        number: u64,
        _: &Path,
        _: &(dyn Fn() -> bool + Sync),
    ) -> Result<Option<RunOutcome>, CliError> {
        let index = usize::try_from(number).unwrap().min(self.0.len() - 1);
        let mut outcome = recorded(self.0[index]);
        check_conditions(&self.1, &mut outcome)?;
        Ok(Some(outcome))
    }

    fn threads(&self) -> usize {
        1
    }
}

/// Saves the finding of the run `before`, and asserts the status of a recheck whose runs are `after`.
#[track_caller]
fn assert_status(before: &str, after: &[&str], status: &str) {
    let scratch = tempfile::tempdir().unwrap();
    let failed = record_of(&recorded(before)).unwrap().unwrap();
    let mut saved = conditions::finding_of(&failed.findings[0].signature, &failed);
    saved.measure(&Playback(&[before], saved.clone()), scratch.path(), 5, Duration::MAX).unwrap();

    let result =
        saved.recheck(&Playback(after, saved.clone()), scratch.path(), Duration::MAX, None).unwrap().object();
    assert_eq!(result["status"], status, "{result}");
}

#[test]
fn real_fix_passes_even_if_some_runs_test_nothing() {
    assert_status("kill-loses", &["kill-fixed"], "fixed");
    assert_status("kill-loses", &["kill-fixed", "too-short", "kill-fixed"], "fixed");
}

#[test]
fn fix_passes_although_a_power_failure_has_nothing_left_to_lose() {
    assert_eq!(recorded("power-fixed").coverage.effective("power"), 0);
    assert_status("power-loses", &["power-fixed"], "fixed");
}

#[test]
fn bug_that_only_became_rarer_still_fails() {
    assert_status("kill-loses", &["kill-fixed", "kill-fixed", "kill-loses", "kill-fixed"], "still-fails");
    assert_status("power-loses", &["power-fixed", "power-loses", "power-fixed"], "still-fails");
}

#[test]
fn runs_without_the_fault_of_the_finding_prove_no_fix() {
    assert_status("power-loses", &["kill-fixed"], "unknown");
    assert_status("power-loses", &["too-short"], "unknown");
    assert_status("kill-loses", &["power-fixed"], "unknown");
}

#[test]
fn rejecting_writes_is_not_a_fix() {
    assert_status("power-loses", &["power-rejects"], "unknown");
    assert_status("power-loses", &["power-fixed", "power-rejects", "power-fixed"], "unknown");
}

#[test]
fn failing_to_restart_is_not_a_fix() {
    assert_status("kill-loses", &["kill-fixed", "kill-no-restart", "kill-fixed"], "other-bug");
}
