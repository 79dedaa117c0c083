//! What a run has printed, and assertions about it.

use std::fmt;
use std::process::{Command, Output};

use serde_json::{Value, json};

/// A run that has ended.
pub(super) struct Run {
    pub(super) code: Option<i32>,
    /// What it printed on standard output, as JSON and as text.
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
    pub(super) fn of(command: &mut Command) -> Run {
        command.output().unwrap().into()
    }

    /// Asserts the verdict, and the exit code that belongs to it.
    #[track_caller]
    pub(super) fn assert_verdict(&self, verdict: &str) {
        // `.ci/nightly` lets no quota excuse a message that begins with `false alarm:` or `crash:`.
        assert!(self.report["verdict"].is_string(), "crash: of the harness: {self}");
        assert!(verdict == "invalid" || self.report["verdict"] != "invalid", "false alarm: {self}");
        let code = (0..).zip(["valid", "invalid", "unknown"]).find(|(_, word)| *word == verdict).unwrap().0;
        assert!(self.report["verdict"] == verdict && self.code == Some(code), "expected {verdict}: {self}");
    }

    /// Asserts that nothing went wrong that load could not explain: no violation, no crash, and recovery in the end.
    #[track_caller]
    pub(super) fn assert_harmless(&self) {
        assert!(self.report["verdict"].is_string(), "crash: of the harness: {self}");
        assert!(self.report["failings"]["ended"] == json!([]), "crash: of a node: {self}");
        assert!(self.report["verdict"] != "invalid" && !self.checks_disagree(), "false alarm: {self}");
        assert_eq!(self.report["failings"]["stuck"], json!([]), "{self}");
    }

    /// Whether a node has crashed, or the two checks of the history disagree.
    pub(super) fn has_trouble(&self) -> bool {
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

    /// Those of these faults that have not taken effect. A name that is given twice needs two such faults.
    pub(super) fn lacks_effects<'a>(&self, names: &[&'a str]) -> Vec<&'a str> {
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

    /// Whether the system under test is missing. Then the test is skipped with a message.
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
