//! Compares what watches have received with the changes, and with each other.

use std::collections::{BTreeMap, HashMap};

use history::Key;

use super::{Change, Event, Op, Received, Ret};
use crate::evidence::explain::index;
use crate::models::ordered::Clash;
use crate::models::unique_values::replaces;
use crate::span::Span;

/// What an op has shown of a change.
#[derive(Clone, Copy, PartialEq, Eq)]
struct Fact {
    revision: u64,
    value: u64,
    deleted: bool,
}

/// Ops are known by their numbers.
struct Claims<'a, 'b> {
    spans: &'a [Span<'b, Op>],
    /// By their values.
    changes: HashMap<u64, (&'a Change, usize)>,
    /// The first op that has shown the change with this value, and the first that has shown this revision.
    by_value: HashMap<u64, (Fact, usize)>,
    by_revision: HashMap<u64, (Fact, usize)>,
    by_group: BTreeMap<(Option<&'a Key>, u64), (Fact, usize)>,
}

pub(super) fn check(spans: &[Span<'_, Op>]) -> Result<(), Clash> {
    let (changes, by_value, by_revision, by_group) = Default::default();
    let mut claims = Claims { spans, changes, by_value, by_revision, by_group };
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
    let mut watches = Vec::new();
    for (op, span) in spans.iter().enumerate() {
        match (&span.attempt.op, span.ret()) {
            (Op::Watch(from), Some(Ret::Received(received))) => {
                let from = from.unwrap_or(received.from);
                claims.has_causes(op, from, &received.events)?;
                claims.never_goes_back(op, from, received)?;
                watches.push((op, from, received));
            }
            (Op::Watch(from), Some(Ret::Compacted { compacted })) => {
                claims.was_compacted(op, from.unwrap_or(0), *compacted)?;
            }
            _ => {}
        }
    }
    watches.into_iter().try_for_each(|(op, from, received)| claims.is_complete(op, from, received))
}

impl Claims<'_, '_> {
    /// Such as "the watch of process 3 (index 17)".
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
        self.by_group.entry((self.spans[op].attempt.key.as_ref(), fact.revision)).or_insert((fact, op));
        let Some((other, by)) = earlier.into_iter().find(|(other, _)| *other != fact) else { return Ok(()) };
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

    /// The events are in order, and those of each revision are those of one change.
    fn has_causes(&mut self, op: usize, from: u64, events: &[Event]) -> Result<(), Clash> {
        let (watch, mut next) = (self.spans[op], from);
        for events in events.chunk_by(|one, other| one.0 == other.0) {
            let Event(revision, key, value) = &events[0];
            let cause = value.and_then(|value| self.changes.get(&value)).copied();
            let says = |what: String| {
                let sentence = format!("{} got {what}", self.name(op));
                Err(Clash { sentence, ops: cause.map(|(_, by)| by).into_iter().chain([op]).collect() })
            };
            if *revision < next {
                return says(format!(
                    "revision {revision} although it was at {next}: twice, or out of order"
                ));
            }
            let is_possible = |(change, by): &(&Change, usize)| {
                let span = &self.spans[*by];
                change.put == *key
                    && span.attempt.key == watch.attempt.key
                    && span.from() < watch.end()
                    && !span.attempt.failed()
            };
            let Some((change, _)) = cause.filter(is_possible) else {
                return says(format!("an event of `{key}` at revision {revision} that no change has caused"));
            };
            match &events[1..] {
                [] => {}
                [Event(_, key, None)] if change.delete.as_ref() == Some(key) => {}
                _ => return says(format!("more events at revision {revision} than its change has")),
            }
            next = revision.saturating_add(1);
            self.note(Fact { revision: *revision, value: change.value, deleted: events.len() > 1 }, op)?;
        }
        Ok(())
    }

    /// A client resumes after the revision of a progress note. After one that is too low, it would get events again, or
    /// events from before its start.
    fn never_goes_back(&self, op: usize, from: u64, received: &Received) -> Result<(), Clash> {
        let last_event = received.events.last().map(|event| event.0);
        let reached = last_event.unwrap_or(from.saturating_sub(1));
        let Some(note) = received.progress.filter(|note| *note < reached) else { return Ok(()) };
        let before =
            last_event.map_or(format!("began at revision {from}"), |last| format!("got revision {last}"));
        let sentence =
            format!("{} {before}, and then got a progress note for revision {note}", self.name(op));
        Err(Clash { sentence, ops: vec![op] })
    }

    /// The watcher skips to `oldest`. A store may compact by itself, so no request is needed for that. But the watch must
    /// need an older revision, and the store must have reached the revision before `oldest`.
    fn was_compacted(&self, op: usize, from: u64, oldest: u64) -> Result<(), Clash> {
        let end = self.spans[op].end();
        let claim =
            || format!("{} was told that the events before revision {oldest} are compacted", self.name(op));
        // Some stores also end a watch at the very revision that a client has compacted.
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

    /// The watch has each change that any op has shown within its revisions.
    fn is_complete(&self, op: usize, from: u64, received: &Received) -> Result<(), Clash> {
        let (group, end) = (self.spans[op].attempt.key.as_ref(), received.next().max(from));
        let is_missing = |(fact, _): &&(Fact, usize)| {
            received.events.binary_search_by_key(&fact.revision, |event| event.0).is_err()
        };
        let Some((fact, by)) =
            self.by_group.range((group, from)..(group, end)).map(|(_, known)| known).find(is_missing)
        else {
            return Ok(());
        };
        let later = match received.events.iter().find(|event| event.0 > fact.revision) {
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
