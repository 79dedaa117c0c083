//! The remaining budget of a check, shared by the searches of all its keys.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, AtomicUsize, Ordering};
use std::time::{Duration, Instant};

use crate::interface::Budget;
use crate::verdict::Why;

/// Why a search stopped early.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum Stop {
    /// The budget ran out.
    Budget(Why),
    /// A key earlier in the checking order is invalid, so this key's result is no longer needed.
    Cancelled,
}

impl Stop {
    /// The memory ran out.
    pub(crate) fn out_of_memory() -> Stop {
        Stop::Budget(Why::OutOfMemory)
    }
}

/// The number of search steps between budget checks.
pub(crate) const STRIDE: u32 = 256;

/// Tracks a check's time, search steps and memory against its budget.
#[derive(Debug)]
pub(crate) struct Meter {
    started: Instant,
    deadline: Option<Instant>,
    /// The number of steps taken so far, shared with all derived meters.
    steps: Arc<AtomicU64>,
    /// The limit for `steps`.
    max_steps: u64,
    memory: usize,
    used: AtomicUsize,
    /// The position in the checking order of the first key found invalid, or [`NONE`].
    invalid: Arc<AtomicUsize>,
}

/// A meter that borrows part of another meter's budget, and returns the memory when dropped.
#[derive(Debug)]
pub(crate) struct Lent<'m> {
    from: &'m Meter,
    meter: Meter,
}

impl Lent<'_> {
    pub(crate) fn meter(&self) -> &Meter {
        &self.meter
    }
}

impl Drop for Lent<'_> {
    fn drop(&mut self) {
        self.from.release(self.meter.memory);
    }
}

/// A memory reservation that is released on drop.
#[derive(Debug)]
pub(crate) struct Reserved<'m> {
    meter: &'m Meter,
    pub(crate) bytes: usize,
}

impl<'m> Reserved<'m> {
    pub(crate) fn none(meter: &'m Meter) -> Reserved<'m> {
        Reserved { meter, bytes: 0 }
    }

    /// Reserves `things * bytes` bytes.
    pub(crate) fn new(meter: &'m Meter, things: usize, bytes: usize) -> Result<Reserved<'m>, Stop> {
        let mut reserved = Reserved::none(meter);
        reserved.charge(things.saturating_mul(bytes))?;
        Ok(reserved)
    }

    pub(crate) fn charge(&mut self, bytes: usize) -> Result<(), Stop> {
        self.meter.charge(bytes)?;
        self.bytes += bytes;
        Ok(())
    }

    pub(crate) fn release(&mut self, bytes: usize) {
        self.meter.release(bytes);
        self.bytes -= bytes;
    }
}

impl Drop for Reserved<'_> {
    fn drop(&mut self) {
        self.meter.release(self.bytes);
    }
}

const NONE: usize = usize::MAX;

impl Meter {
    pub(crate) fn new(budget: &Budget) -> Meter {
        Meter {
            started: Instant::now(),
            // If the deadline overflows `Instant`, there is no time limit.
            deadline: Instant::now().checked_add(budget.time),
            steps: Arc::default(),
            max_steps: budget.steps,
            memory: budget.memory,
            used: AtomicUsize::new(0),
            invalid: Arc::new(AtomicUsize::new(NONE)),
        }
    }

    /// Reserves memory before it is allocated.
    pub(crate) fn charge(&self, bytes: usize) -> Result<(), Stop> {
        let before = self.used.fetch_add(bytes, Ordering::Relaxed);
        if before.saturating_add(bytes) <= self.memory {
            return Ok(());
        }
        self.release(bytes);
        Err(Stop::Budget(Why::OutOfMemory))
    }

    /// Lends 1/`part` of the remaining memory, steps and time to a search, so that budget remains if that
    /// search gives up.
    pub(crate) fn lend(&self, part: u32) -> Result<Lent<'_>, Stop> {
        let left = self.memory.saturating_sub(self.used.load(Ordering::Relaxed));
        let memory = left / part as usize;
        self.charge(memory)?;
        let now = Instant::now();
        let time = self.deadline.map_or(Duration::MAX, |deadline| deadline.saturating_duration_since(now));
        let spent = self.steps.load(Ordering::Relaxed);
        let max_steps = spent + self.max_steps.saturating_sub(spent) / u64::from(part);
        let meter = self.meter_for(time / part, memory);
        Ok(Lent { from: self, meter: Meter { max_steps, invalid: Arc::clone(&self.invalid), ..meter } })
    }

    /// Returns reserved memory after it was freed.
    pub(crate) fn release(&self, bytes: usize) {
        self.used.fetch_sub(bytes, Ordering::Relaxed);
    }

    /// Counts [`STRIDE`] steps, and fails if the time or steps have run out. Also fails if a key before
    /// position `turn` in the checking order is invalid.
    pub(crate) fn check(&self, turn: usize) -> Result<(), Stop> {
        if self.is_cancelled(turn) {
            return Err(Stop::Cancelled);
        }
        if self.deadline.is_some_and(|deadline| Instant::now() >= deadline) {
            return Err(Stop::Budget(Why::OutOfTime));
        }
        if self.steps.fetch_add(STRIDE.into(), Ordering::Relaxed) >= self.max_steps {
            return Err(Stop::Budget(Why::OutOfTime));
        }
        Ok(())
    }

    /// True if a key before position `turn` in the checking order was found invalid.
    pub(crate) fn is_cancelled(&self, turn: usize) -> bool {
        self.invalid.load(Ordering::Relaxed) < turn
    }

    /// Creates a meter with its own time and memory limits that shares this meter's step counter.
    fn meter_for(&self, time: Duration, memory: usize) -> Meter {
        let steps = Arc::clone(&self.steps);
        Meter { steps, ..Meter::new(&Budget { time, memory, steps: self.max_steps }) }
    }

    /// Returns a meter for a subtask. It has the whole remaining budget, but at most `time` to run.
    pub(crate) fn part(&self, time: Duration) -> Meter {
        let deadline = Instant::now().checked_add(time);
        let deadline = deadline.into_iter().chain(self.deadline).min();
        let left = self.memory.saturating_sub(self.used.load(Ordering::Relaxed));
        Meter { deadline, ..self.meter_for(time, left) }
    }

    /// Extends the deadline, if necessary, so that this much time is left.
    pub(crate) fn with_at_least(self, time: Duration) -> Meter {
        Meter { deadline: self.deadline.map(|deadline| deadline.max(Instant::now() + time)), ..self }
    }

    /// Returns the time since this meter was created.
    pub(crate) fn elapsed(&self) -> Duration {
        self.started.elapsed()
    }

    /// Returns the time until the deadline.
    pub(crate) fn left(&self) -> Duration {
        self.deadline.map_or(Duration::MAX, |deadline| deadline.saturating_duration_since(Instant::now()))
    }

    /// Records that the key at position `turn` in the checking order is invalid, which cancels the searches
    /// of later keys.
    pub(crate) fn found_invalid(&self, turn: usize) {
        self.invalid.fetch_min(turn, Ordering::Relaxed);
    }
}

/// Estimates the size in bytes of a hash table with this capacity. The table keeps an eighth of its slots
/// free, has one control byte per slot, and ends with an extra group of control bytes.
pub(crate) fn table_bytes<T>(capacity: usize) -> usize {
    match capacity {
        0 => 0,
        some => (some * 8 / 7).next_power_of_two() * (size_of::<T>() + 1) + 64,
    }
}
