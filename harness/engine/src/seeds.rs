//! Runs seeds in parallel, and delivers their results in seed order.
//!
//! Runs finish in an unpredictable order. If results were handled as they arrived, the "first failure" would
//! depend on thread scheduling. Instead, each worker claims the next seed and adds a channel for its result
//! to a queue, and the caller reads the channels in queue order. The queue is bounded, so one slow seed can't
//! make results pile up in memory.

use std::ops::{ControlFlow, Range};
use std::sync::{Mutex, PoisonError, mpsc};
use std::thread;

/// The number of results per thread that may be queued behind a slow seed. Queued results are held in memory.
const MAX_AHEAD: usize = 4;

/// Calls `run` for each seed on up to `threads` threads, and passes each result to `take`. Stops early if
/// `take` returns `Break`, for example after a failure or when a budget is spent.
///
/// `take` is called on the current thread and in seed order, so its input doesn't depend on the number of
/// threads. With one thread, a seed starts only after `take` has handled the previous result.
pub fn run_seeds<R: Send, B>(
    seeds: Range<u64>,
    threads: usize,
    run: &(dyn Fn(u64) -> R + Sync),
    take: &mut dyn FnMut(u64, R) -> ControlFlow<B>,
) -> ControlFlow<B> {
    let threads = seeds.clone().take(threads).count();
    if threads <= 1 {
        return seeds.into_iter().try_for_each(|seed| take(seed, run(seed)));
    }

    let unstarted = Mutex::new(seeds.clone());
    thread::scope(|scope| {
        // Each seed gets its own channel for its result. A bounded queue of these channels keeps the results
        // in order.
        let (queue, pending) = mpsc::sync_channel(MAX_AHEAD * threads);
        for _ in 0..threads {
            let queue = queue.clone();
            let unstarted = &unstarted;
            scope.spawn(move || {
                while let Some((seed, result)) = claim(unstarted, &queue) {
                    // Ignore a failed send. It only means that the caller has stopped collecting results.
                    let _ = result.send(run(seed));
                }
            });
        }
        drop(queue);

        // Leaving this loop closes the queue, so each worker exits after its current run.
        for (seed, result) in seeds.zip(pending) {
            // A channel closes without a result only if its run panicked. The scope then propagates the
            // panic.
            let Ok(result) = result.recv() else { break };
            take(seed, result)?;
        }
        ControlFlow::Continue(())
    })
}

/// Claims the next seed, and adds the channel for its result to the queue. Both happen under one lock, so the
/// queue stays in seed order.
fn claim<R>(
    unstarted: &Mutex<Range<u64>>,
    queue: &mpsc::SyncSender<mpsc::Receiver<R>>,
) -> Option<(u64, mpsc::Sender<R>)> {
    let mut unstarted = unstarted.lock().unwrap_or_else(PoisonError::into_inner);
    let seed = unstarted.next()?;
    let (sender, receiver) = mpsc::channel();
    queue.send(receiver).ok()?;
    Some((seed, sender))
}

#[cfg(test)]
mod tests {
    use std::sync::Barrier;
    use std::sync::atomic::{AtomicU64, Ordering};

    use super::*;

    #[test]
    fn results_are_taken_in_the_order_of_the_seeds() {
        // Make seed 1 finish before seed 0. Seed 0 waits for seed 2, which can only start once seed 1 has
        // freed the other thread.
        let overtaken = Barrier::new(2);
        let run = |seed| {
            if seed == 0 || seed == 2 {
                overtaken.wait();
            }
            10 * seed
        };
        let mut taken = Vec::new();
        let flow = run_seeds(0..4, 2, &run, &mut |seed, result| {
            taken.push((seed, result));
            ControlFlow::<()>::Continue(())
        });
        assert!(flow.is_continue());
        assert_eq!(taken, [(0, 0), (1, 10), (2, 20), (3, 30)]);
    }

    #[test]
    fn few_seeds_start_after_a_break() {
        for (threads, max_started) in [(1, 6), (3, 6 + 3 * MAX_AHEAD as u64)] {
            let started = AtomicU64::new(0);
            let run = |_| started.fetch_add(1, Ordering::Relaxed);
            let flow = run_seeds(0..u64::MAX, threads, &run, &mut |seed, _| {
                if seed == 5 { ControlFlow::Break(seed) } else { ControlFlow::Continue(()) }
            });
            assert_eq!(flow, ControlFlow::Break(5));
            assert!(started.into_inner() <= max_started, "{threads} threads");
        }
    }

    #[test]
    #[should_panic(expected = "a scoped thread panicked")]
    fn panic_in_a_run_is_propagated() {
        let _ =
            run_seeds(0..100, 2, &|seed| assert_ne!(seed, 3), &mut |_, ()| ControlFlow::<()>::Continue(()));
    }
}
