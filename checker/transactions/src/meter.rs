//! The remaining budget of a check.

use std::time::Instant;

use checker_core::{Budget, Why};

/// The number of steps between clock readings.
const STRIDE: u64 = 4096;

/// Counts the time, steps and memory of a check. The history itself does not count as memory.
pub(crate) struct Meter {
    deadline: Option<Instant>,
    steps: u64,
    max_steps: u64,
    /// The step at which the clock is read next.
    next_reading: u64,
    free_bytes: usize,
}

impl Meter {
    pub(crate) fn new(budget: &Budget) -> Meter {
        Meter {
            // Treat a deadline that overflows `Instant` as no deadline.
            deadline: Instant::now().checked_add(budget.time),
            steps: 0,
            max_steps: budget.steps,
            next_reading: 0,
            free_bytes: budget.memory,
        }
    }

    /// Charges `steps` of work. Fails if the step limit or the deadline is exceeded.
    pub(crate) fn tick(&mut self, steps: usize) -> Result<(), Why> {
        self.steps = self.steps.saturating_add(steps as u64);
        if self.steps > self.max_steps {
            return Err(Why::OutOfTime);
        }
        if self.steps >= self.next_reading {
            if self.deadline.is_some_and(|deadline| Instant::now() >= deadline) {
                return Err(Why::OutOfTime);
            }
            self.next_reading = self.steps + STRIDE;
        }
        Ok(())
    }

    /// Counts memory that is about to be used, until the end of the current [`Meter::scope`].
    pub(crate) fn reserve(&mut self, bytes: usize) -> Result<(), Why> {
        self.free_bytes = self.free_bytes.checked_sub(bytes).ok_or(Why::OutOfMemory)?;
        Ok(())
    }

    /// Calls `work`, and then releases the memory that it reserved.
    pub(crate) fn scope<T>(&mut self, work: impl FnOnce(&mut Meter) -> T) -> T {
        let free_bytes = self.free_bytes;
        let result = work(self);
        self.free_bytes = free_bytes;
        result
    }

    /// Like `scope`, but for speculative work, which gets at most `steps` steps and a third of the remaining
    /// time.
    pub(crate) fn share<T>(&mut self, steps: u64, work: impl FnOnce(&mut Meter) -> T) -> T {
        let max_steps = self.max_steps;
        let deadline = self.deadline;
        let now = Instant::now();
        self.max_steps = max_steps.min(self.steps.saturating_add(steps));
        self.deadline = deadline.map(|end| now + end.saturating_duration_since(now) / 3);
        let result = self.scope(work);
        self.max_steps = max_steps;
        self.deadline = deadline;
        result
    }
}
