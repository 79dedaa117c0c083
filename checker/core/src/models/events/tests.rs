//! Compares the event store checker with a brute-force search that tries every order of the ops.

use std::collections::BTreeSet;

use history::{Attempt, Moment, Outcome, Process};
use proptest::prelude::*;

use super::*;

/// The lowest event ID used for deletions.
const DELETIONS: u64 = 1000;

/// A reference implementation of the store: a list of all events in order.
#[derive(Clone, Default)]
struct Store(Vec<(Key, u64, u64)>);

impl Store {
    fn last(&self, stream: &Key) -> Option<u64> {
        self.0.iter().rev().find(|(of, ..)| of == stream).map(|(_, revision, _)| *revision)
    }

    fn add(&mut self, stream: &Key, event: u64) {
        let next = self.last(stream).map_or(0, |last| last + 1);
        self.0.push((stream.clone(), next, event));
    }

    /// The first revision after the last deletion of a stream, and whether it is still deleted.
    fn deleted(&self, stream: &Key) -> (u64, bool) {
        let metadata = metadata_of(stream);
        let Some(at) = self.0.iter().rposition(|(of, _, event)| *of == metadata && *event >= DELETIONS)
        else {
            return (0, false);
        };
        let since = self.0[..at].iter().filter(|(of, ..)| of == stream).count() as u64;
        (since, self.last(stream).is_none_or(|last| last < since))
    }

    fn apply(&mut self, stream: &Key, op: &Op) -> Ret {
        let (since, is_deleted) = self.deleted(stream);
        match op {
            Op::Append { expected, events } => {
                let last = events[events.len() - 1];
                let there = self.0.iter().position(|(.., event)| *event == last);
                let mut revision = self.last(stream);
                let is_as_expected = match expected {
                    Expected::Exactly(_) => expected.holds(revision),
                    _ => expected.holds(revision.filter(|_| !is_deleted)),
                };
                if is_deleted && *expected == Expected::Exists {
                    return Ret::Gone;
                }
                // A `NoStream` append is deduplicated only against events since the last deletion, unless the
                // stream is still deleted.
                let is_known =
                    |at: &usize| is_as_expected || *expected != Expected::NoStream || self.0[*at].1 >= since;
                if let Some(at) = there.filter(is_known) {
                    return Ret::Appended { revision: self.0[at].1, position: at as u64 + 1 };
                }
                if !is_as_expected {
                    return Ret::Refused { last: revision };
                }
                if is_deleted {
                    self.add(&metadata_of(stream), 0);
                }
                for event in events.iter() {
                    let next = revision.map_or(0, |last| last + 1);
                    self.0.push((stream.clone(), next, *event));
                    revision = Some(next);
                }
                Ret::Appended { revision: revision.unwrap_or(0), position: self.0.len() as u64 }
            }
            Op::Read { last } => {
                let is_of_all = stream.as_str() == ALL;
                let is_shown = |of: &Key, revision: u64| of == stream && revision >= since && !is_deleted;
                let all = (1..).zip(&self.0);
                let all = all.filter(|(_, (of, revision, _))| is_of_all || is_shown(of, *revision));
                let mut events: Vec<Seen> = all
                    .map(|(position, (of, revision, event))| Seen {
                        position,
                        revision: *revision,
                        event: *event,
                        stream: is_of_all.then(|| of.clone()),
                    })
                    .collect();
                if let Some(last) = last {
                    events.reverse();
                    events.truncate(usize::try_from(*last).unwrap());
                }
                Ret::Events(Arc::new(events))
            }
            Op::Follow { after, prefix } => {
                let Ret::Events(all) = self.apply(stream, &Op::Read { last: None }) else { unreachable!() };
                let place = |event: &Seen| match event.stream {
                    Some(_) => event.position,
                    None => event.revision,
                };
                let is_wanted = |event: &&Seen| {
                    let name = event.stream.as_ref().map_or("", Key::as_str);
                    !name.starts_with('$')
                        && after.is_none_or(|after| place(event) > after)
                        && prefix.as_ref().is_none_or(|prefix| name.starts_with(&prefix[..]))
                };
                let events: Vec<Seen> = all.iter().filter(is_wanted).cloned().collect();
                // Report the last event sent as the subscription's progress. A real server may report a later
                // position because of its internal events, but that reveals nothing about the clients'
                // events.
                let upto = events.last().map(place).max(*after);
                Ret::Followed { events: Arc::new(events), upto, caught_up: true }
            }
            Op::Delete { event, .. } => {
                if self.last(stream).is_none() {
                    return Ret::Refused { last: None };
                }
                if !is_deleted {
                    self.add(&metadata_of(stream), *event);
                }
                Ret::Changed { position: self.0.len() as u64 }
            }
            Op::SetMetadata { .. } => unreachable!("see `deletions`"),
        }
    }
}

fn metadata_of(stream: &Key) -> Key {
    Key::new(format!("$${}", stream.as_str()))
}

/// True if the remaining ops can be linearized, starting from `store`.
fn can_follow(store: &Store, left: &BTreeSet<usize>, all: &[Attempt<Op, Ret>]) -> bool {
    if left.iter().all(|op| all[*op].ret().is_none()) {
        return true;
    }
    let first_end = left.iter().filter(|op| all[**op].ret().is_some()).filter_map(|op| all[*op].completed);
    let first_end = first_end.map(|end| end.index).min().unwrap_or(u64::MAX);
    left.iter().any(|op| {
        let attempt = &all[*op];
        if attempt.invoked.index > first_end || attempt.failed() {
            return false;
        }
        let mut store = store.clone();
        let ret = store.apply(attempt.key.as_ref().unwrap(), &attempt.op);
        let rest: BTreeSet<usize> = left.iter().copied().filter(|other| other != op).collect();
        attempt.ret().is_none_or(|given| *given == ret) && can_follow(&store, &rest, all)
    })
}

/// Builds an op and its stream from two random numbers. Appends with the same events are always identical.
fn asked((stream, kind): (usize, u64), number: usize) -> (Key, Op) {
    let key = |name: &str| Key::new(name);
    match kind {
        0 => (key(["a", "b"][stream]), Op::Read { last: None }),
        1 => (key(["a", "b"][stream]), Op::Read { last: Some(1) }),
        2 | 3 => (key(ALL), Op::Read { last: None }),
        15 => (key(ALL), Op::Read { last: Some(1 + stream as u64) }),
        16 => {
            let event = DELETIONS + number as u64;
            (key(["a", "b"][stream]), Op::Delete { event, expected: Expected::Any, is_final: false })
        }
        12 => (key("a"), Op::Follow { after: (stream == 1).then_some(0), prefix: None }),
        13 => (key(ALL), Op::Follow { after: (stream == 1).then_some(1), prefix: None }),
        14 => (key(ALL), Op::Follow { after: (stream == 1).then_some(2), prefix: Some("a".into()) }),
        number => {
            let expected = [Expected::Any, Expected::NoStream, Expected::Exists, Expected::Exactly(1)];
            let events = if number % 2 == 0 { vec![10 * number] } else { vec![10 * number, 10 * number + 1] };
            let expected = expected[usize::try_from(number).unwrap() % 4];
            (key(if number < 8 { "a" } else { "b" }), Op::Append { expected, events: events.into() })
        }
    }
}

/// Generates a linearizable history, and then corrupts one response if `lie` is set.
fn history(steps: &[((usize, u64), u8, u8)], lie: Option<(usize, u64)>) -> History<Op, Ret> {
    let (mut store, mut attempts, mut line) = (Store::default(), Vec::new(), 0);
    let mut open: Vec<usize> = Vec::new();
    let moment = |line: u64| Moment { index: line, time: line };
    for (number, (what, ends, fate)) in steps.iter().enumerate() {
        let (key, op) = asked(*what, number);
        attempts.push(Attempt {
            process: Process(number as u64),
            node: None,
            key: Some(key),
            op,
            invoked: moment(line),
            completed: None,
            outcome: Outcome::Info(String::new()),
        });
        line += 1;
        open.push(number);
        while open.len() > usize::from(*ends) {
            let attempt: &mut Attempt<Op, Ret> = &mut attempts[open.remove(usize::from(*fate) % open.len())];
            let key = attempt.key.clone().unwrap();
            let ret = (*fate != 9).then(|| store.apply(&key, &attempt.op));
            attempt.completed = Some(moment(line));
            // Some ops take effect, but their responses are lost.
            attempt.outcome = ret.filter(|_| *fate < 7).map_or(Outcome::Info(String::new()), Outcome::Ok);
            line += 1;
        }
    }
    // The checker needs a final read of `$all` to know which events other reads missed.
    let key = Key::new(ALL);
    attempts.push(Attempt {
        process: Process(steps.len() as u64),
        node: None,
        op: Op::Read { last: None },
        invoked: moment(line),
        completed: Some(moment(line + 1)),
        outcome: Outcome::Ok(store.apply(&key, &Op::Read { last: None })),
        key: Some(key),
    });
    line += 2;
    if let Some((which, by)) = lie {
        let count = attempts.len();
        let changed = &mut attempts[which % count];
        if let Outcome::Ok(ret) = &mut changed.outcome {
            *ret = match ret.clone() {
                Ret::Appended { revision, position } if by % 2 == 0 => {
                    Ret::Appended { revision: revision + 1, position }
                }
                Ret::Appended { revision, position } => Ret::Appended { revision, position: position + 1 },
                // Corrupt the position by decrementing it. A higher position could be valid, because it could
                // belong to a store-generated event.
                Ret::Changed { position } => Ret::Changed { position: position - 1 },
                Ret::Refused { last } => {
                    Ret::Refused { last: last.map_or(Some(0), |last| last.checked_sub(1)) }
                }
                Ret::Events(events) => {
                    let mut events = (*events).clone();
                    events.pop();
                    Ret::Events(Arc::new(events))
                }
                Ret::Followed { events, upto, caught_up } => {
                    let mut events = (*events).clone();
                    events.pop();
                    Ret::Followed { events: Arc::new(events), upto, caught_up }
                }
                Ret::Gone => Ret::Gone,
            };
        }
    }
    History { attempts, nemesis: Vec::new(), lines: line, torn: None }
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(ProptestConfig::default().cases.max(3000)))]

    #[test]
    fn positions_agree_with_search(
        steps in prop::collection::vec(((0..2_usize, 0..17_u64), 0..4_u8, 0..10_u8), 1..8),
        lie in prop::option::of((0..8_usize, 0..2_u64)),
    ) {
        let history = history(&steps, lie);
        let all: BTreeSet<usize> = (0..history.attempts.len()).collect();
        let is_valid = can_follow(&Store::default(), &all, &history.attempts);
        let verdict = Events.check(&history, &Budget::default());
        prop_assert_eq!(verdict.word() == "valid", is_valid, "{:?}", verdict);
        prop_assert!(lie.is_some() || is_valid);
    }

    #[test]
    fn incomplete_history_is_not_invalid(
        steps in prop::collection::vec(((0..2_usize, 0..17_u64), 0..4_u8, 0..10_u8), 1..8),
        lines in 0..16_u64,
    ) {
        let mut history = history(&steps, None);
        // Truncate the history. Ops in flight lose their responses, and the final read may be cut off.
        history.attempts.retain(|attempt| attempt.invoked.index < lines);
        for attempt in &mut history.attempts {
            if attempt.completed.is_some_and(|end| end.index >= lines) {
                (attempt.completed, attempt.outcome) = (None, Outcome::Info(String::new()));
            }
        }
        history.lines = lines;
        let verdict = Events.check(&history, &Budget::default());
        prop_assert_ne!(verdict.word(), "invalid", "{:?}", verdict);
    }
}
