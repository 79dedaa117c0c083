//! Writes the synopsis of an anomaly: its headline, its sentences and its timeline.
//!
//! The sentences and the timeline are made from the same operations, so they always agree. For a stale read
//! or lost write, the operations may differ from the checker's witness, which only covers the first
//! contradiction in the history.

use checker_core::scan::{BadResult, Fate, Flaw, Loss, Miss, key_of};
use checker_core::{By, DependencyKind, IsolationAnomaly, Names, Standing, Witness, WitnessOp};
use history::{Key, Moment, Operation as _};
use serde_json::Value;

use super::anomaly::{Anomaly, Example, LOST_WRITE, name_of_flaw, name_of_miss};
use super::clock::Clock;
use super::evidence::{Evidence, Objection};
use super::figure::{DataType, Figure};
use crate::draw::impact::Holds;
use crate::draw::text::{op_name, shortened, small_timeline};
use crate::synopsis::Synopsis;

/// Keys and values are shortened to this many characters.
const MAX_VALUE: usize = 40;
const COMPARED_OPS: usize = 3;

/// The description of an anomaly for the user, and the operations that it mentions.
#[derive(Clone, PartialEq, Debug)]
pub(super) struct Account {
    pub(super) synopsis: Synopsis,
    pub(super) ops: Witness,
    /// The number of operations that are part of the contradiction but are left out of `ops`.
    pub(super) omitted: usize,
    pub(super) clock: Clock,
    /// The index in `History::attempts` of the op with the wrong result.
    pub(super) culprit: Option<usize>,
    /// The index of the op that the culprit contradicts, such as the write that a read missed. `None` if
    /// there is no single such op.
    pub(super) contradicted: Option<usize>,
}

impl Synopsis {
    /// Describes a contradiction, for a caller that no longer has the history.
    pub fn from_witness(witness: &Witness) -> Synopsis {
        let mut synopsis = Synopsis::new(generic_headline(witness));
        synopsis.add_sentence(&witness.sentence);
        let end = |op: &WitnessOp| op.completed.map(|index| Clock::UNTIMED.at(Moment { index, time: 0 }));
        synopsis.figure =
            small_timeline(witness, omitted_ops(witness), &Names::default(), &|op| ending(op, end(op)));
        synopsis
    }
}

/// Returns the number of unlisted ops that may be part of the contradiction. This is zero if the witness
/// was reduced to the ops that it needs.
fn omitted_ops(witness: &Witness) -> usize {
    if witness.ops.iter().any(|op| op.needed) { 0 } else { witness.others }
}

/// Returns a generic headline, for a contradiction that wasn't classified as a specific anomaly.
fn generic_headline(witness: &Witness) -> String {
    let on_key = witness.key.as_ref().map(|key| format!(" on {}", show_key(key)));
    let on_key = on_key.unwrap_or_default();
    match witness.culprit() {
        _ if witness.by.engine == By::MESSAGES => "a delivery guarantee was violated".to_owned(),
        _ if witness.by.engine == By::INVARIANT => "an invariant was violated".to_owned(),
        _ if witness.by.engine == By::TRANSACTIONS => "the isolation level was violated".to_owned(),
        Some(culprit) => {
            format!("impossible result of {}{on_key}", shortened(op_name(culprit), MAX_VALUE))
        }
        None => format!("contradictory results{on_key}"),
    }
}

impl Evidence<'_> {
    pub(super) fn account(&self, anomaly: &Anomaly<'_>, clock: Clock) -> Account {
        let mut account = match &anomaly.example {
            Example::Miss(figure) => self.account_of_miss(figure, clock),
            Example::BadResult(result) => self.account_of_bad_result(result, clock),
            Example::Objection(objection) => self.account_of_objection(objection, anomaly.name, clock),
        };
        if anomaly.name == Some(LOST_WRITE) {
            account.synopsis.add_sentence(&self.count_of_lost_writes());
        }
        let note = |op: &WitnessOp| ending(op, self.end_of(op).map(|end| account.clock.at(end)));
        account.synopsis.figure =
            small_timeline(&account.ops, account.omitted, &self.assessment.names, &note);
        account
    }

    fn end_of(&self, op: &WitnessOp) -> Option<Moment> {
        self.op(self.position(op.invoked)?).completed
    }

    /// Formats an op's completion time, such as `at 4.01 s`. Uses the invocation time if the op never
    /// completed.
    fn at_end(&self, op: usize, clock: Clock) -> String {
        clock.at(self.op(op).completed.unwrap_or(self.op(op).invoked))
    }

    fn node_or(&self, op: usize, otherwise: &str) -> String {
        self.op(op).node.map_or_else(|| otherwise.to_owned(), |node| self.assessment.names.node(node))
    }

    fn account_of_objection(&self, objection: &Objection, name: Option<&str>, clock: Clock) -> Account {
        let Objection { witness, isolation, culprit, .. } = objection;
        let isolation = isolation.as_ref();
        let headline = match (name, isolation) {
            (_, Some(isolation)) => headline_of_isolation(isolation),
            (Some(LOST_WRITE), _) if witness.by.engine == By::MESSAGES => "lost message".to_owned(),
            (Some(name), _) => name.to_owned(),
            (None, _) if self.is_lock_held_twice(witness) => "two clients held the same lock".to_owned(),
            (None, _) => generic_headline(witness),
        };
        let mut synopsis = Synopsis::new(headline);

        // Strip a prefix such as `G1c: ` from the checker's sentence, because the headline already names the
        // anomaly.
        let label = isolation.map_or("lost", |isolation| &isolation.label);
        let sentence = witness.sentence.strip_prefix(&format!("{label}: ")).unwrap_or(&witness.sentence);
        synopsis.add_sentence(&self.assessment.names.with_clients(sentence, witness));
        if let Some(conclusion) = isolation.and_then(conclusion_of_isolation) {
            synopsis.add_sentence(&conclusion);
        }

        let lost = self.assessment.fates.as_ref().map_or(&[][..], |fates| &fates.lost);
        let is_lost = |op: &usize| {
            name == Some(LOST_WRITE) && self.op(*op).completed.is_some_and(|at| lost.contains(&at))
        };
        Account {
            synopsis,
            ops: witness.clone(),
            omitted: omitted_ops(witness),
            clock: self.clock_for(witness, clock),
            culprit: *culprit,
            contradicted: objection.ops.iter().copied().find(is_lost),
        }
    }

    /// Returns `clock` with enough decimals to distinguish the witness's last few completion times, so that
    /// the user can see their order.
    fn clock_for(&self, witness: &Witness, clock: Clock) -> Clock {
        let answered = witness.ops.iter().filter(|op| op.standing == Standing::Acknowledged);
        let mut ends: Vec<u64> = answered.filter_map(|op| Some(self.end_of(op)?.time)).collect();
        ends.sort_unstable();
        clock.distinguishing(ends.split_off(ends.len().saturating_sub(COMPARED_OPS)))
    }

    fn is_lock_held_twice(&self, witness: &Witness) -> bool {
        let is_about_holds = witness.ops.iter().all(|op| op.f == "acquire");
        is_about_holds
            && Holds::from_history(self.history)
                .overlapping()
                .any(|hold| hold.from.index == witness.prefix_ends)
    }

    /// Creates an [`Account`] of a contradiction between `ops`, with only a headline. The caller adds the
    /// sentences.
    fn account_of_ops(&self, headline: String, culprit: usize, ops: &[usize], clock: Clock) -> Account {
        let attempts: Vec<_> = ops.iter().map(|&op| self.op(op)).collect();
        let mut witness = Witness::of_rule(self.by().clone(), String::new(), &attempts);
        witness.minimal = false;
        if let Some(end) = self.op(culprit).completed {
            witness.prefix_ends = end.index;
        }
        let clock = self.clock_for(&witness, clock);
        Account {
            synopsis: Synopsis::new(headline),
            ops: witness,
            omitted: 0,
            clock,
            culprit: Some(culprit),
            contradicted: None,
        }
    }

    fn account_of_bad_result(&self, result: &BadResult, clock: Clock) -> Account {
        let BadResult { culprit, flaw, .. } = *result;
        let (other, source) = match flaw {
            Flaw::LostUpdate { rival, source } => (rival, source),
            Flaw::AbortedRead { write } => (write, None),
            Flaw::Garbage => unreachable!("garbage is reported only with the checker's witness"),
        };
        let key = self.op(culprit).key.as_ref().map(|key| format!(" of {}", show_key(key)));
        let headline = format!("{}{}", name_of_flaw(flaw).unwrap_or_default(), key.unwrap_or_default());
        let ops: Vec<usize> = [culprit, other].into_iter().chain(source).collect();
        let mut account = self.account_of_ops(headline, culprit, &ops, clock);

        let value = show(&result.value);
        let [ended, other_ended] = [culprit, other].map(|op| self.at_end(op, account.clock));
        account.ops.sentence = if let Flaw::AbortedRead { .. } = flaw {
            let reader = self.node_or(culprit, "a read");
            format!(
                "{reader} returned the value {value} {ended}, but its write failed {other_ended}, and no other op can have \
                 written it by then"
            )
        } else {
            let origin = if source.is_some() {
                "had been written only once"
            } else {
                "was the initial value and had not been written"
            };
            format!("two compare-and-sets replaced {value}, {other_ended} and {ended}, but {value} {origin}")
        };
        account.synopsis.add_sentence(&account.ops.sentence);
        if other < culprit {
            account.contradicted = Some(other);
        }
        account
    }

    fn account_of_miss(&self, figure: &Figure, clock: Clock) -> Account {
        let miss = &figure.miss;
        let mut ops = figure.ops.clone();

        // If the model allows stale reads, a missed write alone is no violation. Include the checker's
        // witness, which shows the rule that was broken.
        let mut broken_rule = None;
        if self.by().allows_stale_reads() {
            broken_rule = self.objection_to(miss.read);
            if broken_rule.is_none()
                && miss.fate != Fate::Lost
                && let Some(objection) =
                    self.objections.iter().find(|objection| self.is_about_misses(objection))
            {
                return self.account_of_objection(objection, Some(name_of_miss(miss.fate)), clock);
            }
            ops.extend(broken_rule.iter().flat_map(|objection| &objection.ops));
        }

        let key = key_of(&miss.place).map(|key| show_key(&key));
        let preposition = if miss.fate == Fate::Survived { "of" } else { "to" };
        let of_key = key.map_or_default(|key| format!(" {preposition} {key}"));
        let mut account =
            self.account_of_ops(format!("{}{of_key}", name_of_miss(miss.fate)), miss.read, &ops, clock);
        account.omitted = figure.omitted;
        account.contradicted = Some(miss.write);
        account.ops.sentence = self.sentence_of_miss(figure, account.clock);

        let synopsis = &mut account.synopsis;
        synopsis.add_sentence(&account.ops.sentence);
        if let Some(Objection { witness, .. }) = broken_rule {
            synopsis.add_sentence(&self.assessment.names.with_clients(&witness.sentence, witness));
        }
        match miss.fate {
            Fate::Overwritten | Fate::ShownEarlier | Fate::Unknown => {
                synopsis.add_sentence("The history can't tell whether the write was lost or the read was stale.");
            }
            Fate::Disputed { .. } => synopsis.add_sentence(&format!(
                "The two writes overlapped, so the history can't tell whether the write of {} was lost or the read \
                 that returned it was stale.",
                show(&miss.value)
            )),
            Fate::Lost | Fate::Survived => {}
        }
        account
    }

    fn sentence_of_miss(&self, Figure { miss, content, data_type, .. }: &Figure, clock: Clock) -> String {
        let [answered, proven] = [miss.read, miss.proof].map(|op| self.at_end(op, clock));
        let reader = self.node_or(miss.read, "a read");
        let prover = self.node_or(miss.proof, "the system");
        let is_acknowledged = miss.proof == miss.write;
        let written = show(&miss.value);

        match data_type {
            DataType::Register => {
                let known = if is_acknowledged { "acknowledged a write of" } else { "already returned" };
                format!(
                    "{reader} returned {} {answered}, but {prover} had {known} {written} {proven}",
                    show(content)
                )
            }
            DataType::Counter { floor } => format!(
                "{reader} returned {content} {answered}, but after the adds acknowledged before, the sum was at least {floor}"
            ),
            DataType::Collection => {
                let known = if is_acknowledged { "acknowledged adding it" } else { "already returned it" };
                let collection = collection(content, self.op(miss.write).op.invocation().f == "add");
                format!(
                    "{reader} returned {collection} {answered}; the element {written} is missing, but {prover} had {known} {proven}"
                )
            }
        }
    }

    /// Describes in one line which read missed a write, and whether that write was lost.
    pub(super) fn detail_of_miss(&self, miss: &Miss, clock: Clock) -> String {
        let key = key_of(&miss.place).map_or_else(String::new, |key| format!(" of {key}"));
        let node = self.op(miss.read).node.map_or_else(String::new, |node| format!(" from {node}"));
        let [answered, known] = [miss.read, miss.proof].map(|op| self.at_end(op, clock.precise()));
        let how = if miss.proof == miss.write { "acknowledged" } else { "read" };
        let fate = match miss.fate {
            Fate::Lost => "the final reads don't have that write",
            Fate::Survived => "a later op shows that the write survived",
            Fate::Overwritten | Fate::ShownEarlier | Fate::Unknown => {
                "the history can't tell whether the write was lost or the read was stale"
            }
            Fate::Disputed { .. } => {
                "the history can't tell whether the write was lost or the earlier read was stale"
            }
        };
        format!("a read{key}{node} {answered} misses a write that was {how} {known}; {fate}")
    }

    fn count_of_lost_writes(&self) -> String {
        let mut loss =
            Loss::assessed(self.history, true, self.assessment.fates.as_ref(), &self.assessment.initial);
        if let Some(totals) = self.totals {
            loss = totals.complete(loss);
        }
        if loss.lost == 0 {
            return "The final reads don't have that write either.".to_owned();
        }
        let at_least = if loss.is_exact() { "" } else { "at least " };
        let Loss { lost, acknowledged, .. } = loss;
        let noun = if self.by().engine == By::MESSAGES { "message" } else { "write" };
        let all = history::text::count(acknowledged, &format!("acknowledged {noun}"));
        let verb = if lost == 1 { "was" } else { "were" };
        format!("In all, {at_least}{lost} of {all} {verb} lost.")
    }
}

/// Returns the headline for an isolation anomaly. Adds the common name if the cycle has the matching shape,
/// as in `write skew (G2-item)`.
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

/// Returns the closing sentence, which names the violated isolation level. Returns `None` if the anomaly has
/// no level.
fn conclusion_of_isolation(anomaly: &IsolationAnomaly) -> Option<String> {
    let level = anomaly.level.as_ref()?;
    let is_single_cycle = anomaly.premise.is_none() && !anomaly.cycles.is_empty();
    let subject = if is_single_cycle { "These dependencies form a cycle, which" } else { "That" };
    Some(format!("{subject} violates the isolation level {level}."))
}

/// Describes an operation's outcome for a timeline. `end` is its formatted completion time.
fn ending(op: &WitnessOp, end: Option<String>) -> String {
    match (op.standing, end) {
        (Standing::Acknowledged, Some(end)) => format!("done {end}"),
        (Standing::Failed, _) => "failed".to_owned(),
        _ => "outcome unknown".to_owned(),
    }
}

/// Formats a key for a headline. Numeric keys get the prefix `key`, because the 2 in `stale read of 2` would
/// look like a value.
fn show_key(key: &Key) -> String {
    let noun = if key.as_str().parse::<i64>().is_ok() { "key " } else { "" };
    format!("{noun}{}", shortened(key.as_str(), MAX_VALUE))
}

fn show(value: &Value) -> String {
    if value.is_null() { "no value".to_owned() } else { shortened(&value.to_string(), MAX_VALUE) }
}

/// Describes a collection by its size, such as `an empty set` or `a list of 7 elements`.
fn collection(content: &Value, is_set: bool) -> String {
    let noun = if is_set { "set" } else { "list" };
    match content.as_array().map_or(0, Vec::len) {
        0 => format!("an empty {noun}"),
        1 => format!("a {noun} of 1 element"),
        count => format!("a {noun} of {count} elements"),
    }
}
