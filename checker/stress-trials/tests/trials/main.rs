//! Repeats stress tests with random seeds, and counts their outcomes.

mod counter;
mod subjects;

use std::collections::VecDeque;
use std::panic::catch_unwind;
use std::sync::atomic::{AtomicBool, Ordering::Relaxed};
use std::thread;
use std::time::{Duration, Instant};

use nix::sched::{CpuSet, sched_getcpu, sched_setaffinity};
use nix::unistd::Pid;
use subjects::MapOp;

#[derive(Debug, Default)]
struct Tally {
    passed: usize,
    inconclusive: usize,
    /// The number of trials that found a violation. `reduced` counts those whose scenario was also small
    /// enough.
    caught: usize,
    reduced: usize,
    slowest: Duration,
}

/// Runs `test` repeatedly and tallies the outcomes. A violation counts as reduced if its scenario has at most
/// `max_ops` operations.
fn repeat(trials: usize, max_ops: usize, test: fn()) -> Tally {
    let mut tally = Tally::default();
    for _ in 0..trials {
        let started = Instant::now();
        let result = catch_unwind(test);
        tally.slowest = tally.slowest.max(started.elapsed());
        let Err(payload) = result else {
            tally.passed += 1;
            continue;
        };
        let message = payload.downcast_ref::<String>().map_or("", String::as_str);
        tally.inconclusive += usize::from(message.contains("is inconclusive"));
        if message.contains("not linearizable") {
            tally.caught += 1;
            tally.reduced +=
                usize::from((2..=max_ops).any(|ops| message.contains(&format!("scenario of {ops} "))));
        }
    }
    println!("{tally:?}");
    tally
}

#[test]
fn counter_is_caught_on_idle_cores() {
    let tally = repeat(20, 4, subjects::broken_counter);
    assert_eq!(tally.reduced, 20);
    assert!(tally.slowest < Duration::from_secs(5));
}

#[test]
fn counter_never_passes_next_to_busy_loops() {
    let is_done = AtomicBool::new(false);
    let tally = thread::scope(|scope| {
        for _ in 0..thread::available_parallelism().unwrap().get() {
            scope.spawn(|| while !std::hint::black_box(is_done.load(Relaxed)) {});
        }
        let tally = repeat(20, 4, subjects::broken_counter);
        is_done.store(true, Relaxed);
        tally
    });
    assert_eq!(tally.caught + tally.inconclusive, 20);
}

#[test]
fn counter_never_passes_on_one_core() {
    // Pin a separate thread to one core, so that the stress workers inherit the affinity but other tests
    // don't.
    let pinned = thread::spawn(|| {
        let mut cores = CpuSet::new();
        cores.set(sched_getcpu().unwrap()).unwrap();
        sched_setaffinity(Pid::from_raw(0), &cores).unwrap();
        repeat(20, 4, subjects::broken_counter)
    });
    let tally = pinned.join().unwrap();
    assert_eq!(tally.caught + tally.inconclusive, 20);
}

#[test]
fn skiplist_get_misses_a_key_that_is_being_replaced() {
    let test = || subjects::skiplist(|value| [MapOp::Insert(value % 2, value), MapOp::Get(value % 2)]);
    assert!(repeat(10, 6, test).reduced >= 9);
}

#[test]
fn skiplist_removes_an_entry_twice() {
    let test =
        || subjects::skiplist(|value| [MapOp::GetOrInsert(value % 2, value), MapOp::Remove(value % 2)]);
    assert!(repeat(10, 6, test).reduced >= 9);
}

#[test]
fn heapless_queue_is_wrongly_full_or_empty() {
    assert!(repeat(10, 6, subjects::heapless_queue).reduced >= 9);
}

#[test]
fn mutex_queue_passes() {
    assert_eq!(repeat(20, 0, || subjects::mutex_list(VecDeque::pop_front)).passed, 20);
}

#[test]
fn mutex_stack_passes() {
    assert_eq!(repeat(20, 0, || subjects::mutex_list(VecDeque::pop_back)).passed, 20);
}

#[test]
fn dashmap_passes() {
    assert_eq!(repeat(20, 0, subjects::dashmap).passed, 20);
}
