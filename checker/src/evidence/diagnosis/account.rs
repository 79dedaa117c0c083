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
use crate::evidence::draw::text::{shortened, small_timeline};
use crate::evidence::isolation::{DependencyKind, IsolationAnomaly};
use crate::evidence::names::Names;
use crate::evidence::synopsis::Synopsis;
use crate::verdict::{By, Standing, Witness, WitnessOp};

/// Keys and values are shortened to this many characters.
const MAX_VALUE: usize = 40;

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
            Some(culprit) => format!("impossible result of {}{on_key}", shortened(&culprit.f, MAX_VALUE)),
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
        if isolation.is_some_and(|isolation| isolation.premise.is_none() && !isolation.cycles.is_empty()) {
            synopsis.add_sentence(
                "These dependencies form a cycle, so no order of the transactions satisfies them all.",
            );
        }

        // The last two results are usually the ones that a reader compares.
        let mut ends: Vec<_> = witness.ops.iter().filter_map(|op| self.attempt_of(op)?.completed).collect();
        ends.sort_unstable();
        let clock =
            ends.last_chunk().map_or(self.clock, |[one, last]| self.clock.distinguishing(*one, *last));
        Account { synopsis, ops: witness.clone(), clock }
    }

    fn is_lock_held_twice(&self) -> bool {
        let is_about_holds = self.witness.ops.iter().all(|op| op.f == "acquire");
        let ends_prefix = |index| index == self.witness.prefix_ends;
        is_about_holds && Holds::of(self.history).overlapping().any(|hold| ends_prefix(hold.from.index))
    }

    fn account_of_miss(&self, miss: &Miss) -> Account {
        let [read, write, proof] = [miss.read, miss.write, miss.proof].map(|op| &self.history.attempts[op]);
        let [answered, proven] = [read, proof].map(|op| op.completed.unwrap_or(op.invoked));
        let clock = self.clock.distinguishing(proven, answered);
        let mut reads = places_read(read).into_iter().zip(contents_read(read));
        let content =
            reads.find(|(place, _)| *place == miss.place).map(|(_, content)| content).unwrap_or_default();

        let reader = read.node.map_or_else(|| "a read".to_owned(), |node| self.names.node(node));
        let prover = proof.node.map_or_else(|| "the system".to_owned(), |node| self.names.node(node));
        let [answered, proven] = [answered, proven].map(|moment| clock.at(moment));
        let is_acknowledged = miss.proof == miss.write;
        let written = show(&miss.value);
        let is_register = self.assigned_by(write, miss).is_some();
        let sentence = if is_register {
            let known = if is_acknowledged { "acknowledged a write of" } else { "already returned" };
            format!(
                "{reader} returned {} {answered}, but {prover} had {known} {written} {proven}",
                show(&content)
            )
        } else if content.is_number() {
            format!(
                "{reader} returned {content} {answered}, which is less than the sum of the adds acknowledged before; \
                 {prover} had acknowledged the last one {proven}"
            )
        } else {
            let known = if is_acknowledged { "acknowledged adding it" } else { "already returned it" };
            let collection = collection(&content, write.op.ask().f == "add");
            format!(
                "{reader} returned {collection} {answered}; {written} is missing, but {prover} had {known} {proven}"
            )
        };

        let key = key_of(&miss.place).map(|key| shortened(key.as_str(), MAX_VALUE));
        let preposition = if miss.fate == Fate::Survived { "of" } else { "to" };
        let of_key = key.map(|key| format!(" {preposition} {key}")).unwrap_or_default();
        let mut synopsis = Synopsis::new(format!("{}{of_key}", miss.fate.name()));
        synopsis.add_sentence(&sentence);
        if matches!(miss.fate, Fate::Overwritten | Fate::Unknown) {
            synopsis.add_sentence("The history can't tell whether the write was lost or the read was stale.");
        }

        // Showing the write of the old value lets the reader see that it came first.
        let mut earlier =
            self.history.attempts.iter().filter(|op| op.invoked < read.completed.unwrap_or(read.invoked));
        let is_source =
            |op: &&Attempt<O, O::Ret>| !op.failed() && self.assigned_by(op, miss).as_ref() == Some(&content);
        let source = if is_register && !content.is_null() { earlier.rfind(is_source) } else { None };
        let ops: Vec<_> = source.into_iter().chain([write, proof, read]).collect();
        let mut ops = Witness::of_rule(self.witness.by.clone(), synopsis.sentences[0].clone(), &ops);
        ops.prefix_ends = read.completed.unwrap_or(read.invoked).index;
        ops.minimal = false;
        Account { synopsis, ops, clock }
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
