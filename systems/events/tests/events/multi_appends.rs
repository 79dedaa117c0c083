//! An append to several streams takes effect in all of them, or in none.

use events::cursor::{Begin, Request, Source};
use events::{Command, Condition, Delete, EventId, Expected, Reply, StoreError};
use raft::StateMachine as _;

use crate::testing::Node;

fn all_data(node: &Node) -> Vec<u8> {
    let items = node.read(Request::new(Source::All, Begin::Start));
    items.iter().filter(|item| item.event().sent.kind == "x").map(|item| item.event().sent.data[0]).collect()
}

#[test]
fn events_of_several_streams_keep_their_order() {
    let mut node = Node::new(2);
    let mut append = node.events(&[("b", "x", "1"), ("a", "x", "2"), ("b", "x", "3")]);
    append.conditions.push(("b".into(), Condition::Expected(Expected::NoStream)));
    let command = Command::MultiAppend(append.clone()).encode(None);
    let done = Reply::Done { revisions: vec![Some(1), Some(0)], position: 3 };
    assert_eq!((node.store.level_of(&command), node.apply(&command)), (1, done.clone()));

    // A retry gets the same reply, although its condition no longer holds.
    node.append(&[("b", "x", "4")]);
    node.restart();
    assert_eq!(node.apply(&command), done);
    append.events.extend(node.events(&[("c", "x", "5")]).events);
    assert!(matches!(
        node.apply(&Command::MultiAppend(append).encode(None)),
        Reply::Refused(StoreError::Unexpected { .. })
    ));
    assert_eq!(all_data(&node), b"1234");
}

#[test]
fn each_condition_holds_in_its_states_only() {
    let mut node = Node::new(100);
    node.append(&[("present", "y", ""), ("deleted", "y", ""), ("$$described", "$metadata", "{}")]);
    for (stream, is_final) in [("deleted", false), ("tombstoned", true)] {
        let delete =
            Delete { stream: stream.into(), expected: Expected::Any, is_final, id: EventId([9; 16]) };
        node.apply(&Command::Delete(delete).encode(None));
    }
    for (condition, expected) in [
        (Condition::Expected(Expected::NoStream), &["missing", "described", "deleted", "tombstoned"][..]),
        (Condition::Expected(Expected::Exists), &["present", "described"]),
        (Condition::Expected(Expected::Exactly(0)), &["present", "deleted"]),
        (Condition::Deleted, &["deleted"]),
        (Condition::Tombstoned, &["tombstoned"]),
    ] {
        for stream in ["missing", "present", "described", "deleted", "tombstoned"] {
            let mut append = node.events(&[("a", "x", "1"), ("b", "x", "2")]);
            append.conditions.push((stream.into(), condition));
            let before = node.store.position();
            node.apply(&Command::MultiAppend(append).encode(None));
            let appended = if expected.contains(&stream) { 2 } else { 0 };
            assert_eq!(node.store.position() - before, appended, "{condition:?} of {stream}");
        }
    }

    let before = node.store.position();
    let command =
        Command::MultiAppend(node.events(&[("a", "x", "1"), ("tombstoned", "x", "2")])).encode(None);
    assert_eq!(node.apply(&command), Reply::Refused(StoreError::Deleted("tombstoned".into())));
    assert_eq!(node.store.position(), before);
}
