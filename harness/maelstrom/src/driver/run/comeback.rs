//! A series of partitions ([strikes](super::chase)) that deposes a leader and then helps it to win again.
//!
//! A leader that returns brings stale state with it: entries that were never committed, and its old view of
//! the followers. Independent strikes rarely re-elect it before that state is gone, so a comeback plans the
//! whole series:
//!
//! 1. The leader is cut off from the majority while its clients keep writing.
//! 2. Its successor gets very little time. Sometimes the old leader may then catch up as a follower.
//! 3. The successor is cut off, and the old leader is favored in the election. The two may alternate several
//!    times.
//! 4. The last winner stays long enough for clients to read what was lost.

use rand::RngExt as _;
use rand::seq::IteratorRandom as _;
use rand_chacha::ChaCha8Rng;

use super::chase::{Cluster, Cut, Ending, Strike};

/// The minimum cluster size for [`Cut::Minority`]. With fewer nodes, cutting off the leader and one follower
/// leaves no majority.
const MIN_NODES_FOR_MINORITY: usize = 5;

/// Returns the first partition of a comeback, which deposes the current leader.
pub(super) fn begin(cluster: Cluster, rng: &mut ChaCha8Rng) -> Strike {
    let keeps_follower = cluster.size >= MIN_NODES_FOR_MINORITY && rng.random_ratio(2, 3);
    let cut =
        if keeps_follower { Cut::Minority { follower: cluster.any_follower(rng) } } else { Cut::Leader };
    Strike {
        cut,
        target: cluster.leader,
        has_burst: true,
        ending: early(rng),
        returning: Some(cluster.leader),
    }
}

/// Returns the next partition of a comeback. It either lets the deposed leader `favorite` catch up, or helps
/// it to win the election.
pub(super) fn resume(previous: &Strike, favorite: usize, cluster: Cluster, rng: &mut ChaCha8Rng) -> Strike {
    // Sometimes let the old leader catch up first, because a correct system only elects a node that has all
    // committed entries.
    let catches_up = match previous.cut {
        Cut::Follower => false,
        Cut::Minority { .. } => rng.random_ratio(3, 4),
        _ => rng.random_ratio(1, 6),
    };
    let bystander = (0..cluster.size).filter(|node| ![favorite, cluster.leader].contains(node)).choose(rng);
    if catches_up && let Some(target) = bystander {
        let returning = Some(favorite);
        return Strike { cut: Cut::Follower, target, has_burst: false, ending: Ending::Soon, returning };
    }

    let takes_turns = rng.random_ratio(1, 3);
    Strike {
        cut: Cut::favoring(favorite, cluster),
        target: cluster.leader,
        has_burst: false,
        ending: if takes_turns { early(rng) } else { Ending::Settled },
        returning: takes_turns.then_some(cluster.leader),
    }
}

/// Samples an end condition that cuts off the next leader during its election or right after its first write.
fn early(rng: &mut ChaCha8Rng) -> Ending {
    if rng.random_ratio(3, 4) { Ending::FirstWrite } else { Ending::during_election(rng) }
}
