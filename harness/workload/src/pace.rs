//! Rate limits and time limits for generators.
//!
//! Both apply only to the main phase. Final reads run at full speed until they are done, so a driver that
//! can't wait that long needs its own deadline.

use rand::{RngExt, SeedableRng};
use rand_chacha::ChaCha8Rng;

use history::{NodeId, Observation, Process};

use crate::generator::{Generator, Next, Now};

const SECOND: f64 = 1e9;

/// The maximum lag, in nanoseconds, that the generator catches up on. This keeps a long stall from being
/// followed by a burst of all the missed ops.
const CATCH_UP: u64 = 100_000_000;

/// A generator that limits the total rate of ops, spacing them at random intervals.
#[derive(Clone, Debug)]
pub struct Stagger<G> {
    inner: G,
    rng: ChaCha8Rng,
    rate: f64,
    due: u64,
    concluded: bool,
}

/// Limits `inner` to an average of `rate` ops per second. A rate of 0 means no limit.
///
/// Intervals are random, from 0 to twice the mean, so that ops of different processes sometimes collide and
/// sometimes do not.
pub fn stagger<G: Generator>(rate: f64, seed: u64, inner: G) -> Stagger<G> {
    Stagger { inner, rng: ChaCha8Rng::seed_from_u64(seed), rate, due: 0, concluded: false }
}

impl<G> Stagger<G> {
    fn gap(&mut self) -> u64 {
        let mean = SECOND / self.rate;
        #[expect(
            clippy::cast_possible_truncation,
            clippy::cast_sign_loss,
            reason = "an interval is finite and positive"
        )]
        let gap = (2.0 * mean * self.rng.random::<f64>()) as u64;
        gap
    }
}

impl<G: Generator> Generator for Stagger<G> {
    type Op = G::Op;
    type Ret = G::Ret;

    fn next(&mut self, now: Now<'_>) -> Next<G::Op> {
        if self.concluded || self.rate <= 0.0 {
            return self.inner.next(now);
        }
        let due = self.inner.urgent().map_or(self.due, |urgent| urgent.min(self.due));
        if now.time < due {
            return Next::Wait { until: Some(due) };
        }
        let next = self.inner.next(now);
        if matches!(next, Next::Invoke { .. }) {
            let behind = self.due.max(now.time.saturating_sub(CATCH_UP));
            self.due = behind.saturating_add(self.gap());
        }
        next
    }

    fn observe(&mut self, seen: &Observation<G::Op, G::Ret>) {
        self.inner.observe(seen);
    }

    fn conclude(&mut self) {
        self.concluded = true;
        self.inner.conclude();
    }

    fn conclude_at(&mut self, nodes: &[NodeId]) {
        self.concluded = true;
        self.inner.conclude_at(nodes);
    }

    fn given_up(&self) -> usize {
        self.inner.given_up()
    }

    fn urgent(&self) -> Option<u64> {
        self.inner.urgent()
    }

    fn stands_still(&self, process: Process) -> bool {
        self.inner.stands_still(process)
    }

    fn read_next(&mut self, process: Process) {
        self.inner.read_next(process);
    }

    fn end_login(&mut self, process: Process) {
        self.inner.end_login(process);
    }

    fn prefer(&mut self, ops: &[String]) {
        self.inner.prefer(ops);
    }
}

/// A generator that stops issuing ops at a time limit. The limit doesn't apply to the final reads.
#[derive(Clone, Debug)]
pub struct Until<G> {
    inner: G,
    limit: u64,
    concluded: bool,
}

/// Returns the ops of `inner` until `limit`, in nanoseconds since the start of the run.
pub fn until<G: Generator>(limit: u64, inner: G) -> Until<G> {
    Until { inner, limit, concluded: false }
}

impl<G: Generator> Generator for Until<G> {
    type Op = G::Op;
    type Ret = G::Ret;

    fn next(&mut self, now: Now<'_>) -> Next<G::Op> {
        if self.concluded {
            return self.inner.next(now);
        }
        if now.time >= self.limit {
            return Next::Done;
        }
        match self.inner.next(now) {
            // The wait must end at the limit, or a run with all its ops stuck would never stop.
            Next::Wait { until } => {
                Next::Wait { until: Some(until.map_or(self.limit, |until| until.min(self.limit))) }
            }
            other => other,
        }
    }

    fn observe(&mut self, seen: &Observation<G::Op, G::Ret>) {
        self.inner.observe(seen);
    }

    fn conclude(&mut self) {
        self.concluded = true;
        self.inner.conclude();
    }

    fn conclude_at(&mut self, nodes: &[NodeId]) {
        self.concluded = true;
        self.inner.conclude_at(nodes);
    }

    fn given_up(&self) -> usize {
        self.inner.given_up()
    }
}
