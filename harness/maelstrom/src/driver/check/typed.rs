//! Converts a history to the typed ops that the harness's checkers expect, and runs those checkers.

use std::borrow::Cow;

use checker::{Assessment, Budget, By, Checker, Witness, proof};
use history::{Attempt, Completion, History, Invocation, Operation, Outcome, Plain};
use workload::registry::{self, Choice, Definition, Visitor};

use super::DriverVerdict;
use crate::driver::json::quoted;
use crate::driver::record::{Finding, PlainHistory};

pub(super) type PlainAttempt = Attempt<Plain, Completion>;

/// A filter that keeps, weakens or drops each op before the checker sees it.
pub(super) type View<'a> = &'a dyn for<'h> Fn(&'h PlainAttempt) -> Option<Cow<'h, PlainAttempt>>;

/// The view that changes nothing.
#[expect(clippy::unnecessary_wraps, reason = "it is a `View`")]
pub(super) fn whole(attempt: &PlainAttempt) -> Option<Cow<'_, PlainAttempt>> {
    Some(Cow::Borrowed(attempt))
}

/// The inputs for running one checker on a history.
#[derive(Clone, Copy)]
pub(super) struct Job<'a> {
    /// The rule name under which a violation is reported.
    pub(super) rule: &'static str,
    pub(super) history: &'a PlainHistory,
    pub(super) view: View<'a>,
    pub(super) budget: &'a Budget,
}

/// The result of a [`Job`].
pub(super) struct Checked {
    pub(super) verdict: DriverVerdict,
    pub(super) assessment: Assessment,
    /// The first response that doesn't match its request. The checker sees such ops as `info`.
    pub(super) mismatch: Option<Finding>,
}

impl Checked {
    /// True if the checker gave up, or had to ignore a response.
    pub(super) fn is_suspicious(&self) -> bool {
        matches!(self.assessment.verdict, checker::Verdict::Unknown { .. }) || self.mismatch.is_some()
    }
}

impl Job<'_> {
    /// Checks the history with the checker of the workload `name`, as `harness check --model NAME` would.
    /// `flags` names the workload flags to enable.
    pub(super) fn by_workload(self, name: &str, flags: &[&str]) -> Checked {
        let entry = registry::find(name).expect("the registry has this workload");
        let flags = entry.flags().iter().filter(|flag| flags.contains(&flag.name())).copied();
        entry.visit(ByWorkload { job: self, choice: Choice::new(entry).with_flags(flags) })
    }

    pub(super) fn by_checker<O: Operation>(self, checker: &dyn Checker<O, O::Ret>) -> Checked {
        let mut mismatch = None;
        let attempts = self.history.attempts.iter().filter_map(self.view);
        let attempts = attempts.filter_map(|attempt| typed(&attempt, &mut mismatch)).collect();
        let history = History { attempts, lines: self.history.lines, ..History::default() };

        let assessment = checker.assess(&history, self.budget);
        let verdict = match &assessment.verdict {
            checker::Verdict::Invalid { witness } => {
                DriverVerdict::Invalid(Finding::of_witness(self.rule, witness.clone()))
            }
            checker::Verdict::Unknown { .. } => {
                DriverVerdict::Unknown("the checker reached its limit of time or memory".to_owned())
            }
            checker::Verdict::Valid { .. } if mismatch.is_some() && proof::unproven(&history).is_some() => {
                DriverVerdict::Unknown("too few answers match their requests".to_owned())
            }
            checker::Verdict::Valid { .. } => {
                let caveat = assessment.caveat.as_ref().map(ToString::to_string);
                proof::unproven(&history).or(caveat).map_or(DriverVerdict::Valid, DriverVerdict::Unknown)
            }
        };
        Checked { verdict, assessment, mismatch }
    }
}

struct ByWorkload<'a> {
    job: Job<'a>,
    choice: Choice,
}

impl Visitor for ByWorkload<'_> {
    type Out = Checked;

    fn visit<W: workload::Workload>(self, definition: Definition<W>) -> Checked {
        let usual = || definition.build(&self.choice).checkers().remove(0);
        self.job.by_checker(&*definition.other_checker()(&self.choice).unwrap_or_else(usual))
    }
}

fn typed<O: Operation>(attempt: &PlainAttempt, mismatch: &mut Option<Finding>) -> Option<Attempt<O, O::Ret>> {
    let op = O::read_invocation(&attempt.op.0).ok()?;
    let outcome = match &attempt.outcome {
        Outcome::Ok(answered) => op.read_completion(answered).map_or_else(
            |error| {
                mismatch.get_or_insert_with(|| mismatched(attempt, answered));
                Outcome::Info(error.to_string())
            },
            Outcome::Ok,
        ),
        Outcome::Fail(why) => Outcome::Fail(why.clone()),
        Outcome::Info(why) => Outcome::Info(why.clone()),
    };
    let Attempt { process, node, invoked, completed, .. } = *attempt;
    Some(Attempt { process, node, key: attempt.key.clone(), op, invoked, completed, outcome })
}

/// Creates a finding for a response that doesn't match its request.
pub(super) fn mismatched(attempt: &PlainAttempt, completion: &Completion) -> Finding {
    let asked = quoted(&attempt.op.0.value.to_string());
    let answered = quoted(&completion.value.to_string());
    let sentence =
        format!("{} asked for {asked}, and the answer {answered} does not match that", named(attempt));
    finding("mismatch", sentence, &[attempt])
}

/// Creates a finding with these ops as its witness.
pub(super) fn finding(rule: &'static str, sentence: String, ops: &[&PlainAttempt]) -> Finding {
    let by = By { engine: "the rules of the workload".into(), since: "no search is needed".into() };
    Finding::of_witness(rule, Box::new(Witness::of_rule(by, sentence, ops)))
}

/// Describes an op, for example `process 3's read at n1 (index 17)`.
pub(super) fn named(attempt: &PlainAttempt) -> String {
    let Invocation { f, .. } = &attempt.op.0;
    let node = attempt.node.map_or_default(|node| format!(" at {node}"));
    format!(
        "process {}'s {f}{node} (index {})",
        attempt.process,
        attempt.completed.unwrap_or(attempt.invoked).index
    )
}
