//! Collects the facts about an invalid history from which its anomalies are named.

use checker_core::scan::{BadResult, Fate, LostWrite, Miss, find_bad_results, find_misses, lost_writes};
use checker_core::{Assessment, By, IsolationAnomaly, Witness};
use history::{Attempt, History, Untyped};

use crate::draw::html::Totals;

/// An invalid history, with the contradictions that its checker found, and the missed writes and bad results
/// that the diagnosis found. Ops are identified by their positions in [`History::attempts`].
pub(super) struct Evidence<'a> {
    pub(super) history: &'a History<Untyped<'a>, ()>,
    pub(super) assessment: &'a Assessment,
    /// Statistics for the whole history, if `history` has only some of its keys.
    pub(super) totals: Option<&'a Totals>,
    /// The contradictions that the checker found, starting with the verdict's witness.
    pub(super) objections: Vec<Objection>,
    pub(super) misses: Vec<Miss>,
    /// One example per key from [`lost_writes`]. Unlike `misses`, this also covers event streams and counters
    /// with negative adds.
    pub(super) counted_losses: Vec<Miss>,
    pub(super) bad_results: Vec<BadResult>,
}

/// A contradiction that the checker has found.
pub(super) struct Objection {
    pub(super) witness: Witness,
    pub(super) isolation: Option<IsolationAnomaly>,
    /// The ops that are essential to the witness or mentioned in its explanation, as indexes into
    /// [`History::attempts`].
    pub(super) ops: Vec<usize>,
    /// The op whose result can't be explained.
    pub(super) culprit: Option<usize>,
}

impl<'a> Evidence<'a> {
    pub(super) fn new(
        history: &'a History<Untyped<'a>, ()>,
        witness: &Witness,
        assessment: &'a Assessment,
        totals: Option<&'a Totals>,
    ) -> Self {
        let mut evidence = Evidence {
            history,
            assessment,
            totals,
            objections: Vec::new(),
            misses: Vec::new(),
            counted_losses: Vec::new(),
            bad_results: Vec::new(),
        };
        evidence.add_objection(witness.clone(), assessment.isolation_anomaly.clone());
        for (witness, isolation) in &assessment.other_witnesses {
            evidence.add_objection(witness.clone(), isolation.clone());
        }

        for (_, witness) in evidence.violated_rules().iter().skip(1) {
            evidence.add_objection(witness.clone(), None);
        }

        // Scan for missed writes and bad results only if the ops have their usual meaning. That excludes
        // user-defined invariants, and checkers that count losses or name violations themselves.
        if witness.by.engine != By::INVARIANT
            && assessment.fates.is_none()
            && evidence.violated_rules().is_empty()
        {
            let initial = &assessment.initial;
            evidence.misses = find_misses(history, initial);
            evidence.bad_results = find_bad_results(history, initial);
            evidence.counted_losses =
                lost_writes(history, initial).into_iter().filter_map(|lost| evidence.as_miss(lost)).collect();
        }
        let is_checked =
            |op: usize| history.attempts[op].completed.is_some_and(|at| at.index <= assessment.checked_until);
        evidence.misses.retain(|miss| is_checked(miss.read));
        evidence.counted_losses.retain(|miss| is_checked(miss.read));
        evidence.bad_results.retain(|result| is_checked(result.culprit));
        evidence
    }

    /// Returns the name and witness of each rule that the checker reported as violated. The slice is empty
    /// unless the witness being diagnosed belongs to the first of those rules.
    pub(super) fn violated_rules(&self) -> &'a [(String, Witness)] {
        match &self.assessment.violations[..] {
            rules @ [(_, first), ..] if *first == self.objections[0].witness => rules,
            _ => &[],
        }
    }

    pub(super) fn add_objection(&mut self, witness: Witness, isolation: Option<IsolationAnomaly>) {
        let involved = witness.ops.iter().filter(|op| op.needed || op.named);
        let ops: Vec<usize> = involved.filter_map(|op| self.position(op.invoked)).collect();

        // The culprit is normally the witness's op that completes on the last line of the invalid prefix.
        // Some checkers end the prefix elsewhere, so fall back to the witness's last successful op, then to
        // any op that completes on that line.
        let ends_prefix =
            |op: &usize| self.op(*op).completed.is_some_and(|at| at.index == witness.prefix_ends);
        let answered = ops.iter().copied().filter(|&op| self.op(op).ret().is_some());
        let culprit = ops.iter().copied().find(ends_prefix);
        let culprit = culprit.or_else(|| answered.max_by_key(|&op| self.op(op).completed));
        let culprit = culprit.or_else(|| (0..self.history.attempts.len()).find(ends_prefix));
        let culprit = if witness.lacks_culprit() { None } else { culprit };
        self.objections.push(Objection { witness, isolation, ops, culprit });
    }

    fn as_miss(&self, LostWrite { place, write, value, read }: LostWrite) -> Option<Miss> {
        let write = self.position(write)?;
        Some(Miss { place, read: self.position(read)?, write, value, proof: write, fate: Fate::Lost })
    }

    pub(super) fn op(&self, position: usize) -> &'a Attempt<Untyped<'a>, ()> {
        &self.history.attempts[position]
    }

    /// Returns the position in [`History::attempts`] of the op invoked at line `invoked`.
    pub(super) fn position(&self, invoked: u64) -> Option<usize> {
        self.history.attempts.binary_search_by_key(&invoked, |op| op.invoked.index).ok()
    }

    /// Returns the first of the checker's contradictions that involves this op.
    pub(super) fn objection_to(&self, op: usize) -> Option<&Objection> {
        self.objections.iter().find(|objection| objection.ops.contains(&op))
    }

    /// The rule or engine behind the verdict.
    pub(super) fn by(&self) -> &By {
        &self.objections[0].witness.by
    }

    /// Returns every case in which a read missed a write that turned out to be lost.
    pub(super) fn losses(&self) -> impl Iterator<Item = &Miss> {
        self.misses.iter().filter(|miss| miss.fate == Fate::Lost).chain(&self.counted_losses)
    }
}
