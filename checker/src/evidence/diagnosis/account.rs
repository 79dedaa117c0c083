//! Writes the synopsis of an anomaly: its headline, its sentences and its timeline.
//!
//! The sentences and the timeline are made from the same operations, so they always agree. For a missed write, these may
//! differ from the witness, which is only the first contradiction in the history.

use history::{Attempt, Operation};
use serde_json::Value;

use super::anomaly::{Anomaly, Evidence, LOST_WRITE};
use super::clock::Clock;
use super::misses::{Fate, Miss};
use crate::evidence::draw::impact::{
    Change, Holds, Loss, changes, contents_read, key_of, places_read, succeeded,
};
use crate::evidence::draw::text::{op_name, shortened, small_timeline};
use crate::evidence::isolation::{DependencyKind, IsolationAnomaly};
use crate::evidence::names::Names;
use crate::evidence::synopsis::Synopsis;
use crate::verdict::{By, Standing, Witness, WitnessOp};

/// Keys and values are shortened to this many characters.
const MAX_VALUE: usize = 40;
const COMPARED_OPS: usize = 3;

/// The synopsis of an anomaly, and the operations that it describes.
#[derive(Clone, PartialEq, Debug)]
pub(super) struct Account {
    pub(super) synopsis: Synopsis,
    pub(super) ops: Witness,
    pub(super) clock: Clock,
}

impl Witness {
    /// Returns the synopsis of this contradiction, for a caller that no longer has the history.
    pub fn synopsis(&self) -> Synopsis {
        let mut synopsis = Synopsis::new(self.headline());
        synopsis.add_sentence(&self.sentence);
        let end =
            |op: &WitnessOp| op.completed.map(|index| Clock::UNTIMED.at(history::Moment { index, time: 0 }));
        synopsis.figure = small_timeline(self, &Names::default(), &|op| ending(op, end(op)));
        synopsis
    }

    /// The headline of a contradiction that has no name.
    fn headline(&self) -> String {
        let on_key = self.key.as_ref().map(|key| format!(" on {}", shortened(key.as_str(), MAX_VALUE)));
        let on_key = on_key.unwrap_or_default();
        match self.culprit() {
            _ if self.by.engine == By::MESSAGES => "a delivery guarantee was violated".to_owned(),
            _ if self.by.engine == By::INVARIANT => "an invariant was violated".to_owned(),
            _ if self.by.engine == By::TRANSACTIONS => "the isolation level was violated".to_owned(),
            Some(culprit) => {
                format!("impossible result of {}{on_key}", shortened(op_name(culprit), MAX_VALUE))
            }
            None => format!("contradictory results{on_key}"),
        }
    }
}

impl<O: Operation> Evidence<'_, O> {
    /// Describes an anomaly, or the witness if the history has no named anomaly.
    pub(super) fn account(&self, anomaly: Option<&Anomaly>) -> Account {
        let mut account = match anomaly.and_then(|anomaly| anomaly.miss.as_ref()) {
            Some(miss) => self.account_of_miss(miss),
            None => self.account_of_witness(anomaly),
        };
        if anomaly.is_some_and(|anomaly| anomaly.name == LOST_WRITE) {
            account.synopsis.add_sentence(&self.count_of_lost_writes());
        }
        let end = |op: &WitnessOp| Some(account.clock.at(self.attempt_of(op)?.completed?));
        account.synopsis.figure = small_timeline(&account.ops, self.names, &|op| ending(op, end(op)));
        account
    }

    fn attempt_of(&self, op: &WitnessOp) -> Option<&Attempt<O, O::Ret>> {
        let attempts = &self.history.attempts;
        attempts.get(attempts.binary_search_by_key(&op.invoked, |attempt| attempt.invoked.index).ok()?)
    }

    fn account_of_witness(&self, anomaly: Option<&Anomaly>) -> Account {
        let witness = self.witness;
        let name = anomaly.map(|anomaly| anomaly.name.as_str());
        let isolation = self.isolation.filter(|isolation| name == Some(&isolation.label));
        let headline = match (name, isolation) {
            (_, Some(isolation)) => headline_of_isolation(isolation),
            (Some(LOST_WRITE), _) if witness.by.engine == By::MESSAGES => "lost message".to_owned(),
            (Some(name), _) => name.to_owned(),
            (None, _) if self.is_lock_held_twice() => "two clients held the same lock".to_owned(),
            (None, _) => witness.headline(),
        };
        let mut synopsis = Synopsis::new(headline);

        // Some checkers start their sentence with the name of the anomaly, which the headline has already.
        let label = isolation.map_or("lost", |isolation| &isolation.label);
        let sentence = witness.sentence.strip_prefix(&format!("{label}: ")).unwrap_or(&witness.sentence);
        synopsis.add_sentence(&self.names.with_clients(sentence, witness));
        if let Some(conclusion) = isolation.and_then(conclusion_of_isolation) {
            synopsis.add_sentence(&conclusion);
        }

        Account { synopsis, ops: witness.clone(), clock: self.clock_for(witness) }
    }

    /// Returns a clock that tells apart the ends of the last few operations, which a reader compares.
    fn clock_for(&self, witness: &Witness) -> Clock {
        let answered = witness.ops.iter().filter(|op| op.standing == Standing::Acknowledged);
        let mut ends: Vec<u64> =
            answered.filter_map(|op| Some(self.attempt_of(op)?.completed?.time)).collect();
        ends.sort_unstable();
        self.clock.distinguishing(ends.split_off(ends.len().saturating_sub(COMPARED_OPS)))
    }

    fn is_lock_held_twice(&self) -> bool {
        let is_about_holds = self.witness.ops.iter().all(|op| op.f == "acquire");
        let ends_prefix = |index| index == self.witness.prefix_ends;
        is_about_holds && Holds::of(self.history).overlapping().any(|hold| ends_prefix(hold.from.index))
    }

    fn account_of_miss(&self, miss: &Miss) -> Account {
        let read = &self.history.attempts[miss.read];
        let mut reads = places_read(read).into_iter().zip(contents_read(read));
        let content =
            reads.find(|(place, _)| *place == miss.place).map(|(_, content)| content).unwrap_or_default();
        let mut ops = self.ops_of_miss(miss, &content);
        let clock = self.clock_for(&ops);

        let key = key_of(&miss.place).map(|key| shortened(key.as_str(), MAX_VALUE));
        let preposition = if miss.fate == Fate::Survived { "of" } else { "to" };
        let of_key = key.map(|key| format!(" {preposition} {key}")).unwrap_or_default();
        let mut synopsis = Synopsis::new(format!("{}{of_key}", miss.fate.name()));
        ops.sentence = self.sentence_of_miss(miss, &content, clock);
        synopsis.add_sentence(&ops.sentence);
        // A miss alone is no violation of such a model, so say which rule was broken.
        if self.witness.by.allows_stale_reads() {
            synopsis.add_sentence(&self.names.with_clients(&self.witness.sentence, self.witness));
        }
        match miss.fate {
            Fate::Overwritten | Fate::Unknown => {
                synopsis.add_sentence("The history can't tell whether the write was lost or the read was stale.");
            }
            Fate::Disputed { .. } => synopsis.add_sentence(&format!(
                "The two writes overlapped, so the history can't tell whether the write of {} was lost or the read \
                 that returned it was stale.",
                show(&miss.value)
            )),
            Fate::Lost | Fate::Survived => {}
        }
        Account { synopsis, ops, clock }
    }

    /// Returns the operations that show a miss. `content` is the result of its read.
    fn ops_of_miss(&self, miss: &Miss, content: &Value) -> Witness {
        let [read, write, proof] = [miss.read, miss.write, miss.proof].map(|op| &self.history.attempts[op]);
        let answered = read.completed.unwrap_or(read.invoked);

        // The write of a register's old value lets the reader see which value came first.
        let mut earlier = self.history.attempts.iter().filter(|op| op.invoked < answered && !op.failed());
        let is_register = self.assigned_by(write, miss).is_some();
        let is_source = |op: &&Attempt<O, O::Ret>| self.assigned_by(op, miss).as_ref() == Some(content);
        let source = if is_register && !content.is_null() { earlier.rfind(is_source) } else { None };

        let ops: Vec<_> = source.into_iter().chain([write, proof, read]).collect();
        let witness = Witness::of_rule(self.witness.by.clone(), String::new(), &ops);
        Witness { prefix_ends: answered.index, minimal: false, ..witness }
    }

    fn sentence_of_miss(&self, miss: &Miss, content: &Value, clock: Clock) -> String {
        let [read, write, proof] = [miss.read, miss.write, miss.proof].map(|op| &self.history.attempts[op]);
        let [answered, proven] = [read, proof].map(|op| clock.at(op.completed.unwrap_or(op.invoked)));
        let reader = read.node.map_or_else(|| "a read".to_owned(), |node| self.names.node(node));
        let prover = proof.node.map_or_else(|| "the system".to_owned(), |node| self.names.node(node));
        let is_acknowledged = miss.proof == miss.write;
        let written = show(&miss.value);

        if self.assigned_by(write, miss).is_some() {
            let known = if is_acknowledged { "acknowledged a write of" } else { "already returned" };
            format!(
                "{reader} returned {} {answered}, but {prover} had {known} {written} {proven}",
                show(content)
            )
        } else if content.is_number() {
            format!(
                "{reader} returned {content} {answered}, which is less than the sum of the adds acknowledged before; \
                 {prover} had acknowledged the last one {proven}"
            )
        } else {
            let known = if is_acknowledged { "acknowledged adding it" } else { "already returned it" };
            let collection = collection(content, write.op.ask().f == "add");
            format!(
                "{reader} returned {collection} {answered}; the element {written} is missing, but {prover} had {known} {proven}"
            )
        }
    }

    /// The value that an operation assigns to the key of a miss, if that key is a register.
    fn assigned_by(&self, op: &Attempt<O, O::Ret>, miss: &Miss) -> Option<Value> {
        if op.key != self.history.attempts[miss.write].key || (op.ret().is_some() && succeeded(op).is_none())
        {
            return None;
        }
        changes(op).into_iter().rev().find_map(|(place, change)| match change {
            Change::Assign(value) if place == miss.place => Some(value),
            _ => None,
        })
    }

    fn count_of_lost_writes(&self) -> String {
        let mut loss = Loss::assessed(self.history, true, self.fates);
        if let Some(totals) = self.totals {
            loss = totals.complete(loss);
        }
        if loss.lost == 0 {
            return "The final reads don't have that write either.".to_owned();
        }
        let at_least = if loss.is_exact() { "" } else { "at least " };
        let Loss { lost, acknowledged, .. } = loss;
        let noun = if self.witness.by.engine == By::MESSAGES { "message" } else { "write" };
        let plural = if acknowledged == 1 { "" } else { "s" };
        let verb = if lost == 1 { "was" } else { "were" };
        format!("In all, {at_least}{lost} of {acknowledged} acknowledged {noun}{plural} {verb} lost.")
    }
}

/// Adds the everyday name to a label such as `G2-item`, if the cycle has the shape that this name means.
fn headline_of_isolation(anomaly: &IsolationAnomaly) -> String {
    let IsolationAnomaly { label, cycles, premise, .. } = anomaly;
    let Some(cycle) = cycles.first().filter(|_| label.starts_with('G')) else { return label.clone() };
    let is_pair = cycle.len() == 2 && premise.is_none();
    let has_read = cycle.iter().any(|edge| matches!(edge.kind, DependencyKind::WriteRead(_)));
    let name = match label.as_str() {
        "G2-item" if is_pair => "write skew",
        "G-single" if is_pair && has_read => "read skew",
        _ => "cycle of transactions",
    };
    format!("{name} ({label})")
}

/// Says why the transactions contradict each other, and which level that violates.
fn conclusion_of_isolation(anomaly: &IsolationAnomaly) -> Option<String> {
    let level = anomaly.level.as_ref()?;
    let is_single_cycle = anomaly.premise.is_none() && !anomaly.cycles.is_empty();
    let subject = if is_single_cycle { "These dependencies form a cycle, which" } else { "That" };
    Some(format!("{subject} violates the isolation level {level}."))
}

/// Says how an operation in a timeline ended. `end` is the moment of its last line.
fn ending(op: &WitnessOp, end: Option<String>) -> String {
    match (op.standing, end) {
        (Standing::Acknowledged, Some(end)) => format!("done {end}"),
        (Standing::Failed, _) => "failed".to_owned(),
        _ => "outcome unknown".to_owned(),
    }
}

fn show(value: &Value) -> String {
    if value.is_null() { "no value".to_owned() } else { shortened(&value.to_string(), MAX_VALUE) }
}

/// For example, `an empty set` or `a list of 7 elements`.
fn collection(content: &Value, is_set: bool) -> String {
    let noun = if is_set { "set" } else { "list" };
    match content.as_array().map_or(0, Vec::len) {
        0 => format!("an empty {noun}"),
        1 => format!("a {noun} of 1 element"),
        count => format!("a {noun} of {count} elements"),
    }
}
