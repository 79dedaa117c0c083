//! Tests the effect of each toxic on a chain, in virtual time.

use super::*;
use crate::proxy::toxic::Effect;

const fn ms(count: u64) -> Duration {
    Duration::from_millis(count)
}

fn toxic(effect: Effect) -> (u64, Toxic) {
    (1, Toxic { direction: Direction::Upstream, toxicity: 1.0, effect })
}

fn chain(toxics: &[(u64, Toxic)]) -> Chain {
    let mut chain = Chain::new(Direction::Upstream, 7, Sampling::ByToxic);
    chain.update(ms(0), toxics);
    chain
}

fn bytes(length: usize) -> Item {
    Item::Bytes(vec![0; length].into())
}

/// Returns the items that leave the chain by `until`, each with its time in milliseconds.
fn leaving(chain: &mut Chain, from: Duration, until: Duration) -> Vec<(u128, Item)> {
    let (mut now, mut all) = (from, Vec::new());
    loop {
        match chain.next(now) {
            Next::Out(passing) => {
                assert!(passing.at <= now, "it left before it was due");
                all.push((passing.at.as_millis(), passing.item));
            }
            Next::Wait(Some(wake)) if wake <= until => now = wake,
            Next::Wait(_) => return all,
        }
    }
}

fn sizes(left: &[(u128, Item)]) -> Vec<(u128, usize)> {
    let size = |item: &Item| if let Item::Bytes(bytes) = item { bytes.len() } else { 0 };
    left.iter().map(|(at, item)| (*at, size(item))).collect()
}

#[test]
fn latency_delays_without_limiting_the_rate() {
    let mut chain = chain(&[toxic(Effect::Latency { latency: ms(50), jitter: ms(0) })]);
    (0..3).for_each(|_| chain.push(ms(10), bytes(5)));
    chain.push(ms(12), Item::End);
    assert_eq!(leaving(&mut chain, ms(10), ms(59)), []);
    let left = leaving(&mut chain, ms(59), ms(100));
    assert_eq!(sizes(&left), [(60, 5), (60, 5), (60, 5), (62, 0)]);
}

#[test]
fn jitter_varies_and_keeps_the_order() {
    let mut chain = chain(&[toxic(Effect::Latency { latency: ms(50), jitter: ms(20) })]);
    for length in 1..=200 {
        chain.push(ms(length as u64), bytes(length));
    }
    let left = sizes(&leaving(&mut chain, ms(200), ms(1_000)));
    assert!(left.is_sorted() && left.len() == 200, "nothing overtakes: {left:?}");
    let delays = left.iter().map(|(at, length)| at - *length as u128);
    assert!(delays.clone().all(|delay| (30..=70).contains(&delay)));
    assert!(delays.min() != left.last().map(|(at, _)| at - 200), "they vary");
}

#[test]
fn bandwidth_spreads_bytes_over_time() {
    let mut chain = chain(&[toxic(Effect::Bandwidth { rate: 1_000 })]);
    chain.push(ms(0), bytes(250));
    assert_eq!(sizes(&leaving(&mut chain, ms(0), ms(1_000))), [(100, 100), (200, 100), (250, 50)]);
    chain.update(ms(1_000), &[toxic(Effect::Bandwidth { rate: 0 })]);
    chain.push(ms(1_000), bytes(10));
    assert_eq!(leaving(&mut chain, ms(1_000), ms(90_000)), [], "it stands still");
    chain.update(ms(2_000), &[]);
    assert_eq!(sizes(&leaving(&mut chain, ms(2_000), ms(2_000))), [(2_000, 10)], "and nothing is lost");
}

#[test]
fn slicer_cuts_pieces_and_pauses_between_them() {
    let slicer = Effect::Slicer { average_size: 10, size_variation: 3, delay: ms(5) };
    let mut chain = chain(&[toxic(slicer)]);
    chain.push(ms(100), Item::Bytes((0..100).collect()));
    let left = leaving(&mut chain, ms(100), ms(1_000));
    let pieces = sizes(&left);
    assert!(pieces[..pieces.len() - 1].iter().all(|(_, size)| (7..=13).contains(size)), "{pieces:?}");
    assert!(pieces.windows(2).all(|pair| pair[1].0 == pair[0].0 + 5), "{pieces:?}");
    let all = left.into_iter().flat_map(|(_, item)| match item {
        Item::Bytes(bytes) => bytes,
        other => panic!("{other:?}"),
    });
    assert!(all.eq(0..100), "nothing is lost or reordered");
}

#[test]
fn timeout_loses_bytes_and_closes_after_silence() {
    let mut chain = chain(&[toxic(Effect::Timeout { timeout: ms(30) })]);
    chain.push(ms(20), bytes(5));
    assert_eq!(leaving(&mut chain, ms(20), ms(200)), [(50, Item::Close)]);
}

#[test]
fn end_closes_a_connection_that_loses_everything() {
    let mut chain = chain(&[toxic(Effect::Timeout { timeout: ms(0) })]);
    chain.push(ms(20), bytes(5));
    chain.push(ms(30), Item::End);
    assert_eq!(leaving(&mut chain, ms(30), ms(200)), [(30, Item::Close)]);
}

#[test]
fn connection_with_lost_bytes_does_not_go_on() {
    let mut toxics = [toxic(Effect::Timeout { timeout: ms(0) })];
    let mut chain = chain(&toxics);
    chain.push(ms(20), bytes(5));
    assert_eq!(leaving(&mut chain, ms(20), ms(30)), []);
    toxics[0].1.toxicity = 0.0;
    chain.update(ms(30), &toxics);
    chain.push(ms(40), bytes(5));
    assert_eq!(leaving(&mut chain, ms(40), ms(90)), [(30, Item::Close)]);
}

#[test]
fn connection_ends_when_its_timeout_is_removed() {
    let mut chain = chain(&[toxic(Effect::Timeout { timeout: ms(0) })]);
    chain.push(ms(20), bytes(5));
    assert_eq!(leaving(&mut chain, ms(20), ms(90_000)), []);
    chain.update(ms(90_000), &[]);
    let after = leaving(&mut chain, ms(90_000), ms(90_000));
    assert_eq!(after, [(90_000, Item::Close)], "bytes are missing, so the connection cannot go on");
}

#[test]
fn reset_comes_after_the_first_bytes() {
    let mut chain = chain(&[toxic(Effect::ResetPeer { timeout: ms(30) })]);
    assert_eq!(leaving(&mut chain, ms(0), ms(900)), [], "an idle connection stays");
    chain.push(ms(900), bytes(5));
    assert_eq!(leaving(&mut chain, ms(900), ms(2_000)), [(930, Item::Reset)]);
}

#[test]
fn limit_counts_across_changes() {
    let limit = |bytes| [toxic(Effect::LimitData { bytes })];
    let mut chain = chain(&limit(50));
    chain.push(ms(1), bytes(30));
    assert_eq!(sizes(&leaving(&mut chain, ms(1), ms(1))), [(1, 30)]);
    chain.update(ms(2), &limit(40));
    chain.push(ms(3), bytes(30));
    assert_eq!(leaving(&mut chain, ms(3), ms(3)), [(3, bytes(10)), (3, Item::Close)]);
}

#[test]
fn slow_close_delays_only_the_end() {
    let mut chain = chain(&[toxic(Effect::SlowClose { delay: ms(40) })]);
    chain.push(ms(1), bytes(3));
    chain.push(ms(2), Item::End);
    assert_eq!(leaving(&mut chain, ms(2), ms(100)), [(1, bytes(3)), (42, Item::End)]);
}

#[test]
fn loss_delays_everything_behind_it() {
    let mut chain = chain(&[toxic(Effect::Loss { percent: 30 })]);
    (0..100).for_each(|at| chain.push(ms(at), bytes(1)));
    let left = sizes(&leaving(&mut chain, ms(100), ms(100_000)));
    assert_eq!(left.len(), 100);
    assert!(left.is_sorted());
    let late = left.iter().enumerate().filter(|(sent, (at, _))| *at >= *sent as u128 + 100).count();
    assert!(late > 50, "{late} of 100 are late");
    assert!(left.iter().take(2).all(|(at, _)| *at < 15_000));
}

#[test]
fn toxicity_is_the_share_of_affected_connections() {
    let latency = Effect::Latency { latency: ms(50), jitter: ms(0) };
    let quarter = [(1, Toxic { direction: Direction::Upstream, toxicity: 0.25, effect: latency })];
    let affected = |seed| {
        let mut chain = Chain::new(Direction::Upstream, seed, Sampling::ByToxic);
        chain.update(ms(0), &quarter);
        chain.push(ms(0), bytes(1));
        leaving(&mut chain, ms(0), ms(10)).is_empty()
    };
    let count = (0..1_000).filter(|seed| affected(*seed)).count();
    assert!((200..300).contains(&count), "{count} of 1000");
    assert_eq!(affected(3), affected(3), "the same seed gives the same sample");
}

#[test]
fn per_connection_sampling_affects_both_directions() {
    let latency = |direction| Toxic {
        direction,
        toxicity: 0.5,
        effect: Effect::Latency { latency: ms(50), jitter: ms(0) },
    };
    let both = [(1, latency(Direction::Upstream)), (2, latency(Direction::Downstream))];
    let affected = |seed, direction, sampling| {
        let mut chain = Chain::new(direction, seed, sampling);
        chain.update(ms(0), &both);
        chain.push(ms(0), bytes(1));
        leaving(&mut chain, ms(0), ms(10)).is_empty()
    };
    let alike = |sampling| {
        let is_alike = |seed: &u64| {
            affected(*seed, Direction::Upstream, sampling) == affected(*seed, Direction::Downstream, sampling)
        };
        (0..200).filter(is_alike).count()
    };
    assert_eq!(alike(Sampling::ByConnection), 200);
    assert!((70..130).contains(&alike(Sampling::ByToxic)));
}

#[test]
fn toxics_apply_in_order_and_to_their_direction() {
    let latency = toxic(Effect::Latency { latency: ms(50), jitter: ms(0) });
    let (_, mut other) = toxic(Effect::Bandwidth { rate: 0 });
    other.direction = Direction::Downstream;
    let slow = (3, toxic(Effect::Bandwidth { rate: 1_000 }).1);
    let mut chain = chain(&[latency, (2, other), slow]);
    chain.push(ms(0), bytes(20));
    chain.push(ms(5), bytes(20));
    assert_eq!(sizes(&leaving(&mut chain, ms(5), ms(100))), [(70, 20), (90, 20)]);
}

#[test]
fn removed_toxic_releases_everything_in_order() {
    let latency = toxic(Effect::Latency { latency: ms(50), jitter: ms(0) });
    let slow = (2, toxic(Effect::Bandwidth { rate: 1_000 }).1);
    let mut chain = chain(&[latency, slow]);
    chain.push(ms(0), bytes(10));
    assert!(matches!(chain.next(ms(55)), Next::Wait(Some(wake)) if wake == ms(60)));
    chain.push(ms(55), bytes(20));
    chain.update(ms(56), &[]);
    assert_eq!(sizes(&leaving(&mut chain, ms(56), ms(56))), [(56, 10), (56, 20)]);
    assert!(chain.is_empty());
}

#[test]
fn tiny_pieces_do_not_pile_up() {
    let slicer = Effect::Slicer { average_size: 1, size_variation: 0, delay: ms(0) };
    let latency = Effect::Latency { latency: ms(50), jitter: ms(0) };
    let mut chain = chain(&[toxic(slicer), (2, toxic(latency).1)]);
    chain.push(ms(0), bytes(100_000));
    assert!(matches!(chain.next(ms(0)), Next::Wait(Some(due)) if due == ms(50)));
    assert!(chain.stages[1].1.memory() < 1_000);
    assert_eq!(leaving(&mut chain, ms(0), ms(50)).len(), 100_000);
}

#[test]
fn chain_is_full_at_its_memory_limit() {
    let mut chain = chain(&[toxic(Effect::Bandwidth { rate: 0 })]);
    (0..63).for_each(|_| chain.push(ms(0), bytes(16 << 10)));
    assert!(!chain.is_full(ms(0), true));
    chain.push(ms(0), bytes(16 << 10));
    assert!(chain.is_full(ms(0), true));
}

#[test]
fn latency_holds_more_than_the_buffer_until_another_toxic_congests_the_chain() {
    let (_, latency) = toxic(Effect::Latency { latency: ms(1000), jitter: ms(0) });
    let (_, bandwidth) = toxic(Effect::Bandwidth { rate: 1000 });
    for toxics in [[(1, latency), (2, bandwidth)], [(1, bandwidth), (2, latency)]] {
        let mut chain = chain(&toxics);
        (0..128).for_each(|_| chain.push(ms(0), bytes(16 << 10)));
        leaving(&mut chain, ms(0), ms(999));
        assert!(!chain.is_full(ms(999), true));
        assert!(chain.is_full(ms(999), false));
        leaving(&mut chain, ms(999), ms(1001));
        assert!(chain.is_full(ms(1001), true));
    }
}
