//! Applies one toxic to one direction of a connection.

use std::collections::VecDeque;
use std::time::Duration;

use rand::{Rng, RngExt as _};

use super::chain::{Item, Passing};
use super::toxic::{Effect, Toxic};

/// The memory overhead of a queued item, in bytes.
const OVERHEAD: usize = 64;

/// The initial TCP retransmission timeout, as in Linux. It doubles with each further loss of the segment.
const RETRANSMISSION: Duration = Duration::from_millis(200);
/// The maximum number of retransmissions of a segment.
const RETRANSMISSIONS: u32 = 6;
/// The shortest delay that is counted as an effect of the toxic in the link's statistics.
const NOTICEABLE: Duration = Duration::from_millis(1);
/// The minimum number of chunks per second on a busy rate-limited link, so that data arrives gradually.
const PIECES: u64 = 10;

/// What a stage does with the first item in its queue.
pub(super) enum Move {
    /// The item leaves the stage now.
    On(Passing),
    /// The item can't leave before this time.
    At(Duration),
    /// No item can leave until more input arrives or the toxic changes.
    Never,
}

/// A toxic and its queue.
#[derive(Debug)]
pub(super) struct Stage {
    toxic: Toxic,
    /// True if this connection was randomly selected to be affected by the toxic.
    applies: bool,
    queue: VecDeque<Passing>,
    bytes: usize,
    /// The time at which the previous item left. No later item may leave before it.
    last: Duration,
    /// The departure time of the first queued item, once its random delay has been chosen.
    due: Option<Duration>,
    /// How many bytes have passed, for [`Effect::LimitData`].
    passed: u64,
    /// The time at which bytes last arrived, for [`Effect::Timeout`]. `None` once this stage has closed the
    /// connection.
    last_received: Option<Duration>,
    /// True if this stage has dropped any data, so that the stream can't continue.
    has_lost: bool,
}

impl Stage {
    pub(super) fn new(now: Duration, toxic: Toxic, applies: bool) -> Stage {
        Stage {
            toxic,
            applies,
            queue: VecDeque::new(),
            bytes: 0,
            last: now,
            due: None,
            passed: 0,
            last_received: Some(now),
            has_lost: false,
        }
    }

    pub(super) fn toxic(&self) -> &Toxic {
        &self.toxic
    }

    /// Changes the toxic, and whether this connection is affected.
    pub(super) fn change(&mut self, now: Duration, toxic: Toxic, applies: bool) {
        self.toxic = toxic;
        self.applies = applies;
        self.last = now;
        self.due = None;
        self.last_received = self.last_received.map(|_| now);
    }

    /// True if this stage currently drops all bytes.
    fn loses(&self) -> bool {
        self.applies && matches!(self.toxic.effect, Effect::Timeout { .. })
    }

    /// Returns the approximate memory use, in bytes.
    pub(super) fn memory(&self) -> usize {
        self.bytes + OVERHEAD * self.queue.len()
    }

    /// Returns the number of bytes queued in this stage.
    pub(super) fn bytes(&self) -> usize {
        self.bytes
    }

    /// Returns the time at which the first queued item arrived.
    pub(super) fn oldest(&self) -> Option<Duration> {
        self.queue.front().map(|passing| passing.at)
    }

    /// Returns the longest delay of a latency toxic, or zero for any other toxic.
    pub(super) fn max_latency(&self) -> Duration {
        if self.applies { self.toxic.effect.max_latency() } else { Duration::ZERO }
    }

    /// True if the stage's queue is empty.
    pub(super) fn is_idle(&self) -> bool {
        self.queue.is_empty()
    }

    pub(super) fn push(&mut self, passing: Passing) {
        self.bytes += size(&passing.item);
        self.queue.push_back(passing);
    }

    /// Returns the queued items when the toxic is removed. If the toxic drops bytes or has done so, closes
    /// the connection instead.
    pub(super) fn release(self, now: Duration) -> VecDeque<Passing> {
        if self.loses() || self.has_lost {
            return [Passing { at: now, item: Item::Close, disturbed: true }].into();
        }
        self.queue.into_iter().map(|passing| Passing { at: now, ..passing }).collect()
    }

    /// Applies the toxic to the first item in the queue.
    pub(super) fn next(&mut self, now: Duration, rng: &mut impl Rng) -> Move {
        if self.has_lost && !self.loses() {
            return self.end(self.last, Item::Close);
        }
        if !self.applies {
            return self.pass();
        }
        match self.toxic.effect {
            Effect::Latency { latency, jitter } => self.delay(now, || {
                rng.random_range(latency.saturating_sub(jitter)..=latency.saturating_add(jitter))
            }),
            Effect::Loss { percent } => self.delay(now, || retransmissions(percent, rng)),
            Effect::SlowClose { delay } => match self.queue.front() {
                Some(Passing { item: Item::End, .. }) => self.delay(now, || delay),
                _ => self.pass(),
            },
            Effect::Bandwidth { rate } => self.slow_down(now, rate),
            Effect::Slicer { average_size, size_variation, delay } => self.slice(now, delay, || {
                let min = average_size.saturating_sub(size_variation).max(1);
                rng.random_range(min..=average_size.saturating_add(size_variation).max(min))
            }),
            Effect::Timeout { timeout } => self.swallow(now, timeout),
            Effect::ResetPeer { timeout } => {
                let Some(first) = self.queue.front() else { return Move::Never };
                let due = first.at.max(self.last) + timeout;
                if due > now { Move::At(due) } else { self.end(due, Item::Reset) }
            }
            Effect::LimitData { bytes } => self.limit(bytes),
        }
    }

    /// Forwards the first item immediately.
    fn pass(&mut self) -> Move {
        let Some(first) = self.queue.pop_front() else { return Move::Never };
        self.left(first)
    }

    fn left(&mut self, passing: Passing) -> Move {
        self.bytes -= size(&passing.item);
        self.last = passing.at;
        self.due = None;
        Move::On(passing)
    }

    /// Lets the first item pass after a delay, which is sampled once. No item overtakes another.
    fn delay(&mut self, now: Duration, sample: impl FnOnce() -> Duration) -> Move {
        let Some(first) = self.queue.front() else { return Move::Never };
        let at = first.at;
        let due = self.due.unwrap_or_else(|| (at + sample()).max(self.last));
        self.due = Some(due);
        if due > now {
            return Move::At(due);
        }
        let first = self.queue.pop_front().expect("the queue is not empty");
        self.left(Passing { at: due, disturbed: first.disturbed || due >= at + NOTICEABLE, ..first })
    }

    /// Removes up to `size` bytes from the first queued item, which must be an `Item::Bytes`.
    fn take(&mut self, size: usize) -> Passing {
        let first = self.queue.front_mut().expect("there are bytes");
        match &mut first.item {
            Item::Bytes(bytes) if bytes.len() > size => {
                let piece = bytes.split_to(size);
                Passing { at: first.at, item: Item::Bytes(piece), disturbed: true }
            }
            _ => self.queue.pop_front().expect("the queue is not empty"),
        }
    }

    fn first_length(&self) -> Option<usize> {
        match self.queue.front() {
            Some(Passing { item: Item::Bytes(bytes), .. }) => Some(bytes.len()),
            _ => None,
        }
    }

    fn slow_down(&mut self, now: Duration, rate: u64) -> Move {
        let Some(length) = self.first_length() else { return self.pass() };
        if rate == 0 {
            return Move::Never;
        }
        let size = length.min(usize::try_from(rate / PIECES).unwrap_or(usize::MAX).max(1));
        let takes = Duration::from_nanos(size as u64 * 1_000_000_000 / rate);
        let due = self.queue[0].at.max(self.last) + takes;
        if due > now {
            return Move::At(due);
        }
        let piece = self.take(size);
        let disturbed = piece.disturbed || due >= piece.at + NOTICEABLE;
        self.left(Passing { at: due, disturbed, ..piece })
    }

    fn slice(&mut self, now: Duration, pause: Duration, sample: impl FnOnce() -> usize) -> Move {
        if self.first_length().is_none() {
            return self.pass();
        }
        let due = self.queue[0].at.max(self.last + pause);
        if due > now {
            return Move::At(due);
        }
        let piece = self.take(sample());
        self.left(Passing { at: due, ..piece })
    }

    fn swallow(&mut self, now: Duration, timeout: Duration) -> Move {
        let Some(last_received) = &mut self.last_received else { return Move::Never };
        let mut has_ended = None;
        self.has_lost |= !self.queue.is_empty();
        for lost in self.queue.drain(..) {
            *last_received = lost.at.max(*last_received);
            has_ended = has_ended.or((!matches!(lost.item, Item::Bytes(_))).then_some(lost.at));
        }
        self.bytes = 0;
        if let Some(at) = has_ended {
            return self.end(at, Item::Close);
        }
        let due = *last_received + timeout;
        match timeout {
            Duration::ZERO => Move::Never,
            _ if due > now => Move::At(due),
            _ => self.end(due, Item::Close),
        }
    }

    fn limit(&mut self, max: u64) -> Move {
        let left = max.saturating_sub(self.passed);
        if left == 0 && (self.passed > 0 || !self.queue.is_empty()) {
            return self.end(self.last, Item::Close);
        }
        let Some(length) = self.first_length() else { return self.pass() };
        let size = length.min(usize::try_from(left).unwrap_or(usize::MAX));
        self.passed += size as u64;
        let piece = self.take(size);
        self.left(piece)
    }

    /// Discards the queue and emits `how`, which closes or resets the connection. Later calls do nothing.
    fn end(&mut self, at: Duration, how: Item) -> Move {
        if self.last_received.take().is_none() {
            return Move::Never;
        }
        self.queue.clear();
        self.bytes = 0;
        Move::On(Passing { at, item: how, disturbed: true })
    }
}

fn size(item: &Item) -> usize {
    if let Item::Bytes(bytes) = item { bytes.len() } else { 0 }
}

/// Samples the retransmission delay of a segment, if each attempt is lost with this probability.
fn retransmissions(percent: u8, rng: &mut impl Rng) -> Duration {
    let mut took = Duration::ZERO;
    for again in 0..RETRANSMISSIONS {
        if rng.random_range(0..100) >= percent {
            break;
        }
        took += RETRANSMISSION * 2_u32.pow(again);
    }
    took
}
