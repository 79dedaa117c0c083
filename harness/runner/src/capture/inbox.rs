//! The output that has arrived but is not in its file yet, and the times at which all output arrived.

use std::collections::VecDeque;
use std::io::{self, PipeReader, Read as _};
use std::sync::Arc;
use std::time::{Duration, Instant};

use super::file::to_usize;

/// The precision of the arrival times.
const SAMPLE_INTERVAL: Duration = Duration::from_millis(10);
/// The maximum number of arrival times. At this limit, every second one is dropped.
const MAX_SAMPLES: usize = 1 << 17;
/// The default capacity of a pipe.
const READ_SIZE: usize = 64 << 10;

/// The result of reading from a pipe once.
#[derive(PartialEq, Eq)]
pub(super) enum Received {
    Bytes,
    Nothing,
    End,
}

#[derive(Default)]
pub(super) struct Inbox {
    /// The pipes that may still have writers.
    pub(super) pipes: Vec<Arc<PipeReader>>,
    /// The number of other sources that may continue an unfinished line, such as a container.
    pub(super) streams: usize,
    /// True if nothing writes the file any more, so further output must not pile up.
    pub(super) is_discarding: bool,
    /// When the first program started.
    pub(super) created: Option<Instant>,
    /// The length of the output over time, in ascending order.
    pub(super) samples: Vec<(Instant, u64)>,
    /// The time at which the last sample began.
    sample_start: Option<Instant>,
    /// The offset of `bytes` in the whole output.
    start: u64,
    bytes: VecDeque<u8>,
    buffer: Vec<u8>,
}

impl Inbox {
    pub(super) fn start(&self) -> u64 {
        self.start
    }

    pub(super) fn end(&self) -> u64 {
        self.start + self.bytes.len() as u64
    }

    /// True if no program can continue the last line.
    pub(super) fn is_closed(&self) -> bool {
        self.pipes.is_empty() && self.streams == 0
    }

    /// Returns the length that the output had `age` ago.
    pub(super) fn end_before(&self, age: Duration) -> u64 {
        if age.is_zero() {
            return self.end();
        }
        let now = Instant::now();
        let old = self.samples.partition_point(|(time, _)| *time + age <= now);
        self.samples[..old].last().map_or(0, |(_, end)| *end)
    }

    pub(super) fn push(&mut self, now: Instant, bytes: &[u8]) {
        if self.is_discarding {
            return;
        }
        self.created.get_or_insert(now);
        self.bytes.extend(bytes);
        if self.sample_start.is_some_and(|start| now < start + SAMPLE_INTERVAL) {
            self.samples.pop();
        } else {
            self.sample_start = Some(now);
        }
        if self.samples.len() == MAX_SAMPLES {
            self.samples = self.samples.iter().copied().skip(1).step_by(2).collect();
        }
        self.samples.push((now, self.end()));
    }

    /// Reads from a pipe without blocking, and forgets the pipe if it has ended.
    pub(super) fn read_from(&mut self, pipe: &Arc<PipeReader>) -> Received {
        let mut buffer = std::mem::take(&mut self.buffer);
        if buffer.is_empty() {
            buffer = vec![0; READ_SIZE];
        }
        let received = match (&**pipe).read(&mut buffer) {
            Ok(length @ 1..) => {
                self.push(Instant::now(), &buffer[..length]);
                Received::Bytes
            }
            Err(error) if matches!(error.kind(), io::ErrorKind::WouldBlock | io::ErrorKind::Interrupted) => {
                Received::Nothing
            }
            Ok(0) | Err(_) => {
                self.pipes.retain(|other| !Arc::ptr_eq(other, pipe));
                Received::End
            }
        };
        // Keep the buffer only while it is needed, because a long run has the output of many commands.
        if !self.pipes.is_empty() {
            self.buffer = buffer;
        }
        received
    }

    /// Fills `buffer` with the output at `offset`, which must lie within the inbox.
    pub(super) fn copy(&self, offset: u64, buffer: &mut [u8]) {
        let (front, back) = self.bytes.as_slices();
        let skipped = to_usize(offset - self.start);
        let from_front = front.get(skipped..).unwrap_or_default();
        let (first, second) = buffer.split_at_mut(from_front.len().min(buffer.len()));
        first.copy_from_slice(&from_front[..first.len()]);
        second.copy_from_slice(&back[skipped.saturating_sub(front.len())..][..second.len()]);
    }

    /// Drops the first bytes, which are now in the file.
    pub(super) fn consume(&mut self, length: usize) {
        self.bytes.drain(..length);
        self.start += length as u64;
        if self.bytes.is_empty() {
            self.bytes.shrink_to(READ_SIZE);
        }
    }

    /// Forgets all output so far.
    pub(super) fn clear(&mut self) {
        self.bytes.clear();
        self.samples.clear();
        self.sample_start = None;
        self.start = 0;
    }
}
