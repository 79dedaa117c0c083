//! Names each kind of anomaly in an invalid history, with one example. A contradiction stays unnamed unless
//! the history proves which kind it is.
//!
//! | Name, most harmful first | The history shows |
//! |---|---|
//! | lost write | a write that the final reads miss, and that no later write replaced |
//! | lost update | two compare-and-sets that have replaced a value which was written once |
//! | aborted read | a read of a value that only a failed op has written |
//! | `G1c` and others | an anomaly of transactions |
//! | stale read | a read that misses a write, and a later op which shows that the write survived |
//! | missed write | a read that misses a write, and nothing that says whether it was lost |
//!
//! One bug must not hide another, so the names come from the whole history. But one bug shouldn't be reported
//! many times either, so a contradiction without a name counts only if it is independent of the named
//! anomalies.

use checker_core::Fates;
use checker_core::scan::{BadResult, Change, Fate, Flaw, Miss, Place, changes, places_read, succeeded};
use history::{Attempt, Key, Operation};
use rustc_hash::FxHashSet;

use super::evidence::{Evidence, Objection};
use super::figure::Figure;

pub(crate) const LOST_WRITE: &str = "lost write";
const STALE_READ: &str = "stale read";
/// The name for a write that may have been either lost or missed by a stale read. It must not contain "lost
/// write" or "stale read", because `--ignore` matches substrings.
pub(crate) const MISSED_WRITE: &str = "missed write";
const LOST_UPDATE: &str = "lost update";
const ABORTED_READ: &str = "aborted read";

/// The maximum number of missed writes to try as the example of an anomaly. Verifying an example scans the
/// history, and the first candidate usually works.
const MAX_FIGURES: usize = 16;

type Keys<'a> = FxHashSet<&'a Option<Key>>;

pub(super) struct Anomaly<'e> {
    pub(super) name: Option<&'e str>,
    pub(super) example: Example<'e>,
}

pub(super) enum Example<'e> {
    Miss(Box<Figure>),
    BadResult(&'e BadResult),
    Objection(&'e Objection),
}

impl Evidence<'_> {
    /// Returns the anomalies that the history proves, with the most harmful first. There is at least one.
    pub(super) fn anomalies(&self) -> Vec<Anomaly<'_>> {
        if !self.violated_rules().is_empty() {
            let rules = self.violated_rules().iter().zip(&self.objections);
            return rules
                .map(|((rule, _), objection)| Anomaly {
                    name: Some(rule),
                    example: Example::Objection(objection),
                })
                .collect();
        }
        let first = &self.objections[0];
        let unnamed = |objection| Anomaly { name: None, example: Example::Objection(objection) };
        if let Some(Fates { lost, .. }) = &self.assessment.fates {
            let name = if lost.is_empty() { None } else { Some(LOST_WRITE) };
            let main = Anomaly { name, example: Example::Objection(first) };
            return [main].into_iter().chain(self.objections.get(1).map(unnamed)).collect();
        }

        let loss = self.loss();
        let other_misses = self.other_misses(loss.is_some());
        let has_misses = loss.is_some() || !other_misses.is_empty();
        let mut anomalies = Vec::from_iter(loss);
        anomalies.extend([LOST_UPDATE, ABORTED_READ].into_iter().filter_map(|name| self.bad_result(name)));
        anomalies.extend(self.isolation_anomalies(has_misses));
        let before_misses = anomalies.len();
        anomalies.extend(other_misses);

        // Add at most one unnamed contradiction. A read of garbage is worse than a stale read, so it ranks
        // higher. Any other contradiction has unknown severity and goes last.
        let mut unlabeled = self.objections.iter().filter(|objection| objection.isolation.is_none());
        if anomalies.is_empty() {
            anomalies.push(unnamed(first));
        } else if let Some(garbage) =
            unlabeled.clone().find(|objection| self.flaw_of(objection) == Some(Flaw::Garbage))
        {
            anomalies.insert(before_misses, unnamed(garbage));
        } else {
            let is_explained = self.explained_ops(&anomalies, &Keys::default());
            let is_independent = |objection: &&Objection| {
                let mut ops = objection.witness.ops.iter().filter_map(|op| self.position(op.invoked));
                let is_symptom =
                    (has_misses && self.is_about_misses(objection)) || ops.any(|op| is_explained[op]);
                !is_symptom && !objection.witness.ops.is_empty()
            };
            anomalies.extend(unlabeled.find(is_independent).map(unnamed));
        }
        anomalies
    }

    /// Returns the keys on which any wrong read is assumed to be a symptom of a stale read or lost write that
    /// was already found. The set is empty unless `anomalies` includes a read that missed a write.
    pub(super) fn lagging_keys(&self, anomalies: &[Anomaly<'_>]) -> Keys<'_> {
        if !anomalies.iter().any(|anomaly| matches!(anomaly.example, Example::Miss(_))) {
            return Keys::default();
        }
        let mut keys: Keys<'_> = self.misses.iter().map(|miss| &miss.place.0).collect();

        // Reads can disagree on the order of concurrent writes without proving that a particular write was
        // missed. If the checker found such a key, include all registers, because rerunning the checker for
        // each affected key would be too slow.
        let is_dispute =
            |objection: &Objection| !keys.contains(&objection.witness.key) && self.is_about_misses(objection);
        if self.objections.iter().any(is_dispute) {
            keys.extend(self.history.attempts.iter().filter(|op| is_assignment(op)).map(|op| &op.key));
        }
        keys
    }

    /// Returns, for each op, whether these anomalies could explain a wrong result. That includes all reads of
    /// `lagging` keys.
    pub(super) fn explained_ops(&self, anomalies: &[Anomaly<'_>], lagging: &Keys<'_>) -> Vec<bool> {
        let has = |name| anomalies.iter().any(|anomaly| anomaly.name == name);
        let attempts = &self.history.attempts;

        // Collect the keys with a lost write or lost update. Any result on these keys may be wrong, whereas
        // on a lagging key only reads may be.
        let mut damaged = Keys::default();
        if has(Some(LOST_WRITE)) {
            damaged.extend(self.losses().map(|miss| &miss.place.0));
        }
        if has(Some(LOST_UPDATE)) {
            let updates =
                self.bad_results.iter().filter(|result| name_of_flaw(result.flaw) == Some(LOST_UPDATE));
            damaged.extend(updates.map(|result| &attempts[result.culprit].key));
        }
        // In a custom model, a key that is never written may be a view of all keys, such as `$all` in an
        // event store. An anomaly on another key can show up there, so add such keys to `damaged`.
        let has_affected_keys = !damaged.is_empty() || !lagging.is_empty();
        if has_affected_keys && !self.assessment.has_standard_model {
            let written: Keys<'_> = attempts.iter().filter(|op| op.op.is_write()).map(|op| &op.key).collect();
            damaged.extend(attempts.iter().map(|op| &op.key).filter(|key| !written.contains(key)));
        }

        let explained = attempts.iter().map(|op| match op.ret() {
            // A write's response can only be wrong if it has a result, as a compare-and-set's does.
            Some(ret) if !op.op.is_read() => {
                damaged.contains(&op.key) && op.op.completion(ret).result.is_some()
            }
            Some(()) => damaged.contains(&op.key) || lagging.contains(&op.key),
            None => false,
        });
        let mut is_explained: Vec<bool> = explained.collect();
        for result in &self.bad_results {
            is_explained[result.culprit] = has(name_of_flaw(result.flaw));
        }
        is_explained
    }

    fn flaw_of(&self, objection: &Objection) -> Option<Flaw> {
        self.bad_results
            .iter()
            .find(|result| Some(result.culprit) == objection.culprit)
            .map(|result| result.flaw)
    }

    /// Returns the first lost update or aborted read, as selected by `name`. A custom model might allow such
    /// results, so with a custom model the op must also appear in one of the checker's witnesses.
    fn bad_result(&self, name: &'static str) -> Option<Anomaly<'_>> {
        let mut results = self.bad_results.iter().filter(|result| name_of_flaw(result.flaw) == Some(name));
        let result = results.find(|result| {
            self.assessment.has_standard_model || self.objection_to(result.culprit).is_some()
        })?;
        Some(Anomaly { name: Some(name), example: Example::BadResult(result) })
    }

    /// Returns the isolation anomalies that the checker found. If `has_misses`, omits those that are just
    /// symptoms of the missed writes already reported.
    fn isolation_anomalies(&self, has_misses: bool) -> Vec<Anomaly<'_>> {
        let damaged: FxHashSet<&Place> = self.losses().map(|miss| &miss.place).collect();
        let reads_damaged_key =
            |op: &usize| places_read(self.op(*op)).iter().any(|place| damaged.contains(place));
        let mut anomalies = Vec::new();
        for (rank, objection) in self.objections.iter().enumerate() {
            let Some(isolation) = &objection.isolation else { continue };
            // A lost write can cause almost any kind of cycle. So treat an anomaly that reads a key with a
            // lost write as a symptom, unless the checker ranked it first.
            let follows_loss = rank > 0
                && isolation.can_follow_from_missed_write
                && objection.ops.iter().any(reads_damaged_key);
            let is_symptom = has_misses && (follows_loss || self.is_about_misses(objection));
            if !is_symptom {
                anomalies
                    .push(Anomaly { name: Some(&isolation.label), example: Example::Objection(objection) });
            }
        }
        anomalies
    }

    /// True if the checker's contradiction can be attributed to a read that missed a write (a stale read or a
    /// lost write).
    pub(super) fn is_about_misses(&self, objection: &Objection) -> bool {
        let mut involved = self.misses.iter().filter(|miss| objection.ops.contains(&miss.read));
        if let Some(isolation) = &objection.isolation {
            let is_forbidden = |miss: &Miss| isolation.forbids_stale_reads || miss.fate == Fate::Lost;
            return isolation.can_follow_from_missed_write && involved.any(is_forbidden);
        }
        let blames_read = objection.culprit.is_some_and(|op| !places_read(self.op(op)).is_empty());
        let has_assignment = objection.ops.iter().any(|&op| is_assignment(self.op(op)));
        self.flaw_of(objection).is_none() && (involved.next().is_some() || (blames_read && has_assignment))
    }

    /// True if missed writes count as anomalies: either the model is known to forbid stale reads, or missed
    /// writes explain a contradiction that the checker found.
    fn are_misses_anomalies(&self) -> bool {
        let isolation = self.assessment.isolation_anomaly.as_ref();
        self.assessment.has_standard_model
            || isolation.is_some_and(|isolation| isolation.forbids_stale_reads)
            || self.objections.iter().any(|objection| self.is_about_misses(objection))
    }

    /// Picks one of `misses` as the example to report, and returns the ops that prove it. Prefers reads that
    /// appear in one of the checker's witnesses.
    fn best<'m>(&self, misses: impl Iterator<Item = &'m Miss>) -> Option<Figure> {
        let (objected, others): (Vec<&Miss>, Vec<&Miss>) =
            misses.partition(|miss| self.objection_to(miss.read).is_some());
        objected.into_iter().chain(others).take(MAX_FIGURES).find_map(|miss| self.figure(miss))
    }

    /// Returns a lost write, preferably an acknowledged one.
    fn loss(&self) -> Option<Anomaly<'_>> {
        let lost = self.misses.iter().filter(|miss| miss.fate == Fate::Lost);
        let acknowledged = lost.clone().filter(|miss| succeeded(self.op(miss.write)).is_some());
        let mut figure = self.best(acknowledged).or_else(|| self.best(self.counted_losses.iter()));
        if figure.is_none() && self.are_misses_anomalies() {
            figure = self.best(lost);
        }
        figure.map(Anomaly::from)
    }

    /// Returns at most two anomalies: a stale read, and a missed write that may or may not have been lost.
    fn other_misses(&self, has_loss: bool) -> Vec<Anomaly<'_>> {
        let isolation = self.assessment.isolation_anomaly.as_ref();
        if !self.are_misses_anomalies() || isolation.is_some_and(|isolation| !isolation.forbids_stale_reads) {
            return Vec::new();
        }
        // If a lost write is already reported, skip the missed writes that can't be classified as lost or
        // stale. They most likely have the same cause.
        let stale = self.best(self.misses.iter().filter(|miss| miss.fate == Fate::Survived));
        let undecided = if has_loss { None } else { self.undecided() };
        let mut figures: Vec<Figure> = stale.into_iter().chain(undecided).collect();
        figures.sort_by_key(|Figure { miss, .. }| (self.objection_to(miss.read).is_none(), miss.read));
        // If the model allows some stale reads, keep only the first example. The sort puts reads that the
        // checker flagged first, and the others may be legal.
        if self.by().allows_stale_reads() {
            figures.truncate(1);
        }
        figures.into_iter().map(Anomaly::from).collect()
    }

    /// Returns an example of a missed write that may or may not have been lost.
    ///
    /// On a busy register, most missed writes are overwritten before they are read again. If the node that
    /// missed such a write has provably served a stale read, we assume another stale read and skip the miss.
    fn undecided(&self) -> Option<Figure> {
        let stale = self.misses.iter().filter(|miss| miss.fate == Fate::Survived);
        let stale_nodes: FxHashSet<_> = stale.map(|miss| self.op(miss.read).node).collect();
        self.best(self.misses.iter().filter(|miss| match miss.fate {
            Fate::Unknown | Fate::Disputed { spans_fault: true } => true,
            Fate::Overwritten | Fate::ShownEarlier => !stale_nodes.contains(&self.op(miss.read).node),
            // When two reads disagree, the possibly stale read is the earlier one (`proof`), so check its
            // node.
            Fate::Disputed { spans_fault: false } => !stale_nodes.contains(&self.op(miss.proof).node),
            Fate::Lost | Fate::Survived => false,
        }))
    }

    /// Returns the name that earlier releases used for the anomaly `name`. That is the isolation label of the
    /// verdict's witness, such as `G-single-realtime`, if this anomaly caused the witness.
    pub(super) fn former_name(&self, name: &str) -> Option<String> {
        let first = &self.objections[0];
        let label = &first.isolation.as_ref()?.label;
        let is_involved =
            self.misses.iter().any(|miss| name_of_miss(miss.fate) == name && first.ops.contains(&miss.read));
        (is_involved && self.is_about_misses(first)).then(|| label.clone())
    }
}

fn is_assignment<O: Operation>(op: &Attempt<O, O::Ret>) -> bool {
    op.op.is_write() && matches!(changes(op).pop(), Some((_, Change::Assign(_))))
}

impl From<Figure> for Anomaly<'_> {
    fn from(figure: Figure) -> Self {
        Anomaly { name: Some(name_of_miss(figure.miss.fate)), example: Example::Miss(Box::new(figure)) }
    }
}

/// Returns the name of the anomaly in which a missed write has this fate.
pub(super) fn name_of_miss(fate: Fate) -> &'static str {
    match fate {
        Fate::Lost => LOST_WRITE,
        Fate::Survived => STALE_READ,
        Fate::Overwritten | Fate::ShownEarlier | Fate::Disputed { .. } | Fate::Unknown => MISSED_WRITE,
    }
}

/// Returns the name of the anomaly in which a result has this flaw, if it has a name.
pub(super) fn name_of_flaw(flaw: Flaw) -> Option<&'static str> {
    match flaw {
        Flaw::LostUpdate { .. } => Some(LOST_UPDATE),
        Flaw::AbortedRead { .. } => Some(ABORTED_READ),
        Flaw::Garbage => None,
    }
}
