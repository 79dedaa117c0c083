//! Tests of watches, including a comparison of their events with the results of range reads.
#![expect(clippy::unwrap_used, reason = "a test may panic")]

use bytes::Bytes;
use kv::watch::{BadWatch, Event, Notice, StreamId, Watch, WatchId, Watchers};
use kv::{
    Answer, Command, DeleteRange, KeyValue, Keys, LeaseId, Put, Query, Range, Revision, Step, Store, Txn,
};
use proptest::collection::vec;
use proptest::prelude::*;
use raft::StateMachine as _;

use crate::strategies::{any_command, keys};

const STREAM: StreamId = StreamId(1);

fn put(key: &'static str, size: usize) -> Put {
    Put { key: key.into(), value: Some(vec![1; size].into()), lease: Some(LeaseId::NONE), previous: false }
}

fn write(store: &mut Store, key: &'static str, times: usize, size: usize) {
    (0..times).for_each(|_| _ = store.execute(&Command::Put(put(key, size))));
}

fn watch(watchers: &mut Watchers, store: &Store, key: &'static str, start: i64) -> WatchId {
    watchers.create(store, STREAM, None, Watch::from_keys(Keys::One(key.into()), Revision(start))).unwrap()
}

fn drain(watchers: &mut Watchers, store: &Store) -> Vec<Notice> {
    watchers.advance(store);
    std::iter::from_fn(|| watchers.is_due(STREAM).then(|| watchers.take(store, STREAM))).flatten().collect()
}

fn events(notices: Vec<Notice>) -> Vec<Event> {
    let of = |notice| if let Notice::Events(_, events, _) = notice { events } else { panic!("{notice:?}") };
    notices.into_iter().flat_map(of).collect()
}

fn read(store: &Store, keys: &Keys) -> Vec<KeyValue> {
    let Ok(Answer::Range(found)) = store.query(&Query::Range(Range::from_keys(keys.clone()))).result else {
        panic!()
    };
    found.kvs
}

proptest! {
    /// Replaying a watch's events must reproduce the store's contents, even with a slow client, compactions
    /// and other watches.
    #[test]
    fn events_turn_each_state_into_the_next(
        steps in vec((any_command(), any::<bool>()), 0..60),
        (keys, others) in (keys(), vec(keys(), 0..4)),
    ) {
        let (mut store, mut watchers) = (Store::new(), Watchers::default());
        for other in others {
            let _ = watchers.create(&store, StreamId(2), None, Watch::from_keys(other, Revision(0)));
        }
        let wanted = Watch { previous: true, ..Watch::from_keys(keys.clone(), Revision(0)) };
        prop_assume!(watchers.create(&store, STREAM, None, wanted).is_ok());
        let (mut known, mut last) = (Vec::<KeyValue>::new(), Revision(0));
        for (command, takes) in steps {
            store.execute(&command);
            if takes {
                for event in events(drain(&mut watchers, &store)) {
                    prop_assert!(std::mem::replace(&mut last, event.kv.modified) <= last);
                    let before = known.extract_if(.., |kv| kv.key == event.kv.key).next();
                    prop_assert_eq!(&event.previous, &before);
                    known.extend((!event.is_deletion()).then_some(event.kv));
                }
                known.sort_by(|one, other| one.key.cmp(&other.key));
                prop_assert_eq!(&known, &read(&store, &keys));
            }
        }
    }
}

#[test]
fn only_changes_of_its_keys_wake_a_stream() {
    let (mut store, mut watchers) = (Store::new(), Watchers::default());
    for (stream, prefix) in (1..).zip(["a/", "ab", "b"]) {
        let watch = Watch::from_keys(Keys::with_prefix(prefix.into()), Revision(0));
        watchers.create(&store, StreamId(stream), None, watch).unwrap();
    }
    write(&mut store, "abc", 2, 1);
    watchers.advance(&store);
    assert_eq!(watchers.woken().collect::<Vec<_>>(), [StreamId(2)]);
}

#[test]
fn page_is_bounded_and_splits_no_revision() {
    let (mut store, mut watchers) = (Store::new(), Watchers::default());
    let both = Txn { success: ["a", "b"].map(|key| Step::Put(put(key, 100_000))).into(), ..Txn::default() };
    (0..20).for_each(|_| _ = store.execute(&Command::Txn(both.clone())));
    watchers.create(&store, STREAM, None, Watch::from_keys(Keys::From("a".into()), Revision(1))).unwrap();
    let first = watchers.take(&store, STREAM);
    assert!(
        matches!(&first[..], [Notice::Events(_, events, Revision(3))] if events.len() == 4),
        "{:?}",
        first.len()
    );
    assert_eq!(events(drain(&mut watchers, &store)).len(), 36);
}

#[test]
fn progress_follows_the_events_and_never_precedes_the_start() {
    let (mut store, mut watchers) = (Store::new(), Watchers::default());
    write(&mut store, "a", 3, 200_000);
    watch(&mut watchers, &store, "a", 2);
    watchers.request_progress(STREAM);
    let mut notices = drain(&mut watchers, &store);
    assert_eq!((notices.pop(), events(notices).len()), (Some(Notice::Progress(None, Revision(4))), 3));

    watch(&mut watchers, &store, "b", 7);
    watchers.request_progress(STREAM);
    write(&mut store, "b", 1, 1);
    assert_eq!(drain(&mut watchers, &store), []);
    watchers.woken().for_each(drop);
    write(&mut store, "c", 1, 1);
    watchers.advance(&store);
    assert_eq!(watchers.woken().collect::<Vec<_>>(), [STREAM]);
    assert_eq!(drain(&mut watchers, &store), [Notice::Progress(None, Revision(6))]);
}

#[test]
fn watch_can_begin_at_the_compacted_revision_and_not_before() {
    let (mut store, mut watchers) = (Store::new(), Watchers::default());
    write(&mut store, "a", 2, 1);
    store.execute(&Command::DeleteRange(DeleteRange { keys: Keys::One("a".into()), previous: false }));
    store.execute(&Command::Compact(Revision(4)));
    let id = watch(&mut watchers, &store, "a", 3);
    assert_eq!(drain(&mut watchers, &store), [Notice::Compacted(id, Revision(4))]);
    watch(&mut watchers, &store, "a", 4);
    assert!(matches!(&events(drain(&mut watchers, &store))[..], [deletion] if deletion.is_deletion()));

    let mut restored = Store::new();
    restored.restore(&mut store.freeze()).unwrap();
    let id = watch(&mut watchers, &restored, "a", 4);
    assert_eq!(drain(&mut watchers, &restored), [Notice::Compacted(id, Revision(5))]);
}

#[test]
fn compaction_cancels_a_lagging_watch_but_not_an_idle_watch() {
    let (mut store, mut watchers) = (Store::new(), Watchers::default());
    let [slow, _idle] = ["a", "b"].map(|key| watch(&mut watchers, &store, key, 0));
    write(&mut store, "a", 5000, 1);
    watchers.advance(&store);
    store.execute(&Command::Compact(Revision(5001)));
    assert_eq!(drain(&mut watchers, &store), [Notice::Compacted(slow, Revision(5001))]);
    write(&mut store, "b", 1, 1);
    assert_eq!((events(drain(&mut watchers, &store)).len(), watchers.count()), (1, 1));
}

#[test]
fn changes_that_were_never_seen_end_all_watches() {
    let (mut store, mut watchers) = (Store::new(), Watchers::default());
    let id = watch(&mut watchers, &store, "b", 0);
    write(&mut store, "a", 5000, 1);
    store.execute(&Command::Compact(Revision(5001)));
    assert_eq!(drain(&mut watchers, &store), [Notice::Compacted(id, Revision(5001))]);
}

#[test]
fn ids_are_unique_and_ranges_not_empty() {
    let (store, mut watchers) = (Store::new(), Watchers::default());
    let mut create = |id: Option<i64>, end: &'static str| {
        watchers.create(
            &store,
            STREAM,
            id.map(WatchId),
            Watch::from_keys(Keys::new(Bytes::from("b"), end.into()), Revision(0)),
        )
    };
    assert_eq!([Some(1), None, None].map(|id| create(id, "")), [1, 0, 2].map(|id| Ok(WatchId(id))));
    assert_eq!(
        [create(Some(2), ""), create(None, "a")],
        [Err(BadWatch::DuplicateId), Err(BadWatch::EmptyRange)]
    );
}
