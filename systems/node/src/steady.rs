//! A wall clock that ignores short jumps.
//!
//! Log timestamps never decrease. After a single entry from a clock that is a day ahead, all entries for the
//! next day would get the same timestamp. That cannot be fixed later, because entries are immutable. So a
//! jump is accepted only after it has persisted for a minute. Until then, time advances with the monotonic
//! clock.
//!
//! This does not help if the clock is wrong for longer, or already wrong at startup. A single node cannot
//! detect either case.

use std::time::Duration;

use raft::{Mono, Now, Wall};

/// The largest wall clock adjustment, in nanoseconds, that is accepted immediately instead of being treated
/// as a jump.
const NEAR: i128 = 1_000_000_000;
/// How long a jump must persist before it is accepted.
const SETTLE_TIME: Duration = Duration::from_mins(1);

/// A filter that ignores a jump of the wall clock until it has lasted for `SETTLE_TIME`.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Steady {
    /// How far the wall clock is ahead of the monotonic clock, in nanoseconds.
    ahead: i128,
    /// The latest jump, if it has not been accepted yet.
    jump: Option<Jump>,
}

#[derive(Clone, Copy, Debug)]
struct Jump {
    since: Mono,
    ahead: i128,
}

fn ahead(now: Now) -> i128 {
    i128::from(now.wall.0) - i128::from(now.mono.0)
}

impl Steady {
    pub(crate) fn new(now: Now) -> Steady {
        Steady { ahead: ahead(now), jump: None }
    }

    /// Returns the filtered wall time for the raw clock reading `now`.
    pub(crate) fn read(&mut self, now: Now) -> Wall {
        let ahead = ahead(now);
        let is_near = |other: i128| (ahead - other).abs() <= NEAR;
        let seconds = (ahead - self.ahead) / NEAR;
        match self.jump {
            _ if is_near(self.ahead) => (self.ahead, self.jump) = (ahead, None),
            Some(jump) if is_near(jump.ahead) => {
                if now.mono >= jump.since.after(SETTLE_TIME) {
                    tracing::warn!(seconds, "the clock has been stable since it jumped, so it is used again");
                    self.ahead = ahead;
                    self.jump = None;
                }
            }
            _ => {
                tracing::warn!(seconds, "the clock jumped; ignoring the jump unless it lasts for a minute");
                self.jump = Some(Jump { since: now.mono, ahead });
            }
        }
        Wall(u64::try_from(i128::from(now.mono.0) + self.ahead).unwrap_or(0))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const SECOND: u64 = 1_000_000_000;
    const HOUR: u64 = 3600;

    /// Takes pairs of elapsed time and system clock error, and returns the filtered clock's error at each of
    /// those times. All values are in seconds.
    fn read(errors: &[(u64, i64)]) -> Vec<i64> {
        let now = |after: u64, error: i64| Now {
            mono: Mono((500 + after) * SECOND),
            wall: Wall((1_000_000 + after).saturating_add_signed(error) * SECOND),
        };
        let mut clock = Steady::new(now(0, 0));
        let error = |(after, error): &(u64, i64)| {
            let read = clock.read(now(*after, *error)).0 / SECOND;
            read.cast_signed() - (1_000_000 + after).cast_signed()
        };
        errors.iter().map(error).collect()
    }

    #[test]
    fn short_jump_is_ignored() {
        for error in [3600, -3600] {
            assert_eq!(read(&[(1, 0), (2, error), (60, error), (61, 0), (300, 0)]), [0; 5]);
            // A jump to a different offset restarts the waiting period.
            assert_eq!(read(&[(1, error), (50, 2 * error), (100, error), (120, 0)]), [0; 4]);
        }
    }

    #[test]
    fn lasting_change_counts_after_a_minute() {
        assert_eq!(read(&[(1, 3600), (60, 3600), (61, 3600), (62, 3600)]), [0, 0, 3600, 3600]);
        assert_eq!(read(&[(HOUR, -50), (HOUR + 60, -50)]), [0, -50]);
    }

    #[test]
    fn small_corrections_apply_immediately() {
        assert_eq!(read(&[(1, 1), (2, 0), (9, -1)]), [1, 0, -1]);
    }
}
