//! Tests for appends, deletes and retries in the state machine, and for their encodings.

use bytes::Bytes;
use events::cursor::{Absent, Begin, Source};
use events::{
    Append, Archive, Command, Cursor, Delete, Event, EventId, Expected, Limits, NewEvent, NoFiles, Reply,
    Store, StoreError, Write,
};
use raft::{Entry, EntryId, Payload, StateMachine as _, Wall};

fn entry(index: u64) -> Entry {
    Entry { id: EntryId::new(index, 1), stamp: Wall(1000 + index), request: None, payload: Payload::Noop }
}

fn event(number: u8) -> NewEvent {
    let strings = [&[number][..], b"meta", &[number; 3]].map(Bytes::copy_from_slice);
    let [kind, metadata, data] = strings;
    NewEvent { id: EventId([number; 16]), kind, is_json: number.is_multiple_of(2), metadata, data }
}

fn write(stream: &'static str, expected: Expected, events: &[u8]) -> Write {
    let events = events.iter().copied().map(event).collect();
    Write { stream: stream.into(), expected, events }
}

fn append_all(store: &mut Store, writes: Vec<Write>) -> Reply {
    let command = Command::Append(Append { writes, checks: Vec::new() });
    store.apply(&entry(store.view().position()), &command.encode(None))
}

fn append(store: &mut Store, stream: &'static str, expected: Expected, events: &[u8]) -> Reply {
    append_all(store, vec![write(stream, expected, events)])
}

fn delete(store: &mut Store, stream: &'static str, expected: Expected, is_final: bool) -> Reply {
    let id = EventId([200 + u8::from(is_final); 16]);
    let command = Command::Delete(Delete { stream: stream.into(), expected, is_final, id });
    store.apply(&entry(store.view().position()), &command.encode(None))
}

fn done(revision: u64, position: u64) -> Reply {
    Reply::Done { revisions: vec![Some(revision)], position }
}

fn unexpected(last: Option<u64>, since: u64) -> Reply {
    Reply::Refused(StoreError::Unexpected { stream: "a".into(), last, since })
}

/// The types of the events that a reader of a stream sees.
fn seen(store: &Store, stream: &'static str, now: u64) -> Result<Vec<u8>, Absent> {
    let (view, archive) = (store.view(), Archive::new(NoFiles));
    let mut cursor = Cursor::read(&view, Source::Stream(stream.into()), Begin::Start, false, u64::MAX, None)?;
    Ok(cursor
        .page(&view, &archive, Wall(now))
        .expect("everything is in memory")
        .events
        .iter()
        .map(|event| event.sent.kind[0])
        .collect())
}

#[test]
fn expectation_decides_whether_events_are_appended() {
    use Expected::{Any, Exactly, Exists, NoStream};
    let deleted = || Reply::Refused(StoreError::Deleted("a".into()));
    for (expected, missing, present, after_delete) in [
        (Any, done(0, 1), done(2, 3), done(2, 5)),
        (NoStream, done(0, 1), unexpected(Some(1), 0), done(2, 5)),
        (Exists, unexpected(None, 0), done(2, 3), deleted()),
        (Exactly(0), unexpected(None, 0), unexpected(Some(1), 0), unexpected(Some(1), 2)),
        (Exactly(1), unexpected(None, 0), done(2, 3), done(2, 5)),
        (Exactly(2), unexpected(None, 0), unexpected(Some(1), 0), unexpected(Some(1), 2)),
    ] {
        let mut store = Store::new();
        assert_eq!(append(&mut store, "a", expected, &[3]), missing, "{expected:?}, no stream");
        let mut store = Store::new();
        append(&mut store, "a", Any, &[1, 2]);
        let mut other = store.clone();
        assert_eq!(append(&mut other, "a", expected, &[3]), present, "{expected:?}, two events");
        delete(&mut store, "a", Any, false);
        assert_eq!(append(&mut store, "a", expected, &[3]), after_delete, "{expected:?}, deleted");
        delete(&mut store, "a", Any, true);
        assert_eq!(append(&mut store, "a", expected, &[3]), deleted(), "{expected:?}, deleted for good");
    }
}

#[test]
fn append_to_several_streams_is_atomic() {
    let mut store = Store::new();
    let both = |expected| vec![write("b", Expected::Any, &[1, 2]), write("a", expected, &[3])];
    assert_eq!(append_all(&mut store, both(Expected::Exists)), unexpected(None, 0));
    assert_eq!(store, Store::new());
    let reply = append_all(&mut store, both(Expected::NoStream));
    assert_eq!(reply, Reply::Done { revisions: vec![Some(1), Some(0)], position: 3 });
    let last: Vec<bool> = (1..=3).map(|position| store.view().event(position).unwrap().is_last).collect();
    assert_eq!(last, [false, false, true]);
    let checks = vec![(Bytes::from_static(b"a"), Expected::Exactly(7))];
    let checked = Append { writes: vec![write("b", Expected::Any, &[4])], checks };
    assert_eq!(store.apply(&entry(3), &Command::Append(checked).encode(None)), unexpected(Some(0), 0));
}

#[test]
fn retried_append_gets_the_first_reply() {
    let mut store = Store::new();
    append(&mut store, "a", Expected::Any, &[9]);
    for (expected, events) in [(Expected::Any, &[1, 2][..]), (Expected::Exists, &[3])] {
        let first = append(&mut store, "a", expected, events);
        append(&mut store, "a", Expected::Any, &[events[0] + 100]);
        let position = store.view().position();
        assert_eq!(append(&mut store, "a", expected, events), first);
        assert_eq!(store.view().position(), position);
    }
    // A partial or reordered match is not a retry, but a different append that reuses IDs.
    for events in [&[2, 1][..], &[2, 50], &[50, 2], &[1, 3]] {
        assert_eq!(append(&mut store, "a", Expected::Any, events), unexpected(Some(5), 0), "{events:?}");
    }
    // In another stream, the same ids mean different events.
    assert_eq!(append(&mut store, "b", Expected::Any, &[1, 2]), done(1, 8));
}

#[test]
fn append_with_duplicate_ids_is_a_retry_only_if_all_match() {
    for (before, events, expected) in [
        (&[1, 1][..], &[1, 1][..], done(1, 2)),
        (&[2, 1, 3, 1], &[1, 3, 1], done(3, 4)),
        (&[2, 1], &[1, 1], unexpected(Some(1), 0)),
        (&[1], &[1, 1], unexpected(Some(0), 0)),
    ] {
        let mut store = Store::new();
        append(&mut store, "a", Expected::NoStream, before);
        assert_eq!(append(&mut store, "a", Expected::Any, events), expected, "{events:?} after {before:?}");
        assert_eq!(store.position(), before.len() as u64);
    }
}

/// A retry is recognized even after its stream was deleted, as in `KurrentDB`. Otherwise, a late retry would
/// recreate the stream.
#[test]
fn retried_append_gets_the_first_reply_after_a_deletion() {
    for expected in [Expected::Any, Expected::NoStream] {
        let mut store = Store::new();
        append(&mut store, "a", Expected::NoStream, &[1, 2]);
        delete(&mut store, "a", Expected::Any, false);
        assert_eq!(append(&mut store, "a", expected, &[1, 2]), done(1, 2));
        assert_eq!(seen(&store, "a", 0), Err(Absent::Missing));
        assert_eq!(append(&mut store, "a", expected, &[3]), done(2, 5), "another one begins it again");
    }
}

/// Old logs can contain version 2 commands. For those, appending the same event IDs after a delete must still
/// add new events, instead of counting as a retry.
#[test]
fn commands_of_version_2_keep_their_effect() {
    let mut store = Store::new();
    append(&mut store, "a", Expected::NoStream, &[1, 2]);
    delete(&mut store, "a", Expected::Any, false);
    let append = Append { writes: vec![write("a", Expected::Any, &[1, 2])], checks: Vec::new() };
    let mut command = Command::Append(append).encode(Some(Limits::default())).to_vec();
    assert_eq!(std::mem::replace(&mut command[0], 2), 3);
    assert_eq!(store.apply(&entry(9), &command.into()), done(3, 6));
    assert_eq!(seen(&store, "a", 0), Ok(vec![1, 2]));
}

#[test]
fn command_from_a_newer_version_is_rejected() {
    let store = Store::new();
    let why = store.check(&Bytes::from_static(&[5, 0])).unwrap_err();
    assert_eq!(why.to_string(), "a command of the event store has version 5, which this build does not read");
    assert_eq!(store.check(&Bytes::from_static(&[3, 0])), Ok(()));
    assert!(store.check(&Bytes::from_static(&[1, 99])).is_err(), "a later kind");
}

#[test]
fn retried_append_with_exact_revision_is_found() {
    let mut store = Store::new();
    append(&mut store, "a", Expected::Any, &[9]);
    let exact = write("a", Expected::Exactly(0), &[1, 2]);
    assert_eq!(append_all(&mut store, vec![exact.clone()]), done(2, 3));
    assert_eq!(append_all(&mut store, vec![exact.clone()]), unexpected(Some(2), 0));
    assert_eq!(store.view().done_before(&Archive::new(NoFiles), &exact, 0).unwrap(), Some((2, 3)));
    for other in [write("a", Expected::Exactly(0), &[1, 3]), write("a", Expected::Exactly(1), &[1, 2])] {
        assert_eq!(store.view().done_before(&Archive::new(NoFiles), &other, 0).unwrap(), None, "{other:?}");
    }
    delete(&mut store, "a", Expected::Any, false);
    let anew = write("a", Expected::NoStream, &[5]);
    assert_eq!(append_all(&mut store, vec![anew.clone()]), done(3, 6));
    assert_eq!(append_all(&mut store, vec![anew.clone()]), unexpected(Some(3), 3));
    assert_eq!(store.view().done_before(&Archive::new(NoFiles), &anew, 3).unwrap(), Some((3, 6)));
}

#[test]
fn deleted_stream_continues_after_its_old_events() {
    let mut store = Store::new();
    let metadata = NewEvent {
        kind: "$metadata".into(),
        data: r#"{"$maxCount":2,"owner":"me"}"#.into(),
        ..NewEvent::default()
    };
    append(&mut store, "a", Expected::Any, &[1, 2, 3]);
    append_all(
        &mut store,
        vec![Write { stream: "$$a".into(), expected: Expected::NoStream, events: vec![metadata] }],
    );
    assert_eq!(seen(&store, "a", 0), Ok(vec![2, 3]));
    delete(&mut store, "a", Expected::Exactly(2), false);
    assert_eq!(seen(&store, "a", 0), Err(Absent::Missing));
    append(&mut store, "a", Expected::NoStream, &[4]);
    assert_eq!(seen(&store, "a", 0), Ok(vec![4]));
    let (view, archive) = (store.view(), Archive::new(NoFiles));
    let mut cursor = Cursor::read(&view, Source::Stream("$$a".into()), Begin::End, true, 1, None).unwrap();
    let now = cursor.page(&view, &archive, Wall(0)).unwrap().events.remove(0).sent.data;
    assert_eq!(now, r#"{"$maxCount":2,"$tb":3,"owner":"me"}"#);
    delete(&mut store, "a", Expected::Any, true);
    assert_eq!(seen(&store, "a", 0), Err(Absent::Tombstoned));
    assert_eq!(seen(&store, "$$a", 0), Err(Absent::Tombstoned));
}

#[test]
fn only_permanent_deletion_works_without_a_stream() {
    let deleted = || Reply::Refused(StoreError::Deleted("a".into()));
    let nothing = |position| Reply::Done { revisions: Vec::new(), position };
    let mut store = Store::new();
    assert_eq!(delete(&mut store, "a", Expected::Any, false), unexpected(None, 0));
    append(&mut store, "a", Expected::Any, &[1]);
    assert_eq!(delete(&mut store, "a", Expected::Exactly(3), false), unexpected(Some(0), 0));
    assert_eq!(delete(&mut store, "a", Expected::Exists, false), nothing(2));
    assert_eq!(delete(&mut store, "a", Expected::Exactly(0), false), nothing(2));
    assert_eq!(delete(&mut store, "a", Expected::Exists, false), deleted());
    assert_eq!(delete(&mut store, "a", Expected::Any, true), nothing(3));
    assert_eq!(delete(&mut store, "a", Expected::Any, true), deleted());
    assert_eq!(delete(&mut store, "b", Expected::Any, true), nothing(4));
}

#[test]
fn events_older_than_max_age_are_hidden() {
    let mut store = Store::new();
    let kind = Bytes::from_static(b"$metadata");
    let metadata = NewEvent { kind, data: r#"{"$maxAge":10}"#.into(), ..NewEvent::default() };
    append(&mut store, "a", Expected::Any, &[1]);
    append_all(
        &mut store,
        vec![Write { stream: "$$a".into(), expected: Expected::Any, events: vec![metadata] }],
    );
    let second = 1_000_000_000;
    assert_eq!(seen(&store, "a", 10 * second), Ok(vec![1]));
    assert_eq!(seen(&store, "a", 11 * second), Ok(vec![]));
}

#[test]
fn malformed_command_changes_nothing() {
    let writes = vec![write("a", Expected::Exactly(3), &[1])];
    let append = Command::Append(Append { writes, checks: Vec::new() }).encode(None);
    let id = EventId::default();
    let delete = Delete { stream: "a".into(), expected: Expected::Any, is_final: true, id };
    for whole in [append, Command::Delete(delete).encode(None)] {
        for length in 0..whole.len() {
            let mut store = Store::new();
            let reply = store.apply(&entry(1), &whole.slice(..length));
            assert!(matches!(reply, Reply::Refused(StoreError::Malformed(_))), "{length} bytes");
            assert_eq!(store, Store::new());
        }
    }
}

/// Logs and snapshots contain these bytes. A change needs a new version, and the old one must stay readable.
#[test]
fn command_and_event_formats_stay_the_same() {
    let checks = vec![(Bytes::from_static(b"s"), Expected::Exists)];
    let append = Command::Append(Append { writes: vec![write("a", Expected::Exactly(5), &[9])], checks });
    let mut bytes = vec![1, 0, 1, 0, 0, 0, 1, 0, b'a', 3, 5, 0, 0, 0, 0, 0, 0, 0, 1, 0, 0, 0];
    bytes.extend([9; 16]);
    bytes.extend([0, 1, 0, 9, 4, 0, 0, 0, b'm', b'e', b't', b'a', 3, 0, 0, 0, 9, 9, 9]);
    bytes.extend([1, 0, 0, 0, 1, 0, b's', 2, 0, 0, 0, 0, 0, 0, 0, 0]);
    assert_eq!(append.encode(None), bytes);
    assert_eq!(Command::decode(bytes.into()), Ok(append));

    let delete =
        Delete { stream: "a".into(), expected: Expected::NoStream, is_final: true, id: EventId([7; 16]) };
    let mut bytes = vec![1, 1, 1, 0, b'a', 1, 0, 0, 0, 0, 0, 0, 0, 0, 1];
    bytes.extend([7; 16]);
    assert_eq!(Command::Delete(delete.clone()).encode(None), bytes);
    assert_eq!(Command::decode(bytes.into()), Ok(Command::Delete(delete)));

    let stored = Event {
        position: 3,
        revision: 2,
        stamp: Wall(258),
        stream: "a".into(),
        is_last: true,
        sent: event(8),
    };
    let mut bytes =
        vec![62, 0, 0, 0, 3, 0, 0, 0, 0, 0, 0, 0, 2, 0, 0, 0, 0, 0, 0, 0, 2, 1, 0, 0, 0, 0, 0, 0, 3];
    bytes.extend([8; 16]);
    bytes.extend([1, 0, b'a', 1, 0, 8, 4, 0, 0, 0, b'm', b'e', b't', b'a', 3, 0, 0, 0, 8, 8, 8]);
    let mut written = Vec::new();
    stored.encode(&mut written);
    assert_eq!((written.len(), written), (stored.size(), bytes.clone()));
    assert_eq!(Event::decode(&mut Bytes::from(bytes)), Ok(stored));
}

#[test]
fn replies_are_decoded_as_they_were_encoded() {
    for reply in [
        Reply::Done { revisions: vec![Some(7), None], position: 9 },
        unexpected(None, 0),
        unexpected(Some(0), 8),
        Reply::Refused(StoreError::Deleted("a".into())),
        Reply::Members,
    ] {
        let mut bytes = Vec::new();
        Store::encode_reply(&reply, &mut bytes);
        assert_eq!(Store::decode_reply(&mut bytes.into()), Ok(reply));
    }
}
