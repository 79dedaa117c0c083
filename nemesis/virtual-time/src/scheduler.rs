//! Decides which thread of a program runs, and what time it is. It is a pure function of the seed and of its
//! inputs.
//!
//! A thread runs until it waits, or until it has made a random number of calls. Each call costs about a
//! microsecond. Beyond that, time passes only when the caller [advances](Scheduler::advance_to) it.
//!
//! A thread that spins on a clock or an empty input would make a million calls per virtual second. The
//! scheduler therefore forces it to sleep, with exponential backoff, until it gets input or blocks.
//! A real kernel can deschedule any thread too, so a correct program must tolerate this.
//!
//! Naps don't slow down threads that keep waking each other, or that are CPU-bound. So all work adds to a
//! load counter, which drains as virtual time passes. Limiting the load bounds the real cost of a virtual
//! second.
//!
//! Threads are stored in creation order. Their IDs come from the kernel and never affect scheduling.

use std::ops::Range;

use rand::{RngExt as _, SeedableRng as _};
use rand_chacha::ChaCha8Rng;

/// Nanoseconds of virtual time.
pub(crate) type Time = u64;
/// The kernel's id of a thread.
pub(crate) type ThreadId = i32;

/// The range of a program's startup delay, in nanoseconds. The delay is random, so that programs that seed a
/// generator from the clock get different seeds.
const START_COST: Range<Time> = 0..500_000;
const CALL_COST: Range<Time> = 500..1_500;
/// How late a timeout fires, in nanoseconds. Linux's default timer slack is 50 µs.
const TIMER_SLACK: Range<Time> = 1_000..50_000;
/// The range of a thread's time slice, measured in system calls.
const TURN_LENGTH: Range<u32> = 1..100;

/// The threshold for detecting a busy loop. Each system call adds to its thread's weight, and blocking or
/// receiving input resets the weight.
const SPIN_WEIGHT: u32 = 2_000;
/// The weight of a poll that finds nothing. Other calls weigh 1. Event loops normally poll a few times before
/// blocking.
const EMPTY_POLL_WEIGHT: u32 = 250;
/// After a forced sleep, a thread's weight is at least this far below `SPIN_WEIGHT`. The gap is small because
/// the thread will probably keep spinning.
const FORCED_SLEEP_WEIGHT: u32 = 100;
const MIN_BACKOFF: Time = 20_000;
const MAX_BACKOFF: Time = 4_000_000;

/// The amount that one call adds to the load counter, which drains by 1 per virtual nanosecond. This sustains
/// 250,000 calls per virtual second.
const CALL_LOAD: Time = 4_000;
/// The amount added to the load counter when a thread makes no traced call for one second of real time.
const INTERRUPTION_LOAD: Time = 500_000_000;
const MAX_LOAD: Time = 2_000_000_000;

const PAGE_SIZE: u64 = 4096;

/// A word of memory that threads wait on.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) struct Futex {
    /// The process that owns a private futex, or `None` for a futex in shared memory.
    pub(crate) process: Option<ThreadId>,
    pub(crate) address: u64,
}

impl Futex {
    /// Identifies a futex in shared memory. Each process can map it at a different address, so only its
    /// offset within the page identifies it. Unrelated words can have the same offset, but a waiter must
    /// expect spurious wakeups anyway.
    pub(crate) fn shared(address: u64) -> Futex {
        Futex { process: None, address: address % PAGE_SIZE }
    }
}

/// Why a thread can run.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum Wakeup {
    /// The thread was woken, or wasn't waiting.
    Ready,
    TimedOut,
}

#[derive(Clone, Copy)]
enum State {
    Runnable(Wakeup),
    Waiting { deadline: Option<Time> },
}

struct Thread {
    id: ThreadId,
    state: State,
    weight: u32,
    next_sleep: Time,
    /// True while the thread's process is stopped by SIGSTOP.
    is_suspended: bool,
    is_in_futex_queue: bool,
}

pub(crate) struct Scheduler {
    now: Time,
    random: ChaCha8Rng,
    threads: Vec<Thread>,
    /// The running thread's index in `threads`. Lookups by ID check it first.
    current: usize,
    /// The sorted indexes of the runnable threads. Together with `deadlines`, this avoids scanning idle
    /// threads.
    runnable: Vec<usize>,
    /// The sorted deadlines of the waiting threads, each with the thread's index in `threads`.
    deadlines: Vec<(Time, usize)>,
    /// The threads that wait on a futex, the longest waiting first.
    futex_queue: Vec<(Futex, ThreadId)>,
    calls_left: u32,
    /// The load counter, stored as the virtual time at which it will have drained to zero. See
    /// `is_overloaded`.
    loaded_until: Time,
    call_load: Time,
}

impl Scheduler {
    pub(crate) fn new(seed: u64, now: Time) -> Scheduler {
        let mut random = ChaCha8Rng::seed_from_u64(seed);
        let now = now + random.random_range(START_COST);
        Scheduler {
            now,
            random,
            threads: Vec::new(),
            current: 0,
            runnable: Vec::new(),
            deadlines: Vec::new(),
            futex_queue: Vec::new(),
            calls_left: 0,
            loaded_until: 0,
            call_load: CALL_LOAD,
        }
    }

    /// Removes the limit on system calls per virtual second, which a busy server would exceed. Each call
    /// still advances the clock, so the run still ends.
    pub(crate) fn allow_any_load(&mut self) {
        self.call_load = 0;
    }

    /// Reseeds the random number generator, and resets each thread's spin detection.
    pub(crate) fn reseed(&mut self, seed: u64) {
        self.random = ChaCha8Rng::seed_from_u64(seed);
        for thread in &mut self.threads {
            thread.weight = 0;
        }
    }

    /// Suspends or resumes a thread. Its wait can end while it is suspended.
    pub(crate) fn suspend(&mut self, id: ThreadId, is_suspended: bool) {
        let position = self.position(id);
        self.unindex(position);
        self.threads[position].is_suspended = is_suspended;
        self.index(position);
    }

    pub(crate) fn now(&self) -> Time {
        self.now
    }

    /// Advances the clock to `time`. The clock never goes backwards.
    pub(crate) fn advance_to(&mut self, time: Time) {
        self.now = self.now.max(time);
    }

    pub(crate) fn add(&mut self, id: ThreadId) {
        let state = State::Runnable(Wakeup::Ready);
        self.threads.push(Thread {
            id,
            state,
            weight: 0,
            next_sleep: MIN_BACKOFF,
            is_suspended: false,
            is_in_futex_queue: false,
        });
        self.index(self.threads.len() - 1);
    }

    pub(crate) fn remove(&mut self, id: ThreadId) {
        self.threads.retain(|thread| thread.id != id);
        self.futex_queue.retain(|(_, waiter)| *waiter != id);
        // Rebuild the indexes, because the positions of later threads have shifted.
        self.runnable.clear();
        self.deadlines.clear();
        for position in 0..self.threads.len() {
            self.index(position);
        }
    }

    /// Picks a random runnable thread to run next. Returns its ID and the reason that its last wait ended.
    pub(crate) fn next_turn(&mut self) -> Option<(ThreadId, Wakeup)> {
        while let Some(&(deadline, position)) = self.deadlines.first()
            && deadline <= self.now
        {
            self.end_wait(position, Wakeup::TimedOut);
        }
        if self.runnable.is_empty() {
            return None;
        }
        self.current = self.runnable[self.random.random_range(0..self.runnable.len())];
        self.calls_left = self.random.random_range(TURN_LENGTH);
        let thread = &mut self.threads[self.current];
        match std::mem::replace(&mut thread.state, State::Runnable(Wakeup::Ready)) {
            State::Runnable(wakeup) => Some((thread.id, wakeup)),
            State::Waiting { .. } => unreachable!("the index has only runnable threads"),
        }
    }

    /// The earliest time at which a thread can run without being woken.
    pub(crate) fn next_wakeup(&self) -> Option<Time> {
        let first = self.deadlines.iter().find(|(_, position)| !self.threads[*position].is_suspended);
        let deadline = first.map(|(deadline, _)| *deadline);
        if self.runnable.is_empty() { deadline } else { Some(deadline.unwrap_or(Time::MAX).min(self.now)) }
    }

    /// Accounts for one system call of the running thread: advances the clock, and uses up part of the
    /// thread's time slice.
    pub(crate) fn charge(&mut self, id: ThreadId) {
        self.now += self.random.random_range(CALL_COST);
        self.calls_left = self.calls_left.saturating_sub(1);
        self.thread(id).weight += 1;
        self.add_load(self.call_load);
    }

    /// Adds to the load counter for a thread that the watchdog interrupted after a second of real time.
    pub(crate) fn charge_interruption(&mut self) {
        self.add_load(INTERRUPTION_LOAD);
    }

    /// True if the load counter exceeds `MAX_LOAD`, meaning that the program does too much work per virtual
    /// second to simulate.
    pub(crate) fn is_overloaded(&self) -> bool {
        self.loaded_until.saturating_sub(self.now) > MAX_LOAD
    }

    fn add_load(&mut self, load: Time) {
        self.loaded_until = self.loaded_until.max(self.now).saturating_add(load);
    }

    /// Returns true if the running thread must stop before its next call, because its time slice is over, it
    /// is suspended, or it is spinning. A spinning thread is also put to sleep.
    pub(crate) fn preempts(&mut self, id: ThreadId) -> bool {
        if self.thread(id).weight < SPIN_WEIGHT {
            return self.calls_left == 0 || self.thread(id).is_suspended;
        }
        self.force_sleep(id, 0);
        true
    }

    /// Records a poll that found no input. Returns true if the thread is spinning.
    pub(crate) fn record_empty_poll(&mut self, id: ThreadId) -> bool {
        let thread = self.thread(id);
        thread.weight += EMPTY_POLL_WEIGHT;
        thread.weight >= SPIN_WEIGHT
    }

    /// Resets spin detection for a thread that is doing useful work.
    pub(crate) fn got_input(&mut self, id: ThreadId) {
        let thread = self.thread(id);
        thread.weight = 0;
        thread.next_sleep = MIN_BACKOFF;
    }

    /// Puts a spinning or yielding thread to sleep for `at_least` or longer, unless it is woken.
    pub(crate) fn force_sleep(&mut self, id: ThreadId, at_least: Time) {
        let now = self.now;
        let thread = self.thread(id);
        let deadline = now + thread.next_sleep.max(at_least);
        thread.next_sleep = MAX_BACKOFF.min(2 * thread.next_sleep);
        thread.weight = thread.weight.min(SPIN_WEIGHT - FORCED_SLEEP_WEIGHT);
        self.set_state(self.position(id), State::Waiting { deadline: Some(deadline) });
    }

    /// Lets a thread wait until it is woken, or until shortly after the deadline.
    pub(crate) fn wait(&mut self, id: ThreadId, deadline: Option<Time>) {
        let deadline = deadline.map(|time| time.saturating_add(self.random.random_range(TIMER_SLACK)));
        self.got_input(id);
        self.set_state(self.position(id), State::Waiting { deadline });
    }

    /// Replaces the deadline of a thread, unless its wait has already ended.
    pub(crate) fn move_deadline(&mut self, id: ThreadId, new_deadline: Time) {
        if let State::Waiting { .. } = self.thread(id).state {
            self.set_state(self.position(id), State::Waiting { deadline: Some(new_deadline) });
        }
    }

    pub(crate) fn wait_on_futex(&mut self, id: ThreadId, futex: Futex, deadline: Option<Time>) {
        self.wait(id, deadline);
        self.futex_queue.push((futex, id));
        self.thread(id).is_in_futex_queue = true;
    }

    /// Makes a waiting thread runnable. Does nothing if the thread isn't waiting.
    pub(crate) fn wake(&mut self, id: ThreadId) {
        self.end_wait(self.position(id), Wakeup::Ready);
    }

    /// Wakes up to `limit` threads that wait on a futex, and returns their number.
    pub(crate) fn wake_futex(&mut self, futex: Futex, limit: usize) -> usize {
        let waiters = self.futex_queue.iter().filter(|(awaited, _)| *awaited == futex);
        let woken: Vec<ThreadId> = waiters.map(|(_, id)| *id).take(limit).collect();
        for id in &woken {
            self.wake(*id);
        }
        woken.len()
    }

    /// Returns the position of a thread in the order of creation.
    pub(crate) fn position(&self, id: ThreadId) -> usize {
        match self.threads.get(self.current) {
            Some(current) if current.id == id => self.current,
            _ => self.threads.iter().position(|thread| thread.id == id).expect("the thread was added"),
        }
    }

    fn thread(&mut self, id: ThreadId) -> &mut Thread {
        let position = self.position(id);
        &mut self.threads[position]
    }

    fn end_wait(&mut self, position: usize, wakeup: Wakeup) {
        let thread = &mut self.threads[position];
        if std::mem::take(&mut thread.is_in_futex_queue) {
            self.futex_queue.retain(|(_, waiter)| *waiter != thread.id);
        }
        if let State::Waiting { .. } = thread.state {
            self.set_state(position, State::Runnable(wakeup));
        }
    }

    fn set_state(&mut self, position: usize, state: State) {
        self.unindex(position);
        self.threads[position].state = state;
        self.index(position);
    }

    fn index(&mut self, position: usize) {
        let Thread { state, is_suspended, .. } = self.threads[position];
        match state {
            State::Runnable(_) if !is_suspended => insert_sorted(&mut self.runnable, position),
            State::Waiting { deadline: Some(time) } => insert_sorted(&mut self.deadlines, (time, position)),
            _ => {}
        }
    }

    fn unindex(&mut self, position: usize) {
        match self.threads[position].state {
            State::Runnable(_) => remove_sorted(&mut self.runnable, &position),
            State::Waiting { deadline: Some(time) } => remove_sorted(&mut self.deadlines, &(time, position)),
            State::Waiting { deadline: None } => {}
        }
    }
}

fn insert_sorted<T: Ord>(items: &mut Vec<T>, item: T) {
    if let Err(position) = items.binary_search(&item) {
        items.insert(position, item);
    }
}

fn remove_sorted<T: Ord>(items: &mut Vec<T>, item: &T) {
    if let Ok(position) = items.binary_search(item) {
        items.remove(position);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const SECOND: Time = 1_000_000_000;
    const LOCK: Futex = Futex { process: Some(1), address: 64 };

    fn with_threads(seed: u64, ids: &[ThreadId]) -> Scheduler {
        let mut scheduler = Scheduler::new(seed, 0);
        for id in ids {
            scheduler.add(*id);
        }
        scheduler
    }

    /// Returns the first 40 threads that the scheduler picks, as indexes into `ids`.
    fn turns(seed: u64, ids: &[ThreadId]) -> Vec<usize> {
        let mut scheduler = with_threads(seed, ids);
        let turns = std::iter::from_fn(|| scheduler.next_turn()).take(40);
        turns.map(|(id, _)| ids.iter().position(|other| *other == id).unwrap()).collect()
    }

    #[test]
    fn order_depends_on_the_seed_and_not_on_ids() {
        assert_eq!(turns(1, &[1, 2, 3]), turns(1, &[900, 7, 31]));
        assert_ne!(turns(1, &[1, 2, 3]), turns(2, &[1, 2, 3]));
        assert!((0..3).all(|position| turns(1, &[1, 2, 3]).contains(&position)));
    }

    #[test]
    fn timeout_never_fires_early() {
        let mut scheduler = with_threads(0, &[1]);
        scheduler.wait(1, Some(SECOND));
        scheduler.advance_to(SECOND - 1);
        assert_eq!(scheduler.next_turn(), None);

        let wakeup = scheduler.next_wakeup().unwrap();
        assert!((SECOND..SECOND + TIMER_SLACK.end).contains(&wakeup));
        scheduler.advance_to(wakeup);
        assert_eq!(scheduler.next_turn(), Some((1, Wakeup::TimedOut)));
    }

    #[test]
    fn futex_wakes_its_longest_waiter() {
        let mut scheduler = with_threads(0, &[1, 2, 3]);
        scheduler.wait_on_futex(1, Futex { process: Some(2), ..LOCK }, None);
        scheduler.wait_on_futex(3, LOCK, None);
        scheduler.wait_on_futex(2, LOCK, None);
        assert_eq!(scheduler.next_wakeup(), None);

        assert_eq!(scheduler.wake_futex(LOCK, 1), 1);
        assert_eq!(scheduler.runnable, [scheduler.position(3)]);
        assert_eq!(scheduler.wake_futex(LOCK, 9), 1);
    }

    #[test]
    fn waiter_that_timed_out_or_ended_takes_no_wakeup() {
        let mut scheduler = with_threads(0, &[1, 2]);
        scheduler.wait_on_futex(1, LOCK, Some(SECOND));
        scheduler.wait_on_futex(2, LOCK, None);
        scheduler.remove(2);
        scheduler.advance_to(2 * SECOND);
        assert_eq!(scheduler.next_turn(), Some((1, Wakeup::TimedOut)));
        assert_eq!(scheduler.wake_futex(LOCK, 9), 0);
    }

    #[test]
    fn spinning_through_a_second_takes_few_calls() {
        let mut scheduler = with_threads(0, &[1]);
        let mut calls = 0;
        while scheduler.now() < SECOND {
            scheduler.advance_to(scheduler.next_wakeup().unwrap());
            scheduler.next_turn().unwrap();
            while !scheduler.preempts(1) {
                scheduler.charge(1);
                calls += 1;
            }
        }
        assert!(calls < 30_000, "{calls}");
    }

    #[test]
    fn calls_without_a_pause_overload() {
        let mut scheduler = with_threads(0, &[1]);
        let calls = (0..1_000_000).find(|_| {
            scheduler.charge(1);
            scheduler.is_overloaded()
        });
        assert!(calls > Some(500_000), "{calls:?}");
    }

    #[test]
    fn interruptions_overload_only_in_quick_succession() {
        let overloading = |distance: Time| {
            let mut scheduler = with_threads(0, &[1]);
            (1..100).find(|count| {
                scheduler.advance_to(count * distance);
                scheduler.charge_interruption();
                scheduler.is_overloaded()
            })
        };
        assert_eq!(overloading(SECOND / 100), Some(5));
        assert_eq!(overloading(SECOND), None);
    }

    #[test]
    fn polling_counts_as_spinning_until_input_comes() {
        let mut scheduler = with_threads(0, &[1]);
        assert_eq!((1..100).find(|_| scheduler.record_empty_poll(1)), Some(8));
        scheduler.got_input(1);
        assert!(!scheduler.record_empty_poll(1));
    }
}
