//! Checks that switchable bugs in appends, sealing and reads cause their documented misbehavior, and that the
//! store is correct without them.
#![cfg(feature = "bugs")]
#![expect(clippy::unwrap_used, reason = "a test ends where something is missing")]

use bytes::Bytes;
use events::cursor::{Begin, Page, Source};
use events::{
    Append, Archive, Bug, Command, Cursor, Damaged, EventId, Expected, Files, Limits, NewEvent, NoFiles,
    Reply, Store, StoreError, View, Write,
};
use raft::machine::Attachment;
use raft::{Bugs, Entry, EntryId, Payload, StateMachine as _, Wall};

/// Creates a store that starts a new event file after every four events.
fn store(bug: Option<Bug>) -> Store {
    Store::with(Limits { events: 4, bytes: u64::MAX }).with_bugs(Bugs::of(bug))
}

fn append(expected: Expected, ids: &[u8]) -> Append {
    let event = |id: &u8| NewEvent { id: EventId([*id; 16]), kind: "x".into(), ..NewEvent::default() };
    let write = Write { stream: "a".into(), expected, events: ids.iter().map(event).collect() };
    Append { writes: vec![write], checks: Vec::new() }
}

/// Applies an append as a log entry whose timestamp, in seconds, is `second`.
fn apply(store: &mut Store, second: u64, append: Append) -> Reply {
    let payload = Payload::Command(Command::Append(append).encode(None));
    let stamp = Wall(second * 1_000_000_000);
    let entry = Entry { id: EntryId::new(second, 1), stamp, request: None, payload };
    let Payload::Command(command) = &entry.payload else { unreachable!() };
    store.apply(&entry, command)
}

/// A store with an event for each of these ids, each from its own append.
fn filled(bug: Option<Bug>, ids: std::ops::RangeInclusive<u8>) -> Store {
    let mut store = store(bug);
    for id in ids {
        apply(&mut store, id.into(), append(Expected::Any, &[id]));
    }
    store
}

fn view(store: &Store) -> View {
    let Reply::View(view) = store.query(&()) else { panic!("a view is asked for") };
    view
}

fn ids(page: &Page) -> Vec<u8> {
    page.events.iter().map(|event| event.sent.id.0[0]).collect()
}

fn read(view: &View, archive: &Archive<impl Files>) -> Result<Page, Damaged> {
    Cursor::read(view, Source::All, Begin::Start, false, u64::MAX, None).unwrap().page(view, archive, Wall(0))
}

fn all(store: &Store) -> Vec<u8> {
    ids(&read(&view(store), &Archive::new(NoFiles)).unwrap())
}

#[test]
fn retry_appends_twice() {
    let appended = |bug| {
        let mut store = filled(bug, 1..=1);
        apply(&mut store, 2, append(Expected::Any, &[1]));
        all(&store)
    };
    assert_eq!((appended(None), appended(Some(Bug::RetryAppendsTwice))), (vec![1], vec![1, 1]));
}

#[test]
fn expectation_before_log() {
    let mut store = filled(Some(Bug::ExpectationBeforeLog), 1..=1);
    let seen = store.view();
    let checked = || append(Expected::Exactly(0), &[2]).checked_before_log(&seen);
    assert!(matches!(apply(&mut store, 2, checked().unwrap()), Reply::Done { .. }));
    // This append expects a revision that is now stale. The store rejects it, unless the bug has checked it
    // against the old view `seen`.
    let late = Append { writes: append(Expected::Exactly(0), &[3]).writes, checks: Vec::new() };
    assert!(matches!(apply(&mut store, 3, late.clone()), Reply::Refused(StoreError::Unexpected { .. })));
    assert!(matches!(apply(&mut store, 4, late.checked_before_log(&seen).unwrap()), Reply::Done { .. }));
    append(Expected::NoStream, &[4]).checked_before_log(&seen).unwrap_err();
}

#[test]
fn rejected_append_takes_position() {
    let position = |bug| {
        let mut store = filled(bug, 1..=1);
        apply(&mut store, 2, append(Expected::NoStream, &[2]));
        apply(&mut store, 3, append(Expected::Any, &[3]));
        assert_eq!(all(&store), [1, 3]);
        store.position()
    };
    assert_eq!((position(None), position(Some(Bug::RefusedTakesPosition))), (2, 3));
}

#[test]
fn seal_drops_last() {
    let found = |bug| all(&filled(bug, 1..=6));
    assert_eq!(found(None), [1, 2, 3, 4, 5, 6]);
    assert_eq!(found(Some(Bug::SealDropsLast)), [1, 2, 3, 5, 6]);
}

#[test]
fn seal_by_local_clock() {
    let sealed = |bug| {
        let mut store = store(bug);
        apply(&mut store, 1, append(Expected::Any, &[1]));
        // Simulate a second node by restoring a snapshot of the first store.
        let mut other = self::store(bug);
        other.restore(&mut store.freeze()).unwrap();
        for second in [8, 12] {
            apply(&mut store, second, append(Expected::Any, &[u8::try_from(second).unwrap()]));
            apply(&mut other, second, append(Expected::Any, &[u8::try_from(second).unwrap()]));
        }
        (store.unstored().is_some(), other.unstored().is_some())
    };
    assert_eq!(sealed(None), (false, false));
    assert_eq!(sealed(Some(Bug::SealByLocalClock)), (true, false));
}

#[test]
fn split_append_visible() {
    let seen = |bug| {
        let mut store = store(bug);
        apply(&mut store, 1, append(Expected::Any, &[1, 2, 3]));
        (all(&store), all(&store))
    };
    assert_eq!(seen(None), (vec![1, 2, 3], vec![1, 2, 3]));
    assert_eq!(seen(Some(Bug::SplitAppendVisible)), (vec![1, 2], vec![1, 2, 3]));
}

#[test]
fn resume_skips_one_and_checkpoint_ahead() {
    let resumed = |bug| {
        let view = view(&filled(bug, 1..=3));
        let mut cursor = Cursor::follow(&view, Source::All, Begin::At(1), None);
        let page = cursor.page(&view, &Archive::new(NoFiles), Wall(0)).unwrap();
        (ids(&page), cursor.done())
    };
    assert_eq!(resumed(None), (vec![2, 3], Some(3)));
    assert_eq!(resumed(Some(Bug::ResumeSkipsOne)), (vec![3], Some(3)));
    assert_eq!(resumed(Some(Bug::CheckpointAhead)), (vec![2, 3], Some(4)));
}

/// Event files that are all damaged.
struct Broken;

impl Files for Broken {
    fn read(&self, number: u64, _: u64, _: usize) -> Result<Bytes, Damaged> {
        Err(Damaged::new(number, "it is damaged"))
    }
}

#[test]
fn end_at_damage() {
    let read = |bug| {
        let mut store = filled(bug, 1..=6);
        store.stored(Attachment { length: 1000, hash: [0; 32] });
        // The bug only swallows corruption errors, so the transient error from `NoFiles` must still fail the
        // read.
        read(&store.view(), &Archive::new(NoFiles)).unwrap_err();
        read(&store.view(), &Archive::new(Broken)).map(|page| (ids(&page), page.is_last))
    };
    assert_eq!(read(None).unwrap_err().number, 1);
    assert_eq!(read(Some(Bug::EndAtDamage)), Ok((Vec::new(), true)));
}
