//! Checks responses for streams that clients delete, or whose events they hide with metadata.
//!
//! The last event of such a stream doesn't determine which events a read returns. A full read of `$all`
//! includes hidden events, though, so the longest such read gives [the states](super::states) of these
//! streams. As in [`order`](super::order), each op is assigned the earliest state that is consistent with its
//! response.
//!
//! A response may reflect a newer state than that read shows, if it arrived after the read began and a client
//! had started another change to the stream. Such a response can't be checked. In a complete run, the read of
//! `$all` is the last op. If the history has no such read, responses for these streams are not checked (see
//! [`proof`](crate::proof)).

use rustc_hash::FxHashMap;

use super::facts::{Facts, Head, Known, Name, index, is_of_all};
use super::order::all_events;
use super::states::{State, Stream, states};
use super::{Clash, Expected, Op, Ret, Seen};
use crate::span::Span;

/// The reconstructed states of the streams that clients delete or set metadata on.
#[derive(Default)]
pub(super) struct Deletions<'a> {
    /// The span index and last position of the longest read of `$all`.
    whole: Option<(usize, Head)>,
    /// The states of each stream, according to the `whole` read.
    streams: FxHashMap<&'a str, Stream>,
    /// For each stream, the invocation line of the first op that may have changed it after the `whole` read.
    later: FxHashMap<&'a str, u64>,
}

impl<'a> Deletions<'a> {
    pub(super) fn new(
        spans: &[Span<'a, Op>],
        facts: &Facts<'a>,
        positions: &[(u64, Known<u64>)],
    ) -> Result<Deletions<'a>, Clash> {
        let reads = spans.iter().enumerate().filter_map(|(by, span)| match (&span.attempt.op, span.ret()) {
            (Op::Read { last: None }, Some(Ret::Events(events)))
                if span.attempt.key.as_ref().is_some_and(is_of_all) =>
            {
                Some((events.last().map(|seen| seen.position), by, &events[..]))
            }
            _ => None,
        });
        let longest = reads.max_by_key(|(last, by, _)| (*last, *by));
        let Some((last, by, events)) = longest.filter(|_| !facts.changed.is_empty()) else {
            return Ok(Deletions::default());
        };
        all_events(spans, facts, positions, by, events)?;
        let mut later = FxHashMap::default();
        for span in spans {
            let (Some(key), Some(event)) = (&span.attempt.key, span.attempt.op.events().last()) else {
                continue;
            };
            let is_rejected =
                span.attempt.failed() || matches!(span.ret(), Some(Ret::Refused { .. } | Ret::Gone));
            if !is_rejected && facts.position.get(event).is_none_or(|known| Some(known.value) > last) {
                later.entry(Name::from_key(key).stream).or_insert(span.from());
            }
        }
        Ok(Deletions { whole: Some((by, last)), streams: states(spans, facts, events, by)?, later })
    }

    /// Returns the position of the earliest state, at or after `began`, that is consistent with the op's
    /// response.
    ///
    /// Returns `None` if the caller can determine the position itself: either the stream has no deletions or
    /// metadata, or the response is `Appended`, which includes its position.
    pub(super) fn first_state(
        &self,
        spans: &[Span<'_, Op>],
        facts: &Facts<'_>,
        op: usize,
        began: Known<Head>,
    ) -> Result<Option<Head>, Clash> {
        let span = &spans[op];
        let (Some(key), Some(ret)) = (&span.attempt.key, span.ret()) else { return Ok(None) };
        let name = Name::from_key(key);
        if !facts.changed.contains(name.stream) || matches!(ret, Ret::Appended { .. }) {
            return Ok(None);
        }
        // Reads of the metadata itself are not checked.
        let Some((by, last)) = self.whole.filter(|_| !name.is_metadata) else { return Ok(Some(began.value)) };
        let mut from = began.value;
        let mut max = usize::MAX;
        let mut is_possible = true;
        if let Ret::Changed { position } = ret {
            let own = span.attempt.op.events().first();
            if own.and_then(|own| facts.position.get(own)).is_some_and(|own| own.value == *position) {
                return Ok(Some(from.max(Some(*position))));
            }
            // The delete wrote no event at this position, so the stream must already have been deleted. The
            // response then gives the store's last position, so check only the state at that position.
            from = from.max(last.min(Some(*position)));
            max = 1;
            is_possible = began.value <= Some(*position)
                && own.is_none_or(|own| !facts.position.contains_key(own) || facts.attempts(*own) > 1);
        }
        let empty = Stream::default();
        let stream = self.streams.get(name.stream).unwrap_or(&empty);
        let mut states = stream.states_from(from).take(max).filter(|_| is_possible);
        if let Some(state) = states.find(|state| explains(facts, state, &span.attempt.op, ret)) {
            return Ok(Some(state.position));
        }
        let is_later = self.later.get(name.stream).is_some_and(|later| *later < span.end());
        if is_possible && is_later && span.end() > spans[by].from() {
            return Ok(Some(from));
        }
        let (at, read_at) = (index(span), index(&spans[by]));
        let sentence = if let Ret::Changed { position } = ret {
            format!(
                "an op on {key} took effect at position {position} (index {at}), but a read of all events has nothing of it there (index {read_at})"
            )
        } else {
            let state = stream.states_from(from).next().unwrap_or_default();
            format!(
                "a response about {key} (index {at}) fits no state of it from position {} on; there, {}",
                from.unwrap_or(0),
                described(&state)
            )
        };
        let ops = [op, by, began.by].into_iter().filter(|op| *op < spans.len());
        Err(Clash { sentence, ops: ops.collect() })
    }
}

/// True if `op` can return `ret` in `state`. `Facts` has already checked each event's revision.
fn explains(facts: &Facts<'_>, state: &State, op: &Op, ret: &Ret) -> bool {
    // A soft delete only sets `$tb` (truncate before) in the stream's metadata. Stores differ in whether
    // later metadata can make the deleted events visible again, so accept both behaviors.
    explains_exactly(facts, state, op, ret) || explains_exactly(facts, &state.with_lasting_delete(), op, ret)
}

fn explains_exactly(facts: &Facts<'_>, state: &State, op: &Op, ret: &Ret) -> bool {
    let is_unexpected = |expected, last| {
        // A store may treat a stream that has only metadata as nonexistent.
        let may_reject = !state.allows(expected) || expected == Expected::Exists && state.last.is_none();
        last == state.last && !state.is_gone(expected) && may_reject
    };
    // With `$maxAge`, the oldest events may have expired.
    let fits = |count: u64, max: u64| count == max || count < max && state.has_age();
    match (op, ret) {
        (Op::Read { last }, Ret::Events(events)) => {
            let visible = if state.is_deleted { 0..0 } else { state.visible(false) };
            let count = events.len() as u64;
            let max = last.unwrap_or(u64::MAX).min(visible.end - visible.start);
            let revisions = visible.end - count.min(visible.end)..visible.end;
            fits(count, max)
                && if last.is_some() { are(events, revisions.rev()) } else { are(events, revisions) }
        }
        (Op::Follow { after, .. }, Ret::Followed { events, upto, caught_up }) => {
            let visible = state.visible(true);
            let first = visible.start.max(after.map_or(0, |after| after.saturating_add(1)));
            // The subscription's response covers the revisions `first..end`.
            let end = if upto == after { first } else { upto.map_or(0, |upto| upto.saturating_add(1)) };
            let is_in_time =
                if *caught_up { end == visible.end.max(first) } else { end <= visible.end.max(first) };
            let count = events.len() as u64;
            is_in_time
                && (upto == after || end > first)
                && fits(count, end - first)
                && are(events, end - count..end)
        }
        (Op::Append { expected, events }, Ret::Refused { last }) => {
            // Appends are idempotent: if the events are already stored right after the expected revision, the
            // store must return their position instead of rejecting the append.
            let is_there = facts.position.get(&events[0]).is_some_and(|at| Some(at.value) <= state.position);
            let place = facts.revision.get(&events[0]).filter(|_| is_there);
            let is_found = match expected {
                Expected::NoStream => place.is_some_and(|place| place.value == state.since),
                _ => place.is_some(),
            };
            is_unexpected(*expected, *last) && !is_found
        }
        (Op::Delete { expected, is_final, .. }, Ret::Refused { last }) => {
            let is_missing = !is_final && state.last.is_none() && last.is_none() && !state.is_over;
            is_missing || is_unexpected(*expected, *last)
        }
        (Op::Append { expected, .. } | Op::Delete { expected, .. }, Ret::Gone) => state.is_gone(*expected),
        (Op::SetMetadata { .. }, Ret::Gone) => state.is_over,
        // A soft delete succeeds without writing an event only if the stream was already deleted.
        (Op::Delete { expected, is_final: false, .. }, Ret::Changed { .. }) => {
            state.is_deleted && state.allows(*expected)
        }
        _ => false,
    }
}

/// True if `events` have exactly these revisions, in order.
fn are(events: &[Seen], revisions: impl Iterator<Item = u64>) -> bool {
    events.iter().map(|seen| seen.revision).eq(revisions)
}

fn described(state: &State) -> String {
    let visible = state.visible(false);
    if state.is_over {
        "it was deleted permanently".to_owned()
    } else if state.is_deleted {
        "it was deleted".to_owned()
    } else if visible.is_empty() {
        "it had no visible events".to_owned()
    } else {
        format!("its visible revisions were {} to {}", visible.start, visible.end - 1)
    }
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use history::{Attempt, History, Invocation, Key, Moment, Operation as _, Outcome, Process};
    use serde_json::json;

    use super::super::{ALL, Events, Metadata};
    use super::*;
    use crate::interface::{Budget, Checker as _};
    use crate::proof::unproven;
    use crate::verdict::Verdict;

    const KEEP_ONE: Metadata = Metadata { truncate_before: None, max_count: Some(1), max_age: None };

    fn seen(position: u64, revision: u64, event: u64, stream: &str) -> Seen {
        Seen {
            position,
            revision,
            event,
            stream: Some(Key::new(stream)).filter(|key| !key.as_str().is_empty()),
        }
    }

    fn append(event: u64, expected: Expected) -> Op {
        Op::Append { expected, events: [event].into() }
    }

    fn delete(event: u64) -> Op {
        Op::Delete { event, expected: Expected::Any, is_final: false }
    }

    fn read(events: &[Seen]) -> (Op, Ret) {
        (Op::Read { last: None }, Ret::Events(Arc::new(events.to_vec())))
    }

    /// A valid history in which a stream is written, deleted, recreated, and then limited to one event.
    fn valid() -> Vec<(&'static str, (Op, Ret))> {
        let all = [
            seen(1, 0, 1, "k"),
            seen(2, 1, 2, "k"),
            seen(3, 0, 3, "$$k"),
            seen(4, 1, 0, "$$k"),
            seen(5, 2, 4, "k"),
            seen(6, 3, 5, "k"),
            seen(7, 2, 6, "$$k"),
        ];
        vec![
            ("k", (append(1, Expected::NoStream), appended(0, 1))),
            ("k", (append(2, Expected::Any), appended(1, 2))),
            ("k", read(&[seen(1, 0, 1, ""), seen(2, 1, 2, "")])),
            ("k", (delete(3), Ret::Changed { position: 3 })),
            ("k", read(&[])),
            ("k", (append(9, Expected::Exists), Ret::Gone)),
            // A retry of an append from before the deletion returns its original position.
            ("k", (append(2, Expected::Any), appended(1, 2))),
            ("k", (append(4, Expected::NoStream), appended(2, 5))),
            ("k", (append(5, Expected::Exactly(2)), appended(3, 6))),
            ("k", (append(8, Expected::NoStream), Ret::Refused { last: Some(3) })),
            ("k", read(&[seen(5, 2, 4, ""), seen(6, 3, 5, "")])),
            ("k", (Op::SetMetadata { event: 6, metadata: KEEP_ONE }, appended(2, 7))),
            ("k", read(&[seen(6, 3, 5, "")])),
            (ALL, read(&all)),
        ]
    }

    /// Builds a sequential history.
    fn history(ops: Vec<(&str, (Op, Ret))>) -> History<Op, Ret> {
        let attempts = (0..).zip(ops).map(|(number, (key, (op, ret)))| Attempt {
            process: Process(number),
            node: None,
            key: Some(Key::new(key)),
            op,
            invoked: Moment { index: 2 * number, time: 2 * number },
            completed: Some(Moment { index: 2 * number + 1, time: 2 * number + 1 }),
            outcome: Outcome::Ok(ret),
        });
        let attempts: Vec<_> = attempts.collect();
        let lines = 2 * attempts.len() as u64;
        History { attempts, nemesis: Vec::new(), lines, torn: None }
    }

    /// Checks a sequential history. Returns the explanation, or an empty string if the history is valid.
    fn sentence(ops: Vec<(&str, (Op, Ret))>) -> String {
        match Events.check(&history(ops), &Budget::default()) {
            Verdict::Valid { .. } => String::new(),
            Verdict::Invalid { witness } => witness.sentence,
            Verdict::Unknown { why } => panic!("{why:?}"),
        }
    }

    #[test]
    fn deleted_stream_hides_its_events_and_can_be_written_again() {
        assert_eq!(sentence(valid()), "");
    }

    #[test]
    fn deleted_events_may_stay_hidden_after_a_metadata_write() {
        let set = ("k", (Op::SetMetadata { event: 3, metadata: KEEP_ONE }, appended(1, 3)));
        let ops = vec![set, ("k", read(&[])), read_all(&[seen(3, 1, 3, "$$k")])];
        assert_eq!(sentence(after_deletion(ops)), "");
    }

    #[test]
    fn wrong_response_about_deleted_stream_is_detected() {
        for (place, changed, expected) in [
            (
                4,
                read(&[seen(1, 0, 1, ""), seen(2, 1, 2, "")]),
                "a response about k (index 9) fits no state of it from position 3 on; there, it was deleted",
            ),
            (
                10,
                read(&[seen(1, 0, 1, ""), seen(2, 1, 2, ""), seen(5, 2, 4, ""), seen(6, 3, 5, "")]),
                "a response about k (index 21) fits no state of it from position 6 on; there, its visible revisions were 2 to 3",
            ),
            (
                12,
                read(&[seen(5, 2, 4, ""), seen(6, 3, 5, "")]),
                "a response about k (index 25) fits no state of it from position 7 on; there, its visible revisions were 3 to 3",
            ),
            (
                6,
                (append(2, Expected::Any), Ret::Appended { revision: 2, position: 4 }),
                "event 2 is at position 4 (index 13), and at 2 (index 3)",
            ),
            (
                9,
                (append(8, Expected::Exactly(3)), Ret::Refused { last: Some(3) }),
                "a response about k (index 19) fits no state of it from position 6 on; there, its visible revisions were 2 to 3",
            ),
        ] {
            let mut ops = valid();
            ops[place].1 = changed;
            assert_eq!(sentence(ops), expected);
        }
    }

    /// Prefixes `ops` with an append to `k` at position 1 and a deletion of `k` at position 2.
    fn after_deletion(ops: Vec<(&'static str, (Op, Ret))>) -> Vec<(&'static str, (Op, Ret))> {
        let first = ("k", (append(1, Expected::Any), appended(0, 1)));
        [first, ("k", (delete(2), Ret::Changed { position: 2 }))].into_iter().chain(ops).collect()
    }

    fn appended(revision: u64, position: u64) -> Ret {
        Ret::Appended { revision, position }
    }

    /// A read of `$all` that returns the two events from [`after_deletion`], followed by `others`.
    fn read_all(others: &[Seen]) -> (&'static str, (Op, Ret)) {
        (ALL, read(&[&[seen(1, 0, 1, "k"), seen(2, 0, 2, "$$k")], others].concat()))
    }

    fn read_last(max: u64, events: &[Seen]) -> (&'static str, (Op, Ret)) {
        (ALL, (Op::Read { last: Some(max) }, read(events).1))
    }

    fn follow(events: &[Seen], upto: u64, caught_up: bool) -> (&'static str, (Op, Ret)) {
        let ret = Ret::Followed { events: Arc::new(events.to_vec()), upto: Some(upto), caught_up };
        ("k", (Op::Follow { after: None, prefix: None }, ret))
    }

    #[test]
    fn wrong_response_in_history_with_deletions_is_detected() {
        let add = |revision, position| ("m", (append(3, Expected::Any), appended(revision, position)));
        let set =
            |key, revision| (key, (Op::SetMetadata { event: 3, metadata: KEEP_ONE }, appended(revision, 3)));
        let three = [seen(3, 0, 3, "m")];
        for (ops, expected) in [
            (vec![add(0, 3), read_all(&[])], "lacks event 3 at position 3"),
            (vec![set("m", 0), read_all(&[])], "lacks event 3 at position 3"),
            (
                vec![("m", (delete(3), Ret::Changed { position: 3 })), read_all(&[])],
                "has nothing of it there",
            ),
            (
                vec![add(0, 3), (ALL, read(&[]))],
                "an op on k took effect at position 2 (index 3), but a read of all events has nothing of it there (index 7)",
            ),
            (vec![add(0, 3), ("m", read(&[]))], "lacks event 3 at position 3"),
            (vec![read_all(&[]), ("k", read(&[seen(1, 0, 1, "")])), read_all(&[])], "it was deleted"),
            (vec![read_all(&[]), ("k", read(&[seen(1, 0, 1, "")]))], "it was deleted"),
            (vec![read_all(&[]), ("k", read(&[seen(9, 0, 9, "")]))], "no client appended it"),
            (vec![add(0, 99), read_all(&three)], "event 3 is at position 3 (index 7), and at 99"),
            (vec![add(7, 3), read_all(&three)], "event 3 is revision 0 of m (index 7), and revision 7"),
            (
                vec![("k", (delete(4), Ret::Changed { position: 1 })), read_all(&[])],
                "has nothing of it there",
            ),
            (vec![(ALL, read(&[seen(2, 0, 2, "$$k"), seen(1, 0, 1, "k")]))], "returned position 1 after 2"),
            (vec![(ALL, read(&[seen(1, 0, 1, "k"), seen(1, 0, 2, "$$k")]))], "position 1 has event 2"),
            (vec![add(0, 3), read_last(1, &[seen(1, 0, 1, "k")])], "lacks event 3 at position 3"),
            (
                vec![read_all(&[]), add(0, 3), read_last(2, &[three[0].clone(), seen(1, 0, 1, "k")])],
                "left some out",
            ),
            (
                vec![set("k", 1), follow(&[], 0, false), read_all(&[seen(3, 1, 3, "$$k")])],
                "visible revisions were 0 to 0",
            ),
            (
                vec![add(0, 4), read_all(&[seen(3, 1, 0, "$$k"), seen(4, 0, 3, "m")])],
                "among the events of another append",
            ),
            (vec![("m", (append(3, Expected::Any), Ret::Gone))], "no client did that"),
        ] {
            let found = sentence(after_deletion(ops.clone()));
            assert!(found.contains(expected), "{found:?} for {ops:?}");
        }
    }

    #[test]
    fn right_response_in_history_with_deletions_is_valid() {
        let add = |event, expected, position| ("m", (append(event, expected), appended(0, position)));
        let set = ("m", (Op::SetMetadata { event: 3, metadata: KEEP_ONE }, appended(0, 3)));
        let both = [seen(3, 0, 3, "$$m"), seen(4, 0, 4, "m")];
        for ops in [
            vec![
                read_last(1, &[seen(2, 0, 2, "$$k")]),
                read_last(9, &[seen(2, 0, 2, "$$k"), seen(1, 0, 1, "k")]),
            ],
            // A client may use event ID 0, even though store-generated events have that ID too.
            vec![add(0, Expected::Any, 3), read_all(&[seen(3, 0, 0, "m")])],
            vec![set.clone(), add(4, Expected::Exists, 4), read_all(&both)],
            vec![
                set,
                ("m", (append(4, Expected::Exists), Ret::Refused { last: None })),
                read_all(&both[..1]),
            ],
            // A repeated deletion returns the store's last position.
            vec![
                add(3, Expected::Any, 3),
                ("k", (delete(2), Ret::Changed { position: 3 })),
                read_all(&[seen(3, 0, 3, "m")]),
            ],
        ] {
            assert_eq!(sentence(after_deletion(ops.clone())), "", "{ops:?}");
        }
    }

    #[test]
    fn empty_store_precedes_position_zero() {
        let first = ("k", (append(1, Expected::Any), appended(0, 0)));
        let deletion = ("k", (delete(2), Ret::Changed { position: 1 }));
        let all = [seen(0, 0, 1, "k"), seen(1, 0, 2, "$$k")];
        let follow_all = |events: &[Seen]| (ALL, follow(events, 0, true).1);
        let rest = [follow_all(&all[..1]), deletion, (ALL, read(&all))];
        for empty in [(ALL, read(&[])), ("k", read(&[])), read_last(1, &[]), follow_all(&[])] {
            let mut ops = vec![empty.clone(), first.clone()];
            ops.extend_from_slice(&rest);
            assert_eq!(sentence(ops), "", "{empty:?}");

            let stale = sentence(vec![first.clone(), empty]);
            assert!(stale.contains("lacks event 1 at position 0"), "{stale}");
        }
    }

    #[test]
    fn unproven_without_read_of_all_events() {
        let reason = |ops| unproven(&history(after_deletion(ops))).unwrap_or_default();
        let expected = "`delete` can hide events, and no read of `$all`, which shows them, returned";
        assert_eq!(reason(vec![("k", read(&[]))]), expected);
        assert_eq!(reason(vec![read_all(&[])]), "");
    }

    #[test]
    fn invalid_change_is_rejected() {
        for (f, value) in [
            ("set-metadata", json!({ "event": 1, "$maxCount": "1" })),
            ("set-metadata", json!({ "event": 1, "$tb": -1 })),
            ("set-metadata", json!({ "event": 0 })),
            ("delete", json!({ "event": 0, "expected": "any", "final": false })),
        ] {
            assert!(Op::read_invocation(&Invocation { f: f.to_owned(), value }).is_err());
        }
    }

    #[test]
    fn ops_and_results_round_trip_through_json() {
        let is_final = Op::Delete { event: 3, expected: Expected::Exactly(4), is_final: true };
        for (op, ret) in [
            (is_final.clone(), Ret::Changed { position: 9 }),
            (is_final, Ret::Refused { last: Some(5) }),
            (Op::SetMetadata { event: 6, metadata: KEEP_ONE }, Ret::Appended { revision: 2, position: 7 }),
            (append(9, Expected::Any), Ret::Gone),
        ] {
            let read = Op::read_invocation(&op.invocation()).unwrap();
            assert_eq!((&read, read.read_completion(&op.completion(&ret)).unwrap()), (&op, ret));
        }
    }
}
