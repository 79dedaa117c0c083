//! A scavenge erases exactly the hidden events, and changes nothing else that clients rely on.

use bytes::Bytes;
use events::cursor::{Begin, Request, Source};
use events::filter::Field;
use events::group::FilterText;
use events::links::Item;
use events::{Append, Command, Delete, EventId, Expected, NewEvent, Reply, Write};
use itertools::iproduct;
use proptest::prelude::*;
use proptest::sample::select;
use raft::StateMachine as _;

use crate::testing::Node;

const STREAMS: &[&str] = &["user-1", "user-2", "user-3", "order-1"];
const LINK_STREAMS: &[&str] = &["$ce-user", "$et-noted", "$et-$deleted", "$streams", "links"];

#[derive(Clone, Debug)]
enum Op {
    Append(&'static str, Expected, usize),
    Link(&'static str, u64),
    SetLimit(&'static str, &'static str, u64),
    Delete(&'static str),
    Tombstone(&'static str),
    EnableDeletionLinks,
    Wait,
    SkipPositions,
    StoreFiles,
    Scavenge,
}

fn append_op() -> impl Strategy<Value = Op> {
    let expected = prop_oneof![
        4 => Just(Expected::Any),
        1 => Just(Expected::NoStream),
        1 => Just(Expected::Exists),
        2 => (0..6_u64).prop_map(Expected::Exactly),
    ];
    (select(STREAMS), expected, 1..4_usize)
        .prop_map(|(stream, expected, count)| Op::Append(stream, expected, count))
}

fn op() -> impl Strategy<Value = Op> {
    let limit = (select(STREAMS), select(&["$tb", "$maxCount", "$maxAge"][..]), 0..5_u64);
    prop_oneof![
        20 => append_op(),
        2 => (select(STREAMS), 0..4_u64).prop_map(|(stream, revision)| Op::Link(stream, revision)),
        6 => limit.prop_map(|(stream, key, value)| Op::SetLimit(stream, key, value)),
        3 => select(STREAMS).prop_map(Op::Delete),
        1 => select(STREAMS).prop_map(Op::Tombstone),
        2 => Just(Op::EnableDeletionLinks),
        4 => Just(Op::Wait),
        1 => Just(Op::SkipPositions),
        2 => Just(Op::StoreFiles),
        1 => Just(Op::Scavenge),
    ]
}

fn encode(write: &Write) -> Bytes {
    Command::Append(Append { writes: vec![write.clone()], checks: Vec::new() }).encode(None)
}

pub(crate) fn request(source: Source) -> Request {
    Request { max: Some(u64::MAX), ..Request::new(source, Begin::Start) }
}

pub(crate) fn stream(name: &str) -> Request {
    request(Source::Stream(name.to_owned().into()))
}

impl Node {
    fn unique_id(&mut self) -> EventId {
        EventId(u128::from(self.next_entry().id.index.0).to_be_bytes())
    }

    /// Creates an event whose data and metadata contain its ID in angle brackets.
    fn marked_event(&mut self) -> NewEvent {
        let id = self.unique_id();
        let data = Bytes::from(format!("<{id}>"));
        NewEvent { id, kind: "noted".into(), is_json: false, metadata: data.clone(), data }
    }

    pub(crate) fn remove_stream(&mut self, stream: &'static str, is_final: bool) -> Reply {
        let delete =
            Delete { stream: stream.into(), expected: Expected::Any, is_final, id: self.unique_id() };
        self.apply(&Command::Delete(delete).encode(None))
    }

    /// Executes an operation, and returns its reply if it has one. Appends are also added to `writes`.
    fn execute(&mut self, op: &Op, writes: &mut Vec<Write>) -> Option<Reply> {
        match *op {
            Op::Append(stream, expected, count) => {
                let events = (0..count).map(|_| self.marked_event()).collect();
                let write = Write { stream: stream.into(), expected, events };
                let command = encode(&write);
                writes.push(write);
                return Some(self.apply(&command));
            }
            Op::SetLimit(stream, key, value) => {
                let append =
                    self.events(&[(&format!("$${stream}"), "$metadata", &format!(r#"{{"{key}":{value}}}"#))]);
                return Some(self.apply(&Command::MultiAppend(append).encode(None)));
            }
            Op::Delete(stream) => return Some(self.remove_stream(stream, false)),
            Op::Tombstone(stream) => return Some(self.remove_stream(stream, true)),
            Op::EnableDeletionLinks => return Some(self.apply(&Command::EnableDeletionLinks.encode(None))),
            Op::Link(stream, revision) => self.append(&[("links", "$>", &format!("{revision}@{stream}"))]),
            Op::Wait => self.now.0 += 1_000_000_000,
            Op::SkipPositions => drop(self.store.skip_positions(10, self.now).unwrap()),
            Op::StoreFiles => self.store_files(),
            Op::Scavenge => *self = self.scavenged(),
        }
        None
    }

    /// The data of the events that a request returns.
    pub(crate) fn payloads(&self, request: Request) -> Vec<Bytes> {
        self.read(request).iter().map(|item| item.event().sent.data.clone()).collect()
    }
}

fn assert_same_streams(old: &Node, new: &Node) {
    let metadata = STREAMS.iter().map(|name| format!("$${name}"));
    let names = STREAMS.iter().chain(LINK_STREAMS).map(ToString::to_string).chain(metadata);
    let reads = [
        (Begin::Start, false, 999),
        (Begin::End, true, 999),
        (Begin::At(1), false, 2),
        (Begin::At(3), true, 2),
    ];
    for (name, (begin, is_back, count)) in iproduct!(names, reads) {
        let mut request = stream(&name);
        request.begin = begin;
        request.is_back = is_back;
        request.max = Some(count);
        request.resolves_links = true;
        // The scavenge redacts the metadata event of a soft delete, so ignore that event's data when
        // comparing.
        let parts = |item: Item| {
            let (mut event, link) = item.into_parts();
            if let Some(target) = &mut event
                && link.is_some()
                && target.stream.starts_with(b"$$")
            {
                target.sent.data.clear();
            }
            (event, link)
        };
        let [before, after] =
            [old, new].map(|node| node.read(request.clone()).into_iter().map(parts).collect::<Vec<_>>());
        assert_eq!(before, after, "{request:?}");
        assert_eq!(old.store.view().state(name.as_bytes()), new.store.view().state(name.as_bytes()));
    }
}

fn assert_only_visible_events_remain(old: &Node, new: &Node) {
    let mut visible: Vec<Item> = STREAMS.iter().flat_map(|name| old.read(stream(name))).collect();
    visible.sort_by_key(|item| item.event().position);

    let mut all = new.read(request(Source::All));
    all.retain(|item| item.event().sent.kind == "noted");
    assert_eq!(all, visible);
    let mut indexed = request(Source::All);
    indexed.filter =
        Some(FilterText::new(Field::Stream, String::new(), vec!["$idx-et-noted".into()]).compile().unwrap());
    assert_eq!(new.read(indexed), visible);

    let stored = new.stored_text();
    for event in new.audited_events() {
        let is_visible = visible.iter().any(|item| item.event().position == event.position);
        assert_eq!(stored.contains(&format!("<{}>", event.sent.id)), is_visible, "{event:?}");
    }
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(if std::env::var_os("HARNESS_NIGHT").is_some() { 2000 } else { 100 }))]

    #[test]
    fn reads_and_appends_are_the_same_after_a_scavenge(
        file_size in 2..30_u64,
        history in prop::collection::vec(op(), 0..60),
        next_appends in prop::collection::vec(append_op(), 8),
    ) {
        let mut old = Node::new(file_size);
        let mut writes = Vec::new();
        for op in &history {
            old.execute(op, &mut writes);
        }
        let mut new = old.scavenged();
        assert_same_streams(&old, &new);
        assert_only_visible_events_remain(&old, &new);
        assert_eq!(new.scavenged().store, new.store, "a second scavenge changes nothing");

        for op in &next_appends {
            assert_eq!(old.execute(op, &mut Vec::new()), new.execute(op, &mut Vec::new()));
        }
        // Retries are recognized even if their events were erased.
        for write in &writes {
            let [before, after] = [&old, &new].map(|node| node.store.view().done_before(&node.archive, write, 0));
            assert_eq!(before, after);
            assert_eq!(old.apply(&encode(write)), new.apply(&encode(write)));
        }
        assert_same_streams(&old, &new);
    }
}

#[test]
fn relaxed_metadata_does_not_reveal_stubs() {
    let mut old = Node::new(2);
    old.append(&[("a", "t", "1"), ("a", "t", ""), ("a", "t", "3"), ("links", "$>", "0@a")]);
    old.append(&[("$$a", "$metadata", r#"{"$tb":1}"#)]);
    let mut new = old.scavenged();
    new.append(&[("$$a", "$metadata", "{}")]);

    assert_eq!(new.payloads(stream("a")), ["", "3"], "an empty event is not a stub");
    assert_eq!(new.payloads(Request::new(Source::Stream("a".into()), Begin::Start)), ["", "3"]);
    let mut links = stream("links");
    links.resolves_links = true;
    assert_eq!(new.read(links).remove(0).into_parts().0, None);
}

#[test]
fn only_readable_metadata_keeps_its_custom_keys() {
    let mut old = Node::new(3);
    for name in ["replaced", "tombstoned"] {
        old.append(&[
            (name, "t", ""),
            (&format!("$${name}"), "$metadata", r#"{"$acl":{"$r":"hr"},"owner":"secret"}"#),
        ]);
        // A soft delete copies the metadata, including the secret, into a new metadata event.
        old.remove_stream(name, false);
    }
    old.append(&[("$$replaced", "$metadata", r#"{"owner":"public"}"#)]);
    old.remove_stream("tombstoned", true);

    let new = old.scavenged();
    assert!(old.stored_text().contains("secret"));
    assert!(!new.stored_text().contains("secret"));
    let remaining = [
        r#"{"$tb":9223372036854775807}"#,
        r#"{"$acl":{"$r":"hr"},"$tb":9223372036854775807}"#,
        r#"{"owner":"public"}"#,
        "",
    ];
    let mut found = new.payloads(request(Source::All));
    // The event in `replaced` survives: the delete guard is off here, so overwriting the metadata undid the
    // soft delete.
    assert_eq!(found.remove(0), "");
    assert_eq!(found, remaining);
}

#[test]
fn hidden_configuration_survives() {
    let mut old = Node::new(3);
    for name in ["$settings", "$projections"] {
        old.append(&[
            (name, "t", "first"),
            (name, "t", "last"),
            (&format!("$${name}"), "$metadata", r#"{"$tb":9}"#),
        ]);
    }
    let found = old.scavenged().payloads(request(Source::All));
    assert_eq!(found, ["last", r#"{"$tb":9}"#, "first", "last", r#"{"$tb":9}"#]);
}

#[test]
fn snapshot_with_stubs_has_a_version_that_older_releases_reject() {
    let mut old = Node::new(3);
    old.append(&[("a", "t", "1")]);
    old.remove_stream("a", true);
    let pieces: Vec<Bytes> = old.scavenged().store.freeze().collect();
    assert_eq!(pieces[0][0], 7);
    assert_eq!(pieces.last().unwrap()[..], [7, 1, 0, b'a', 1, 0, 0, 0, 0, 0, 0, 0]);
}
