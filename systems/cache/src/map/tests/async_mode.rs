//! Tests how async mode is enabled, and how the map counts lost writes.

use super::*;

const WINDOW: Duration = Duration::from_millis(100);

fn want(node: u16, window: Option<u64>) -> Proposal {
    Proposal::WantAsync { node: NodeId(node), window: window.map(Duration::from_millis) }
}

/// Builds a three-node map like [`founded`], in which each node requests the given replication lag limit in
/// milliseconds. The shards are assigned at log index 6.
fn founded_with(windows: [Option<u64>; 3]) -> Map {
    let mut map = Map::new(4);
    for (node, window) in (1..).zip(windows) {
        assert_eq!(map.apply(Index(node.into()), &want(node, window), Bugs::none()), window.is_some());
    }
    for node in 1..=3 {
        map.apply(Index(3 + u64::from(node)), &register(node, 10 * u64::from(node), None), Bugs::none());
    }
    map
}

fn founded_async() -> Map {
    founded_with([Some(100); 3])
}

/// Returns a count for the primary term of shard 0 that began at index `since`.
fn term(since: u64, count: u64) -> Vec<TermCount> {
    vec![TermCount { shard: 0, since: Index(since), count }]
}

fn report(map: &mut Map, index: u64, by: u64, since: u64, last: u64) -> bool {
    map.apply(
        Index(index),
        &Proposal::Report { by: Incarnation(by), shards: term(since, last) },
        Bugs::none(),
    )
}

fn lost(map: &mut Map, index: u64, by: u64, since: u64, writes: u64) -> bool {
    map.apply(
        Index(index),
        &Proposal::Lost { by: Incarnation(by), shards: term(since, writes) },
        Bugs::none(),
    )
}

#[test]
fn all_first_nodes_have_to_want_async_mode() {
    assert_eq!(founded_async().async_mode.window, Some(WINDOW));
    assert_eq!(
        founded_with([Some(300), Some(200), Some(100)]).async_mode.window,
        Some(WINDOW),
        "the shortest"
    );
    let mut map = founded_with([Some(100), None, Some(100)]);
    assert_eq!(map.async_mode.window, None);
    assert!(!map.apply(Index(7), &want(2, Some(100)), Bugs::none()), "too late");
    assert!(proposed(&mut map, 8, 20, change(6, 2, &[2, 3])));
    assert_eq!(map.async_mode, AsyncMode::default(), "nothing is kept without async mode");
}

#[test]
fn node_can_change_its_mind_before_the_cluster_is_complete() {
    let mut map = Map::new(4);
    assert!(map.apply(Index(1), &want(1, Some(100)), Bugs::none()));
    assert!(!map.apply(Index(2), &want(1, Some(100)), Bugs::none()), "once more");
    assert!(map.apply(Index(3), &want(1, None), Bugs::none()));
    assert_eq!(map.async_mode, AsyncMode::default());
}

#[test]
fn lost_writes_of_a_replaced_primary_count_once() {
    let mut map = founded_async();
    assert!(proposed(&mut map, 7, 20, change(6, 2, &[2, 3])));
    assert_eq!(map.async_mode.unknown_losses(), 1, "the old primary hasn't reported yet");
    assert!(!lost(&mut map, 8, 10, 6, 5), "it is not known what the new primary has");
    assert!(!report(&mut map, 8, 30, 7, 40), "not the new primary");
    assert!(!report(&mut map, 8, 20, 6, 40), "another primary term");
    assert!(report(&mut map, 8, 20, 7, 40));
    assert!(!report(&mut map, 9, 20, 7, 41), "once more");
    assert!(!lost(&mut map, 9, 20, 6, 5), "another process");
    assert!(lost(&mut map, 9, 10, 6, 5));
    assert!(!lost(&mut map, 10, 10, 6, 5), "once more");
    assert_eq!((map.async_mode.lost_writes, map.async_mode.unknown_losses()), (5, 0));
}

/// A shard fails over twice, and the second primary never serves it. The third primary's report must then
/// determine which of the first primary's writes were lost.
#[test]
fn primary_replaced_before_its_report_loses_nothing() {
    let mut map = founded_async();
    assert!(proposed(&mut map, 7, 20, change(6, 2, &[2, 3])));
    let force = Proposal::Force { by: Incarnation(30), shards: vec![change(7, 3, &[3])] };
    assert!(map.apply(Index(9), &force, Bugs::none()));
    assert_eq!(map.async_mode.replaced.len(), 1);
    assert!(!report(&mut map, 10, 20, 7, 40), "late");
    assert!(report(&mut map, 10, 30, 9, 38));
    assert_eq!(map.async_mode.replaced[&(0, Index(6))].last, Some(38));
}

/// A shard fails over twice, and the second primary serves it in between. The third primary's report must not
/// change the count of the first primary's surviving writes.
#[test]
fn later_report_does_not_change_an_earlier_one() {
    let survivors_of_the_first = |bugs| {
        let mut map = founded_async();
        assert!(proposed(&mut map, 7, 20, change(6, 2, &[2, 3])));
        assert!(report(&mut map, 8, 20, 7, 40));
        let force = Proposal::Force { by: Incarnation(30), shards: vec![change(7, 3, &[3])] };
        assert!(map.apply(Index(9), &force, Bugs::none()));
        assert!(map.change_async(&Proposal::Report { by: Incarnation(30), shards: term(9, 55) }, bugs));
        map.async_mode.replaced[&(0, Index(6))].last
    };
    assert_eq!(survivors_of_the_first(Bugs::none()), Some(40));
    #[cfg(feature = "bugs")]
    assert_eq!(survivors_of_the_first(Bugs::of([Bug::ReportAgain])), Some(55));
}

#[test]
fn process_that_ends_before_it_has_counted_is_one_unknown_loss() {
    let mut map = founded_async();
    // Node 1 leads shards 0 and 3. Shard 0 fails over first, and the node's restart then makes shard 3 fail
    // over. The two failovers count as one loss.
    assert!(proposed(&mut map, 7, 20, change(6, 2, &[2, 3])));
    map.apply(Index(8), &register(1, 11, Some(10)), Bugs::none());
    assert_eq!((map.async_mode.unknown_losses(), map.async_mode.replaced.len()), (1, 0));
    assert!(!lost(&mut map, 9, 10, 6, 5), "late");
    assert_eq!(map.async_mode.unreported, [0, 3].into());
}

#[test]
fn planned_handover_needs_no_report() {
    let mut map = founded_async();
    assert!(proposed(&mut map, 7, 10, change(6, 2, &[1, 2, 3])));
    assert!(map.async_mode.unreported.is_empty() && map.async_mode.replaced.is_empty());
}

#[test]
fn shard_that_starts_empty_has_lost_everything_before() {
    let mut map = founded_async();
    assert!(proposed(&mut map, 7, 20, change(6, 2, &[2, 3])));
    map.apply(Index(8), &register(3, 31, Some(30)), Bugs::none());
    map.apply(Index(9), &register(2, 21, Some(20)), Bugs::none());
    assert!(map.losses > 0 && !map.async_mode.unreported.contains(&0));
    assert!(lost(&mut map, 10, 10, 6, 5));
}
