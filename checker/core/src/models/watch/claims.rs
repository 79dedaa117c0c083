//! Checks the events that each watch received against the clients' changes and against the other watches.

use std::collections::{BTreeMap, HashMap, HashSet};
use std::ops::Range;

use history::Key;

use super::{Change, Event, Op, Received, Ret};
use crate::evidence::explain::index;
use crate::models::ordered::Clash;
use crate::models::unique_values::replaces;
use crate::span::Span;

/// A way in which a history of watches can be wrong.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Rule {
    RevisionConflict,
    MissedEvent,
    MissedDeletion,
    EarlyProgress,
    PhantomEvent,
    RepeatedEvent,
    ReorderedEvent,
    StaleProgress,
    FalseCompaction,
}

/// Each rule with the name of its finding, the most harmful first.
pub(super) const RULES: [(Rule, &str); 9] = [
    (Rule::RevisionConflict, "revision conflict"),
    (Rule::MissedEvent, "missed event"),
    (Rule::MissedDeletion, "missed deletion"),
    (Rule::EarlyProgress, "early progress notification"),
    (Rule::PhantomEvent, "phantom event"),
    (Rule::RepeatedEvent, "repeated event"),
    (Rule::ReorderedEvent, "reordered event"),
    (Rule::StaleProgress, "stale progress notification"),
    (Rule::FalseCompaction, "false compaction"),
];

/// The revision and effect of a change, according to either its own response or a watch event.
#[derive(Clone, Copy, PartialEq, Eq)]
struct Fact {
    revision: u64,
    value: u64,
    deleted: bool,
}

/// Consecutive watches of one process, each of which resumes where the previous one ended.
#[derive(Clone, Copy, PartialEq, Eq, Hash)]
struct Stream {
    first_op: usize,
    from: u64,
}

/// The observations collected so far. Ops are identified by their index in `spans`.
struct Claims<'a, 'b> {
    spans: &'a [Span<'b, Op>],
    /// The rule to check, or `None` for all rules.
    only: Option<Rule>,
    /// Each change and its op, keyed by the value written.
    changes: HashMap<u64, (&'a Change, usize)>,
    /// The first observation of each value, and the op that made it. `by_revision` and `by_group` hold the
    /// same kind of entry per revision, and per key group and revision.
    by_value: HashMap<u64, (Fact, usize)>,
    by_revision: HashMap<u64, (Fact, usize)>,
    by_group: BTreeMap<(Option<&'a Key>, u64), (Fact, usize)>,
    /// The revisions whose value two ops disagree about. Either op may be wrong, so no watch is blamed for
    /// missing these revisions.
    disputed: HashSet<u64>,
    /// The revisions that each stream has delivered, used to distinguish a reordered event from a repeated or
    /// missed event. Empty if `only` is `None`, because then any of those is a violation.
    delivered: HashSet<(Stream, u64)>,
}

/// Returns the first violation of the rule `only`, or of any rule.
pub(super) fn check(spans: &[Span<'_, Op>], only: Option<Rule>) -> Result<(), Clash> {
    let (changes, by_value, by_revision, by_group, disputed, delivered) = Default::default();
    let mut claims = Claims { spans, only, changes, by_value, by_revision, by_group, disputed, delivered };
    for (op, span) in spans.iter().enumerate() {
        if let Op::Change(change) = &span.attempt.op {
            let earlier = claims.changes.get(&change.value).map(|(_, by)| spans[*by].attempt);
            if replaces(span.attempt, earlier) {
                claims.changes.insert(change.value, (change, op));
            }
            if let Some(&Ret::Changed { revision, deleted }) = span.ret() {
                claims.note(Fact { revision, value: change.value, deleted }, op)?;
            }
        }
    }

    // A premature progress notification moves the client past events that its stream has yet to send. If
    // those events then arrive late or are compacted, don't report that as a second bug.
    let is_explained =
        matches!(only, Some(Rule::RepeatedEvent | Rule::ReorderedEvent | Rule::FalseCompaction))
            && check(spans, Some(Rule::EarlyProgress)).is_err();
    let backlogs = if is_explained { backlogs(spans) } else { HashMap::new() };

    let mut watches = Vec::new();
    let mut streams: HashMap<_, (Stream, u64)> = HashMap::new();
    for (op, span) in spans.iter().enumerate() {
        let is_overdue = |revision: u64| backlogs.get(&op).is_some_and(|backlog| backlog.contains(&revision));
        match (&span.attempt.op, span.ret()) {
            (_, Some(Ret::Compacted { compacted })) if is_overdue(compacted.saturating_sub(1)) => {}
            (Op::Watch(from), Some(Ret::Received(received))) => {
                let from = from.unwrap_or(received.from);
                let watcher = (span.attempt.process, &span.attempt.key);
                let stream = match streams.get(&watcher) {
                    Some(&(stream, next)) if next == from => stream,
                    _ => Stream { first_op: op, from },
                };
                streams.insert(watcher, (stream, received.next()));
                let late = received.events.iter().take_while(|event| is_overdue(event.0)).count();
                claims.has_causes(op, stream, from, &received.events[late..])?;
                claims.never_goes_back(op, from, received)?;
                watches.push((op, stream, from, received));
            }
            (Op::Watch(from), Some(Ret::Compacted { compacted })) if claims.checks(Rule::FalseCompaction) => {
                claims.was_compacted(op, from.unwrap_or(0), *compacted)?;
            }
            _ => {}
        }
    }
    watches
        .into_iter()
        .try_for_each(|(op, stream, from, received)| claims.is_complete(op, stream, from, received))
}

/// Maps the index of each resumed watch to the revisions whose events could still arrive late. They range
/// from just after the client's last received event through its last progress notification.
fn backlogs(spans: &[Span<'_, Op>]) -> HashMap<usize, Range<u64>> {
    let mut by_op = HashMap::new();
    let mut by_stream: HashMap<_, Range<u64>> = HashMap::new();
    for (op, span) in spans.iter().enumerate() {
        let Op::Watch(from) = span.attempt.op else { continue };
        let stream = (span.attempt.process, &span.attempt.key);
        let backlog = by_stream.remove(&stream).filter(|backlog| Some(backlog.end) == from);
        if let Some(Ret::Received(received)) = span.ret() {
            let before = backlog.as_ref().map_or(received.from, |backlog| backlog.start);
            let start = received.events.last().map_or(before, |event| event.0.saturating_add(1));
            by_stream.insert(stream, start..received.next());
        }
        by_op.extend(backlog.map(|backlog| (op, backlog)));
    }
    by_op
}

impl Claims<'_, '_> {
    fn checks(&self, rule: Rule) -> bool {
        self.only.is_none_or(|only| only == rule)
    }

    /// Names an op, for example "the watch of process 3 (index 17)".
    fn name(&self, op: usize) -> String {
        let span = &self.spans[op];
        let what = if matches!(span.attempt.op, Op::Watch(_)) { "watch" } else { "change" };
        format!("the {what} of process {} {}", span.attempt.process, index(span))
    }

    fn note(&mut self, fact: Fact, op: usize) -> Result<(), Clash> {
        let earlier = [
            *self.by_value.entry(fact.value).or_insert((fact, op)),
            *self.by_revision.entry(fact.revision).or_insert((fact, op)),
        ];
        let Some((other, by)) = earlier.into_iter().find(|(other, _)| *other != fact) else {
            self.by_group.entry((self.spans[op].attempt.key.as_ref(), fact.revision)).or_insert((fact, op));
            return Ok(());
        };
        let rule = if other.revision != fact.revision || other.value != fact.value {
            self.disputed.extend(earlier.map(|(known, _)| known.revision));
            Rule::RevisionConflict
        } else if fact.deleted && matches!(self.spans[by].attempt.op, Op::Change(_)) {
            Rule::PhantomEvent
        } else {
            Rule::MissedDeletion
        };
        if !self.checks(rule) {
            return Ok(());
        }
        let shown = |Fact { revision, value, deleted }| {
            format!(
                "value {value} at revision {revision}, with{} a deletion",
                if deleted { "" } else { "out" }
            )
        };
        let sentence =
            format!("{} has {}, but {} has {}", self.name(op), shown(fact), self.name(by), shown(other));
        Err(Clash { sentence, ops: vec![by, op] })
    }

    /// Checks that the events are in order, and that each revision's events come from a single change.
    fn has_causes(&mut self, op: usize, stream: Stream, from: u64, events: &[Event]) -> Result<(), Clash> {
        let mut next = from;
        for batch in events.chunk_by(|one, other| one.0 == other.0) {
            let Event(revision, key, value) = &batch[0];
            let is_new = self.only.is_some() && self.delivered.insert((stream, *revision));
            let cause = value.and_then(|value| self.changes.get(&value)).copied();
            let violates = |rule, what: String| {
                if !self.checks(rule) {
                    return Ok(());
                }
                let sentence = format!("{} got {what}", self.name(op));
                Err(Clash { sentence, ops: cause.map(|(_, by)| by).into_iter().chain([op]).collect() })
            };
            if *revision < next {
                // Count a revision from before the stream's start as repeated, because a client starts after
                // the revisions that it has already seen.
                let is_repeated = *revision < stream.from || !is_new;
                let rule = if is_repeated { Rule::RepeatedEvent } else { Rule::ReorderedEvent };
                violates(rule, format!("revision {revision} although it was at {next}"))?;
                continue;
            }
            if let Some(by) = self.cause_of_lone_deletion(op, batch) {
                if self.checks(Rule::MissedEvent) {
                    let sentence = format!(
                        "{} got the deletion of `{key}` at revision {revision}, but not the put of {}",
                        self.name(op),
                        self.name(by)
                    );
                    return Err(Clash { sentence, ops: vec![by, op] });
                }
                next = revision.saturating_add(1);
                continue;
            }
            let is_possible = |(change, by): &(&Change, usize)| change.put == *key && self.may_see(op, *by);
            let Some((change, _)) = cause.filter(is_possible) else {
                let what = format!("an event of `{key}` at revision {revision} that no change has caused");
                violates(Rule::PhantomEvent, what)?;
                continue;
            };
            next = revision.saturating_add(1);

            // A revision may contain only the change's put, optionally followed by the change's deletion.
            let is_deletion = |event: &Event| event.2.is_none() && change.delete.as_ref() == Some(&event.1);
            let deleted = batch.iter().any(is_deletion);
            if batch.len() > 1 + usize::from(deleted) {
                let is_repeated = batch.iter().all(|event| *event == batch[0] || is_deletion(event));
                let rule = if is_repeated { Rule::RepeatedEvent } else { Rule::PhantomEvent };
                violates(rule, format!("more events at revision {revision} than its change has"))?;
            }
            self.note(Fact { revision: *revision, value: change.value, deleted }, op)?;
        }
        Ok(())
    }

    /// True if the watch `op` may get the events of the change `by`.
    fn may_see(&self, op: usize, by: usize) -> bool {
        let watch = &self.spans[op];
        let change = &self.spans[by];
        change.attempt.key == watch.attempt.key && change.from() < watch.end() && !change.attempt.failed()
    }

    /// If the only event of a revision is a deletion, returns a change that may have caused it.
    fn cause_of_lone_deletion(&self, op: usize, batch: &[Event]) -> Option<usize> {
        let [Event(revision, key, None)] = batch else { return None };
        let if_cause = |&(change, by): &(&Change, usize)| {
            (change.delete.as_ref() == Some(key) && self.may_see(op, by)).then_some(by)
        };
        match self.by_revision.get(revision) {
            Some((fact, _)) if fact.deleted => self.changes.get(&fact.value).and_then(if_cause),
            // No op has reported this revision, so scan the changes whose revision is unknown. Only the two
            // rules in the guard depend on the result.
            None if self.checks(Rule::MissedEvent) || self.checks(Rule::PhantomEvent) => {
                let unseen =
                    self.changes.values().filter(|(change, _)| !self.by_value.contains_key(&change.value));
                unseen.filter_map(if_cause).max()
            }
            _ => None,
        }
    }

    /// Checks that a progress notification doesn't go backwards. A client resumes after the notified
    /// revision, so if that is too low, it would get duplicates or events from before its start.
    fn never_goes_back(&self, op: usize, from: u64, received: &Received) -> Result<(), Clash> {
        if !self.checks(Rule::StaleProgress) {
            return Ok(());
        }
        let last_event = received.events.last().map(|event| event.0);
        let reached = last_event.unwrap_or(from.saturating_sub(1));
        let Some(note) = received.progress.filter(|note| *note < reached) else { return Ok(()) };
        let before =
            last_event.map_or(format!("began at revision {from}"), |last| format!("got revision {last}"));
        let sentence =
            format!("{} {before}, and then got a progress note for revision {note}", self.name(op));
        Err(Clash { sentence, ops: vec![op] })
    }

    /// Checks a response which claims that the revisions before `oldest` are compacted. The watch must have
    /// started before `oldest`, and no later change may get a revision below `oldest`. The history need not
    /// contain a `compact` op, because stores may compact automatically.
    fn was_compacted(&self, op: usize, from: u64, oldest: u64) -> Result<(), Clash> {
        let end = self.spans[op].end();
        let claim =
            || format!("{} was told that the events before revision {oldest} are compacted", self.name(op));
        // Some stores also cancel a watch that starts exactly at the compacted revision. Accept the response
        // if a client requested a compaction at or after `from`.
        let compacts_start = |span: &Span<'_, Op>| {
            let is_earlier = span.from() < end && !span.attempt.failed();
            is_earlier && matches!(span.attempt.op, Op::Compact(revision) if revision >= from)
        };
        if oldest <= from && !self.spans.iter().any(compacts_start) {
            let sentence = format!("{}, but it began at revision {from}", claim());
            return Err(Clash { sentence, ops: vec![op] });
        }
        let mut later = self.spans.iter().enumerate().skip(op).filter(|(_, span)| span.from() > end);
        let too_early = later.find_map(|(by, span)| match span.ret() {
            Some(&Ret::Changed { revision, .. }) if revision < oldest => Some((by, revision)),
            _ => None,
        });
        let Some((by, revision)) = too_early else { return Ok(()) };
        let sentence = format!("{}, but {} came later and got revision {revision}", claim(), self.name(by));
        Err(Clash { sentence, ops: vec![op, by] })
    }

    /// Checks that the watch received every change in its revision range that any op observed.
    fn is_complete(&self, op: usize, stream: Stream, from: u64, received: &Received) -> Result<(), Clash> {
        let group = self.spans[op].attempt.key.as_ref();
        let events = &received.events;
        // A gap before an event is a missed event. A gap after the last event is an early progress
        // notification.
        let after_events = events.iter().map(|event| event.0.saturating_add(1)).fold(from, u64::max);
        let start = if self.checks(Rule::MissedEvent) { from } else { after_events };
        let end =
            if self.checks(Rule::EarlyProgress) { received.next().max(after_events) } else { after_events };
        // Don't count an event as missing if it arrived out of order or with the wrong revision. Other rules
        // report those cases.
        let is_missing = |(fact, _): &&(Fact, usize)| {
            let is_delivered =
                fact.revision < after_events && self.delivered.contains(&(stream, fact.revision));
            !is_delivered
                && !self.disputed.contains(&fact.revision)
                && events.binary_search_by_key(&fact.revision, |event| event.0).is_err()
                && !events.iter().any(|event| event.0 == fact.revision || event.2 == Some(fact.value))
        };
        let Some((fact, by)) =
            self.by_group.range((group, start)..(group, end)).map(|(_, known)| known).find(is_missing)
        else {
            return Ok(());
        };
        let later = match events.iter().find(|event| event.0 > fact.revision) {
            Some(Event(revision, ..)) => format!("revision {revision}"),
            None => format!("a progress note for revision {}", end - 1),
        };
        let (watch, other) = (self.name(op), self.name(*by));
        let sentence = format!(
            "{watch} began at revision {from} and got {later}, but not revision {}, which {other} shows",
            fact.revision
        );
        Err(Clash { sentence, ops: vec![*by, op] })
    }
}
