//! Converts a link's fault conditions into toxics for its connections.

use std::time::Duration;

use nemesis::LinkConditions;

use super::toxic::{Direction, Effect, Toxic};

/// Slice sizes vary by up to `1 / VARIATION` of the average size.
const VARIATION: usize = 2;

/// Converts conditions to toxics with unique IDs. Ignores duplication and reordering, which TCP hides.
pub fn toxics(conditions: &LinkConditions) -> Vec<(u64, Toxic)> {
    let LinkConditions { delay, jitter, loss, rate, slice, reset, close, connections, .. } = *conditions;
    // Center the toxic on `delay + jitter / 2`, because a condition's jitter only adds delay, while a toxic's
    // jitter is symmetric.
    let half = jitter.duration() / 2;
    let slice = usize::try_from(slice).unwrap_or(usize::MAX);
    let effects = [
        (!delay.is_zero() || !jitter.is_zero())
            .then(|| Effect::Latency { latency: delay.duration() + half, jitter: half }),
        (loss > 0).then_some(Effect::Loss { percent: loss }),
        rate.map(|kilobytes| Effect::Bandwidth { rate: 1_000 * u64::from(kilobytes) }),
        (slice > 0).then_some(Effect::Slicer {
            average_size: slice,
            size_variation: slice / VARIATION,
            delay: Duration::ZERO,
        }),
        reset.map(|after| Effect::ResetPeer { timeout: after.duration() }),
        (!close.is_zero()).then(|| Effect::SlowClose { delay: close.duration() }),
    ];
    let toxicity = f32::from(connections) / 100.0;
    let directions = [Direction::Upstream, Direction::Downstream];
    let all = effects.into_iter().flatten();
    let all = all.flat_map(|effect| directions.map(|direction| Toxic { direction, toxicity, effect }));
    (0..).zip(all).collect()
}

#[cfg(test)]
mod tests {
    use nemesis::Span;

    use super::*;

    #[test]
    fn conditions_become_toxics_in_both_directions() {
        let conditions = LinkConditions {
            delay: Span::millis(40),
            jitter: Span::millis(20),
            duplicate: 50,
            rate: Some(64),
            connections: 25,
            ..LinkConditions::default()
        };
        let toxics = toxics(&conditions);
        let latency =
            Effect::Latency { latency: Duration::from_millis(50), jitter: Duration::from_millis(10) };
        let effects: Vec<Effect> = toxics.iter().map(|(_, toxic)| toxic.effect).collect();
        let slow = Effect::Bandwidth { rate: 64_000 };
        assert_eq!(effects, [latency, latency, slow, slow]);
        assert!(toxics.iter().all(|(_, toxic)| (toxic.toxicity - 0.25).abs() < f32::EPSILON));
    }
}
