//! Plans the `chase` fault, a sequence of partitions (*strikes*) that mostly target the current leader.
//!
//! A protocol is most fragile during a leader change, for example after a node wins a vote but before its
//! first heartbeat. Such windows last milliseconds, so timed faults rarely hit them. A chase instead triggers
//! its next strike after a number of role changes and message deliveries.
//!
//! Some bugs also need a particular node to win: an earlier leader with uncommitted entries, or a lagging
//! follower. A strike can therefore favor the previous strike's target, by making it the only node that can
//! reach a majority. A [comeback] plans several strikes to re-elect a deposed leader.

use rand::RngExt as _;
use rand_chacha::ChaCha8Rng;

use super::comeback;
use crate::driver::SECOND;

/// How long a chase waits for the first role change. Some programs take seconds to notice that their leader
/// is gone.
const ELECTION_TIMEOUT: u64 = 4 * SECOND;
/// The minimum cluster size for [`Cut::Steered`]. With fewer nodes, any two connected followers are a
/// majority, so a cut can't favor one of them.
const MIN_NODES_TO_STEER: usize = 4;

/// The shape of one partition in a chase.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum Cut {
    Leader,
    /// The leader can send but not receive. It keeps its followers, and fills their logs without committing.
    OneWay,
    /// The leader is cut off together with one follower, which acknowledges entries that can't be committed.
    Minority {
        follower: usize,
    },
    /// A follower is cut off. It falls behind, and later requests votes that it must not get.
    Follower,
    /// The leader is cut off, and the followers can only reach the `favorite`.
    Steered {
        favorite: usize,
    },
}

/// The event that ends a partition of the chase and starts the next one.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum Ending {
    /// A short random time has passed: between 1/8 and 1/2 of the chase's `interval`.
    Soon,
    /// A leader has had time to commit.
    Settled,
    /// Nodes have changed roles `changes` times, and `deliveries` more messages were delivered after that.
    Messages { changes: u32, deliveries: u32 },
    /// A new write has been acknowledged. The followers may not know yet that it is committed.
    FirstWrite,
}

/// One partition of a chase.
#[derive(Clone, Copy)]
pub(super) struct Strike {
    pub(super) cut: Cut,
    /// The node that is cut off.
    pub(super) target: usize,
    /// True if the leader's clients all write concurrently, so that its log runs far ahead of the others.
    pub(super) has_burst: bool,
    pub(super) ending: Ending,
    /// The deposed leader that a later partition will help to get re-elected. See [comeback].
    pub(super) returning: Option<usize>,
}

/// An active `chase` fault: a sequence of partitions that mostly target the current leader.
pub(super) struct Chase {
    /// The index of this chase's fault in the script.
    pub(super) position: usize,
    pub(super) interval: u64,
    pub(super) strike: Strike,
    /// The deadline for moving on to the next partition.
    pub(super) due: u64,
    /// The number of history lines when the current partition began.
    first_line: u64,
}

/// The state of the cluster from which a chase chooses its next partition.
#[derive(Clone, Copy)]
pub(super) struct Cluster {
    pub(super) size: usize,
    pub(super) leader: usize,
    /// The number of history lines so far.
    pub(super) lines: u64,
    /// True if the workload has `write` operations.
    pub(super) has_writes: bool,
}

impl Cluster {
    pub(super) fn any_follower(self, rng: &mut ChaCha8Rng) -> usize {
        (self.leader + rng.random_range(1..self.size.max(2))) % self.size
    }
}

impl Cut {
    /// Returns a cut that isolates the leader and, if possible, lets only `favorite` win the election.
    pub(super) fn favoring(favorite: usize, cluster: Cluster) -> Cut {
        let can_steer = cluster.size >= MIN_NODES_TO_STEER && favorite != cluster.leader;
        if can_steer { Cut::Steered { favorite } } else { Cut::Leader }
    }
}

impl Ending {
    pub(super) fn during_election(rng: &mut ChaCha8Rng) -> Ending {
        Ending::Messages { changes: rng.random_range(1..=7), deliveries: rng.random_range(1..=4) }
    }
}

impl Strike {
    fn sample(previous: Option<&Strike>, cluster: Cluster, rng: &mut ChaCha8Rng) -> Strike {
        if let Some(previous @ Strike { returning: Some(favorite), .. }) = previous {
            return comeback::resume(previous, *favorite, cluster, rng);
        }
        // A comeback or a one-way cut needs an established leader, so use them only if the previous partition
        // left time to settle.
        let is_settled = previous.is_none_or(|previous| previous.ending == Ending::Settled);
        if is_settled && cluster.has_writes && rng.random() {
            return comeback::begin(cluster, rng);
        }

        let cut = match rng.random_range(0..8) {
            // Follow a one-way cut with full isolation, because followers don't replace a leader whose
            // heartbeats still arrive.
            _ if previous.is_some_and(|previous| previous.cut == Cut::OneWay) => Cut::Leader,
            0..4 if is_settled => Cut::OneWay,
            7 => Cut::Follower,
            _ => Cut::Leader,
        };
        let has_burst = cut == Cut::OneWay || rng.random();
        let ending = if cut == Cut::OneWay {
            Ending::Soon
        } else if cut == Cut::Follower || rng.random_ratio(1, 3) {
            // Some leaders must get time to commit, or there would be nothing to lose.
            Ending::Settled
        } else {
            Ending::during_election(rng)
        };

        let mut strike = Strike { cut, target: cluster.leader, has_burst, ending, returning: None };
        match (cut, previous) {
            (Cut::Follower, _) => strike.target = cluster.any_follower(rng),
            (Cut::Leader, Some(previous)) if rng.random() => {
                strike.cut = Cut::favoring(previous.target, cluster);
            }
            _ => {}
        }
        strike
    }
}

impl Chase {
    /// Samples the next partition of a chase and its deadline. `previous` holds the partition that just
    /// ended.
    pub(super) fn next(
        position: usize,
        interval: u64,
        previous: Option<&Chase>,
        now: u64,
        cluster: Cluster,
        rng: &mut ChaCha8Rng,
    ) -> Chase {
        let strike = Strike::sample(previous.map(|chase| &chase.strike), cluster, rng);
        let duration = match strike.ending {
            Ending::Soon => rng.random_range(interval / 8..=interval / 2),
            Ending::Settled => rng.random_range(interval / 2..=2 * interval),
            Ending::Messages { .. } | Ending::FirstWrite => ELECTION_TIMEOUT,
        };
        Chase { position, interval, strike, due: now + duration.max(1), first_line: cluster.lines }
    }

    pub(super) fn on_change_of_role(&mut self, now: u64) {
        if let Ending::Messages { changes: changes @ 1.., .. } = &mut self.strike.ending {
            *changes -= 1;
            // Set a new deadline, in case no further role change happens.
            self.due = now + self.interval;
        }
    }

    pub(super) fn on_delivery(&mut self, now: u64) {
        let Ending::Messages { changes: 0, deliveries } = &mut self.strike.ending else { return };
        *deliveries = deliveries.saturating_sub(1);
        if *deliveries == 0 {
            self.end_strike(now);
        }
    }

    /// True if the current partition ends when this node acknowledges a write.
    pub(super) fn awaits_write_at(&self, node: usize) -> bool {
        self.strike.ending == Ending::FirstWrite && node != self.strike.target
    }

    /// Handles an acknowledged write. `invocation` is the history index at which it was invoked.
    pub(super) fn on_write(&mut self, now: u64, node: usize, invocation: u64) {
        if self.awaits_write_at(node) && invocation >= self.first_line {
            self.end_strike(now);
        }
    }

    fn end_strike(&mut self, now: u64) {
        // Start the next partition 1 ns later. A replay injects faults before other events with the same
        // timestamp, so without the delay, the partition would precede the event that triggered it.
        self.due = self.due.min(now + 1);
    }
}

#[cfg(test)]
mod tests {
    use rand::SeedableRng as _;

    use super::*;

    /// Returns a long chase, in which the next node takes over whenever the leader is cut off.
    fn chase(size: usize) -> Vec<Chase> {
        let rng = &mut ChaCha8Rng::seed_from_u64(1);
        let mut cluster = Cluster { size, leader: 0, lines: 10, has_writes: true };
        let mut chase = Vec::new();
        for _ in 0..300 {
            let next = Chase::next(0, SECOND, chase.last(), 0, cluster, rng);
            if !matches!(next.strike.cut, Cut::Follower | Cut::OneWay) {
                cluster.leader = (cluster.leader + 1) % size;
            }
            chase.push(next);
        }
        chase
    }

    #[test]
    fn steering_and_minorities_need_enough_nodes() {
        let needs_more =
            |chase: &Chase| matches!(chase.strike.cut, Cut::Steered { .. } | Cut::Minority { .. });
        assert!(chase(5).iter().any(needs_more));
        assert!(!chase(3).iter().any(needs_more));
    }

    #[test]
    fn deposed_leader_is_favored_even_after_it_has_caught_up() {
        let mut caught_up = 0;
        for window in chase(5).windows(3) {
            let [deposing, second, third] = [0, 1, 2].map(|index| window[index].strike);
            let Cut::Minority { follower } = deposing.cut else { continue };
            assert_ne!(follower, deposing.target);
            assert_ne!(second.target, deposing.target);
            let favoring = if second.cut == Cut::Follower { third } else { second };
            assert_eq!(favoring.cut, Cut::Steered { favorite: deposing.target });
            caught_up += usize::from(second.cut == Cut::Follower);
        }
        assert!(caught_up > 5);
    }

    #[test]
    fn only_a_new_write_at_another_node_ends_a_strike() {
        let mut chase = chase(3).into_iter().find(|chase| chase.strike.ending == Ending::FirstWrite).unwrap();
        let old_leader = chase.strike.target;
        let successor = (old_leader + 1) % 3;
        chase.on_write(5, successor, 9);
        chase.on_write(5, old_leader, 10);
        assert_eq!(chase.due, ELECTION_TIMEOUT);
        chase.on_write(5, successor, 10);
        assert_eq!(chase.due, 6);
    }
}
