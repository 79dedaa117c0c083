//! Tests reads across gaps in event positions, which `restore` creates.

use events::audit::Audit;
use events::cursor::{Begin, Request, Source};
use raft::Wall;

use crate::testing::Node;

fn positions(node: &Node, request: Request) -> Vec<u64> {
    node.read(request).iter().map(|item| item.event().position).collect()
}

/// Checks that reads and lookups agree with the expected positions: `all` for `$all`, and `orders` for the
/// order events.
fn check(node: &Node, all: &[u64], orders: &[u64]) {
    let view = node.store.view();
    assert_eq!(view.event_count(), all.len() as u64);
    for at in all.iter().flat_map(|position| [position - 1, *position, position + 1]) {
        let later: Vec<u64> = all.iter().copied().filter(|position| *position > at).collect();
        assert_eq!(positions(node, Request::new(Source::All, Begin::At(at))), later);
        assert_eq!(view.count_events_up_to(at), (all.len() - later.len()) as u64);
        let next = view.events_after(&node.archive, at).unwrap();
        assert_eq!(next.first().map(|event| event.position), later.first().copied());
        assert_eq!(view.stored_event(&node.archive, at).unwrap().is_some(), all.contains(&at));

        let backwards =
            Request { is_back: true, max: Some(u64::MAX), ..Request::new(Source::All, Begin::At(at)) };
        let earlier: Vec<u64> = all.iter().rev().copied().filter(|position| *position <= at).collect();
        assert_eq!(positions(node, backwards), earlier);
    }
    for stream in ["order-1", "$ce-order"] {
        assert_eq!(positions(node, Request::new(Source::Stream(stream.into()), Begin::Start)), orders);
    }
    assert_eq!(view.position_at(&node.archive, Wall(1)), Ok(view.position()));
    assert_eq!(view.position_at(&node.archive, Wall(0)), Ok(0));

    let mut audit = Audit::new(view);
    while !audit.next(&node.archive).unwrap().is_empty() {}
    audit.finish().unwrap();
}

#[test]
fn reads_skip_gaps_in_memory_in_files_and_after_restarts() {
    for (events_per_file, initial_events) in itertools::iproduct!(1..5, 0..4) {
        let mut node = Node::new(events_per_file);
        let mut all = Vec::new();
        let mut orders = Vec::new();
        for (events, gap) in [(initial_events, 1 << 40), (3, 1), (0, 1000), (2, 5)] {
            for _ in 0..events {
                node.append(&[("order-1", "placed", "")]);
                all.push(node.store.position());
                orders.push(node.store.position());
            }
            let expected = node.store.position() + gap + 1;
            assert_eq!(node.store.skip_positions(gap, Wall(1)), Ok(expected));
            all.push(expected);

            check(&node, &all, &orders);
            node.restart();
            check(&node, &all, &orders);
            node.store_files();
            node.restart();
            check(&node, &all, &orders);
        }
    }
}

#[test]
fn gap_that_overflows_positions_is_rejected() {
    assert!(Node::new(1).store.skip_positions(u64::MAX, Wall(1)).is_err());
}
