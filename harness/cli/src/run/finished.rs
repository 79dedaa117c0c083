//! The result of a run, as the commands need it. It is plain data, since the run may have been in another process.

use std::fmt::Display;
use std::path::Path;
use std::time::Duration;

use engine::{Finding, Folder, Kind, Outcome, Verdict};
use frontend::exit::{Exit, Refusal};
use frontend::formats::TestCase;
use frontend::render::{self, Lines};
use runner::{Error, Plan, Results};
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};

use super::{Executor, describe, series, trial};

/// A run that has a verdict.
#[derive(Default, Serialize, Deserialize)]
pub(crate) struct Finished {
    pub(crate) outcome: Outcome,
    /// True if the run has found a bug, even one that leaves the verdict unknown.
    pub(super) has_found_bug: bool,
    /// Why the run is not valid.
    pub(super) reason: String,
    /// Its results for `--json` and the summary, and its details for `--verbose`.
    pub(super) object: Value,
    pub(super) text: String,
    /// Whether `--check` is passed. The text is then the report of that.
    pub(super) can_be_tested: bool,
    /// What it has left behind.
    pub(super) left: Option<String>,
    pub(super) took: Duration,
}

/// Why the harness could not execute a run.
#[derive(Serialize, Deserialize)]
pub(crate) struct Failure {
    pub(crate) why: String,
    pub(crate) is_users: bool,
    /// Whether the system did not work, rather than the command.
    pub(crate) is_of_system: bool,
    /// True if a node exited with an error at its first startup, as it does when it rejects a setting.
    pub(crate) is_rejected_setting: bool,
}

impl Finished {
    pub(super) fn from_results(executor: &Executor, plan: &Plan, results: &Results) -> Finished {
        let (text, can_be_tested) = if executor.job.is_trial {
            let (text, exit) = trial::report(plan, &executor.settings, results);
            (text, exit == Exit::Valid)
        } else {
            (describe::details(results), false)
        };
        let mut outcome = series::outcome(&executor.settings, plan, results);
        outcome.set_findings(findings(results));
        Finished {
            outcome,
            has_found_bug: !results.findings.is_empty(),
            reason: results.report.reason.clone().unwrap_or_default(),
            object: json!(results),
            text,
            can_be_tested,
            left: results.left.clone(),
            took: Duration::ZERO,
        }
    }

    /// Returns the result of a run that ended with this finding before there was a history to check.
    pub(super) fn without_history(seed: u64, finding: Finding) -> Finished {
        let verdict = finding.verdict();
        let Finding { signature, kind, sentence, nodes, .. } = &finding;
        let entry = json!({ "name": signature, "kind": kind, "sentence": sentence, "nodes": nodes, "synopsis": finding.synopsis() });
        let mut object =
            json!({ "verdict": verdict, "reason": sentence, "seed": seed, "findings": [], "doubts": [] });
        let mut text = Lines::default();
        if verdict == Verdict::Invalid {
            object["findings"] = json!([entry]);
            text.add(format_args!("finding: {signature}"));
        } else {
            object["doubts"] = json!([entry]);
        }

        let mut finished = Finished { object, text: text.to_string(), ..Finished::default() };
        finished.reason.clone_from(sentence);
        finished.outcome.seed = seed;
        finished.outcome.set_findings([finding]);
        finished
    }

    /// Writes the results of a run [without a history](Finished::without_history) into its directory.
    pub(super) fn save_in(&mut self, folder: &Path) -> Result<(), Failure> {
        self.object["folder"] = json!(folder.to_string_lossy());
        self.outcome.folder = Some(folder.to_owned());
        self.object["commands"] = json!({ "repeat": self.outcome.repeat });
        let written =
            Folder::open(folder).and_then(|folder| folder.write_json(Folder::RESULTS, &self.object));
        written.map_err(|error| Failure::new(error, false))
    }

    pub(crate) fn verdict(&self) -> Verdict {
        self.outcome.finding.as_ref().map_or(Verdict::Valid, Finding::verdict)
    }

    pub(super) fn test_case(&self) -> TestCase {
        let Outcome { seed, folder, .. } = &self.outcome;
        let mut case = TestCase::new(&format!("seed {seed}"), self.verdict(), &self.reason);
        case.took = self.took;
        case.page = folder.as_ref().map(|folder| folder.join(Folder::PAGE)).filter(|page| page.exists());
        case
    }

    /// What a run has left behind is the last thing that it says, and no other run may follow it.
    pub(crate) fn check_cleanup(&self) -> Result<(), Refusal> {
        self.left.as_ref().map_or(Ok(()), |left| Err(Refusal::broken(left)))
    }
}

/// Returns the findings and doubts of a run as its series counts them, with their evidence as text.
fn findings(results: &Results) -> Vec<Finding> {
    let is_invalid = results.report.typed_verdict() == Verdict::Invalid;
    let mut findings = results.findings.clone();
    for finding in &mut findings {
        if let Some(check) = results.check_of(finding) {
            finding.evidence = render::evidence(&check.verdict);
        }
        // Without `--fail-on-crash`, a crash makes a run only suspicious.
        if !is_invalid {
            finding.kind = Kind::Undecided;
        }
    }
    findings.extend(results.doubts.iter().cloned());
    // A series would count a run without any as valid.
    assert_eq!(findings.is_empty(), results.report.is_valid(), "{:?}", results.report.reason);
    findings
}

impl Failure {
    pub(crate) fn new(why: impl Display, is_users: bool) -> Failure {
        Failure { why: why.to_string(), is_users, is_of_system: false, is_rejected_setting: false }
    }

    pub(super) fn from_error(error: &Error) -> Failure {
        Failure {
            is_of_system: matches!(error, Error::OwnSystem(_)),
            is_rejected_setting: error.is_rejected_setting(),
            ..Failure::new(error, error.is_users())
        }
    }

    pub(crate) fn refusal(&self) -> Refusal {
        if self.is_users { Refusal::wrong(&self.why) } else { Refusal::broken(&self.why) }
    }
}
