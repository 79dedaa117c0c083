//! When the fault `chase` strikes next.
//!
//! A protocol is most fragile while it changes its leader: a vote has arrived but no heartbeat has left, or one follower
//! has an entry and the other does not. These moments last milliseconds, so a fault by the clock rarely hits one, and
//! never three in a row. A chase counts changes of role, and then a few deliveries, instead.

use rand::RngExt as _;
use rand_chacha::ChaCha8Rng;

use crate::SECOND;

/// How long a chase waits for the first change of role. Some programs take seconds to miss their leader.
const ELECTION_TIMEOUT: u64 = 4 * SECOND;

/// What a strike does.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Cut {
    Leader,
    /// The leader can still send. It keeps its followers, and fills their logs without committing.
    OneWay,
    /// A follower falls behind, and asks for votes that it must not get.
    Follower,
}

pub(super) struct Chase {
    /// The position of its fault in the script.
    pub(super) position: usize,
    pub(super) interval: u64,
    /// When it strikes at the latest.
    pub(super) due: u64,
    pub(super) cut: Cut,
    /// Whether the clients of the leader all write at once, so that its log runs far ahead of another one.
    pub(super) has_burst: bool,
    /// The changes of role that it still waits for.
    changes: u32,
    /// The deliveries that it waits for after them. None if only time counts.
    deliveries: Option<u32>,
}

impl Chase {
    /// The next strike of a chase. `previous` is the one that has just ended.
    pub(super) fn draw(
        position: usize,
        interval: u64,
        previous: Option<&Chase>,
        now: u64,
        rng: &mut ChaCha8Rng,
    ) -> Chase {
        // Only a leader that has had time to settle has followers to fill. It is then cut off wholly, or they would stay.
        let is_settled = previous.is_none_or(|previous| previous.deliveries.is_none());
        let cut = match rng.random_range(0..8) {
            _ if previous.is_some_and(|previous| previous.cut == Cut::OneWay) => Cut::Leader,
            0..4 if is_settled => Cut::OneWay,
            7 => Cut::Follower,
            _ => Cut::Leader,
        };
        let has_burst = cut == Cut::OneWay || rng.random();
        let due = now + ELECTION_TIMEOUT;
        let mut chase = Chase { position, interval, due, cut, has_burst, changes: 0, deliveries: None };

        if cut == Cut::OneWay {
            chase.due = now + rng.random_range(interval / 8..=interval / 2).max(1);
        } else if cut == Cut::Follower || rng.random_ratio(1, 3) {
            // Some leaders must get time to commit, or there would be nothing to lose.
            chase.due = now + rng.random_range(interval / 2..=2 * interval).max(1);
        } else {
            chase.changes = rng.random_range(1..=7);
            chase.deliveries = Some(rng.random_range(1..=4));
        }
        chase
    }

    pub(super) fn on_change_of_role(&mut self, now: u64) {
        if self.changes > 0 {
            self.changes -= 1;
            // There may be no further change.
            self.due = now + self.interval;
        }
    }

    pub(super) fn on_delivery(&mut self, now: u64) {
        let Some(deliveries) = self.deliveries.as_mut().filter(|_| self.changes == 0) else { return };
        *deliveries = deliveries.saturating_sub(1);
        if *deliveries == 0 {
            // A replay injects a fault before all else that happens at its time, so it must not share this moment.
            self.due = self.due.min(now + 1);
        }
    }
}
