//! Setup scripts and clock settings that the Raft profiles share.

use super::Clocks;

/// Clocks with the maximum allowed drift of 10%: n1 is slow, and the other nodes are fast.
///
/// After two ticks, the fast clocks show 330 ms, so those nodes' 300 ms promise not to vote has expired. n1's
/// clock shows 270 ms. A correct lease (240 ms) has expired by then, but a lease that ignores drift (300 ms)
/// has not.
pub(super) const CLOCKS: Clocks = Clocks { election_min: 300, drift: 100, rates: (135, 165) };

/// A setup in which n1 is the leader, and all nodes follow it.
pub(super) const ESTABLISHED: &str = "timeout 1\ndeliver";

/// A setup in which n1 was elected with n2's vote, accepted a write, and crashed before any other node
/// received it.
pub(super) const UNREPLICATED_WRITE: &str =
    "timeout 1\ndeliver 1→2\ndeliver 2→1\ndeliver 1→2\ndeliver 2→1\npropose 1\ndrop 1\ncrash 1";

/// The first half of Figure 8 in the Raft paper: n1 led term 1 and n3 led term 2, each with an entry that no
/// other node has. n1 has restarted, and has advanced to term 2.
pub(super) const FIGURE_8: &str = "timeout 1\ndeliver 1→2\ndeliver 2→1\ndeliver 1→2\ndeliver 2→1\ndrop 1\ncrash 1\n\
    timeout 3\ndeliver 3→2\ndeliver 2→3\ndrop 3\n\
    timeout 3\ndeliver 3→2\ndeliver 2→3\ndeliver 3→2\ndeliver 2→3\ndrop 3\n\
    timeout 1\ndeliver 1→2\ndeliver 2→1\ndrop 1";

/// The cluster starts with four voters. As leader of term 1, n1 added n5, but only n1 and n5 have that log
/// entry. n1 then restarted, and n2 won term 2. n2's first messages as leader are in flight to n3 and n4.
pub(super) const RIVAL_CHANGES: &str = "timeout 1\ndeliver\nchange 1 +voter\ndeliver 1→5\ndeliver 5→1\ndeliver 1→5\n\
    drop 1\ncrash 1\n\
    timeout 2\ndeliver 2→1\ndeliver 2→3\ndeliver 2→4\ndeliver 1→2\ndeliver 3→2\ndeliver 4→2\n\
    deliver 2→1\ndeliver 2→3\ndeliver 2→4\ndeliver 3→2\ndeliver 4→2\ndrop 1";

/// n1 leads, and was asked to replace the voter n3 by n4.
pub(super) const SWAP: &str = "timeout 1\ndeliver\nchange 1 +voter -3";

/// n1 leads, and was asked to replace itself with n4.
pub(super) const SWAP_ITSELF: &str = "timeout 1\ndeliver\nchange 1 +voter -1";

/// n1 leads, and n3 missed a write.
pub(super) const AWAY: &str = "timeout 1\ndeliver\npropose 1\ndeliver 1→2\ndeliver 2→1\ndeliver 1→2\ndeliver 2→1\ndrop 3\n\
    heartbeat 1\ndeliver";

/// n1 leads, and has offered n3 a snapshot that contains a write that n3 missed.
pub(super) const OFFERED: &str = "timeout 1\ndeliver\npropose 1\ndeliver 1→2\ndeliver 2→1\ndeliver 1→2\ndeliver 2→1\ndrop 3\n\
    snapshot 1\nheartbeat 1\ndeliver\nheartbeat 1\ndeliver";
