//! The queue of messages to a peer.

use std::collections::VecDeque;

use bytes::Bytes;

/// The maximum number of queued messages.
const MAX_MESSAGES: usize = 4096;
/// The maximum total size of the queue in bytes. A single message may exceed it.
const MAX_BYTES: usize = 8 << 20;
/// The maximum size of a frame in bytes. A single message may exceed it.
const FRAME_BYTES: usize = 1 << 20;

/// A queue that drops its oldest message when it is full.
#[derive(Debug, Default)]
pub(crate) struct Queue {
    envelopes: VecDeque<Bytes>,
    bytes: usize,
    dropped: u64,
}

impl Queue {
    pub(crate) fn push(&mut self, envelope: Bytes) {
        self.bytes += envelope.len();
        self.envelopes.push_back(envelope);
        while self.envelopes.len() > MAX_MESSAGES || (self.bytes > MAX_BYTES && self.envelopes.len() > 1) {
            self.pop();
            self.dropped += 1;
        }
    }

    /// The messages for the next frame, oldest first.
    pub(crate) fn take_frame(&mut self) -> Vec<Bytes> {
        let mut frame = Vec::new();
        let mut bytes = 0;
        while let Some(next) = self.envelopes.front()
            && (frame.is_empty() || bytes + next.len() <= FRAME_BYTES)
        {
            bytes += next.len();
            frame.extend(self.pop());
        }
        frame
    }

    /// How many messages were dropped.
    pub(crate) fn dropped(&self) -> u64 {
        self.dropped
    }

    fn pop(&mut self) -> Option<Bytes> {
        let oldest = self.envelopes.pop_front()?;
        self.bytes -= oldest.len();
        Some(oldest)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn numbered(number: usize, size: usize) -> Bytes {
        let mut bytes = vec![0; size.max(8)];
        bytes[..8].copy_from_slice(&number.to_le_bytes());
        Bytes::from(bytes)
    }

    fn number(envelope: &Bytes) -> usize {
        usize::from_le_bytes(envelope[..8].try_into().unwrap())
    }

    fn drain(queue: &mut Queue) -> Vec<usize> {
        let mut all = Vec::new();
        loop {
            let frame = queue.take_frame();
            if frame.is_empty() {
                return all;
            }
            all.extend(frame.iter().map(number));
        }
    }

    #[test]
    fn full_queue_drops_and_counts_the_oldest() {
        let mut queue = Queue::default();
        for n in 0..MAX_MESSAGES + 10 {
            queue.push(numbered(n, 8));
        }
        assert_eq!(queue.dropped(), 10);
        assert_eq!(drain(&mut queue), (10..MAX_MESSAGES + 10).collect::<Vec<_>>());
    }

    #[test]
    fn queue_is_bounded_in_bytes() {
        let mut queue = Queue::default();
        for n in 0..20 {
            queue.push(numbered(n, 1 << 20));
        }
        assert_eq!(queue.dropped(), 12);
        assert_eq!(drain(&mut queue), (12..20).collect::<Vec<_>>());
    }

    #[test]
    fn message_larger_than_the_bound_is_sent() {
        let mut queue = Queue::default();
        queue.push(numbered(1, 8));
        queue.push(numbered(2, 9 << 20));
        assert_eq!(queue.dropped(), 1);
        assert_eq!(drain(&mut queue), vec![2]);
        queue.push(numbered(3, 8));
        assert_eq!(drain(&mut queue), vec![3], "its bytes no longer count");
    }

    #[test]
    fn frame_size_is_bounded() {
        let mut queue = Queue::default();
        for n in 0..100 {
            queue.push(numbered(n, 100 << 10));
        }
        let frame = queue.take_frame();
        assert_eq!(frame.len(), 10);
    }
}
