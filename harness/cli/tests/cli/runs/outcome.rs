//! The output of a run, and assertions about it.

use std::path::Path;
use std::process::{Command, Output};
use std::{fmt, fs, panic};

use serde_json::{Value, json};

/// The prefix of a panic message that makes nightly CI retry the test. Use it when a run missed its bug or
/// tested too little, never for a wrong result.
pub(super) const BAD_LUCK: &str = "bad luck: ";

/// The exit code and output of a finished `harness` command.
pub(super) struct Run {
    pub(super) code: Option<i32>,
    /// The standard output, parsed as JSON.
    pub(super) report: Value,
    pub(super) stdout: String,
    pub(super) stderr: String,
}

impl From<Output> for Run {
    fn from(Output { status, stdout, stderr }: Output) -> Run {
        Run {
            code: status.code(),
            report: serde_json::from_slice(&stdout).unwrap_or_default(),
            stdout: String::from_utf8_lossy(&stdout).into_owned(),
            stderr: String::from_utf8_lossy(&stderr).into_owned(),
        }
    }
}

impl Run {
    pub(super) fn from_command(command: &mut Command) -> Run {
        command.output().unwrap().into()
    }

    /// Loads `report` from the latest `results.json` if the command didn't print JSON.
    pub(super) fn load_report(&mut self, runs: &Path) {
        if self.report.is_null()
            && let Ok(stored) = fs::read(runs.join("latest/results.json"))
        {
            self.report = serde_json::from_slice(&stored).unwrap();
        }
    }

    /// Asserts the verdict and the corresponding exit code.
    #[track_caller]
    pub(super) fn assert_verdict(&self, verdict: &str) {
        assert!(self.report["verdict"].is_string(), "the harness printed no verdict: {self}");
        assert!(verdict == "invalid" || self.report["verdict"] != "invalid", "false alarm: {self}");
        assert!(
            verdict == "unknown" || !self.is_inconclusive(),
            "{BAD_LUCK}the run tested too little: {self}"
        );
        let code = (0..).zip(["valid", "invalid", "unknown"]).find(|(_, word)| *word == verdict).unwrap().0;
        assert!(self.report["verdict"] == verdict && self.code == Some(code), "expected {verdict}: {self}");
    }

    /// Asserts that the run is invalid, for a bug that only appears if the run wins a race.
    #[track_caller]
    pub(super) fn assert_invalid_with_luck(&self) {
        let has_missed = self.code == Some(0) && self.report["verdict"] == "valid";
        assert!(!has_missed, "{BAD_LUCK}the bug did not appear: {self}");
        self.assert_verdict("invalid");
    }

    /// True if the run is unknown only because it tested too little.
    pub(super) fn is_inconclusive(&self) -> bool {
        let Some(doubts) = self.report["doubts"].as_array() else { return false };
        let is_only_reason = !doubts.is_empty() && doubts.iter().all(|doubt| doubt["kind"] == "inconclusive");
        self.is_unknown() && is_only_reason && self.report["findings"] == json!([])
    }

    /// Asserts that there was no violation, no crash, and no node that failed to recover. An inconclusive run
    /// passes, since machine load can cause that.
    #[track_caller]
    pub(super) fn assert_harmless(&self) {
        assert!(self.report["verdict"].is_string(), "the harness printed no verdict: {self}");
        assert!(self.report["failings"]["ended"] == json!([]), "a node crashed: {self}");
        assert!(self.report["verdict"] != "invalid" && !self.checks_disagree(), "false alarm: {self}");
        assert_eq!(self.report["failings"]["stuck"], json!([]), "{self}");
    }

    /// True if a node crashed, or the online and final checks of the history disagree.
    pub(super) fn has_crash_or_mismatch(&self) -> bool {
        let has_crashed =
            |run: &Value| run["failings"]["ended"].as_array().is_some_and(|nodes| !nodes.is_empty());
        self.runs().any(has_crashed) || self.checks_disagree()
    }

    /// True if the check during a run found a violation that the final check didn't confirm.
    fn checks_disagree(&self) -> bool {
        let mut doubts = self.runs().flat_map(|run| run["doubts"].as_array().into_iter().flatten());
        doubts.any(|doubt| doubt["name"] == "the final check did not confirm a violation")
    }

    /// The results of this run, or of each run of this series.
    fn runs(&self) -> impl Iterator<Item = &Value> {
        self.report["runs"].as_array().into_iter().flatten().chain([&self.report])
    }

    pub(super) fn is_unknown(&self) -> bool {
        self.code == Some(2)
    }

    pub(super) fn faults(&self) -> &[Value] {
        self.report["faults"].as_array().unwrap()
    }

    /// Returns the faults in `names` that didn't take effect. A fault that is listed twice must take effect
    /// twice.
    pub(super) fn ineffective_faults<'a>(&self, names: &[&'a str]) -> Vec<&'a str> {
        let mut lacking = names.to_vec();
        for fault in self.faults().iter().filter(|fault| fault["took_effect"] == true) {
            if let Some(position) = lacking.iter().position(|name| fault["fault"] == *name) {
                lacking.remove(position);
            }
        }
        lacking
    }

    pub(super) fn reason(&self) -> &str {
        self.report["reason"].as_str().unwrap_or_default()
    }

    /// True if the system under test isn't installed. Also prints that the test is skipped.
    #[expect(clippy::print_stdout, reason = "a test that is skipped says why")]
    pub(super) fn is_skipped(&self) -> bool {
        let is_missing = self.stderr.contains("is not installed");
        if is_missing {
            println!("skipped: {}", self.stderr.trim());
        }
        is_missing
    }
}

impl fmt::Display for Run {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "exit code {:?}\n{}\n{}", self.code, self.stderr, self.stdout)
    }
}

#[test]
fn only_a_missed_bug_or_an_inconclusive_run_is_bad_luck() {
    let is_bad_luck = |assertion: fn(&Run), code: i32, report: &Value| {
        let run =
            Run { code: Some(code), report: report.clone(), stdout: String::new(), stderr: String::new() };
        let message = panic::catch_unwind(|| assertion(&run)).unwrap_err();
        message.downcast_ref::<String>().unwrap().starts_with(BAD_LUCK)
    };
    let valid = json!({ "verdict": "valid" });
    assert!(is_bad_luck(Run::assert_invalid_with_luck, 0, &valid));
    assert!(!is_bad_luck(Run::assert_invalid_with_luck, 0, &Value::Null));
    assert!(!is_bad_luck(|run| run.assert_verdict("invalid"), 0, &valid));

    let assert_valid: fn(&Run) = |run| run.assert_verdict("valid");
    let unknown = |findings: &[&str], doubt: &str| {
        let doubts = json!([{ "kind": "inconclusive" }, { "kind": doubt }]);
        json!({ "verdict": "unknown", "findings": findings, "doubts": doubts })
    };
    assert!(is_bad_luck(assert_valid, 2, &unknown(&[], "inconclusive")));
    assert!(!is_bad_luck(assert_valid, 2, &unknown(&[], "undecided")));
    assert!(!is_bad_luck(assert_valid, 2, &unknown(&["crash"], "inconclusive")));
    assert!(!is_bad_luck(assert_valid, 1, &json!({ "verdict": "invalid" })));
}
