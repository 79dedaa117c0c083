//! Repeats the faults evenly once no write is urgent.
//!
//! In round *n*, an arriving request can get any fault that it has had fewer than *n* times. A round ends
//! when no fault has been injected for a while, so it never waits for a particular request.
//!
//! A kill is slow, and would hide a wrong reaction to the previous fault. Kills therefore have their own
//! rounds, which alternate with the rounds of network faults. A run ends with network faults, because a
//! restart repairs some of their damage, such as a job that is stuck with a worker.

use std::time::Duration;

use super::{Class, Planner, UNNAMED_WEIGHT};
use crate::traps::catalog::{Catalog, Key};
use crate::traps::counts::{RequestCounts, Target};

/// Requests that haven't been seen for this long are ignored when counting the completed rounds.
const RECENT: Duration = Duration::from_secs(6);

impl Class {
    /// Returns the idle time, without any active fault, after which a round of this class ends.
    fn idle_timeout(self) -> Duration {
        Duration::from_secs(if self == Class::Kills { 5 } else { 2 })
    }
}

impl Planner {
    /// True if a target that has had `tries` faults needs another in the current round.
    pub(super) fn is_in_round(&self, key: &Key, target: Target, tries: u64) -> bool {
        let class = Class::of(target.fault);
        self.turn == Some(class) && tries < self.rounds[class as usize] * weight(key)
    }

    /// Chooses whether network faults or kills come next, once the current round is over or has taken too
    /// long.
    pub(super) fn take_turns(&mut self, catalog: &mut Catalog) {
        let idle = self.now.since(self.last_busy.max(self.turn_began));
        let is_round_over = self.turn.is_none_or(|class| idle >= class.idle_timeout());
        let has_passed_kills_end = self.turn_began < self.kills_end && self.kills_end <= self.now;
        if !is_round_over && !has_passed_kills_end && self.now.since(self.turn_began) < self.max_turn {
            return;
        }

        let mut candidates = Vec::new();
        for class in [Class::Network, Class::Kills] {
            let Some(completed) = self.completed_rounds(class, catalog) else { continue };
            let round = &mut self.rounds[class as usize];
            if is_round_over && self.turn == Some(class) {
                *round += 1;
            }
            // Skip the rounds whose faults have all been injected already, for example by earlier runs.
            *round = (*round).max(completed + 1);
            candidates.push(class);
        }
        if self.now >= self.kills_end && candidates.contains(&Class::Network) {
            candidates = vec![Class::Network];
        }
        // Choose the class with the lower round number. On a tie, switch classes.
        let next = candidates
            .into_iter()
            .min_by_key(|class| (self.rounds[*class as usize], self.turn == Some(*class)));
        self.turn = next.or(self.turn);
        self.turn_began = self.now;
        for row in catalog.rows.values_mut() {
            row.causes.provocations = 0;
        }
    }

    /// Returns the number of rounds that every recently seen request has completed, or `None` if no fault of
    /// this class applies to those requests.
    fn completed_rounds(&self, class: Class, catalog: &Catalog) -> Option<u64> {
        let recent = catalog.rows.iter().filter(|(_, row)| self.now.since(row.last_seen()) <= RECENT);
        let rounds = recent.filter_map(|(key, row)| {
            row.tries()
                .filter(|(target, _)| Class::of(target.fault) == class)
                .map(|(_, tries)| tries / weight(key))
                .min()
        });
        rounds.min()
    }
}

fn weight(key: &Key) -> u64 {
    if key.pattern == RequestCounts::UNNAMED { UNNAMED_WEIGHT.into() } else { 1 }
}
