//! The full result of checking a complete history.

use history::{Attempt, Key, Moment, Operation, Outcome};
use serde::Serialize;
use serde_json::Value;

use crate::evidence::isolation::IsolationAnomaly;
use crate::evidence::names::Names;
use crate::interface::Caveat;
use crate::verdict::{By, Standing, Verdict, Why, Witness, WitnessOp};

/// A verdict and its supporting details.
#[derive(Clone, Debug)]
pub struct Assessment {
    /// Whether the history is valid, invalid or unknown.
    pub verdict: Verdict,
    /// Human-readable remarks.
    pub remarks: Vec<String>,
    /// A limitation that weakens the verdict.
    pub caveat: Option<Caveat>,
    /// Counts of the surviving and lost writes. Set by checkers whose workload needs its own way of counting
    /// them.
    pub fates: Option<Fates>,
    /// The anomaly that the witness describes, if the history consists of transactions.
    pub isolation_anomaly: Option<IsolationAnomaly>,
    /// The weaker properties that hold although the verdict is *unknown*. The `remarks` describe them too.
    pub verified: Vec<Property>,
    /// The display names of the clients and nodes. Checkers leave the default, and the test runner sets the
    /// names afterwards.
    pub names: Names,
    /// The name and witness of each violated correctness rule, most severe first. Empty unless the checker
    /// calls [`Assessment::with_violation`].
    pub violations: Vec<(String, Witness)>,
    /// The result of a read before the first write. Null if keys start empty or the checker doesn't specify a
    /// value.
    pub initial: Value,
    /// True if the keys are linearizable registers, sets, logs or counters. The diagnosis understands these
    /// ops, so it can search the history for anomalies beyond those that the checker reported.
    pub has_standard_model: bool,
    /// The index of the last line that was checked, or `u64::MAX` for all lines. The test runner doesn't
    /// check the part of a history in which the system is allowed to lose data.
    pub checked_until: u64,
    /// Further contradictions besides the verdict's witness, each with its isolation anomaly, if any. Used by
    /// checkers that don't fill `violations`.
    pub other_witnesses: Vec<(Witness, Option<IsolationAnomaly>)>,
}

impl Assessment {
    /// Creates an assessment from a verdict and remarks, with no further details.
    pub fn new(verdict: Verdict, remarks: Vec<String>) -> Assessment {
        Assessment {
            verdict,
            remarks,
            caveat: None,
            fates: None,
            isolation_anomaly: None,
            verified: Vec::new(),
            names: Names::default(),
            violations: Vec::new(),
            initial: Value::Null,
            has_standard_model: false,
            checked_until: u64::MAX,
            other_witnesses: Vec::new(),
        }
    }

    /// Adds the witness of a further, independent contradiction. Add witnesses in order of decreasing
    /// severity.
    pub fn add_witness(&mut self, witness: Witness, anomaly: Option<IsolationAnomaly>) {
        self.other_witnesses.push((witness, anomaly));
    }

    /// Adds a remark that a limit has ended the search for further contradictions.
    pub fn note_limit(&mut self, why: Why) {
        let limit = if why == Why::OutOfTime { "time" } else { "memory" };
        self.remarks.push(format!(
            "the checker ran out of {limit} before it had checked every key, so the history may have other anomalies"
        ));
    }

    /// Adds a violated rule, which is reported as a finding of its own. Add the most harmful rule first,
    /// because its witness becomes the verdict. A second witness for the same rule is ignored.
    #[must_use]
    pub fn with_violation(mut self, rule: &str, witness: Witness) -> Assessment {
        if self.violations.is_empty() {
            self.verdict = Verdict::Invalid { witness: Box::new(witness.clone()) };
        }
        if self.violations.iter().all(|(known, _)| known != rule) {
            self.violations.push((rule.to_owned(), witness));
        }
        self
    }

    /// Combines the verdicts of rules that were checked separately, the most harmful rule first.
    pub(crate) fn from_rules(verdicts: Vec<(&str, Verdict)>) -> Assessment {
        // Find the earliest violation of any rule. Only its witness may claim to be the shortest invalid
        // prefix.
        let end = |(_, verdict): &(&str, Verdict)| match verdict {
            Verdict::Invalid { witness } => Some(witness.prefix_ends),
            Verdict::Valid { .. } | Verdict::Unknown { .. } => None,
        };
        let earliest = verdicts.iter().filter_map(end).min();

        let mut assessment = Assessment::new(Verdict::Valid { linearization: None }, Vec::new());
        for (rule, verdict) in verdicts {
            match verdict {
                Verdict::Invalid { mut witness } => {
                    witness.shortest &= Some(witness.prefix_ends) == earliest;
                    assessment = assessment.with_violation(rule, *witness);
                }
                Verdict::Unknown { .. } => assessment.verdict = assessment.verdict.and(verdict),
                // Drop the linearization, because an order that satisfies one rule may violate the others.
                Verdict::Valid { .. } => {}
            }
        }
        assessment
    }

    /// The witness, if the verdict is *invalid*.
    pub fn witness(&self) -> Option<&Witness> {
        match &self.verdict {
            Verdict::Invalid { witness } => Some(witness),
            Verdict::Valid { .. } | Verdict::Unknown { .. } => None,
        }
    }
}

/// A property of a history that is weaker than linearizability.
#[derive(Clone, PartialEq, Eq, Debug, Serialize)]
pub struct Property {
    pub(crate) name: &'static str,
    pub(crate) description: String,
}

/// Counts of the acknowledged writes that survived or were lost. A write that is in neither `kept` nor `lost`
/// could not be checked.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct Fates {
    /// The number of acknowledged writes.
    pub acknowledged: usize,
    /// The number of acknowledged writes that a read observed.
    pub kept: usize,
    /// The time at which each lost write was acknowledged.
    pub lost: Vec<Moment>,
}

impl Witness {
    /// Builds a witness from ops that violate the rule named by `by`. The invalid prefix ends at the last
    /// invocation or response of these ops.
    pub fn of_rule<O: Operation>(by: By, sentence: String, ops: &[&Attempt<O, O::Ret>]) -> Witness {
        let key = ops.first().and_then(|attempt| attempt.key.clone());
        Witness::from_ops(by, sentence, key, ops.iter().map(|attempt| witness_op(attempt)).collect())
    }

    fn from_ops(by: By, sentence: String, key: Option<Key>, mut ops: Vec<WitnessOp>) -> Witness {
        ops.sort_by_key(|op| op.invoked);
        ops.dedup_by_key(|op| op.invoked);
        let answered = ops.iter().filter(|op| op.standing != Standing::Open).filter_map(|op| op.completed);
        let prefix_ends = answered.chain(ops.iter().map(|op| op.invoked)).max().unwrap_or_default();
        let shortest = false;
        let minimal = true;
        let since = None;
        let others = 0;
        let states = Vec::new();
        Witness { sentence, key, by, prefix_ends, shortest, ops, minimal, since, others, states }
    }
}

fn witness_op<O: Operation>(attempt: &Attempt<O, O::Ret>) -> WitnessOp {
    let invocation = attempt.op.invocation();
    let completion = attempt.ret().map(|ret| attempt.op.completion(ret));
    let (value, result) =
        completion.map_or((invocation.value, None), |completion| (completion.value, completion.result));
    WitnessOp {
        process: attempt.process,
        node: attempt.node,
        f: invocation.f,
        value,
        result,
        invoked: attempt.invoked.index,
        completed: attempt.completed.map(|at| at.index),
        standing: match attempt.outcome {
            Outcome::Ok(_) => Standing::Acknowledged,
            Outcome::Fail(_) => Standing::Failed,
            Outcome::Info(_) => Standing::Open,
        },
        needed: true,
        named: true,
    }
}
