//! What a command needs of a run that has ended. It is plain data, since the run may have been in another process.

use std::fmt::Display;
use std::time::Duration;

use engine::{Finding, Folder, Kind, Outcome, Verdict};
use frontend::exit::{Exit, Refusal};
use frontend::formats::TestCase;
use itertools::Itertools as _;
use runner::{Error, Plan, Results};
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};

use super::{Runs, describe, series, trial};

/// How many words of a node's last line tell one crash from another.
const SIGNATURE_WORDS: usize = 10;

/// A run that has a verdict.
#[derive(Default, Serialize, Deserialize)]
pub(crate) struct Finished {
    pub(crate) outcome: Outcome,
    /// What a search takes from it.
    pub(crate) findings: Vec<Finding>,
    /// Its report: for `--json`, as a text, and as a part of a series.
    pub(super) object: Value,
    pub(super) text: String,
    pub(super) line: String,
    /// Whether `--check` is passed. The text is then the report of that.
    pub(super) can_be_tested: bool,
    /// What it has left behind.
    left: Option<String>,
    pub(super) took: Duration,
}

/// Why the harness could not carry out a run.
#[derive(Serialize, Deserialize)]
pub(crate) struct Failure {
    pub(crate) why: String,
    pub(crate) is_users: bool,
    /// Whether the system did not work, rather than the command.
    pub(super) is_of_system: bool,
    /// What a search takes from it.
    pub(crate) finding: Option<Box<Finding>>,
}

impl Finished {
    pub(super) fn of(runs: &Runs, plan: &Plan, results: &Results) -> Finished {
        let (text, can_be_tested) = if runs.is_trial {
            let (text, exit) = trial::report(plan, &runs.settings.workload, results);
            (text, exit == Exit::Valid)
        } else {
            (describe::results(results), false)
        };
        Finished {
            outcome: series::outcome(runs, plan, results),
            findings: findings(results),
            object: json!(results),
            text,
            line: describe::summary_line(&results.report),
            can_be_tested,
            left: results.left.clone(),
            took: Duration::ZERO,
        }
    }

    pub(crate) fn verdict(&self) -> Verdict {
        self.outcome.finding.as_ref().map_or(Verdict::Valid, Finding::verdict)
    }

    pub(super) fn case(&self) -> TestCase {
        let Outcome { seed, finding, folder, .. } = &self.outcome;
        let reason = finding.as_ref().map_or("", |finding| &finding.sentence);
        let mut case = TestCase::new(&format!("seed {seed}"), self.verdict(), reason);
        case.took = self.took;
        case.page = folder.as_ref().map(|folder| folder.join(Folder::PAGE));
        case
    }

    /// What a run has left behind is the last thing that it says, and no other run may follow it.
    pub(crate) fn check_cleanup(&self) -> Result<(), Refusal> {
        self.left.as_ref().map_or(Ok(()), |left| Err(Refusal::broken(left)))
    }
}

impl Failure {
    pub(crate) fn new(why: impl Display, is_users: bool) -> Failure {
        Failure { why: why.to_string(), is_users, is_of_system: false, finding: None }
    }

    pub(super) fn of(error: &Error) -> Failure {
        let is_of_system = matches!(error, Error::OwnSystem(_));
        Failure {
            is_of_system,
            finding: finding_at_start(error).map(Box::new),
            ..Failure::new(error, error.is_users())
        }
    }

    pub(crate) fn refusal(&self) -> Refusal {
        if self.is_users { Refusal::wrong(&self.why) } else { Refusal::broken(&self.why) }
    }
}

/// All that a run has found, the most serious first. A single run calls a node that ends or hangs a doubt, since it
/// contradicts no history. A search looks for that, too.
fn findings(results: &Results) -> Vec<Finding> {
    let Some(mut first) = series::finding(results) else { return Vec::new() };
    if let Some(why) = results.harness_failure.as_ref().filter(|_| first.verdict() != Verdict::Invalid) {
        return vec![Finding::new(Kind::Undecided, "the harness has failed", why)];
    }
    let report = &results.report;
    let crashes =
        report.failings.ended.iter().map(|exit| Finding::new(Kind::Crash, crash_signature(exit), exit));
    let mut of_nodes = crashes.collect_vec();
    // A node that has ended explains an outage.
    let outage = results.outage.as_ref().filter(|_| of_nodes.is_empty());
    of_nodes
        .extend(outage.map(|sentence| Finding::new(Kind::Liveness, "the cluster did not recover", sentence)));

    if first.verdict() == Verdict::Invalid {
        return [vec![first], of_nodes].concat();
    }
    if !of_nodes.is_empty() {
        return of_nodes;
    }
    let is_undecided = report.checks.iter().any(|check| Verdict::from(&check.verdict) == Verdict::Unknown);
    first.kind = if is_undecided { Kind::Undecided } else { Kind::Inconclusive };
    vec![first]
}

/// The servers of this program start without any help, so it is their fault if they do not.
fn finding_at_start(error: &Error) -> Option<Finding> {
    let (kind, signature) = match error {
        _ if error.is_users() => return None,
        Error::Start { .. } => (Kind::Crash, "a node ended during the start"),
        Error::NotReady { .. } => (Kind::Liveness, "the cluster did not start"),
        _ => return None,
    };
    Some(Finding::new(kind, signature, error.to_string()))
}

/// The last words of the report of an exit, without those that differ between runs.
fn crash_signature(report: &str) -> String {
    let words = report.split_whitespace().filter(|word| is_stable(word)).tail(SIGNATURE_WORDS).join(" ");
    format!("a node ended: {words:.120}")
}

/// Whether a word of a node's output is the same in every run, unlike a number, an address or a path.
pub(crate) fn is_stable(word: &str) -> bool {
    !word.contains(|letter: char| letter.is_ascii_digit() || letter == '/')
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn crashes_are_grouped_without_their_numbers() {
        let signature = |node, what| {
            crash_signature(&format!(
                "n{node} ended by itself (exit 1); last line of its output: 12:0{node} {what}"
            ))
        };
        assert_eq!(signature(1, "entry 17 is missing"), signature(2, "entry 9 is missing"));
        assert_ne!(signature(1, "entry 17 is missing"), signature(1, "entry 17 is corrupt"));
    }
}
