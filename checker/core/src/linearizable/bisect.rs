//! Finds the shortest prefix of a key's ops that is not linearizable (a *bad* prefix).
//!
//! That prefix ends with an acknowledgement. Every extension of a bad prefix is also bad, so we can bisect
//! over the acknowledgements. The response at which the search got stuck is a lower bound, and is usually
//! where the prefix ends.
//!
//! Each probe may take as long as the verdict did, so a bisection can be interrupted and resumed.

use super::key::{Clue, Decision, Refutation};
use crate::engine::meter::Stop;

/// The state of a binary search for the shortest prefix of a history that is not linearizable (a *bad*
/// prefix).
pub(super) struct Bisection<S> {
    /// The initial candidates for the last line of the shortest bad prefix, in ascending order.
    ends: Vec<u64>,
    /// Every prefix that ends before `ends[low]` is linearizable.
    low: usize,
    /// The prefix up to `ends[high]` is not linearizable.
    high: usize,
    probe: usize,
    /// The result of the latest probe that was not linearizable. If that probe found no specific
    /// contradiction, `clue` is carried over from an earlier probe.
    refutation: Refutation<S>,
}

impl<S> Bisection<S> {
    /// Starts a bisection for a key that `refutation` shows to be invalid. `ends` has the lines at which the
    /// key's ops are acknowledged.
    pub(super) fn new(mut ends: Vec<u64>, refutation: Refutation<S>) -> Bisection<S> {
        ends.retain(|end| (refutation.stuck..=refutation.bad).contains(end));
        ends.sort_unstable();
        let high = ends.len() - 1;
        // Probe the likely boundary first. If a search got stuck at some line, that line usually ends the
        // shortest bad prefix. If there is no such lower bound (`stuck` is 0), the end is usually near the
        // upper bound.
        let probe = if refutation.stuck == 0 { high.saturating_sub(1) } else { 0 };
        Bisection { ends, low: 0, high, probe, refutation }
    }

    /// Bisects until the shortest bad prefix is found, or `decide` runs out of budget.
    pub(super) fn run(&mut self, decide: &dyn Fn(u64) -> Result<Decision<S>, Stop>) {
        while self.low < self.high {
            match decide(self.ends[self.probe]) {
                Ok(Decision::Order(_)) => self.low = self.probe + 1,
                Ok(Decision::NoOrder(found)) => {
                    // The contradiction may end before the probed line, which tightens the upper bound
                    // further.
                    self.high = self.ends.binary_search(&found.bad).unwrap_or(self.probe).min(self.probe);
                    let clue = found.clue.or(self.refutation.clue.take());
                    self.refutation = Refutation { clue, ..found };
                }
                Err(_) => return,
            }
            self.probe = self.low.midpoint(self.high);
        }
    }

    /// Replaces the known contradiction with one that ends earlier.
    pub(super) fn adopt(&mut self, clue: Clue) {
        self.refutation.clue = Some(clue);
    }

    /// The earliest line at which a bad prefix could end.
    pub(super) fn first_suspect(&self) -> u64 {
        self.ends[self.low.min(self.high)]
    }

    /// Returns the last line of the non-linearizable prefix that the witness should use.
    pub(super) fn cut(&self) -> u64 {
        match &self.refutation.clue {
            // If the bisection is unfinished, prefer the prefix whose contradicting ops are known, even if a
            // shorter prefix is also invalid.
            Some(clue) if self.low < self.high => clue.bad,
            _ => self.ends[self.high],
        }
    }

    /// Returns the known contradiction if it ends on the line that [`Bisection::cut`] returns.
    pub(super) fn clue(&self) -> Option<&Clue> {
        self.refutation.clue.as_ref().filter(|clue| clue.bad == self.cut())
    }

    /// Returns the states in which the search reached the response on this line. Empty if unknown.
    pub(super) fn states_at(&self, line: u64) -> &[S] {
        if self.refutation.stuck == line { &self.refutation.states } else { &[] }
    }
}
