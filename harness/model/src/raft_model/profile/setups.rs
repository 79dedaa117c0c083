//! Setups that several profiles share, and the rates of clocks.

use super::Clocks;

/// Two steps of time are 270 ms on n1's clock: more than its lease (240 ms), and less than a lease without
/// the allowance for drift (300 ms). On all other clocks they are 330 ms: more than the 300 ms for which a
/// node promises not to vote. Each clock is wrong by the most that is allowed, 100 thousandths.
pub(super) const CLOCKS: Clocks = Clocks { election_min: 300, drift: 100, rates: (135, 165) };

/// n1 leads, and all nodes follow it.
pub(super) const ESTABLISHED: &str = "timeout 1\ndeliver";

/// n1 was elected with the vote of n2, took a write, and crashed before it had sent the write to any node.
pub(super) const FORSAKEN: &str =
    "timeout 1\ndeliver 1→2\ndeliver 2→1\ndeliver 1→2\ndeliver 2→1\npropose 1\ndrop 1\ncrash 1";

/// The first half of Figure 8 in the Raft paper: n1 led term 1 and n3 led term 2, each with an entry that no
/// other node has. n1 is back, and knows term 2.
pub(super) const FIGURE_8: &str = "timeout 1\ndeliver 1→2\ndeliver 2→1\ndeliver 1→2\ndeliver 2→1\ndrop 1\ncrash 1\n\
    timeout 3\ndeliver 3→2\ndeliver 2→3\ndrop 3\n\
    timeout 3\ndeliver 3→2\ndeliver 2→3\ndeliver 3→2\ndeliver 2→3\ndrop 3\n\
    timeout 1\ndeliver 1→2\ndeliver 2→1\ndrop 1";

/// Of four voters, n1 led term 1 and added a fifth, in an entry that only these two have. n1 crashed, and
/// knows term 2, which n2 leads. The first messages of n2 as leader are in flight to n3, n4 and n5.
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
