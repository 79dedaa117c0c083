//! Tests how computed streams such as `$ce-person` show stream deletions and client-written links.

use bytes::Bytes;
use events::access::Caller;
use events::cursor::{Begin, Request, Source};
use events::filter::Field;
use events::group::{Change, Definition, Dispatcher, FilterText, GroupId, GroupSettings, Strategy};
use events::links::Item;
use events::{Command, Delete, EventId, Expected, Reply, Store};
use raft::{Now, StateMachine as _};
use serde_json::Value;

use crate::testing::Node;

fn delete(node: &mut Node, stream: &str, is_final: bool) {
    let id = EventId(u128::from(u64::MAX - node.store.position()).to_be_bytes());
    let delete = Delete { stream: stream.to_owned().into(), expected: Expected::Any, is_final, id };
    assert!(matches!(node.apply(&Command::Delete(delete).encode(None)), Reply::Done { .. }));
}

fn read(node: &Node, stream: &str) -> Vec<Item> {
    let request = Request {
        resolves_links: true,
        ..Request::new(Source::Stream(stream.to_owned().into()), Begin::Start)
    };
    node.read(request)
}

/// Describes a link by its data, its metadata without `$causedBy`, and the type of its target.
fn describe(item: Item) -> String {
    let (target, link) = item.into_parts();
    let link = link.unwrap().sent;
    let mut metadata: Value = serde_json::from_slice(&link.metadata).unwrap();
    metadata.as_object_mut().unwrap().retain(|key, _| key != "$causedBy");
    metadata.sort_all_objects();
    let target = target.map_or(Bytes::from("-"), |target| target.sent.kind);
    format!("{} {metadata} {}", link.data.escape_ascii(), target.escape_ascii())
}

fn links(node: &Node, stream: &str) -> Vec<String> {
    read(node, stream).into_iter().map(describe).collect()
}

#[test]
fn deletions_are_linked_as_in_kurrentdb() {
    let mut node = Node::new(2);
    node.apply(&Command::EnableDeletionLinks.encode(None));
    node.append(&[
        ("person-1", "born", ""),
        ("person-2", "born", ""),
        ("other", "made", ""),
        ("$own-1", "x", ""),
    ]);
    node.append(&[("$$person-2", "$metadata", r#"{"$tb":0}"#)]);
    delete(&mut node, "person-1", true);
    delete(&mut node, "person-2", false);
    delete(&mut node, "other", false);
    delete(&mut node, "$own-1", true);
    // Recreating the stream writes metadata too, but that isn't a deletion.
    node.append(&[("person-2", "reborn", "")]);

    let category = [
        "0@person-1 {} -",
        "0@person-2 {} -",
        r#"9223372036854775807@person-1 {"$deleted":-1,"$o":"person-1"} -"#,
        r#"1@$$person-2 {"$deleted":-1,"$o":"person-2"} $metadata"#,
        "1@person-2 {} reborn",
    ];
    assert_eq!(links(&node, "$ce-person"), category);
    let deleted = [
        r#"9223372036854775807@person-1 {"$deleted":-1} -"#,
        r#"1@person-2 {"$deleted":-1} -"#,
        r#"0@other {"$deleted":-1} -"#,
    ];
    assert_eq!(links(&node, "$et-$deleted"), deleted);
    assert_eq!(links(&node, "$streams").len(), 3);

    let index = FilterText::new(Field::Stream, String::new(), vec!["$idx-ce-person".to_owned()]);
    let request = Request {
        filter: Some(index.compile().unwrap()),
        max: Some(3),
        ..Request::new(Source::All, Begin::Start)
    };
    let kinds: Vec<_> = node.read(request).iter().map(|item| item.event().sent.kind.clone()).collect();
    assert_eq!(kinds, ["born", "born", "reborn"]);
}

/// Runs with several file sizes, so that the deletions before and after enabling links fall both in the same
/// index segment and in different ones.
#[test]
fn deletions_before_the_switch_never_get_links() {
    for events_per_file in 1..8 {
        let mut node = Node::new(events_per_file);
        node.append(&[("person-1", "born", "")]);
        delete(&mut node, "person-1", true);
        node.append(&[("person-2", "born", "")]);
        node.store_files();
        let before = read(&node, "$ce-person");
        assert_eq!(node.store.freeze().next().unwrap()[0], 4, "level 1 releases can still read the snapshot");

        node.apply(&Command::EnableDeletionLinks.encode(None));
        assert_eq!(read(&node, "$ce-person"), before);
        delete(&mut node, "person-2", true);
        node.apply(&Command::EnableDeletionLinks.encode(None));
        let expected = links(&node, "$ce-person");
        assert_eq!(expected[..2], ["0@person-1 {} -", "0@person-2 {} -"]);
        assert!(expected.len() == 3 && expected[2].contains("@person-2 {\"$deleted"), "{expected:?}");

        // Drop the index and restart from a snapshot, like a new node. The rebuilt index must give the same
        // links.
        node.store_files();
        node.archive.files().index.borrow_mut().clear();
        node.restart();
        assert_eq!(links(&node, "$ce-person"), expected);
    }
}

#[test]
fn switch_needs_level_2() {
    assert_eq!(Store::new().level_of(&Command::EnableDeletionLinks.encode(None)), 2);
    assert_eq!(Command::EnableDeletionLinks.encode(None), [1, 4][..]);
}

#[test]
fn group_receives_deletions_with_their_events() {
    let mut node = Node::new(100);
    node.apply(&Command::EnableDeletionLinks.encode(None));
    node.append(&[("person-1", "born", "")]);
    delete(&mut node, "person-1", true);
    let id = GroupId::new("$ce-person", "workers");
    let settings = GroupSettings { resolves_links: true, ..GroupSettings::default() };
    node.apply(&Change::Create { definition: Definition::new(id.clone(), settings), start: 0 }.encode());

    let view = node.store.view();
    let mut dispatcher = Dispatcher::new(&view, view.group(&id).unwrap(), 1).unwrap();
    let consumer = dispatcher.connect(10).unwrap();
    dispatcher.step(&view, &node.archive, Now::default()).unwrap();
    let deliveries =
        dispatcher.take(&Caller::System, consumer, &view, &node.archive, Now::default()).unwrap().unwrap();
    let received: Vec<_> = deliveries.into_iter().map(|delivery| describe(delivery.item)).collect();
    assert_eq!(received, [r#"9223372036854775807@person-1 {"$deleted":-1,"$o":"person-1"} $streamDeleted"#]);
}

#[test]
fn category_links_directly_to_the_original_event() {
    let mut node = Node::new(2);
    node.append(&[("order-1", "placed", ""), ("order-2", "placed", "")]);
    node.append(&["0@order-1", "0@order-2", "not a link"].map(|data| ("urgent-today", "$>", data)));
    delete(&mut node, "order-2", false);
    node.store_files();
    let expected = [
        r#"0@order-1 {"$o":"urgent-today"} placed"#,
        r#"0@order-2 {"$o":"urgent-today"} -"#,
        "2@urgent-today {} $>",
    ];
    assert_eq!(links(&node, "$ce-urgent"), expected);
}

#[test]
fn pinned_group_sends_a_deletion_to_the_consumer_of_its_stream() {
    let mut node = Node::new(100);
    node.apply(&Command::EnableDeletionLinks.encode(None));
    for number in 0..20 {
        let stream = format!("person-{number}-profile");
        node.append(&[(&stream, "born", "")]);
        delete(&mut node, &stream, false);
    }
    let id = GroupId::new("$ce-person", "workers");
    let settings = GroupSettings { strategy: Strategy::Pinned, ..GroupSettings::default() };
    node.apply(&Change::Create { definition: Definition::new(id.clone(), settings), start: 0 }.encode());

    let view = node.store.view();
    let mut dispatcher = Dispatcher::new(&view, view.group(&id).unwrap(), 1).unwrap();
    let consumers = [(); 5].map(|()| dispatcher.connect(100).unwrap());
    dispatcher.step(&view, &node.archive, Now::default()).unwrap();
    let mut pairs = 0;
    for consumer in consumers {
        let deliveries = dispatcher
            .take(&Caller::System, consumer, &view, &node.archive, Now::default())
            .unwrap()
            .unwrap();
        for pair in deliveries.chunks(2) {
            let revisions: Vec<u64> = pair.iter().map(|delivery| delivery.item.event().revision).collect();
            assert_eq!(revisions, [revisions[0] / 2 * 2, revisions[0] / 2 * 2 + 1]);
            pairs += 1;
        }
    }
    assert_eq!(pairs, 20);
}
