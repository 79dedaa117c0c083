//! Flow control for the shard copies that are sent to one peer.
//!
//! A copy over a long link is only fast if several pieces are in flight. But the pieces share a stream with
//! ordinary replication, so any piece that waits in a queue delays replies to clients, and can make the peer
//! look silent. No fixed limit suits both a distant peer and a slow one.
//!
//! The window therefore adapts to the time that acknowledgments take. For example, suppose that the target is
//! 60 ms. If a piece was sent with 4 MiB in flight and is acknowledged after 120 ms, the window shrinks to 2
//! MiB.
//!
//! All sizes here are [costs](crate::mutation::Mutation::cost), which are at least the sizes in bytes.

use std::collections::VecDeque;
use std::time::Duration;

/// The initial and smallest window.
const MIN_SIZE: usize = 256 << 10;
/// The delay that copies may add to a round trip.
const QUEUE_DELAY: Duration = Duration::from_millis(60);
/// The longest round trip to aim for. It leaves a margin below the failure detector's timeouts.
const MAX_ROUND_TRIP: Duration = Duration::from_millis(250);

/// Returns the extra time to allow for transferring `bytes` before the link counts as broken, assuming 4
/// Mbit/s. A fixed timeout isn't enough, because a shard copy has to send each hash field or list element in
/// one message, however large it is.
pub fn transfer_allowance(bytes: usize) -> Duration {
    Duration::from_secs((bytes / (512 << 10)) as u64)
}

/// The flow control window for one peer: the unacknowledged pieces of shard copies, and the limit on their
/// total cost.
#[derive(Clone, PartialEq, Eq, Hash, Debug)]
pub(super) struct Window {
    size: usize,
    in_flight: usize,
    pieces: VecDeque<Piece>,
    /// The estimated duration of a round trip without copies.
    base_round_trip: Duration,
}

#[derive(Clone, PartialEq, Eq, Hash, Debug)]
struct Piece {
    batch: u64,
    cost: usize,
    /// The cost of the pieces that were already in flight when this piece was sent.
    ahead: usize,
    sent_at: Duration,
}

impl Default for Window {
    fn default() -> Window {
        Window { size: MIN_SIZE, in_flight: 0, pieces: VecDeque::new(), base_round_trip: Duration::ZERO }
    }
}

impl Window {
    pub(super) fn in_flight(&self) -> usize {
        self.in_flight
    }

    /// Returns the cost of the largest unacknowledged piece.
    pub(super) fn largest_piece(&self) -> usize {
        self.pieces.iter().map(|piece| piece.cost).max().unwrap_or(0)
    }

    /// Returns how much more may be sent now.
    pub(super) fn room(&self) -> usize {
        self.size.saturating_sub(self.in_flight)
    }

    pub(super) fn on_sent(&mut self, batch: u64, cost: usize, now: Duration) {
        self.pieces.push_back(Piece { batch, cost, ahead: self.in_flight, sent_at: now });
        self.in_flight += cost;
    }

    /// Resizes the window, given that the peer has acknowledged all batches up to `acked`.
    pub(super) fn on_acked(&mut self, acked: u64, now: Duration) {
        while let Some(piece) = self.pieces.pop_front_if(|piece| piece.batch <= acked) {
            self.in_flight -= piece.cost;
            let round_trip = now.saturating_sub(piece.sent_at);
            // Update the baseline if this round trip was faster, or if the window is at its minimum. At the
            // minimum, any delay is attributed to the link or to client traffic, because the copy can't back
            // off further.
            if self.size == MIN_SIZE || round_trip < self.base_round_trip {
                self.base_round_trip = round_trip;
            }

            // Estimate how much data in flight would have met the target round-trip time. Cap the estimate at
            // twice the actual amount, so that the window grows gradually.
            let target = (self.base_round_trip + QUEUE_DELAY).min(MAX_ROUND_TRIP);
            let load = (piece.ahead + piece.cost) as u128;
            let ideal = load * target.as_nanos() / round_trip.max(target / 2).as_nanos();
            let ideal = usize::try_from(ideal).unwrap_or(usize::MAX);
            self.size =
                if round_trip <= target { self.size.max(ideal) } else { ideal.clamp(MIN_SIZE, self.size) };
        }
    }
}
