//! Checks reads against a simple model: a list of all appended events.
#![expect(clippy::unwrap_used, reason = "a test that cannot go on has failed")]

use bytes::Bytes;
use events::cursor::{Begin, Source};
use events::{Append, Command, Cursor, Event, EventId, Expected, NewEvent, Reply, Store, View, Write};
use events::{Archive, Damaged, Files, Limits};
use proptest::prelude::*;
use raft::machine::Attachment;
use raft::{Entry, EntryId, Payload, StateMachine as _, Wall};
use sha2::{Digest as _, Sha256};

const STREAMS: [&str; 3] = ["a", "b", "c"];

/// Event files in memory.
#[derive(Clone, PartialEq, Debug, Default)]
struct MemoryFiles(Vec<Bytes>);

impl Files for &MemoryFiles {
    fn read(&self, number: u64, offset: u64, length: usize) -> Result<Bytes, Damaged> {
        let (place, offset) = (usize::try_from(number - 1).unwrap(), usize::try_from(offset).unwrap());
        Ok(self.0[place].slice(offset..offset + length))
    }
}

/// Writes all of the store's pending event files.
fn store_files(store: &mut Store, directory: &mut MemoryFiles) {
    while let Some(pieces) = store.unstored() {
        let pieces: Vec<Bytes> = pieces.collect();
        let content = Bytes::from(pieces.concat());
        let hash = Sha256::digest(&content).into();
        store.stored(Attachment { length: content.len() as u64, hash });
        directory.0.push(content);
    }
}

/// Runs a read to completion, and returns the events of all its pages.
fn read(
    view: &View,
    directory: &MemoryFiles,
    source: Source,
    begin: Begin,
    is_back: bool,
    max: u64,
) -> Vec<Event> {
    let Ok(mut cursor) = Cursor::read(view, source, begin, is_back, max, None) else {
        return Vec::new();
    };
    let (mut events, archive) = (Vec::new(), Archive::new(directory));
    loop {
        let page = cursor.page(view, &archive, Wall(0)).unwrap();
        events.extend(page.events);
        if page.is_last {
            return events;
        }
    }
}

/// Checks reads of `$all` and of each stream against the expected events `all`, from several starting points
/// and in both directions.
fn compare(view: &View, directory: &MemoryFiles, all: &[Event]) {
    let mut sources = vec![(Source::All, all.to_vec())];
    for stream in STREAMS {
        let own = all.iter().filter(|event| event.stream == stream).cloned().collect();
        sources.push((Source::Stream(stream.into()), own));
    }
    for (source, all) in sources {
        let place = |event: &Event| if source == Source::All { event.position } else { event.revision };
        let end = all.last().map_or(0, place);
        for at in [0, 1, end / 2, end, end + 1, u64::MAX] {
            for max in [1, 3, u64::MAX] {
                let kept = usize::try_from(max).unwrap_or(usize::MAX);
                let later = all.iter().filter(|event| place(event) >= at).take(kept);
                assert!(read(view, directory, source.clone(), Begin::At(at), false, max).iter().eq(later));
                let earlier = all.iter().rev().filter(|event| place(event) <= at).take(kept);
                assert!(read(view, directory, source.clone(), Begin::At(at), true, max).iter().eq(earlier));
            }
        }
        assert_eq!(read(view, directory, source.clone(), Begin::Start, false, u64::MAX), all);
        assert!(
            read(view, directory, source.clone(), Begin::End, true, u64::MAX).iter().eq(all.iter().rev())
        );
        assert!(read(view, directory, source.clone(), Begin::End, false, 9).is_empty());
        assert!(read(view, directory, source, Begin::Start, true, 9).is_empty());
    }
}

fn event(id: u64, size: usize) -> NewEvent {
    let mut bytes = [0; 16];
    bytes[..8].copy_from_slice(&id.to_le_bytes());
    NewEvent { id: EventId(bytes), kind: "x".into(), data: vec![7; size].into(), ..NewEvent::default() }
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(60))]

    /// Reads must return exactly the appended events, including after a snapshot restore and across page
    /// boundaries.
    #[test]
    fn reads_show_what_was_appended(
        appends in prop::collection::vec((0..3_usize, 0..3_usize, 1..4_u64, 0..40_000_usize, any::<bool>()), 1..25),
        max in 1..30_u64,
    ) {
        let mut store = Store::with(Limits { bytes: 100_000, events: max });
        let (mut directory, mut all) = (MemoryFiles::default(), Vec::<Event>::new());
        for (index, (first, second, count, size, restarts)) in (1_u64..).zip(appends) {
            let write = |stream: usize, begin: u64| Write {
                stream: STREAMS[stream].into(),
                expected: Expected::Any,
                events: (begin..count).map(|number| event(index * 10 + number, size)).collect(),
            };
            let mut writes = vec![write(first, 0)];
            writes.extend((first != second).then(|| write(second, 1)));
            let old = store.view();
            let stamp = Wall(1000 + index);
            let entry = Entry { id: EntryId::new(index, 1), stamp, request: None, payload: Payload::Noop };
            let command = Command::Append(Append { writes: writes.clone(), checks: Vec::new() });
            let reply = store.apply(&entry, &command.encode(None));
            prop_assert!(matches!(reply, Reply::Done { .. }), "{:?}", reply);
            compare(&old, &directory, &all);
            for Write { stream, events, .. } in writes {
                for sent in events {
                    let revision = all.iter().filter(|event| event.stream == stream).count() as u64;
                    let (position, stream) = (all.len() as u64 + 1, stream.clone());
                    all.push(Event { position, revision, stamp, stream, is_last: false, sent });
                }
            }
            all.last_mut().unwrap().is_last = true;
            if size % 3 > 0 {
                store_files(&mut store, &mut directory);
            }
            if restarts {
                let mut other = Store::new();
                other.restore(&mut store.freeze()).unwrap();
                prop_assert_eq!(&other, &store);
                store = other;
            }
        }
        compare(&store.view(), &directory, &all);
    }
}

/// A subscription must receive each event exactly once and in order while the stream grows. Afterwards, a
/// lookup must find every revision of the stream.
#[test]
fn long_streams_are_followed_without_a_gap() {
    let mut store = Store::new();
    let (mut follower, mut of_all) = (None, None);
    let (mut seen, mut seen_of_all) = (Vec::new(), Vec::new());
    for index in 0..3000_u64 {
        let stream = Bytes::from_static(if index % 3 == 0 { b"b" } else { b"a" });
        let write = Write { stream, expected: Expected::Any, events: vec![event(index, 0)] };
        let id = EntryId::new(index, 1);
        let entry = Entry { id, stamp: Wall(index), request: None, payload: Payload::Noop };
        store
            .apply(&entry, &Command::Append(Append { writes: vec![write], checks: Vec::new() }).encode(None));
        if index % 700 == 50 {
            let view = store.view();
            let cursor: &mut Cursor = follower
                .get_or_insert_with(|| Cursor::follow(&view, Source::Stream("a".into()), Begin::Start, None));
            while {
                let page = cursor.page(&view, &Archive::new(&MemoryFiles::default()), Wall(0)).unwrap();
                seen.extend(page.events);
                !page.is_last
            } {}
            let cursor: &mut Cursor =
                of_all.get_or_insert_with(|| Cursor::follow(&view, Source::All, Begin::At(10), None));
            while {
                let page = cursor.page(&view, &Archive::new(&MemoryFiles::default()), Wall(0)).unwrap();
                seen_of_all.extend(page.events);
                !page.is_last
            } {}
        }
    }
    let revisions: Vec<u64> = seen.iter().map(|event| event.revision).collect();
    assert!(revisions.len() > 1800 && revisions.iter().copied().eq(0..revisions.len() as u64));
    let positions: Vec<u64> = seen_of_all.iter().map(|event| event.position).collect();
    assert!(positions.len() > 2800 && positions.iter().copied().eq(11..11 + positions.len() as u64));
    let view = store.view();
    for revision in 0..2000 {
        let found = view.positions(b"a", revision, 1);
        assert_eq!(view.event(found[0]).unwrap().revision, revision);
    }
    assert!(view.positions(b"a", 2000, 1).is_empty());
}

/// Applies the same appends to two stores, and restores one store from a snapshot after each append. Some
/// appends change the file size limits, and some of those are rejected.
#[test]
fn event_files_do_not_depend_on_snapshots() {
    let limits = Limits { bytes: 5_000, events: 40 };
    let (mut one, mut other) = (Store::with(limits), Store::with(limits));
    let (mut files, mut others) = (MemoryFiles::default(), MemoryFiles::default());
    for index in 0..400_u64 {
        let write = |stream: u64| Write {
            stream: format!("s{}", index * stream % 17).into(),
            expected: if index % 5 == 1 { Expected::Exactly(1_000) } else { Expected::Any },
            events: (0..=index % 4).map(|number| event(index * 10 + number, 50)).collect(),
        };
        let id = EntryId::new(index, 1);
        let entry = Entry { id, stamp: Wall(index), request: None, payload: Payload::Noop };
        let command = Command::Append(Append { writes: vec![write(7)], checks: Vec::new() });
        let command = match index % 12 {
            1 | 6 => command.encode(Some(Limits { events: 5 + index % 32, ..limits })),
            _ => command.encode(None),
        };
        assert_eq!(one.apply(&entry, &command), other.apply(&entry, &command));
        store_files(&mut other, &mut others);
        let mut restored = Store::new();
        restored.restore(&mut other.freeze()).unwrap();
        assert_eq!(restored, other);
        other = restored;
        if index % 50 == 0 {
            store_files(&mut one, &mut files);
        }
    }
    store_files(&mut one, &mut files);
    assert!(files.0.len() > 20 && files == others, "{} and {} files", files.0.len(), others.0.len());
    assert_eq!(one, other);
}

#[test]
fn appends_during_a_read_do_not_hide_its_events() {
    // A metadata stream shows only its last event, as if it had a `$maxCount` of 1.
    for stream in ["limited", "$$other"] {
        for (begin, is_back) in [(Begin::Start, false), (Begin::End, true)] {
            let mut node = crate::testing::Node::new(100);
            node.append(&[("$$limited", "$metadata", r#"{"$maxCount":1}"#)]);
            node.append(&[(stream, "noted", "{}"), (stream, "noted", "{}")]);
            let source = Source::Stream(stream.into());
            let mut cursor = Cursor::read(&node.store.view(), source, begin, is_back, 10, None).unwrap();

            node.append(&[(stream, "noted", "{}")]);

            let revisions: Vec<u64> =
                node.pages(&mut cursor).iter().map(|item| item.event().revision).collect();
            assert_eq!(revisions, [1], "{stream} from {begin:?}");
        }
    }
}
