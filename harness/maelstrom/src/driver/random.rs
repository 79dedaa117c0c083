//! The random number streams of a run. Each purpose has its own stream, so that an extra message doesn't
//! change the generated ops or faults.

use rand::SeedableRng as _;
use rand_chacha::ChaCha8Rng;

/// The purpose of a random number stream.
#[derive(Clone, Copy)]
pub(crate) enum Stream {
    Ops,
    Pace,
    Faults,
    Services,
    Settings,
    Length,
    Chase,
    Release,
    /// The latencies and faults of one directed link, given by the indexes of its sender and receiver.
    Link(usize, usize),
}

impl Stream {
    pub(crate) fn of(self, seed: u64) -> ChaCha8Rng {
        let mut rng = ChaCha8Rng::seed_from_u64(seed);
        rng.set_stream(match self {
            Stream::Ops => 0,
            Stream::Pace => 1,
            Stream::Faults => 2,
            Stream::Services => 3,
            Stream::Settings => 4,
            Stream::Length => 5,
            Stream::Chase => 6,
            Stream::Release => 7,
            Stream::Link(from, to) => ((from as u64 + 1) << 32) | to as u64,
        });
        rng
    }
}

/// Truncates a floating-point time to whole nanoseconds.
#[expect(clippy::cast_possible_truncation, clippy::cast_sign_loss, reason = "the cast saturates")]
pub(crate) fn whole(nanoseconds: f64) -> u64 {
    nanoseconds as u64
}

/// Converts a count or a time to floating point.
#[expect(clippy::cast_precision_loss, reason = "counts and times of a run are far below 2^53")]
pub(crate) fn real(number: u64) -> f64 {
    number as f64
}
