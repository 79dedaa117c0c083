//! Random fault parameters: link conditions, clock skew and disk latency.
//!
//! Durations and sizes are sampled on a logarithmic scale, because bugs appear at thresholds that the harness
//! doesn't know. Examples are a delay just above the heartbeat interval, or a clock jump just longer than a
//! lease.

use rand::seq::IndexedRandom as _;
use rand::{Rng, RngExt as _};

use crate::fault::{LinkConditions, Pace, Skew};
use crate::span::{Shift, Span};

/// Delays, loss and duplicates that a correct system survives, and that reveal common bugs.
pub(crate) fn default_conditions() -> LinkConditions {
    LinkConditions {
        delay: Span::millis(40),
        jitter: Span::millis(40),
        loss: 10,
        duplicate: 10,
        reorder: 10,
        ..LinkConditions::default()
    }
}

/// Like [`default_conditions`], but for TCP connections. Fragments data instead of duplicating or reordering
/// it.
pub(crate) fn default_tcp_conditions() -> LinkConditions {
    LinkConditions { duplicate: 0, reorder: 0, slice: 100, ..default_conditions() }
}

/// Generates random conditions for TCP connections. At least one condition is set.
pub(crate) fn conditions_of_connections(rng: &mut impl Rng) -> LinkConditions {
    let mut conditions = LinkConditions::default();
    while conditions.is_fine() {
        if rng.random_ratio(1, 2) {
            conditions.delay = Span::millis(magnitude(5, 500, rng));
            conditions.jitter = Span::millis(rng.random_range(0..=2 * conditions.delay.0 / 1_000_000));
        }
        if rng.random_ratio(1, 4) {
            conditions.loss = rng.random_range(1..=30);
        }
        if rng.random_ratio(1, 4) {
            let stands_still = rng.random_ratio(1, 4);
            let rate = if stands_still { 0 } else { magnitude(1, 1_000, rng) };
            conditions.rate = u32::try_from(rate).ok();
        }
        if rng.random_ratio(1, 6) {
            conditions.reset = Some(Span::millis(magnitude(1, 2_000, rng)));
        }
    }
    // These conditions rarely expose a bug by themselves, so they are only added on top of the others.
    if rng.random_ratio(1, 4) {
        conditions.slice = u32::try_from(magnitude(1, 100, rng)).unwrap_or(1);
    }
    if rng.random_ratio(1, 4) {
        conditions.close = Span::millis(magnitude(10, 2_000, rng));
    }
    if rng.random_ratio(1, 4) {
        conditions.connections = rng.random_range(30..=90);
    }
    conditions
}

/// Generates random conditions for messages or packets. At least one condition is set.
pub(crate) fn conditions(rng: &mut impl Rng) -> LinkConditions {
    let mut conditions = LinkConditions::default();
    while conditions.is_fine() {
        if rng.random_ratio(1, 2) {
            conditions.delay = Span::millis(magnitude(5, 500, rng));
            conditions.jitter = Span::millis(rng.random_range(0..=2 * conditions.delay.0 / 1_000_000));
        }
        let mut share = |max: u8| if rng.random_ratio(1, 3) { rng.random_range(1..=max) } else { 0 };
        conditions.loss = share(40);
        conditions.duplicate = share(50);
        conditions.reorder = share(50);
    }
    conditions
}

/// A clock that is off by 20 ms to two minutes, drifts by up to 50 %, or jumps back and forth.
pub(crate) fn skew(rng: &mut impl Rng) -> Skew {
    let ahead = rng.random_ratio(1, 2);
    let shift = |millis: u64| {
        let millis = i64::try_from(millis).unwrap_or(i64::MAX);
        Shift::millis(if ahead { millis } else { -millis })
    };
    match rng.random_range(0..3) {
        0 => Skew::Jump { by: shift(magnitude(20, 120_000, rng)) },
        1 => {
            let percent = rng.random_range(1..=Skew::MAX_DRIFT);
            Skew::Drift { percent: if ahead { percent } else { -percent } }
        }
        _ => {
            let by = shift(magnitude(20, 10_000, rng));
            Skew::Strobe { by, every: Span::millis(magnitude(5, 1_000, rng)) }
        }
    }
}

/// Generates a disk slowdown: each sync takes 2 ms to 1 s longer, or hangs.
pub(crate) fn pace(rng: &mut impl Rng) -> Pace {
    let stuck = rng.random_ratio(1, 3);
    if stuck { Pace::Stuck } else { Pace::Sync(Span::millis(magnitude(2, 1_000, rng))) }
}

/// Samples a number from an inclusive range on a logarithmic scale, so that each doubling is equally likely.
pub(crate) fn magnitude(min: u64, max: u64, rng: &mut impl Rng) -> u64 {
    let mut ceiling = min;
    let mut steps = vec![];
    while ceiling < max {
        let next = ceiling.saturating_mul(2).min(max);
        steps.push((ceiling, next));
        ceiling = next;
    }
    match steps.choose(rng) {
        Some((low, high)) => rng.random_range(*low..=*high),
        None => min,
    }
}

#[cfg(test)]
mod tests {
    use rand::SeedableRng;
    use rand_chacha::ChaCha8Rng;

    use super::*;

    #[test]
    fn random_parameters_have_an_effect_and_fit_a_file() {
        let mut rng = ChaCha8Rng::seed_from_u64(5);
        for _ in 0..2_000 {
            let drawn = conditions(&mut rng);
            assert!(!drawn.is_fine());
            assert!([drawn.loss, drawn.duplicate, drawn.reorder].iter().all(|share| *share <= 50));
            assert_eq!(drawn.needs_connections(), None);
            assert!(!conditions_of_connections(&mut rng).is_fine_on_connections());
            match skew(&mut rng) {
                Skew::Jump { by } | Skew::Strobe { by, .. } => assert!(by.size() >= Span::millis(20)),
                Skew::Drift { percent } => assert!(percent != 0 && percent.abs() <= Skew::MAX_DRIFT),
            }
            assert_ne!(pace(&mut rng), Pace::Sync(Span(0)));
        }
    }

    #[test]
    fn magnitudes_are_equally_likely() {
        let mut rng = ChaCha8Rng::seed_from_u64(5);
        let drawn: Vec<u64> = (0..4_000).map(|_| magnitude(1, 4_096, &mut rng)).collect();
        assert!(drawn.iter().all(|value| (1..=4_096).contains(value)));
        let small = drawn.iter().filter(|value| **value <= 64).count();
        assert!((1_800..2_300).contains(&small), "{small} of 4000 lie in the lower six of twelve doublings");
    }
}
