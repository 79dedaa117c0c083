//! Checks that category and type indexes return the same events as a full scan, and that links resolve
//! correctly.

use events::cursor::{Begin, Request, Source};
use events::filter::Field;
use events::group::FilterText;
use events::links::Item;
use events::{Command, Cursor, Delete, Event, EventId, Expected};
use proptest::prelude::*;

use crate::testing::Node;

const STREAMS: [&str; 6] = ["order-1", "order-2-b", "mail-1", "order", "orders-1", "$order-1"];
const TYPES: [&str; 2] = ["placed", "paid"];

fn of_stream(name: &str, begin: Begin) -> Request {
    Request { resolves_links: true, ..Request::new(Source::Stream(name.to_owned().into()), begin) }
}

fn of_index(name: &str, begin: Begin) -> Request {
    Request {
        filter: Some(FilterText::new(Field::Stream, String::new(), vec![name.to_owned()]).compile().unwrap()),
        ..Request::new(Source::All, begin)
    }
}

fn limited(mut request: Request, is_back: bool, max: u64) -> Request {
    (request.is_back, request.max) = (is_back, Some(max));
    request
}

/// The revision of each link, and the position of its target.
fn targets(items: Vec<Item>) -> Vec<(u64, u64)> {
    items.into_iter().map(|item| (item.event().revision, item.into_parts().0.unwrap().position)).collect()
}

/// Checks that the link stream `name` returns exactly the events that match `wanted`, from several starting
/// points and in both directions.
fn compare(node: &Node, name: &str, wanted: impl Fn(&Event) -> bool) {
    let all = node.read(Request::new(Source::All, Begin::Start));
    let selected =
        all.iter().map(Item::event).filter(|event| !event.stream.starts_with(b"$") && wanted(event));
    let links: Vec<(u64, u64)> = (0..).zip(selected.map(|event| event.position)).collect();
    assert_eq!(targets(node.read(of_stream(name, Begin::Start))), links, "{name}");
    assert!(node.read(of_stream(name, Begin::End)).is_empty());

    let count = links.len() as u64;
    for (at, max, is_back) in itertools::iproduct!([0, 1, count / 2, count, 999], [1, 3, 999], [false, true])
    {
        let expected = |place: fn(&(u64, u64)) -> u64| -> Vec<(u64, u64)> {
            let mut from_there = links.clone();
            from_there.retain(|link| if is_back { place(link) <= at } else { place(link) >= at });
            if is_back {
                from_there.reverse();
            }
            from_there.into_iter().take(max).collect()
        };
        let found = node.read(limited(of_stream(name, Begin::At(at)), is_back, max as u64));
        assert_eq!(targets(found), expected(|link| link.0), "{name} from {at}");
        if name != "$streams" {
            let index = of_index(&name.replace('$', "$idx-"), Begin::At(at));
            let found = targets(node.read(limited(index, is_back, max as u64)));
            let positions = |links: Vec<(u64, u64)>| links.into_iter().map(|link| link.1).collect::<Vec<_>>();
            assert_eq!(positions(found), positions(expected(|link| link.1)), "index of {name} from {at}");
        }
    }
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(25))]

    /// Link streams must match a full scan, whether events are in memory or in files, after restarts, and
    /// with corrupt index files.
    #[test]
    fn computed_streams_have_the_selected_events(
        appends in prop::collection::vec((prop::collection::vec((0..6_usize, 0..2_usize), 1..5), 0..6_u8), 1..20),
        per_file in 1..12_u64,
    ) {
        let mut node = Node::new(per_file);
        let view = node.store.view();
        let mut following = Cursor::open(&view, &node.archive, of_stream("$ce-order", Begin::End)).unwrap().unwrap();
        let mut followed = Vec::new();
        for (events, then) in appends {
            let events: Vec<_> = events.iter().map(|(stream, kind)| (STREAMS[*stream], TYPES[*kind], "")).collect();
            node.append(&events);
            match then {
                0 | 1 => node.store_files(),
                2 => node.restart(),
                3 => {
                    for content in node.archive.files().index.borrow_mut().values_mut().step_by(3) {
                        let mut damaged = content.to_vec();
                        *damaged.last_mut().unwrap() ^= 1;
                        *content = damaged.into();
                    }
                    node.restart();
                }
                _ => {}
            }
            followed.extend(node.pages(&mut following));
            compare(&node, "$ce-order", |event| event.stream.starts_with(b"order-"));
            compare(&node, "$et-paid", |event| event.sent.kind == "paid");
            compare(&node, "$streams", |event| event.revision == 0);
        }
        prop_assert_eq!(followed, node.read(of_stream("$ce-order", Begin::Start)));
    }
}

#[test]
fn end_of_a_category_is_read_without_the_other_events() {
    let mut node = Node::new(1000);
    let data = "x".repeat(100);
    for number in 0..10_000 {
        node.append(&[(&format!("order-{number}"), "placed", &data)]);
    }
    node.store_files();
    while node.archive.extend_index(&node.store.view()).unwrap() {}
    node.restart();

    node.archive.files().read.set(0);
    let last = targets(node.read(limited(of_stream("$ce-order", Begin::End), true, 2)));
    assert_eq!(last, [(9999, 10_000), (9998, 9999)]);
    assert!(node.archive.files().read.get() < 40_000, "{} bytes", node.archive.files().read.get());
}

#[test]
fn index_of_other_events_is_not_used() {
    let [mut node, mut other] = [Node::new(1), Node::new(1)];
    for (node, stream) in [(&mut node, "order-1"), (&mut other, "mail-1")] {
        node.append(&[(stream, "placed", "")]);
        node.store_files();
    }
    other.archive.extend_index(&other.store.view()).unwrap();
    node.archive.files().index.swap(&other.archive.files().index);
    assert_eq!(targets(node.read(of_stream("$ce-order", Begin::Start))), [(0, 1)]);
}

#[test]
fn links_show_only_visible_targets() {
    let mut node = Node::new(2);
    node.append(&[("order-1", "placed", "a"), ("order-1", "paid", "b"), ("order-2", "placed", "c")]);
    let links = ["0@order-1", "1@order-1", "0@order-2", "2@order-1", "0@nothing", "no link"];
    node.append(&links.map(|data| ("picked", "$>", data)));
    node.append(&[("$$order-1", "$metadata", r#"{"$maxCount":1}"#)]);
    let delete =
        Delete { stream: "order-2".into(), expected: Expected::Any, is_final: true, id: EventId([9; 16]) };
    node.apply(&Command::Delete(delete).encode(None));
    node.store_files();

    let resolved = |stream| -> Vec<_> {
        let items = node.read(of_stream(stream, Begin::Start));
        items.into_iter().map(|item| item.into_parts().0.map(|target| target.sent.data)).collect()
    };
    assert_eq!(resolved("picked"), [None, Some("b".into()), None, None, None, Some("no link".into())]);
    assert_eq!(resolved("$ce-order"), [None, Some("b".into()), None]);
    let unresolved = node.read(Request::new(Source::Stream("$ce-order".into()), Begin::Start));
    let data: Vec<_> = unresolved.iter().map(|item| &item.event().sent.data).collect();
    assert_eq!(data, links[..3]);
}

#[test]
fn written_stream_takes_precedence_until_it_is_deleted() {
    let mut node = Node::new(100);
    node.append(&[("order-1", "placed", ""), ("$ce-order", "own", "")]);
    assert_eq!(targets(node.read(of_stream("$ce-order", Begin::Start))), [(0, 2)]);
    let delete =
        Delete { stream: "$ce-order".into(), expected: Expected::Any, is_final: false, id: EventId([9; 16]) };
    node.apply(&Command::Delete(delete).encode(None));
    assert_eq!(targets(node.read(of_stream("$ce-order", Begin::Start))), [(0, 1)]);
}

#[test]
fn subscription_to_an_index_passes_the_other_events() {
    let mut node = Node::new(100);
    node.append(&[("order-1", "placed", ""), ("mail-1", "sent", ""), ("mail-2", "sent", "")]);
    let request = of_index("$idx-ce-order", Begin::Start);
    let mut cursor = Cursor::open(&node.store.view(), &node.archive, request).unwrap().unwrap();
    assert_eq!((node.pages(&mut cursor).len(), cursor.done()), (1, Some(3)));
}
