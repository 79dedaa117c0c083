//! Checks the whole history at the end of a run, and combines the results of the workload's checkers.

use std::time::{Duration, Instant};

use checker::draw::html::Totals;
use checker::{Assessment, Budget, Fates, IsolationAnomaly, Verdict, Witness, proof};
use history::{History, NemesisOp, Outcome, Untyped};
use workload::application::Finding;

use crate::execution::any_history::AnyHistory;
use crate::execution::findings::Check;
use crate::execution::long_history::Omitted;

/// A complete history and the checkers of its workload, with their types erased.
pub(super) trait Checkable {
    fn history(&self) -> &dyn AnyHistory;

    fn nemesis(&self) -> &[NemesisOp];

    fn into_history(self: Box<Self>) -> Box<dyn AnyHistory>;

    fn checker_names(&self) -> Vec<&'static str>;

    /// Runs the checker with this index. If `before` is set, checks only the history before that line.
    fn assess(&self, checker: usize, before: Option<u64>, budget: &Budget) -> Assessment;

    /// Looks for a committed transaction that is missing from the reads after the history line `agreed_from`.
    fn lost_commit(&self, agreed_from: u64) -> Option<Witness>;

    fn redeliveries(&self) -> Option<u64>;
}

/// The facts about a run that its final check needs besides the history.
pub(super) struct FinalCheck {
    /// The time and memory limits for each checker.
    pub(super) budget: Budget,
    /// The history line after which the system is allowed to lose data, because faults destroyed all its
    /// copies.
    pub(super) may_lose_from: Option<u64>,
    /// The history index at which the nodes were found to hold the same data. Only final reads follow it.
    pub(super) agreed_from: Option<u64>,
    pub(super) found_online: Option<String>,
    /// The check results for the keys that were evicted from memory during a long run.
    pub(super) omitted: Option<Omitted>,
}

impl FinalCheck {
    pub(super) fn run(self, subject: Box<dyn Checkable>) -> Checked {
        let FinalCheck { budget, may_lose_from, agreed_from, found_online, omitted } = self;
        let unproven = if omitted.is_some() { None } else { unproven(&subject.history().untyped()) };

        let began = Instant::now();
        let mut is_exempt = may_lose_from.is_some();
        let mut all_fates = None;
        let mut first_caveat = None;
        let mut checks = Vec::new();
        let mut violated = Vec::new();
        for (checker, name) in subject.checker_names().into_iter().enumerate() {
            let mut assessment = subject.assess(checker, None, &budget);
            let remarks = std::mem::take(&mut assessment.remarks);
            first_caveat = first_caveat.or(assessment.caveat.take().map(|caveat| caveat.to_string()));
            all_fates = all_fates.or(assessment.fates.take());
            // A violation after `may_lose_from` may be due to permitted data loss. Check the history before
            // that point separately, because an earlier violation is a real bug.
            if let (Verdict::Invalid { .. }, Some(from)) = (&assessment.verdict, may_lose_from) {
                let before = subject.assess(checker, Some(from), &budget);
                if matches!(before.verdict, Verdict::Invalid { .. }) {
                    assessment = before;
                    is_exempt = false;
                }
            }
            violated.push(matches!(assessment.verdict, Verdict::Invalid { .. }).then(|| assessment.clone()));
            checks.push(Check { name: name.to_owned(), verdict: assessment.verdict, remarks });
        }

        // A lost commit is worse than any isolation anomaly, so report it first.
        if may_lose_from.is_none()
            && let Some(witness) = agreed_from.and_then(|from| subject.lost_commit(from))
        {
            let verdict = Verdict::Invalid { witness: Box::new(witness) };
            let mut assessment = Assessment::new(verdict.clone(), Vec::new());
            checks.insert(0, Check { name: Check::DURABILITY.to_owned(), verdict, remarks: Vec::new() });
            assessment.isolation_anomaly = Some(IsolationAnomaly {
                label: "lost commit".to_owned(),
                can_follow_from_missed_write: true,
                ..IsolationAnomaly::default()
            });
            violated.insert(0, Some(assessment));
        }
        let took = began.elapsed();
        let invariants = subject.nemesis().iter().flat_map(Finding::recorded_in).collect();
        let redeliveries = subject.redeliveries();
        let history = subject.into_history();
        let checked = Checked {
            checks,
            is_exempt,
            took,
            found_online,
            unproven,
            caveat: first_caveat,
            invariants,
            redeliveries,
            history,
            totals: None,
            fates: all_fates,
            violated,
        };
        checked.including(omitted)
    }
}

/// The results of checking a whole history.
pub(crate) struct Checked {
    /// The verdict of each checker.
    pub(crate) checks: Vec<Check>,
    /// True if the system was allowed to lose data after some point in the history, and no violation occurred
    /// before that point. Any later violation may then be due to the permitted data loss.
    pub(crate) is_exempt: bool,
    /// The time that the checkers took.
    pub(crate) took: Duration,
    /// The violation that was found during the run, if any.
    pub(crate) found_online: Option<String>,
    /// Set if the run didn't test enough to reveal a bug. The string explains why.
    pub(crate) unproven: Option<String>,
    /// Set if a checker left some of the operations' results unchecked. The string explains why.
    pub(crate) caveat: Option<String>,
    /// The results of checking the invariants that the system file defines.
    pub(crate) invariants: Vec<Finding>,
    /// The number of messages that were redelivered, if the workload uses messages.
    pub(crate) redeliveries: Option<u64>,
    /// The history, which the report uses for its statistics, explanations and diagrams.
    pub(crate) history: Box<dyn AnyHistory>,
    /// Statistics for the whole history. Set only if `history` holds just a subset of the keys.
    pub(crate) totals: Option<Totals>,
    /// Counts of the writes that were kept and lost, if the workload's checker computes them.
    pub(crate) fates: Option<Fates>,
    /// For each entry of `checks`, the checker's full result if the verdict is invalid.
    pub(crate) violated: Vec<Option<Assessment>>,
}

impl Checked {
    /// Merges in the results for keys that were checked separately. To save memory, most keys of a long
    /// history are checked one at a time and then evicted, so the final check doesn't see them.
    fn including(mut self, omitted: Option<Omitted>) -> Checked {
        let Some(Omitted { totals, unproven, caveat, remark, took }) = omitted else { return self };
        self.totals = Some(totals);
        self.unproven = unproven;
        self.caveat = caveat.or(self.caveat);
        self.took += took;
        if let Some(check) = self.checks.last_mut() {
            check.remarks.extend(remark);
        }
        self
    }

    /// Returns the full result of the check at this index.
    pub(crate) fn assessment(&self, index: usize) -> Assessment {
        let violated = self.violated.get(index).cloned().flatten();
        let mut assessment =
            violated.unwrap_or_else(|| Assessment::new(self.checks[index].verdict.clone(), Vec::new()));
        assessment.fates.clone_from(&self.fates);
        assessment
    }
}

/// Checks whether the run exercised enough to reveal a bug. Returns an explanation if it didn't.
fn unproven(history: &History<Untyped<'_>, ()>) -> Option<String> {
    let why = proof::unproven(history)?;
    Some(match history.attempts.first().map(|first| &first.outcome) {
        Some(Outcome::Fail(first) | Outcome::Info(first))
            if history.attempts.iter().all(|attempt| attempt.ret().is_none()) =>
        {
            format!("{why}; the first one: {first}")
        }
        _ => why,
    })
}
