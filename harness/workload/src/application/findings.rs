//! Records the results of user-defined invariants in the history, and derives the verdict from them.
//!
//! A violation found during the run is recorded immediately. The results of all other invariants go in one
//! final line, so a truncated history can't be *valid*.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;

use checker::proof::INVARIANTS;
use checker::{Assessment, Budget, By, Caveat, Checker, Fates, Verdict, Witness};
use history::{Attempt, History, Line, NemesisOp, Pairing};
use serde::{Deserialize, Serialize};
use serde_json::Value;

use super::call::{Call, text_of};
use super::retries::merge_retries;

/// The maximum number of ops to show as evidence of a violation.
const MAX_SHOWN: usize = 24;

/// Whether an invariant holds.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum Ruling {
    /// The invariant holds.
    Valid,
    /// The invariant is violated.
    Invalid,
    /// The invariant couldn't be evaluated.
    Unknown,
}

/// The kind of violation that a durability rule has found.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum Anomaly {
    /// An acknowledged write is missing everywhere.
    LostWrite,
    /// An acknowledged write is missing at some nodes of the database. It may be lost, or these nodes may
    /// lag.
    MissedWrite,
    /// A write appears more than once.
    Duplicate,
}

impl fmt::Display for Anomaly {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Anomaly::LostWrite => "lost write",
            Anomaly::MissedWrite => "missed write",
            Anomaly::Duplicate => "duplicate",
        })
    }
}

/// Counts how many of the writes that a durability rule checked were kept or lost.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
pub struct Survival {
    /// The name of the op that writes.
    pub op: String,
    /// The number of acknowledged ops whose values must appear.
    pub acknowledged: usize,
    /// The number of acknowledged ops whose values were definitely found.
    pub kept: usize,
    /// The history index of each lost op's invocation.
    pub lost: Vec<u64>,
}

/// The result of one invariant.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct Finding {
    /// The invariant's name.
    pub name: String,
    /// Whether the invariant holds.
    pub verdict: Ruling,
    /// A description of the violation, or of how the invariant was evaluated.
    pub reason: String,
    /// The ops involved in a violation, each identified by the index of its invocation or completion.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub ops: Vec<u64>,
    /// Pairs of an argument's name and value. Any op that has one of these arguments, and was invoked before
    /// the finding was recorded, counts as involved in the violation.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub arguments: Vec<(String, String)>,
    /// The kind of violation, if a durability rule is violated.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub anomaly: Option<Anomaly>,
    /// The kept and lost writes, if a durability rule was evaluated.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub writes: Option<Survival>,
    /// The query result rows that violate the invariant, as pairs of a column and a value. They aren't
    /// serialized, because they may hold secrets.
    #[serde(skip)]
    pub rows: Vec<Vec<(String, String)>>,
}

impl Finding {
    /// Creates a finding that refers to no ops.
    pub fn new(name: &str, verdict: Ruling, reason: String) -> Finding {
        Finding {
            name: name.to_owned(),
            verdict,
            reason,
            ops: Vec::new(),
            arguments: Vec::new(),
            anomaly: None,
            writes: None,
            rows: Vec::new(),
        }
    }

    /// Returns the findings recorded on a history line. Returns an empty list for a malformed line, which the
    /// checker reports separately.
    pub fn recorded_in(line: &NemesisOp) -> Vec<Finding> {
        findings_on(line).unwrap_or_default()
    }

    /// True if the finding refers to this op. `line` is the finding's index in the history.
    fn names(&self, attempt: &Attempt<Call, Value>, line: u64) -> bool {
        let lines = [Some(attempt.invoked), attempt.completed];
        let has_argument = |(name, text): &(String, String)| {
            attempt.op.argument(name).is_some_and(|value| text_of(value) == *text)
        };
        let is_listed = lines.iter().flatten().any(|at| self.ops.contains(&at.index));
        is_listed || (attempt.invoked.index < line && self.arguments.iter().any(has_argument))
    }

    fn witness(&self, history: &History<Call, Value>, line: u64) -> Witness {
        let mut ops: Vec<_> = history.attempts.iter().filter(|attempt| self.names(attempt, line)).collect();
        // Failed ops are the least informative, so drop them first.
        ops.sort_by_key(|attempt| matches!(attempt.outcome, history::Outcome::Fail(_)));
        ops.truncate(MAX_SHOWN);
        let by = By { engine: By::INVARIANT.into(), since: "the system file defines it".into() };
        let witness = Witness::of_rule(by, format!("\"{}\": {}", self.name, self.reason), &ops);
        Witness { prefix_ends: if ops.is_empty() { line } else { witness.prefix_ends }, ..witness }
    }
}

/// Parses the findings on a history line. Returns an empty list for an unrelated line, and an error for a
/// malformed one.
fn findings_on(line: &NemesisOp) -> Result<Vec<Finding>, serde_json::Error> {
    if line.f == INVARIANTS { Vec::deserialize(&line.value) } else { Ok(Vec::new()) }
}

/// A checker that derives its verdict from the findings recorded in the history.
pub(super) struct Recorded;

impl Checker<Call, Value> for Recorded {
    fn name(&self) -> &'static str {
        super::NAME
    }

    fn check(&self, history: &History<Call, Value>, budget: &Budget) -> Verdict {
        self.assess(history, budget).verdict
    }

    fn assess(&self, history: &History<Call, Value>, _: &Budget) -> Assessment {
        let mut assessment = Assessment::new(Verdict::Valid { linearization: None }, Vec::new());
        let mut doubts = Vec::new();
        let mut survivals = Vec::new();
        for line in &history.nemesis {
            let findings = findings_on(line).unwrap_or_else(|error| {
                doubts.push(format!("the invariants at index {} cannot be read: {error}", line.index));
                Vec::new()
            });
            for finding in findings {
                let Finding { name, reason, .. } = &finding;
                let state = match finding.verdict {
                    Ruling::Valid => "holds",
                    Ruling::Invalid => "is violated",
                    Ruling::Unknown => "is undecided",
                };
                let remark = format!("\"{name}\" {state}: {reason}");
                match (finding.verdict, &assessment.verdict) {
                    (Ruling::Invalid, Verdict::Valid { .. }) => {
                        let witness = Box::new(finding.witness(history, line.index));
                        assessment.verdict = Verdict::Invalid { witness };
                    }
                    (Ruling::Unknown, _) => doubts.push(remark.clone()),
                    _ => {}
                }
                assessment.remarks.push(remark);
                survivals.extend(finding.writes);
            }
        }
        if assessment.remarks.is_empty() && doubts.is_empty() {
            doubts.push("no invariant was evaluated".to_owned());
        }
        if !matches!(assessment.verdict, Verdict::Invalid { .. }) {
            assessment.remarks.extend(remark_on_empty_lists(history));
        }
        assessment.fates = fates(&survivals, history);
        assessment.caveat = (!doubts.is_empty()).then(|| Caveat::Unchecked(doubts.join("; ")));
        assessment
    }

    /// Checks the history while it is being recorded, and stops at the first line that reports a violation.
    fn watch(
        &self,
        lines: &mut dyn Iterator<Item = Line<Call, Value>>,
        budget: &Budget,
        _: &mut dyn FnMut(u64),
    ) -> Assessment {
        let mut pairing = Pairing::default();
        for line in lines {
            let findings = match &line {
                Line::Nemesis(op) => findings_on(op).unwrap_or_default(),
                Line::Client(_) => Vec::new(),
            };
            pairing.push(line);
            if findings.iter().any(|finding| finding.verdict == Ruling::Invalid) {
                break;
            }
        }
        Assessment::new(self.check(&pairing.finish(), budget), Vec::new())
    }

    fn needs_whole_history(&self) -> bool {
        true
    }

    fn can_fail_early(&self) -> bool {
        true
    }
}

/// Adds up the writes that durability rules have checked. An op that several rules check counts once.
fn fates(survivals: &[Survival], history: &History<Call, Value>) -> Option<Fates> {
    if survivals.is_empty() {
        return None;
    }
    let lost: BTreeSet<_> = survivals.iter().flat_map(|survival| &survival.lost).collect();
    let lost = history
        .attempts
        .iter()
        .filter(|attempt| lost.contains(&attempt.op.retry_of.unwrap_or(attempt.invoked.index)));
    let lost = merge_retries(lost.cloned().collect());
    let lost: Vec<_> = lost.iter().filter_map(|attempt| attempt.completed).collect();

    let mut by_op: BTreeMap<&str, (usize, usize)> = BTreeMap::new();
    for survival in survivals {
        let (acknowledged, not_kept) = by_op.entry(&survival.op).or_default();
        *acknowledged = survival.acknowledged.max(*acknowledged);
        *not_kept = survival.acknowledged.saturating_sub(survival.kept).max(*not_kept);
    }
    let acknowledged = by_op.values().map(|(acknowledged, _)| acknowledged).sum::<usize>().max(lost.len());
    let not_kept = by_op.values().map(|(_, not_kept)| not_kept).sum::<usize>().max(lost.len());
    Some(Fates { acknowledged, kept: acknowledged - not_kept, lost })
}

/// Warns about a read that always returned an empty list. That suggests that no write took effect, in which
/// case most invariants hold trivially. For example, the service may report errors with status 200. It is
/// only a hint, because the read may list things that must not exist.
fn remark_on_empty_lists(history: &History<Call, Value>) -> Option<String> {
    let mut is_always_empty = BTreeMap::new();
    for attempt in &history.attempts {
        if let Some(answer) = attempt.ret() {
            *is_always_empty.entry(&attempt.op.f).or_insert(true) &=
                answer.as_array().is_some_and(Vec::is_empty);
        }
    }
    // Skip writes, because a SQL statement that returns no rows also yields an empty list.
    let is_read =
        |f: &&String| history.attempts.iter().any(|attempt| attempt.op.f == **f && !attempt.op.is_write);
    let (f, _) = is_always_empty.into_iter().find(|(f, is_empty)| *is_empty && is_read(f))?;
    Some(format!(
        "each `{f}` has returned an empty list. If it should show what the other ops did, they had no effect: the login \
         may have failed, or the service may answer errors with a status of `ok`"
    ))
}
