//! Hashes written data in the background.
//!
//! The log's [chain](crate::segment) and each [attachment](crate::attachment) need a SHA-256 of every byte.
//! On a CPU without SHA instructions, that is a third to a half of a node's work for a large
//! write. The hash is only needed when a file is complete, so the data is queued, and the disk hashes it on
//! another thread if it has one.
//!
//! The result never depends on that thread. Whoever holds the state's lock takes the oldest piece from the
//! queue, so pieces are hashed once and in order. A caller that needs the state first hashes what is left.

use std::collections::VecDeque;
use std::sync::{Arc, Mutex, MutexGuard};

use bytes::Bytes;

use crate::disk::Disk;

/// The number of queued bytes that is worth waking another thread for.
const MIN_JOB_BYTES: usize = 256 << 10;
/// The number of queued bytes above which the writer blocks before it adds a piece. The queue therefore holds
/// at most this much and one piece, which also bounds the time that [`Deferred::get`] can take.
const MAX_QUEUED_BYTES: usize = 2 << 20;

/// A state, such as a running hash, that is updated with a sequence of byte strings.
pub(crate) struct Deferred<S>(Arc<Shared<S>>);

struct Shared<S> {
    state: Mutex<S>,
    update: fn(&mut S, &[u8]),
    queue: Mutex<Queue>,
}

#[derive(Default)]
struct Queue {
    pieces: VecDeque<Bytes>,
    /// The total size of `pieces`.
    bytes: usize,
    /// True if a background job is waiting or running.
    has_job: bool,
}

impl<S: Send + 'static> Deferred<S> {
    pub(crate) fn new(state: S, update: fn(&mut S, &[u8])) -> Deferred<S> {
        Deferred(Arc::new(Shared { state: Mutex::new(state), update, queue: Mutex::default() }))
    }

    /// Queues an update of the state.
    pub(crate) fn add(&mut self, piece: Bytes, disk: &mut impl Disk) {
        while lock(&self.0.queue).bytes > MAX_QUEUED_BYTES {
            self.0.apply_oldest();
        }
        let mut queue = lock(&self.0.queue);
        queue.bytes += piece.len();
        queue.pieces.push_back(piece);
        if queue.has_job || queue.bytes < MIN_JOB_BYTES {
            return;
        }
        queue.has_job = true;
        // Unlock first, because the disk may run the job on this thread.
        drop(queue);
        let shared = Arc::clone(&self.0);
        disk.run_in_background(Box::new(move || {
            while shared.apply_oldest() {}
            lock(&shared.queue).has_job = false;
        }));
    }

    /// Returns the state after all updates so far.
    pub(crate) fn get(&self) -> MutexGuard<'_, S> {
        while self.0.apply_oldest() {}
        lock(&self.0.state)
    }
}

impl<S> Shared<S> {
    /// Updates the state with the oldest piece. Returns false if no piece is queued or being applied.
    fn apply_oldest(&self) -> bool {
        // Lock the state before taking a piece, so that no other thread can apply a later piece first.
        let mut state = lock(&self.state);
        let mut queue = lock(&self.queue);
        let Some(piece) = queue.pieces.pop_front() else { return false };
        queue.bytes -= piece.len();
        drop(queue);
        (self.update)(&mut state, &piece);
        true
    }
}

fn lock<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().expect("hashing doesn't panic")
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::DirectoryDisk;

    /// Returns a state that lists the first byte of each piece.
    fn first_bytes() -> Deferred<Vec<u8>> {
        Deferred::new(Vec::new(), |seen, piece| seen.push(piece[0]))
    }

    fn piece(number: u8) -> Bytes {
        vec![number; MIN_JOB_BYTES / 3].into()
    }

    #[test]
    fn pieces_are_applied_once_and_in_order() {
        let directory = tempfile::tempdir().unwrap();
        let mut disk = DirectoryDisk::open(directory.path(), |_, _| {}).unwrap();
        let mut deferred = first_bytes();
        for number in 0..=250 {
            deferred.add(piece(number), &mut disk);
            if number % 10 == 0 {
                assert_eq!(*deferred.get(), (0..=number).collect::<Vec<_>>());
            }
        }
    }

    #[test]
    fn queue_is_bounded_while_the_background_thread_is_stuck() {
        let directory = tempfile::tempdir().unwrap();
        let mut disk = DirectoryDisk::open(directory.path(), |_, _| {}).unwrap();
        let (_release, blocker) = std::sync::mpsc::channel::<()>();
        disk.run_in_background(Box::new(move || while blocker.recv().is_ok() {}));

        let mut deferred = first_bytes();
        for number in 0..100 {
            deferred.add(piece(number), &mut disk);
            assert!(lock(&deferred.0.queue).bytes <= MAX_QUEUED_BYTES + piece(0).len());
        }
        assert_eq!(*deferred.get(), (0..100).collect::<Vec<_>>());
    }
}
