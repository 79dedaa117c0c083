//! When the fault `chase` strikes next.
//!
//! A protocol is most fragile while it changes its leader: a vote has arrived but no heartbeat has left, or one follower
//! has an entry and the other does not. These moments last milliseconds, so a fault by the clock rarely hits one, and
//! never three in a row. A chase counts changes of role, and then a few deliveries, instead.
//!
//! Some bugs also need the wrong node to win: an earlier leader with uncommitted entries, or a follower that is behind.
//! So a strike can favor the target of the previous one, by making it the only node that can reach a majority.

use rand::RngExt as _;
use rand_chacha::ChaCha8Rng;

use crate::SECOND;

/// How long a chase waits for the first change of role. Some programs take seconds to miss their leader.
const ELECTION_TIMEOUT: u64 = 4 * SECOND;
/// With fewer nodes, any two connected followers are a majority, so a cut can't favor one of them.
const MIN_NODES_TO_STEER: usize = 4;

/// What a strike does.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Cut {
    Leader,
    /// The leader can still send. It keeps its followers, and fills their logs without committing.
    OneWay,
    /// A follower falls behind, and asks for votes that it must not get.
    Follower,
    /// The leader is cut off, and the followers can only reach the `favorite`.
    Steered {
        favorite: usize,
    },
}

pub(super) struct Chase {
    /// The position of its fault in the script.
    pub(super) position: usize,
    pub(super) interval: u64,
    /// When it strikes at the latest.
    pub(super) due: u64,
    pub(super) cut: Cut,
    /// The node that it cuts off.
    pub(super) target: usize,
    /// Whether the clients of the leader all write at once, so that its log runs far ahead of another one.
    pub(super) has_burst: bool,
    /// The changes of role that it still waits for.
    changes: u32,
    /// The deliveries that it waits for after them. None if only time counts.
    deliveries: Option<u32>,
}

/// The state of the cluster when a chase strikes.
#[derive(Clone, Copy)]
pub(super) struct Cluster {
    pub(super) size: usize,
    pub(super) leader: usize,
}

impl Chase {
    /// The next strike of a chase. `previous` is the one that has just ended.
    pub(super) fn draw(
        position: usize,
        interval: u64,
        previous: Option<&Chase>,
        now: u64,
        Cluster { size, leader }: Cluster,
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
        let mut chase =
            Chase { position, interval, due, cut, target: leader, has_burst, changes: 0, deliveries: None };

        if cut == Cut::OneWay {
            chase.due = now + rng.random_range(interval / 8..=interval / 2).max(1);
        } else if cut == Cut::Follower || rng.random_ratio(1, 3) {
            // Some leaders must get time to commit, or there would be nothing to lose.
            chase.due = now + rng.random_range(interval / 2..=2 * interval).max(1);
        } else {
            chase.changes = rng.random_range(1..=7);
            chase.deliveries = Some(rng.random_range(1..=4));
        }

        if cut == Cut::Follower {
            chase.target = (leader + rng.random_range(1..size.max(2))) % size;
        } else if let Some(previous) = previous.filter(|previous| previous.target != leader)
            && cut == Cut::Leader
            && size >= MIN_NODES_TO_STEER
            && rng.random()
        {
            chase.cut = Cut::Steered { favorite: previous.target };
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

#[cfg(test)]
mod tests {
    use rand::SeedableRng as _;

    use super::*;

    /// Counts the steered strikes of a long chase, in which a different node leads after each strike.
    fn steered_strikes(size: usize) -> usize {
        let rng = &mut ChaCha8Rng::seed_from_u64(1);
        let mut previous = Chase::draw(0, SECOND, None, 0, Cluster { size, leader: 0 }, rng);
        let mut count = 0;
        for leader in (0..size).cycle().skip(1).take(100) {
            let chase = Chase::draw(0, SECOND, Some(&previous), 0, Cluster { size, leader }, rng);
            if let Cut::Steered { favorite } = chase.cut {
                assert_eq!((favorite, chase.target), (previous.target, leader));
                assert_ne!(favorite, leader);
                count += 1;
            }
            previous = chase;
        }
        count
    }

    #[test]
    fn strike_favors_the_previous_target_if_there_are_enough_nodes() {
        assert!(steered_strikes(5) > 20);
        assert_eq!(steered_strikes(3), 0);
    }
}
