//! Reproduces three races without the checker. Each count would be 0 for a linearizable collection.
//!
//! Save this as `src/main.rs` in a new crate. Then run `cargo add crossbeam-skiplist heapless && cargo run`.

use std::thread;

use crossbeam_skiplist::SkipMap;
use heapless::mpmc::Queue; // `MpMcQueue` in heapless 0.8.

const CALLS: usize = 200_000;

/// Makes the same calls on two threads, and counts those that return true.
fn count(call: impl Fn(usize) -> bool + Sync) -> usize {
    let run = || (0..CALLS).filter(|&number| call(number)).count();
    thread::scope(|scope| {
        let other = scope.spawn(run);
        run() + other.join().unwrap()
    })
}

fn main() {
    let map: SkipMap<_, _> = (0..CALLS).map(|key| (key, ())).collect();
    let removed = count(|key| map.remove(&key).is_some());
    println!("entries removed twice: {}", removed - CALLS);

    let missed = count(|_| {
        map.insert(0, ());
        map.get(&0).is_none()
    });
    println!("reads that missed a key that nobody removed: {missed}");

    // Each thread removes an item before it adds another, so the queue never holds more than two.
    let queue = Queue::<usize, 4>::new();
    let rejected = count(|item| {
        if queue.enqueue(item).is_err() {
            return true;
        }
        while queue.dequeue().is_none() {}
        false
    });
    println!("items rejected by a queue with room: {rejected}");
}
