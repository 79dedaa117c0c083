//! Tests rechecks and failure rate measurements, using fake runs with scripted outcomes.

use serde_json::Value;

use super::*;
use crate::Kind;
use crate::{Coverage, Fact, Finding, RunDirectory, SavedEngine};

/// Fake variations with one letter per run. The last letter repeats, and a capital letter adds a failover.
///
/// - `p`: passes
/// - `w`: passes, after waiting for the next run to start
/// - `n`: passes, but its fault has no effect
/// - `s`: has the same bug
/// - `r`: has the same bug under a new name
/// - `m`: has a missed write
/// - `o`: has another bug
/// - `i`, `u`, `x`: is inconclusive, undecided, or stopped
struct Scripted(&'static str);

impl Variations for Scripted {
    fn run(
        &self,
        number: u64,
        out: &Path,
        _: &(dyn Fn() -> bool + Sync),
    ) -> Result<Option<RunOutcome>, CliError> {
        let letter = self.0.chars().take(usize::try_from(number).unwrap() + 1).last().unwrap();
        fs::create_dir_all(out).unwrap();
        while letter == 'w' && !directory_of(out.parent().unwrap(), number + 1).exists() {
            std::thread::yield_now();
        }
        let mut outcome = RunOutcome::default();
        outcome.coverage.add_faults("kill", (letter != 'n').into());
        outcome.coverage.add(Fact::FAILOVER, letter.is_uppercase().into());
        outcome.set_findings(match letter.to_ascii_lowercase() {
            's' => Some(Finding::new(Kind::History, "lost write", "")),
            'm' => Some(Finding::new(Kind::History, "missed write", "")),
            'r' => {
                let mut renamed = Finding::new(Kind::History, "new name", "");
                renamed.former_signatures.push("lost write".to_owned());
                Some(renamed)
            }
            'o' => Some(Finding::new(Kind::Crash, "crash", "")),
            'i' => Some(Finding::new(Kind::Inconclusive, "nothing to check", "no write succeeded")),
            'u' => Some(Finding::new(Kind::Undecided, "no agreement", "the nodes never agreed")),
            _ => None,
        });
        Ok((letter != 'x').then_some(outcome))
    }

    fn threads(&self) -> usize {
        2
    }
}

fn lost_write(rate: Option<(u64, u64)>) -> SavedFinding {
    let mut coverage = Coverage::default();
    coverage.add_faults("kill", 1);
    coverage.add_faults("pause", 0);
    let mut saved = SavedFinding::new(SavedEngine::Run, "lost write", &coverage);
    saved.naming = crate::Naming::Former;
    saved.rate = rate.map(|(failed, runs)| FailureRate { failed, runs });
    saved
}

/// Returns the result as JSON, and the names of the directories that were kept.
fn recheck(rate: Option<(u64, u64)>, runs: &'static str) -> (Value, Vec<String>) {
    let temporary = tempfile::tempdir().unwrap();
    let recheck = lost_write(rate).recheck(&Scripted(runs), temporary.path(), Duration::MAX, None).unwrap();
    let kept =
        fs::read_dir(&temporary).unwrap().map(|entry| entry.unwrap().file_name().into_string().unwrap());
    (recheck.object(), kept.collect())
}

#[test]
fn fix_needs_enough_variations_that_could_have_failed() {
    for (runs, status, finished, kept) in [
        ("p", "fixed", 8, None),
        ("pppppppsp", "still-fails", 8, Some("try-7")),
        ("pppppppwsp", "still-fails", 9, Some("try-8")),
        ("u", "unknown", 3, Some("try-0")),
        ("ppop", "other-bug", 3, Some("try-2")),
        ("ppmp", "still-fails", 3, Some("try-2")),
        ("pprp", "still-fails", 3, Some("try-2")),
        ("pninp", "fixed", 11, None),
        ("pnnnppppppsp", "still-fails", 11, Some("try-10")),
        ("n", "unknown", 15, Some("try-0")),
        ("pi", "unknown", 16, Some("try-1")),
        ("pipup", "unknown", 10, Some("try-3")),
        ("pupsp", "still-fails", 4, Some("try-3")),
        ("pppx", "unknown", 3, None),
    ] {
        let (result, directories) = recheck(Some((5, 5)), runs);
        assert_eq!(
            (&result["status"], &result["runs"]),
            (&status.into(), &finished.into()),
            "{runs}: {result}"
        );
        assert_eq!(directories, Vec::from_iter(kept), "{runs}");
    }
}

/// Scripts for the runs with normal faults and with long faults.
struct WithLongFaults(Scripted, Scripted);

impl Variations for WithLongFaults {
    fn run(
        &self,
        number: u64,
        out: &Path,
        stop: &(dyn Fn() -> bool + Sync),
    ) -> Result<Option<RunOutcome>, CliError> {
        self.0.run(number, out, stop)
    }

    fn with_long_faults(&self) -> Option<(&dyn Variations, Duration)> {
        Some((&self.1, Duration::from_secs(20)))
    }

    fn threads(&self) -> usize {
        1
    }
}

#[test]
fn fix_must_pass_a_run_with_long_faults() {
    for (normal, long, status, reason) in [
        (
            "p",
            "p",
            "fixed",
            "0 of 7 runs failed; 5 of 5 failed before. A run with a fault that lasted 20.0 s",
        ),
        ("p", "s", "still-fails", "a longer fault, which lasted 20.0 s"),
        ("n", "s", "still-fails", "in run 3"),
        ("p", "nnnns", "still-fails", "in run 5"),
        ("p", "n", "unknown", "the fault kill had no effect"),
        ("p", "u", "unknown", "the nodes never agreed"),
    ] {
        let scratch = tempfile::tempdir().unwrap();
        let runs = WithLongFaults(Scripted(normal), Scripted(long));
        let result =
            lost_write(Some((5, 5))).recheck(&runs, scratch.path(), Duration::MAX, None).unwrap().object();
        assert_eq!(result["status"], status, "{result}");
        assert!(result["reason"].as_str().unwrap().contains(reason), "{result}");
        assert!(status != "fixed" || result["long_fault_s"].is_number(), "{result}");
    }
}

#[test]
fn failover_is_required_only_if_every_failure_had_one() {
    for (before, after, status) in
        [("S", "p", "unknown"), ("S", "P", "fixed"), ("SSsS", "p", "fixed"), ("SSmS", "p", "unknown")]
    {
        let scratch = tempfile::tempdir().unwrap();
        let failed = Scripted(before).run(0, scratch.path(), &|| false).unwrap().unwrap();
        let mut saved = SavedFinding::new(SavedEngine::Run, "lost write", &failed.coverage);
        saved.measure(&Scripted(before), scratch.path(), 10, Duration::MAX).unwrap();
        let result = saved.recheck(&Scripted(after), scratch.path(), Duration::MAX, None).unwrap().object();
        assert_eq!(result["status"], status, "{before} {after}: {result}");
    }
}

#[test]
fn finding_without_a_rate_can_fail_but_is_never_fixed() {
    let (result, _) = recheck(None, "p");
    assert_eq!(result["status"], "unknown");
    assert_eq!(result["reason"], "0 of 50 runs failed, but it is not known how often they failed before.");
    assert_eq!(recheck(None, "pppsp").0["status"], "still-fails");
}

#[test]
fn later_measurement_allows_a_fix_but_is_kept_only_if_the_bug_appeared() {
    let scratch = tempfile::tempdir().unwrap();
    let measure = |runs| lost_write(None).remeasure(&Scripted(runs), scratch.path(), Duration::ZERO).unwrap();
    for runs in ["p", "n", "ssx"] {
        let result = measure(runs);
        assert!(result.measured().is_none() && result.object()["status"] == "unknown", "{runs}");
    }

    let result = measure("s");
    assert_eq!(result.object()["status"], "still-fails");
    let saved = result.measured().unwrap();
    assert!(!saved.is_reduced());
    let fixed = saved.recheck(&Scripted("p"), scratch.path(), Duration::MAX, None).unwrap();
    assert_eq!(fixed.object()["status"], "fixed");
}

/// Passing runs on an external cluster, and the script for its runs with long faults.
struct External(Scripted);

impl Variations for External {
    fn run(
        &self,
        number: u64,
        out: &Path,
        stop: &(dyn Fn() -> bool + Sync),
    ) -> Result<Option<RunOutcome>, CliError> {
        Scripted("p").run(number, out, stop)
    }

    fn with_long_faults(&self) -> Option<(&dyn Variations, Duration)> {
        Some((&self.0, Duration::from_secs(20)))
    }

    fn is_external(&self) -> bool {
        true
    }

    fn threads(&self) -> usize {
        1
    }
}

#[test]
fn faults_on_an_external_cluster_are_lengthened_only_on_request() {
    for (choice, status) in [(None, "unknown"), (Some(true), "still-fails"), (Some(false), "fixed")] {
        let scratch = tempfile::tempdir().unwrap();
        let runs = External(Scripted("s"));
        let result = lost_write(Some((5, 5))).recheck(&runs, scratch.path(), Duration::MAX, choice).unwrap();
        assert_eq!(result.object()["status"], status, "{choice:?}");
        assert_eq!(result.object()["long_fault_s"].is_number(), choice == Some(true));
    }
}

/// Passing variations that leave a gap. The script has the runs that are aimed at it. After the last one, the
/// gap is closed if the script ends with `.`, and can't be closed if it ends with `!`.
struct WithGap(&'static str, AtomicU64);

impl Variations for WithGap {
    fn run(
        &self,
        number: u64,
        out: &Path,
        stop: &(dyn Fn() -> bool + Sync),
    ) -> Result<Option<RunOutcome>, CliError> {
        Scripted("p").run(number, out, stop)
    }

    fn gaps(&self) -> Option<String> {
        Some("Not tested: `COMMIT`.".to_owned())
    }

    fn close_gaps(&self, out: &Path, stop: &(dyn Fn() -> bool + Sync)) -> Result<GapRun, CliError> {
        let number = self.1.fetch_add(1, Ordering::Relaxed);
        Ok(match self.0.as_bytes()[usize::try_from(number).unwrap()] {
            b'.' => GapRun::Unnecessary,
            b'!' => GapRun::Futile,
            _ => Scripted(self.0)
                .run(number, out, stop)?
                .map_or(GapRun::Stopped, |run| GapRun::Finished(run.into())),
        })
    }

    fn threads(&self) -> usize {
        1
    }
}

#[test]
fn fix_must_close_the_gaps() {
    for (runs, status, reason) in [
        ("pinp.", "fixed", "0 of 7 runs failed"),
        ("pp!", "unknown", "may have moved to an untested request. Not tested: `COMMIT`."),
        ("px", "unknown", "time ran out after 7 of the required 7 runs passed. Not tested: `COMMIT`."),
        ("pu.", "unknown", "the nodes never agreed"),
        ("ps.", "still-fails", "in run 9"),
        ("po.", "other-bug", "in run 9"),
    ] {
        let scratch = tempfile::tempdir().unwrap();
        let runs = WithGap(runs, AtomicU64::new(0));
        let result =
            lost_write(Some((5, 5))).recheck(&runs, scratch.path(), Duration::MAX, None).unwrap().object();
        assert_eq!(result["status"], status, "{result}");
        assert!(result["reason"].as_str().unwrap().contains(reason), "{result}");
    }
}

struct ScriptedControl(&'static str);

impl Control for ScriptedControl {
    fn run(
        &self,
        number: u64,
        out: &Path,
        stop: &(dyn Fn() -> bool + Sync),
    ) -> Result<Option<RunOutcome>, CliError> {
        Scripted(self.0).run(number - 1, out, stop)
    }

    fn is_expected(&self, finding: &Finding) -> bool {
        finding.kind == Kind::History
    }

    fn victims(&self) -> String {
        "all nodes".to_owned()
    }
}

/// Passing runs, and the script of each control.
struct WithControls(&'static [&'static str]);

impl Variations for WithControls {
    fn run(
        &self,
        number: u64,
        out: &Path,
        stop: &(dyn Fn() -> bool + Sync),
    ) -> Result<Option<RunOutcome>, CliError> {
        Scripted("p").run(number, out, stop)
    }

    fn controls(&self) -> Vec<Box<dyn Control + '_>> {
        self.0.iter().map(|script| Box::new(ScriptedControl(script)) as Box<dyn Control>).collect()
    }

    fn threads(&self) -> usize {
        1
    }
}

#[test]
fn fix_counts_only_if_each_control_fails() {
    for (controls, status) in [
        (&["s"][..], "fixed"),
        (&["ppm"], "fixed"),
        (&["o"], "unknown"),
        (&["p"], "unknown"),
        (&["u"], "unknown"),
        (&["px"], "unknown"),
        (&["s", "p"], "unknown"),
    ] {
        let scratch = tempfile::tempdir().unwrap();
        let runs = WithControls(controls);
        let result = lost_write(Some((5, 5))).recheck(&runs, scratch.path(), Duration::MAX, None).unwrap();
        assert_eq!(result.object()["status"], status, "{controls:?}");
    }
}

#[test]
fn finding_whose_variations_never_failed_is_never_fixed() {
    assert_eq!(recheck(Some((0, 30)), "p").0["status"], "unknown");
    assert_eq!(recheck(Some((0, 30)), "sp").0["status"], "still-fails");
}

#[test]
fn rate_leaves_out_the_saved_case_and_runs_that_tested_nothing() {
    for (runs, expected) in [
        ("s", Some((5, 5))),
        ("sp", Some((0, 11))),
        ("psnipos", Some((3, 5))),
        ("pspppppsps", Some((3, 9))),
        ("ssx", None),
    ] {
        let mut saved = lost_write(None);
        let scratch = tempfile::tempdir().unwrap();
        saved.measure(&Scripted(runs), scratch.path(), 10, Duration::MAX).unwrap();
        assert_eq!(saved.rate.map(|rate| (rate.failed, rate.runs)), expected, "{runs}");
    }
}

#[test]
fn known_finding_explains_only_its_signature_under_its_faults() {
    let explains = |letter| {
        let scratch = tempfile::tempdir().unwrap();
        let run = Scripted(letter).run(0, scratch.path(), &|| false).unwrap().unwrap();
        ["lost write", "stale read"]
            .map(|name| lost_write(None).explains(&Finding::new(Kind::History, name, ""), &run))
    };
    assert_eq!(explains("p"), [true, false]);
    assert_eq!(explains("n"), [false, false]);
}

#[test]
fn impossible_file_is_rejected() {
    let temporary = tempfile::tempdir().unwrap();
    let directory = RunDirectory::open(temporary.path()).unwrap();
    for (key, value, expected) in [
        ("format", "2", "needs a newer release"),
        ("rate", r#"{"failed": 6, "runs": 5}"#, "`rate` must have"),
        ("rate", r#"{"failed": 9000000000, "runs": 9000000000}"#, "`rate` must have"),
        ("threads", "0", "`threads` must be"),
    ] {
        let mut file = serde_json::to_value(lost_write(None)).unwrap();
        file[key] = serde_json::from_str(value).unwrap();
        directory.write_json(SavedFinding::FILE, &file).unwrap();
        let error = SavedFinding::read(temporary.path()).unwrap_err();
        assert!(error.why().contains(expected), "{}", error.why());
    }
}
