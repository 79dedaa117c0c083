//! Passes one direction of a connection through its toxics, which are Toxiproxy-style faults such as latency.
//!
//! Each toxic is a [stage](super::stage) with an input queue. Bytes are stamped with the time at which they
//! were due to leave the previous stage, rather than the time of the poll. Late polls therefore don't
//! accumulate into extra delay.
//!
//! A chain does no I/O and reads no clock. Times are relative to the start of the connection.

use std::collections::VecDeque;
use std::time::Duration;

use bytes::Bytes;
use rand::{RngExt as _, SeedableRng as _};
use rand_chacha::ChaCha8Rng;

use super::stage::{Move, Stage};
use super::toxic::{Direction, Toxic};

/// The amount of data that a chain can always hold. It holds more only while latency is all that delays the
/// data. Otherwise reading pauses, which applies backpressure to the sender.
const BUFFER: usize = 1 << 20;

/// Toxics with this ID or higher last as long as the link, and are applied first.
pub(super) const PERMANENT: u64 = u64::MAX - 1;

/// How the connections that a toxic affects are chosen at random.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum Sampling {
    /// Decide independently for each toxic and direction, as Toxiproxy does.
    ByToxic,
    /// Use one random value per connection, for all toxics and both directions.
    ByConnection,
}

/// Data or a connection event that passes through a chain.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(super) enum Item {
    Bytes(Bytes),
    /// The sender has ended the stream.
    End,
    /// A toxic closes the connection.
    Close,
    /// The sender's end of the connection failed, or a toxic resets the connection.
    Reset,
}

/// An item, and when it left the previous stage.
#[derive(Debug)]
pub(super) struct Passing {
    pub(super) at: Duration,
    pub(super) item: Item,
    /// True if a toxic has delayed or sliced the item.
    pub(super) disturbed: bool,
}

/// The result of polling a chain.
#[derive(Debug)]
pub(super) enum Next {
    /// This item is ready to be forwarded.
    Out(Passing),
    /// Nothing is due before this time. `None` means to wait for new input or a change of toxics.
    Wait(Option<Duration>),
}

/// The toxics on one direction of a connection.
#[derive(Debug)]
pub(super) struct Chain {
    direction: Direction,
    stages: Vec<(u64, Stage)>,
    out: VecDeque<Passing>,
    rng: ChaCha8Rng,
    /// The random value shared by all toxics, when sampling once per connection.
    sample: Option<f32>,
}

impl Chain {
    /// Creates a chain without toxics. `seed` determines all of its random choices.
    pub(super) fn new(direction: Direction, seed: u64, sampling: Sampling) -> Chain {
        let mut rng = ChaCha8Rng::seed_from_u64(seed);
        let sample = (sampling == Sampling::ByConnection).then(|| rng.random());
        rng.set_stream(1 + direction as u64);
        Chain { direction, stages: Vec::new(), out: VecDeque::new(), rng, sample }
    }

    fn applies(&mut self, toxic: &Toxic) -> bool {
        self.sample.unwrap_or_else(|| self.rng.random()) < toxic.toxicity
    }

    /// Replaces the list of toxics. A toxic that stays in the list keeps its queued data, and a removed toxic
    /// releases its data.
    pub(super) fn update(&mut self, now: Duration, toxics: &[(u64, Toxic)]) {
        let mut before = std::mem::take(&mut self.stages);
        // Remove obsolete stages from last to first, so that the bytes that they release stay in order.
        for at in (0..before.len()).rev() {
            if toxics.iter().any(|(id, toxic)| *id == before[at].0 && toxic.direction == self.direction) {
                continue;
            }
            let (_, removed) = before.remove(at);
            let released = removed.release(now);
            match before.get_mut(at) {
                Some((_, next)) => released.into_iter().for_each(|passing| next.push(passing)),
                None => self.out.extend(released),
            }
        }
        let direction = self.direction;
        for (id, toxic) in toxics.iter().filter(|(_, toxic)| toxic.direction == direction) {
            let same = before.iter().position(|(known, _)| known == id).map(|at| before.remove(at).1);
            let stage = match same {
                Some(mut stage) => {
                    if stage.toxic() != toxic {
                        let applies = self.applies(toxic);
                        stage.change(now, *toxic, applies);
                    }
                    stage
                }
                None => Stage::new(now, *toxic, self.applies(toxic)),
            };
            self.stages.push((*id, stage));
        }
    }

    /// True if bytes would pass unchanged and without delay.
    pub(super) fn is_empty(&self) -> bool {
        self.stages.is_empty() && self.out.is_empty()
    }

    /// Returns the approximate memory use, in bytes.
    pub(super) fn memory(&self) -> usize {
        self.stages.iter().map(|(_, stage)| stage.memory()).sum()
    }

    /// True if the sender has to wait. `may_grow` is true if there is memory for more than the buffer.
    pub(super) fn is_full(&self, now: Duration, may_grow: bool) -> bool {
        self.memory() >= BUFFER && (!may_grow || self.is_congested(now))
    }

    /// True if some data has waited for longer than the latency explains, for example behind a bandwidth
    /// limit.
    fn is_congested(&self, now: Duration) -> bool {
        let stages = || self.stages.iter().map(|(_, stage)| stage);
        let latency = stages().map(Stage::max_latency).fold(Duration::ZERO, Duration::saturating_add);
        stages().filter_map(Stage::oldest).any(|arrival| now.saturating_sub(arrival) >= latency)
    }

    /// Returns the number of bytes that toxics are holding back, not counting the link's base latency.
    pub(super) fn held(&self) -> usize {
        self.stages.iter().filter(|(id, _)| *id < PERMANENT).map(|(_, stage)| stage.bytes()).sum()
    }

    /// Adds an item that was received at `now`.
    pub(super) fn push(&mut self, now: Duration, item: Item) {
        let passing = Passing { at: now, item, disturbed: false };
        match self.stages.first_mut() {
            Some((_, first)) => first.push(passing),
            None => self.out.push_back(passing),
        }
    }

    /// Advances the items that are due, and returns the next output. Each stage gets one item at a time,
    /// because the previous stage may slice data into too many pieces to queue.
    pub(super) fn next(&mut self, now: Duration) -> Next {
        if let Some(first) = self.out.pop_front() {
            return Next::Out(first);
        }
        loop {
            let mut wake: Option<Duration> = None;
            let mut has_moved = false;
            for at in 0..self.stages.len() {
                if self.stages.get(at + 1).is_some_and(|(_, next)| !next.is_idle()) {
                    continue;
                }
                match self.stages[at].1.next(now, &mut self.rng) {
                    Move::On(passing) => {
                        // Don't mark an item as `disturbed` by a fault if this stage is only the link's base
                        // latency.
                        let disturbed = passing.disturbed && self.stages[at].0 < PERMANENT;
                        let passing = Passing { disturbed, ..passing };
                        match self.stages.get_mut(at + 1) {
                            Some((_, next)) => next.push(passing),
                            None => return Next::Out(passing),
                        }
                        has_moved = true;
                    }
                    Move::At(due) => wake = Some(wake.map_or(due, |wake| wake.min(due))),
                    Move::Never => {}
                }
            }
            if !has_moved {
                return Next::Wait(wake);
            }
        }
    }
}

#[cfg(test)]
#[path = "chain_tests.rs"]
mod tests;
