//! Converts toxics (network faults such as latency) between the Toxiproxy API's types and the types that our
//! TCP proxy uses.

use std::time::Duration;

use nemesis_net::proxy::toxic::{self, Direction, Effect};

use crate::types::{Attributes, Stream, Toxic};

/// A toxic that holds all data until it is removed, using a one-day delay. In upstream Toxiproxy, a bandwidth
/// of 0 doesn't reliably hold data.
pub const UNTIL_REMOVED: Attributes = Attributes::Latency { latency: 24 * 60 * 60 * 1_000, jitter: 0 };

/// Converts an API toxic to a proxy toxic. Returns `None` for `noop`.
pub(crate) fn applied(toxic: &Toxic) -> Option<toxic::Toxic> {
    let direction = match toxic.stream {
        Stream::Upstream => Direction::Upstream,
        Stream::Downstream => Direction::Downstream,
    };
    Some(toxic::Toxic { direction, toxicity: toxic.toxicity, effect: effect(toxic.attributes)? })
}

/// Converts a proxy toxic to an API toxic. Returns `None` if the API has no equivalent.
pub fn described(toxic: &toxic::Toxic) -> Option<Toxic> {
    let number = |number: u128| i64::try_from(number).unwrap_or(i64::MAX);
    let millis = |duration: Duration| number(duration.as_nanos().div_ceil(1_000_000));
    let attributes = match toxic.effect {
        Effect::Latency { latency, jitter } => {
            Attributes::Latency { latency: millis(latency), jitter: millis(jitter) }
        }
        Effect::Bandwidth { rate: 0 } => UNTIL_REMOVED,
        Effect::Bandwidth { rate } => {
            Attributes::Bandwidth { rate: number(u128::from(rate).div_ceil(1_000)) }
        }
        Effect::SlowClose { delay } => Attributes::SlowClose { delay: millis(delay) },
        Effect::Timeout { timeout } => Attributes::Timeout { timeout: millis(timeout) },
        Effect::ResetPeer { timeout } => Attributes::ResetPeer { timeout: millis(timeout) },
        Effect::Slicer { average_size, size_variation, delay } => Attributes::Slicer {
            average_size: number(average_size as u128),
            size_variation: number(size_variation as u128),
            delay: number(delay.as_micros()),
        },
        Effect::LimitData { bytes } => Attributes::LimitData { bytes: number(u128::from(bytes)) },
        Effect::Loss { .. } => return None,
    };
    let stream = match toxic.direction {
        Direction::Upstream => Stream::Upstream,
        Direction::Downstream => Stream::Downstream,
    };
    Some(Toxic { toxicity: toxic.toxicity, ..Toxic::new(stream, attributes) })
}

fn effect(attributes: Attributes) -> Option<Effect> {
    // A negative setting has the effect of 0.
    let count = |setting: i64| u64::try_from(setting).unwrap_or(0);
    let size = |setting: i64| usize::try_from(setting).unwrap_or(0);
    let millis = |setting: i64| Duration::from_millis(count(setting));
    Some(match attributes {
        Attributes::Noop {} => return None,
        Attributes::Latency { latency, jitter } => {
            Effect::Latency { latency: millis(latency), jitter: millis(jitter) }
        }
        Attributes::Bandwidth { rate } => Effect::Bandwidth { rate: count(rate).saturating_mul(1000) },
        Attributes::SlowClose { delay } => Effect::SlowClose { delay: millis(delay) },
        Attributes::Timeout { timeout } => Effect::Timeout { timeout: millis(timeout) },
        Attributes::ResetPeer { timeout } => Effect::ResetPeer { timeout: millis(timeout) },
        Attributes::Slicer { average_size, size_variation, delay } => {
            let average_size = size(average_size).max(1);
            Effect::Slicer {
                average_size,
                size_variation: size(size_variation).min(average_size - 1), // no piece is empty
                delay: Duration::from_micros(count(delay)),
            }
        }
        Attributes::LimitData { bytes } => Effect::LimitData { bytes: count(bytes) },
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn described_toxic_has_the_same_effect() {
        let ms = Duration::from_millis;
        let effects = [
            Effect::Latency { latency: ms(50), jitter: ms(7) },
            Effect::Bandwidth { rate: 3_000 },
            Effect::SlowClose { delay: ms(9) },
            Effect::Timeout { timeout: Duration::ZERO },
            Effect::ResetPeer { timeout: ms(100) },
            Effect::Slicer { average_size: 10, size_variation: 5, delay: Duration::from_micros(20) },
            Effect::LimitData { bytes: 77 },
        ];
        for effect in effects {
            let toxic = toxic::Toxic { direction: Direction::Upstream, toxicity: 0.5, effect };
            assert_eq!(described(&toxic).as_ref().and_then(applied), Some(toxic));
        }
        let with =
            |effect| described(&toxic::Toxic { direction: Direction::Upstream, toxicity: 1.0, effect });
        assert_eq!(with(Effect::Bandwidth { rate: 0 }).unwrap().attributes, UNTIL_REMOVED);
        assert_eq!(with(Effect::Loss { percent: 5 }), None);
    }

    #[test]
    fn settings_keep_their_units() {
        let rate = effect(Attributes::Bandwidth { rate: 3 });
        assert_eq!(rate, Some(Effect::Bandwidth { rate: 3000 }));
        let slicer = effect(Attributes::Slicer { average_size: 10, size_variation: 99, delay: 7 });
        let delay = Duration::from_micros(7);
        assert_eq!(slicer, Some(Effect::Slicer { average_size: 10, size_variation: 9, delay }));
        let latency = effect(Attributes::Latency { latency: 5, jitter: -1 });
        assert_eq!(
            latency,
            Some(Effect::Latency { latency: Duration::from_millis(5), jitter: Duration::ZERO })
        );
    }
}
