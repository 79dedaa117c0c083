//! The loop over seeds.

use std::ops::{ControlFlow, Range};
use std::sync::{Mutex, PoisonError, mpsc};
use std::thread;

/// How many results each thread may be ahead of the slowest seed. They are kept in memory until their turn.
const MAX_AHEAD: usize = 4;

/// Calls `run` for each seed on this many threads, and hands the results to `take` until that breaks, for example at a
/// failure or at the end of a budget.
///
/// `take` is called on this thread and in the order of the seeds, so what it sees does not depend on the number of
/// threads. With one thread, no seed starts before the previous result was taken.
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
        // Each seed gets a channel for its result. The queue of these channels keeps the order, and is bounded.
        let (queue, pending) = mpsc::sync_channel(MAX_AHEAD * threads);
        for _ in 0..threads {
            let queue = queue.clone();
            let unstarted = &unstarted;
            scope.spawn(move || {
                while let Some((seed, result)) = claim(unstarted, &queue) {
                    // The loop may have ended meanwhile.
                    let _ = result.send(run(seed));
                }
            });
        }
        drop(queue);

        // Leaving this loop closes the queue, which ends the threads after their current runs.
        for (seed, result) in seeds.zip(pending) {
            // A run has panicked, and the scope passes that on.
            let Ok(result) = result.recv() else { break };
            take(seed, result)?;
        }
        ControlFlow::Continue(())
    })
}

/// Takes the next seed, and puts the channel for its result into the queue. The lock keeps both in the same order.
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
        // Seed 0 ends only after seed 2 has begun, and so after seed 1 has ended.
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
    fn panic_of_a_run_is_passed_on() {
        let _ =
            run_seeds(0..100, 2, &|seed| assert_ne!(seed, 3), &mut |_, ()| ControlFlow::<()>::Continue(()));
    }
}
