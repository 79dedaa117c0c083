//! The simulator's queue of future events, ordered by time.
//!
//! Virtual time stands still during an event and then jumps to the next event, so idle time costs nothing.
//! Events with the same time run in insertion order, which keeps runs deterministic.

use std::cmp::Reverse;
use std::collections::BinaryHeap;

/// A flag in the sequence number that sorts an event after all unflagged events with the same time.
const LAST: u64 = 1 << 63;

/// A priority queue of events.
pub(crate) struct EventQueue<H> {
    /// The time, sequence number and index in `events`. Storing events separately keeps heap items small.
    heap: BinaryHeap<Reverse<(u64, u64, u32)>>,
    events: Vec<Option<H>>,
    free: Vec<u32>,
    pushed: u64,
}

impl<H> EventQueue<H> {
    pub(crate) fn new() -> EventQueue<H> {
        EventQueue { heap: BinaryHeap::new(), events: Vec::new(), free: Vec::new(), pushed: 0 }
    }

    /// Adds an event at `time`, in nanoseconds.
    pub(crate) fn push(&mut self, time: u64, event: H) {
        self.pushed += 1;
        self.add((time, self.pushed), event);
    }

    /// Adds an event that runs after all events that `push` adds for the same time.
    pub(crate) fn push_last(&mut self, time: u64, event: H) {
        self.pushed += 1;
        self.add((time, LAST | self.pushed), event);
    }

    fn add(&mut self, (time, order): (u64, u64), event: H) {
        let slot = self.free.pop().unwrap_or_else(|| {
            self.events.push(None);
            u32::try_from(self.events.len() - 1).expect("memory is full before there are 2^32 pending events")
        });
        self.events[slot as usize] = Some(event);
        self.heap.push(Reverse((time, order, slot)));
    }

    /// Removes and returns the earliest event and its time, unless that time is after `limit`.
    pub(crate) fn pop(&mut self, limit: u64) -> Option<(u64, H)> {
        let Reverse((time, _, slot)) = *self.heap.peek()?;
        if time > limit {
            return None;
        }
        self.heap.pop();
        self.free.push(slot);
        let event = self.events[slot as usize].take().expect("every item of the heap has an event");
        Some((time, event))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn events_are_ordered_by_time_then_by_insertion() {
        let mut queue = EventQueue::new();
        for (time, what) in [(5, 'd'), (1, 'a'), (5, 'e'), (3, 'b'), (3, 'c')] {
            queue.push(time, what);
        }
        assert_eq!(queue.pop(0), None, "no event happens before its time");
        let mut seen = String::new();
        while let Some((_, what)) = queue.pop(4) {
            seen.push(what);
        }
        queue.push_last(5, 'g');
        queue.push(5, 'f');
        while let Some((_, what)) = queue.pop(u64::MAX) {
            seen.push(what);
        }
        assert_eq!(seen, "abcdefg");
    }
}
