//! Flow control for fetching a file: which pieces to request, and how long to wait for them.
//!
//! With one request at a time, a fetch would move one piece per round trip, however fast the link is. So the
//! receiver keeps a *window* of requests in flight. The sender decides how long a piece is, and the receiver
//! assumes that the next pieces are as long as the previous piece. The window needs no support from the
//! sender, so it also works with senders that run older releases.
//!
//! Heartbeats share the link with the pieces, so a large window on a slow link would delay them and break the
//! connection. The window therefore starts at one piece, and grows only while pieces arrive nearly as quickly
//! as the fastest piece did. A longer delay means that pieces are waiting in a queue, and the window shrinks.
//!
//! Pieces that arrive out of order wait here. They count toward the window, which bounds their memory.

use std::collections::VecDeque;
use std::time::Duration;

use bytes::Bytes;
use raft::Mono;

/// The maximum number of requested bytes in flight. This is half of what a sender queues for a peer before it
/// drops messages.
const MAX_WINDOW_BYTES: u64 = 4 << 20;
/// The minimum size of a piece whose latency is used to adjust the window and the timeout. The latency of a
/// smaller piece says little about the link's bandwidth.
const MIN_SAMPLE_BYTES: u64 = 128 << 10;
/// The window shrinks if a piece takes this much longer than the fastest piece. It is well below the election
/// timeout.
const MAX_QUEUE_DELAY: Duration = Duration::from_millis(100);
/// The bounds on how long to wait for a piece before it is requested again.
const MIN_TIMEOUT: Duration = Duration::from_millis(200);
const MAX_TIMEOUT: Duration = Duration::from_secs(2);

/// The pieces that have been requested, but not yet passed to the disk.
#[derive(Default)]
pub(crate) struct FetchWindow {
    /// Consecutive pieces, starting with the next piece of the file.
    slots: VecDeque<Slot>,
    /// The expected length of a piece, or 0 if it isn't known yet.
    piece_length: u64,
    /// The number of pieces to request in addition to the next piece.
    lookahead: u64,
    min_latency: Option<Duration>,
    last_latency: Duration,
}

struct Slot {
    offset: u64,
    first_requested: Mono,
    state: State,
}

enum State {
    Unsent,
    Requested,
    Received(Bytes),
}

impl FetchWindow {
    /// Returns the offsets to request now. `next` is the first offset that hasn't been passed to the disk,
    /// and `total` is the length of the file, if it is known.
    pub(crate) fn requests(&mut self, now: Mono, next: u64, total: Option<u64>) -> Vec<u64> {
        let offsets = (0..=self.lookahead).map(|index| next + index * self.piece_length);
        let offsets = offsets.take_while(|offset| total.is_none_or(|total| *offset < total));
        let mut requests = Vec::new();
        for (index, offset) in offsets.enumerate() {
            // Add a slot if there is none for this offset. If the piece length has changed, for example under
            // a new leader, the remaining slots have the wrong offsets, so drop them first.
            if self.slots.get(index).is_none_or(|slot| slot.offset != offset) {
                self.slots.truncate(index);
                self.slots.push_back(Slot { offset, first_requested: now, state: State::Unsent });
            }
            let slot = &mut self.slots[index];
            if matches!(slot.state, State::Unsent) {
                slot.state = State::Requested;
                requests.push(offset);
            }
        }
        requests
    }

    /// True if the piece at this offset was requested and hasn't arrived yet.
    pub(crate) fn expects(&self, offset: u64) -> bool {
        self.slots.iter().any(|slot| slot.offset == offset && !matches!(slot.state, State::Received(_)))
    }

    /// Stores an [expected](FetchWindow::expects) piece of a file with `total` bytes.
    pub(crate) fn receive(&mut self, now: Mono, offset: u64, bytes: Bytes, total: u64) {
        let length = bytes.len() as u64;
        let slot = self.slots.iter_mut().find(|slot| slot.offset == offset).expect("the piece is expected");
        slot.state = State::Received(bytes);
        let latency = now.since(slot.first_requested);

        // Don't estimate the piece length or latency from a file's last piece, which is usually shorter.
        if offset + length == total {
            return;
        }
        self.piece_length = length;
        if length >= MIN_SAMPLE_BYTES {
            self.adjust(latency);
        }
    }

    fn adjust(&mut self, latency: Duration) {
        let min_latency = self.min_latency.map_or(latency, |min| min.min(latency));
        self.min_latency = Some(min_latency);
        self.last_latency = latency;

        // Shrink the window if pieces are queuing. Otherwise, grow it by one for each received piece, which
        // doubles it every round trip, like TCP's slow start.
        let is_queuing = latency > min_latency + MAX_QUEUE_DELAY;
        let lookahead = if is_queuing { self.lookahead.saturating_sub(1) } else { self.lookahead + 1 };
        let max_pieces = MAX_WINDOW_BYTES / self.piece_length;
        self.lookahead = lookahead.min(max_pieces.saturating_sub(1));
    }

    /// Removes and returns the next piece, if it has arrived and starts at this offset.
    pub(crate) fn take(&mut self, offset: u64) -> Option<Bytes> {
        let slot = self.slots.front().filter(|slot| slot.offset == offset)?;
        let State::Received(bytes) = &slot.state else { return None };
        let bytes = bytes.clone();
        self.slots.pop_front();
        Some(bytes)
    }

    /// Returns how long to wait for the next piece. With a fixed timeout, a slow link would carry each piece
    /// several times, and those copies would delay the next piece even more.
    pub(crate) fn timeout(&self) -> Duration {
        (MIN_TIMEOUT + 2 * self.last_latency).min(MAX_TIMEOUT)
    }

    /// Marks the unanswered requests for resending, and shrinks the window to one piece. Late responses to
    /// the original requests are still accepted.
    pub(crate) fn on_timeout(&mut self) {
        self.lookahead = 0;
        for slot in &mut self.slots {
            if matches!(slot.state, State::Requested) {
                slot.state = State::Unsent;
            }
        }
    }

    /// Discards the current file's pending requests, but keeps the window size for the next file.
    pub(crate) fn end_file(&mut self) {
        self.slots.clear();
    }
}
