//! Collects each event's revision and position from the responses, and checks that the responses agree.

use std::fmt;

use history::Key;
use rustc_hash::{FxHashMap, FxHashSet};

use super::{ALL, Clash, Op, Ret, Seen};
use crate::span::Span;

/// The name prefix of metadata streams.
const METADATA: &str = "$$";

/// A fact about an event, and the op whose response revealed it.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) struct Known<T> {
    pub(super) value: T,
    pub(super) by: usize,
}

/// A state of the store, identified by its last position. `None` is the state before position 0.
pub(super) type Head = Option<u64>;

impl Known<u64> {
    /// Returns the last state that doesn't include this position.
    pub(super) fn state_before(self) -> Known<Head> {
        Known { value: self.value.checked_sub(1), by: self.by }
    }
}

/// The name of a stream or of its metadata stream.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug)]
pub(super) struct Name<'a> {
    pub(super) stream: &'a str,
    pub(super) is_metadata: bool,
}

/// An op that adds events, together with its retries.
#[derive(Clone, Debug)]
pub(super) struct Append<'a> {
    pub(super) attempts: Vec<usize>,
    pub(super) stream: Name<'a>,
    pub(super) events: &'a [u64],
}

/// The facts that the history reveals about individual events.
#[derive(Default)]
pub(super) struct Facts<'a> {
    pub(super) appends: Vec<Append<'a>>,
    /// Maps each event to its index in `appends` and its offset within that append.
    pub(super) of: FxHashMap<u64, (usize, usize)>,
    /// The streams that clients delete or set metadata on. Reads of these streams may omit events.
    pub(super) changed: FxHashSet<&'a str>,
    /// Maps the position of each store-generated event to its stream. These events all have ID 0.
    pub(super) own: FxHashMap<u64, Name<'a>>,
    /// Maps each (stream, revision) pair to the ID of the event observed there.
    revisions: FxHashMap<(Name<'a>, u64), Known<u64>>,
    /// The revision of each event in its own stream, from 0.
    pub(super) revision: FxHashMap<u64, Known<u64>>,
    /// The event at each position, and the position of each event.
    positions: FxHashMap<u64, Known<u64>>,
    pub(super) position: FxHashMap<u64, Known<u64>>,
    /// The highest position that a full read of `$all` returned. An event that no read returned must come
    /// after this position.
    ///
    /// `unseen` is the first rejected op that reported a last revision whose event appears in no response.
    pub(super) shown: Option<u64>,
    pub(super) unseen: Option<usize>,
}

pub(super) fn index(span: &Span<'_, Op>) -> u64 {
    span.to().unwrap_or(span.from())
}

impl<'a> Name<'a> {
    pub(super) fn from_key(key: &'a Key) -> Name<'a> {
        let name = key.as_str();
        let described = name.strip_prefix(METADATA);
        Name { stream: described.unwrap_or(name), is_metadata: described.is_some() }
    }

    /// Returns the stream that receives the events of `op`: either `key` or its metadata stream.
    fn changed_by(op: &Op, key: &'a Key) -> Name<'a> {
        match op {
            Op::Delete { is_final: false, .. } | Op::SetMetadata { .. } => {
                Name { stream: key.as_str(), is_metadata: true }
            }
            _ => Name::from_key(key),
        }
    }

    pub(super) fn begins_with(self, prefix: &str) -> bool {
        match prefix.strip_prefix(METADATA) {
            Some(rest) if self.is_metadata => self.stream.starts_with(rest),
            _ if self.is_metadata => METADATA.starts_with(prefix),
            _ => self.stream.starts_with(prefix),
        }
    }
}

impl fmt::Display for Name<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}{}", if self.is_metadata { METADATA } else { "" }, self.stream)
    }
}

impl<'a> Facts<'a> {
    /// Collects the facts. Fails if the responses contradict each other.
    pub(super) fn gather(spans: &[Span<'a, Op>]) -> Result<Facts<'a>, Clash> {
        let mut facts = Facts::default();
        for (number, span) in spans.iter().enumerate() {
            let (Some(key), op) = (&span.attempt.key, &span.attempt.op) else { continue };
            let events = op.events();
            if events.is_empty() {
                continue;
            }
            if !matches!(op, Op::Append { .. }) {
                facts.changed.insert(key.as_str());
            }
            let append = if let Some((append, _)) = facts.of.get(&events[0]) {
                *append
            } else {
                let stream = Name::changed_by(op, key);
                facts.appends.push(Append { attempts: Vec::new(), stream, events });
                facts.appends.len() - 1
            };
            for (place, event) in events.iter().enumerate() {
                facts.of.insert(*event, (append, place));
            }
            facts.appends[append].attempts.push(number);
        }
        for (number, span) in spans.iter().enumerate() {
            let Some(key) = &span.attempt.key else { continue };
            match (&span.attempt.op, span.ret()) {
                (op, Some(Ret::Appended { revision, position })) => {
                    let events = op.events();
                    let stream = Name::changed_by(op, key);
                    let event = events[events.len() - 1];
                    let count = events.len() as u64;
                    if revision + 1 < count {
                        let sentence = format!(
                            "{count} events were appended to {stream}, but the last one has the revision {revision} (index {})",
                            index(span)
                        );
                        return Err(Clash { sentence, ops: vec![number] });
                    }
                    facts.has_position(spans, event, *position, number)?;
                    for (revision, event) in (revision + 1 - count..).zip(events.iter()) {
                        facts.has_revision(spans, stream, *event, revision, number)?;
                    }
                }
                (op, Some(Ret::Events(events) | Ret::Followed { events, .. })) => {
                    if is_of_all(key) && matches!(op, Op::Read { last: None }) {
                        facts.shown = facts.shown.max(events.iter().map(|event| event.position).max());
                    }
                    for Seen { position, revision, event, stream } in events.iter() {
                        let stream = Name::from_key(stream.as_ref().unwrap_or(key));
                        if *event == 0 && stream.is_metadata {
                            facts.own.insert(*position, stream);
                        }
                        facts.has_position(spans, *event, *position, number)?;
                        facts.has_revision(spans, stream, *event, *revision, number)?;
                    }
                }
                _ => {}
            }
        }
        facts.unseen = spans.iter().position(|span| match (&span.attempt.key, span.ret()) {
            (Some(key), Some(Ret::Refused { last: Some(last) })) => {
                facts.at(Name::from_key(key), *last).is_none()
            }
            _ => false,
        });
        Ok(facts)
    }

    /// Records that op `by` observed `event` at `position`. Fails if that contradicts a known fact.
    fn has_position(
        &mut self,
        spans: &[Span<'a, Op>],
        event: u64,
        position: u64,
        by: usize,
    ) -> Result<(), Clash> {
        let fact = self.positions.entry(position).or_insert(Known { value: event, by });
        if fact.value != event {
            let sentence = format!(
                "position {position} has event {event} (index {}), and event {} (index {})",
                index(&spans[by]),
                fact.value,
                index(&spans[fact.by])
            );
            return Err(Clash { sentence, ops: vec![fact.by, by] });
        }
        if self.own.contains_key(&position) {
            return Ok(());
        }
        let fact = self.position.entry(event).or_insert(Known { value: position, by });
        if fact.value != position {
            let sentence = format!(
                "event {event} is at position {position} (index {}), and at {} (index {})",
                index(&spans[by]),
                fact.value,
                index(&spans[fact.by])
            );
            return Err(Clash { sentence, ops: vec![fact.by, by] });
        }
        Ok(())
    }

    /// Records that op `by` observed `event` at `revision` of `stream`. Fails if that contradicts a known
    /// fact.
    fn has_revision(
        &mut self,
        spans: &[Span<'a, Op>],
        stream: Name<'a>,
        event: u64,
        revision: u64,
        by: usize,
    ) -> Result<(), Clash> {
        let at = index(&spans[by]);
        let is_own = event == 0 && stream.is_metadata;
        if !is_own {
            let Some((append, _)) = self.of.get(&event) else {
                let sentence =
                    format!("event {event} is in {stream} (index {at}), but no client appended it");
                return Err(Clash { sentence, ops: vec![by] });
            };
            let asked = &self.appends[*append];
            if asked.stream != stream {
                let sentence = format!(
                    "event {event} was appended to {}, but is in {stream} (index {at})",
                    asked.stream
                );
                return Err(Clash { sentence, ops: vec![asked.attempts[0], by] });
            }
        }
        let fact = self.revisions.entry((stream, revision)).or_insert(Known { value: event, by });
        if fact.value != event {
            let sentence = format!(
                "revision {revision} of {stream} is event {event} (index {at}), and event {} (index {})",
                fact.value,
                index(&spans[fact.by])
            );
            return Err(Clash { sentence, ops: vec![fact.by, by] });
        }
        if is_own {
            return Ok(());
        }
        let fact = self.revision.entry(event).or_insert(Known { value: revision, by });
        if fact.value != revision {
            let sentence = format!(
                "event {event} is revision {revision} of {stream} (index {at}), and revision {} (index {})",
                fact.value,
                index(&spans[fact.by])
            );
            return Err(Clash { sentence, ops: vec![fact.by, by] });
        }
        Ok(())
    }

    /// The state of the empty store. Positions start at 1, unless a response has an event at position 0.
    pub(super) fn empty(&self) -> Head {
        if self.positions.contains_key(&0) { None } else { Some(0) }
    }

    /// The event with this revision, if it is known.
    pub(super) fn at(&self, stream: Name<'_>, revision: u64) -> Option<u64> {
        self.revisions.get(&(stream, revision)).map(|known| known.value)
    }

    /// Returns the position at which an event becomes visible. Appends are atomic, so this is the position of
    /// the last event in its append.
    pub(super) fn visible_from(&self, event: u64) -> Option<Known<u64>> {
        let (append, _) = self.of.get(&event)?;
        self.position.get(self.appends[*append].events.last()?).copied()
    }

    /// The stream of the event at a position.
    pub(super) fn stream(&self, position: u64, event: u64) -> Option<Name<'a>> {
        let asked = || self.of.get(&event).map(|(append, _)| self.appends[*append].stream);
        self.own.get(&position).copied().or_else(asked)
    }

    /// Returns the number of ops that tried to append this event, including retries.
    pub(super) fn attempts(&self, event: u64) -> usize {
        self.of.get(&event).map_or(0, |(append, _)| self.appends[*append].attempts.len())
    }

    /// Whether this event is the last one of its append.
    pub(super) fn is_whole(&self, event: u64) -> bool {
        self.of.get(&event).is_none_or(|(append, place)| place + 1 == self.appends[*append].events.len())
    }

    /// Returns every observed global position with the ID of its event, in ascending order.
    pub(super) fn all_positions(&self) -> Vec<(u64, Known<u64>)> {
        let mut all: Vec<(u64, Known<u64>)> =
            self.positions.iter().map(|(at, known)| (*at, *known)).collect();
        all.sort_unstable_by_key(|(at, _)| *at);
        all
    }
}

/// True if `key` is `$all`.
pub(super) fn is_of_all(key: &Key) -> bool {
    key.as_str() == ALL
}
