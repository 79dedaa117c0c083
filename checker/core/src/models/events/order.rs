//! Checks that all responses are consistent with the global order of event positions.
//!
//! Let *state* p be the store after it committed all events up to position p. Each response is possible in a
//! range of states. For example, a read that ends at revision r is possible from the position of r until just
//! before the position of r + 1.
//!
//! Each op is assigned the earliest state in its range that doesn't precede the state of any op that
//! completed before it began. If an op has no such state, the responses contradict each other. Otherwise,
//! sorting the ops by state gives a linearization.
//!
//! See `deletions` for streams that clients delete or set metadata on.

use rustc_hash::FxHashMap;

use super::deletions::Deletions;
use super::facts::{Facts, Head, Known, Name, index, is_of_all};
use super::{ALL, Clash, Op, Ret, Seen};
use crate::span::Span;

/// The inclusive range of store positions at which a response is possible, and the ops that establish its
/// bounds.
pub(super) struct States {
    from: Known<Head>,
    to: Option<Known<Head>>,
}

/// The first contradiction found, if there is any.
pub(super) fn contradiction(spans: &[Span<'_, Op>]) -> Option<Clash> {
    explain(spans).err()
}

fn explain(spans: &[Span<'_, Op>]) -> Result<(), Clash> {
    let facts = Facts::gather(spans)?;
    appends(spans, &facts)?;
    let positions = facts.all_positions();
    let deletions = Deletions::new(spans, &facts, &positions)?;
    let mut appends = vec![None; spans.len()];
    for (append, asked) in facts.appends.iter().enumerate() {
        appends[asked.attempts[0]] = Some(append);
    }
    let mut lines: Vec<(u64, usize)> = Vec::with_capacity(2 * spans.len());
    for (op, span) in spans.iter().enumerate() {
        lines.push((span.from(), op));
        lines.extend(span.to().map(|to| (to, op)));
    }
    lines.sort_unstable();
    // `seen` is the highest store position that any completed op has observed. `began[op]` is the value of
    // `seen` when `op` was invoked, so `op` must not observe an older state.
    let mut seen = Known { value: facts.empty(), by: usize::MAX };
    let mut began = vec![seen; spans.len()];
    for (line, op) in lines {
        if line == spans[op].from() {
            began[op] = seen;
            if let Some(append) = appends[op] {
                appended_in_time(spans, &facts, append, seen)?;
            }
            continue;
        }
        let before = began[op];
        let state = if let Some(state) = deletions.first_state(spans, &facts, op, before)? {
            state
        } else {
            let States { from, to } = states(spans, &facts, &positions, op)?;
            let state = before.value.max(from.value);
            if let Some(to) = to.filter(|to| state > to.value) {
                let past = if before.value > from.value { before } else { from };
                return Err(outdated(spans, &facts, op, past, to));
            }
            state
        };
        if state > seen.value {
            seen = Known { value: state, by: op };
        }
    }
    Ok(())
}

/// Checks that each append that took effect was atomic, met its precondition and was not rejected.
fn appends(spans: &[Span<'_, Op>], facts: &Facts<'_>) -> Result<(), Clash> {
    for asked in &facts.appends {
        // If one event of an append was seen, the revisions of the others follow from it.
        let known =
            (0..).zip(asked.events).find_map(|(place, event)| Some((place, facts.revision.get(event)?)));
        let Some((place, first)) = known else { continue };
        let begin = first.value.checked_sub(place);
        let is_taken = |begin| facts.at(asked.stream, begin).is_some_and(|event| event != asked.events[0]);
        let Some(begin) = begin.filter(|begin| !is_taken(*begin)) else {
            let sentence = format!(
                "event {} is in {} (index {}), but event {}, appended together with it, is not",
                asked.events[usize::try_from(place).unwrap_or(0)],
                asked.stream,
                index(&spans[first.by]),
                asked.events[0]
            );
            return Err(Clash { sentence, ops: vec![asked.attempts[0], first.by] });
        };
        let first = Known { value: begin, by: first.by };
        for (revision, event) in (first.value..).zip(asked.events) {
            let Some(known) = facts.revision.get(event).filter(|known| known.value != revision) else {
                continue;
            };
            let sentence = format!(
                "event {event} was appended after event {}, revision {} of {}, but has the revision {} (index {})",
                asked.events[0],
                first.value,
                asked.stream,
                known.value,
                index(&spans[known.by])
            );
            return Err(Clash { sentence, ops: vec![asked.attempts[0], first.by, known.by] });
        }
        let attempts = || asked.attempts.iter().map(|attempt| &spans[*attempt]);
        let is_rejected = |span: &Span<'_, Op>| {
            span.attempt.failed() || matches!(span.ret(), Some(Ret::Refused { .. } | Ret::Gone))
        };
        if attempts().all(is_rejected) {
            let sentence = format!(
                "event {} is in {} (index {}), though its append was rejected (index {})",
                asked.events[0],
                asked.stream,
                index(&spans[first.by]),
                attempts()
                    .next()
                    .map_or(0, |span| span.attempt.completed.map_or(span.from(), |end| end.index))
            );
            return Err(Clash { sentence, ops: [&[first.by], &asked.attempts[..]].concat() });
        }
        let Some(Op::Append { expected, .. }) = attempts().next().map(|span| &span.attempt.op) else {
            continue;
        };
        if facts.changed.contains(asked.stream.stream) {
            continue;
        }
        let before = first.value.checked_sub(1);
        if !expected.holds(before) {
            let sentence = format!(
                "event {} became revision {} of {} (index {}), though its append expected {}",
                asked.events[0],
                first.value,
                asked.stream,
                index(&spans[first.by]),
                expected.value()
            );
            return Err(Clash { sentence, ops: vec![asked.attempts[0], first.by] });
        }
    }
    Ok(())
}

/// Checks real-time order for an append: its events must come after `seen`, the highest position that any op
/// had observed when the append was invoked.
fn appended_in_time(
    spans: &[Span<'_, Op>],
    facts: &Facts<'_>,
    append: usize,
    seen: Known<Head>,
) -> Result<(), Clash> {
    let asked = &facts.appends[append];
    // Use the first event whose position is known.
    let Some(first) = asked.events.iter().find_map(|event| facts.position.get(event)) else { return Ok(()) };
    let Some(position) = seen.value.filter(|position| *position >= first.value) else { return Ok(()) };
    let sentence = format!(
        "event {} is at position {} (index {}), but its append began after a client had seen position {position} (index {})",
        asked.events[0],
        first.value,
        index(&spans[first.by]),
        index(&spans[seen.by])
    );
    Err(Clash { sentence, ops: vec![asked.attempts[0], first.by, seen.by] })
}

/// Returns the range of global store positions at which the op could have returned its response.
fn states(
    spans: &[Span<'_, Op>],
    facts: &Facts<'_>,
    positions: &[(u64, Known<u64>)],
    op: usize,
) -> Result<States, Clash> {
    let span = &spans[op];
    let any = States { from: Known { value: facts.empty(), by: op }, to: None };
    let (Some(stream), Some(ret)) = (&span.attempt.key, span.ret()) else { return Ok(any) };
    match (&span.attempt.op, ret) {
        (_, Ret::Appended { position, .. }) => {
            Ok(States { from: Known { value: Some(*position), by: op }, to: None })
        }
        (_, Ret::Gone) => {
            let sentence =
                format!("{stream} was said to be deleted, but no client did that (index {})", index(span));
            Err(Clash { sentence, ops: vec![op] })
        }
        (Op::Append { expected, events }, Ret::Refused { last }) => {
            if expected.holds(*last) {
                let shown =
                    last.map_or_else(|| "no event".to_owned(), |last| format!("last revision {last}"));
                let sentence = format!(
                    "an append to {stream} expected {} and was rejected, though the stream had {shown} (index {})",
                    expected.value(),
                    index(span)
                );
                return Err(Clash { sentence, ops: vec![op] });
            }
            let mut states = between(spans, facts, span, op, *last)?;
            // Once an append's events are stored, a retry must return their position instead of being
            // rejected.
            let done = facts.visible_from(events[0]).map(Known::state_before);
            states.to = match (states.to, done) {
                (Some(one), Some(other)) => Some(if other.value < one.value { other } else { one }),
                (one, other) => one.or(other),
            };
            Ok(states)
        }
        (Op::Read { last }, Ret::Events(events)) if is_of_all(stream) && last.is_none() => {
            all_events(spans, facts, positions, op, events)
        }
        (Op::Read { last: Some(max) }, Ret::Events(events)) if is_of_all(stream) => {
            last_events(spans, facts, positions, op, (events, *max))
        }
        (Op::Read { last }, Ret::Events(events)) => {
            let count = events.len() as u64;
            let highest = match last {
                None => count.checked_sub(1),
                Some(_) => events.first().map(|event| event.revision),
            };
            let expected: Vec<u64> = match (last, highest) {
                (None, _) => (0..count).collect(),
                (Some(max), Some(highest)) => {
                    (0..=highest).rev().take(usize::try_from(*max).unwrap_or(usize::MAX)).collect()
                }
                (Some(_), None) => Vec::new(),
            };
            if !events.iter().map(|event| event.revision).eq(expected.iter().copied()) {
                let sentence = format!(
                    "a read of {stream} left out events, or returned them in the wrong order (index {})",
                    index(span)
                );
                return Err(Clash { sentence, ops: vec![op] });
            }
            between(spans, facts, span, op, highest)
        }
        (Op::Follow { after, prefix }, Ret::Followed { events, upto, caught_up }) => {
            let upto = upto.or(*after);
            let mut states = if is_of_all(stream) {
                let prefix = prefix.as_deref().unwrap_or_default();
                subscription(spans, facts, positions, op, events, (*after, upto, prefix))?
            } else {
                let first = after.map_or(0, |after| after + 1);
                let expected = first..upto.map_or(0, |upto| upto + 1).max(first);
                if !events.iter().map(|event| event.revision).eq(expected) {
                    let sentence = format!(
                        "a subscription to {stream} left out events, repeated them, or sent them in the wrong order (index {})",
                        index(span)
                    );
                    return Err(Clash { sentence, ops: vec![op] });
                }
                match (caught_up, events.is_empty()) {
                    (false, _) => any,
                    (true, false) => between(spans, facts, span, op, upto)?,
                    // The subscription caught up without receiving an event, so it ran before revision
                    // `first` became visible. There is no lower bound, because the starting revision itself
                    // need not exist.
                    (true, true) => {
                        let next = facts
                            .at(Name::from_key(stream), first)
                            .and_then(|event| facts.visible_from(event));
                        let to = next.map(Known::state_before);
                        States { to, ..any }
                    }
                }
            };
            if !caught_up {
                states.to = None;
            }
            Ok(states)
        }
        _ => Ok(any),
    }
}

/// Checks that a subscription to `$all` sent exactly the matching events after `after`, up to `upto`.
fn subscription(
    spans: &[Span<'_, Op>],
    facts: &Facts<'_>,
    positions: &[(u64, Known<u64>)],
    op: usize,
    events: &[Seen],
    (after, upto, prefix): (Option<u64>, Option<u64>, &str),
) -> Result<States, Clash> {
    let at = index(&spans[op]);
    let after = after.or(facts.empty());
    // An empty store may report its progress as position 0.
    let upto = upto.filter(|upto| *upto > 0 || !events.is_empty());
    let first = positions.partition_point(|(position, _)| Some(*position) <= after);
    let behind = positions.partition_point(|(position, _)| Some(*position) <= upto).max(first);
    // A subscription may filter out metadata streams, which also record deletions. So expect their events
    // only if the response contains at least one.
    let mut streams = events.iter().filter_map(|event| event.stream.as_ref());
    let has_metadata = streams.any(|stream| Name::from_key(stream).is_metadata);
    let is_wanted = |(position, known): &&(u64, Known<u64>)| {
        let stream = facts.stream(*position, known.value);
        stream.is_some_and(|stream| stream.begins_with(prefix) && (has_metadata || !stream.is_metadata))
    };
    let wanted = positions[first..behind].iter().filter(is_wanted);
    let mut shown = events.iter();
    for (position, known) in wanted {
        let next = shown.next().map(|event| event.position);
        if next == Some(*position) {
            continue;
        }
        let sentence = match next {
            Some(next) if next < *position => format!(
                "a subscription to all events (index {at}) sent position {next} repeatedly, in the wrong order, or without being asked for it"
            ),
            _ => format!(
                "event {} is at position {position} (index {}), but a subscription to all events left it out (index {at})",
                known.value,
                index(&spans[known.by])
            ),
        };
        return Err(Clash { sentence, ops: vec![known.by, op] });
    }
    if let Some(event) = shown.next() {
        let sentence = format!(
            "a subscription to all events (index {at}) sent position {} repeatedly, in the wrong order, or without being asked for it",
            event.position
        );
        return Err(Clash { sentence, ops: vec![op] });
    }
    let next = positions[behind..].iter().find(is_wanted);
    let next = next.map(|(position, known)| Known { value: position.checked_sub(1), by: known.by });
    let from = if upto > after { upto } else { facts.empty() };
    Ok(States { from: Known { value: from, by: op }, to: next })
}

/// Returns the range of store positions at which the op's stream has the last revision `last`.
fn between(
    spans: &[Span<'_, Op>],
    facts: &Facts<'_>,
    span: &Span<'_, Op>,
    op: usize,
    last: Option<u64>,
) -> Result<States, Clash> {
    let Some(stream) = &span.attempt.key else {
        return Ok(States { from: Known { value: facts.empty(), by: op }, to: None });
    };
    let name = Name::from_key(stream);
    let own = last.and_then(|last| facts.at(name, last));
    if let Some(event) = own.filter(|event| !facts.is_whole(*event)) {
        let sentence = format!(
            "event {event} was seen as the last one of {stream} (index {}), without those that were appended with it",
            index(span)
        );
        let append = facts.of.get(&event).map(|(append, _)| facts.appends[*append].attempts[0]);
        return Err(Clash { sentence, ops: append.into_iter().chain([op]).collect() });
    }
    let next = facts.at(name, last.map_or(0, |last| last + 1));
    let from = match own {
        Some(event) => match facts.visible_from(event) {
            Some(Known { value, by }) => Known { value: Some(value), by },
            None => Known { value: facts.empty(), by: op },
        },
        None if last.is_some() => {
            let position = facts.shown.or(facts.empty()).map_or(0, |shown| shown + 1);
            Known { value: Some(position), by: op }
        }
        None => Known { value: facts.empty(), by: op },
    };
    let to = next.and_then(|event| facts.visible_from(event)).map(Known::state_before);
    if let Some(to) = to.filter(|to| to.value < from.value) {
        let sentence = format!(
            "the events of {stream} have another order than their positions (index {} and {})",
            index(&spans[from.by]),
            index(&spans[to.by])
        );
        return Err(Clash { sentence, ops: vec![from.by, to.by, op] });
    }
    Ok(States { from, to })
}

/// Checks that a full read of `$all` returned every event up to its last position, in order.
pub(super) fn all_events(
    spans: &[Span<'_, Op>],
    facts: &Facts<'_>,
    positions: &[(u64, Known<u64>)],
    op: usize,
    events: &[Seen],
) -> Result<States, Clash> {
    let at = index(&spans[op]);
    if let Some(pair) = events.windows(2).find(|pair| pair[0].position >= pair[1].position) {
        let sentence = format!(
            "a read of all events returned position {} after {} (index {at})",
            pair[1].position, pair[0].position
        );
        return Err(Clash { sentence, ops: vec![op] });
    }
    let last = events.last().map(|event| event.position).or(facts.empty());
    // All events of the read are among the known positions. So if more positions are known, the read left
    // something out.
    let known = positions.partition_point(|(position, _)| Some(*position) <= last);
    if known != events.len() {
        let mut shown = events.iter().map(|event| event.position);
        let missing = positions[..known].iter().find(|(position, _)| shown.next() != Some(*position));
        let Some((position, known)) = missing else {
            let sentence = format!("a read of all events returned one twice (index {at})");
            return Err(Clash { sentence, ops: vec![op] });
        };
        let sentence = format!(
            "event {} is at position {position} (index {}), but is missing in a read of all events (index {at})",
            known.value,
            index(&spans[known.by])
        );
        return Err(Clash { sentence, ops: vec![known.by, op] });
    }
    check_append_boundary(facts, events.last(), op, at)?;
    let mut next = FxHashMap::default();
    for event in events {
        let next: &mut u64 = next.entry(&event.stream).or_default();
        if event.revision != *next {
            let stream = event.stream.as_ref().map_or(ALL, |stream| stream.as_str());
            let sentence = format!(
                "a read of all events returned revision {} of {stream} instead of revision {next} (index {at})",
                event.revision
            );
            return Err(Clash { sentence, ops: vec![op] });
        }
        *next += 1;
    }
    for pair in events.windows(2) {
        // The events of an append are contiguous. A store-generated event immediately precedes an append.
        let is_next = if let Some(own) = facts.own.get(&pair[0].position) {
            facts.stream(pair[1].position, pair[1].event) == Some(Name { is_metadata: false, ..*own })
        } else {
            let follows = facts.of.get(&pair[0].event).zip(facts.of.get(&pair[1].event));
            facts.is_whole(pair[0].event) || follows.is_none_or(|(one, next)| (one.0, one.1 + 1) == *next)
        };
        if !is_next {
            let sentence = format!(
                "event {} is among the events of another append, after event {} (index {at})",
                pair[1].event, pair[0].event
            );
            return Err(Clash { sentence, ops: vec![op] });
        }
    }
    let next =
        positions.get(known).map(|(position, known)| Known { value: position.checked_sub(1), by: known.by });
    let next = next.or(facts.unseen.map(|by| Known { value: last, by }));
    Ok(States { from: Known { value: last, by: op }, to: next })
}

/// Checks that a backward read of `$all` returned the latest events, newest first.
fn last_events(
    spans: &[Span<'_, Op>],
    facts: &Facts<'_>,
    positions: &[(u64, Known<u64>)],
    op: usize,
    (events, max): (&[Seen], u64),
) -> Result<States, Clash> {
    let at = index(&spans[op]);
    let last = events.first().map(|event| event.position).or(facts.empty());
    let known = positions.partition_point(|(position, _)| Some(*position) <= last);
    let newest = positions[..known].iter().rev().take(usize::try_from(max).unwrap_or(usize::MAX));
    if !newest.map(|(position, _)| *position).eq(events.iter().map(|event| event.position)) {
        let sentence = format!(
            "a read of the last {max} of all events left some out, or returned them in the wrong order (index {at})"
        );
        return Err(Clash { sentence, ops: vec![op] });
    }
    check_append_boundary(facts, events.first(), op, at)?;
    let next =
        positions.get(known).map(|(position, known)| Known { value: position.checked_sub(1), by: known.by });
    Ok(States { from: Known { value: last, by: op }, to: next })
}

/// Checks that a read of `$all` doesn't end in the middle of an append.
fn check_append_boundary(facts: &Facts<'_>, last: Option<&Seen>, op: usize, at: u64) -> Result<(), Clash> {
    let is_part = |last: &&Seen| facts.own.contains_key(&last.position) || !facts.is_whole(last.event);
    let Some(Seen { event, .. }) = last.filter(is_part) else { return Ok(()) };
    let sentence = format!(
        "a read of all events ended with event {event} (index {at}), without those that were appended with it"
    );
    let append = facts.of.get(event).map(|(append, _)| facts.appends[*append].attempts[0]);
    Err(Clash { sentence, ops: append.into_iter().chain([op]).collect() })
}

/// Reports a stale response: the op observed a state that was superseded before the op began.
fn outdated(
    spans: &[Span<'_, Op>],
    facts: &Facts<'_>,
    op: usize,
    past: Known<Head>,
    to: Known<Head>,
) -> Clash {
    let (span, stream) = (&spans[op], spans[op].attempt.key.as_ref());
    let stream = stream.map_or_else(String::new, |stream| format!(" of {stream}"));
    let what = match span.ret() {
        Some(Ret::Refused { .. }) => "a refusal",
        _ => "a read",
    };
    let missing = to.value.map_or(0, |last| last + 1);
    let event = facts.all_positions().into_iter().find(|(position, _)| *position >= missing);
    let event = event.map_or(0, |(_, known)| known.value);
    let sentence = format!(
        "{what}{stream} (index {}) lacks event {event} at position {missing}, but began after a client had seen position \
         {} (index {})",
        index(span),
        past.value.unwrap_or(0),
        index(&spans[past.by])
    );
    Clash { sentence, ops: vec![to.by, past.by, op] }
}
