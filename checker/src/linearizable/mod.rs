//! The checker for data types that have a [`Model`].
//!
//! Each key is checked separately ([`key`]), on all cores, and the longest first, since it decides when the
//! last thread is done. Once a key is found invalid, the check of all keys after it in this order stops,
//! since one violation is enough for a verdict. Those before it are checked to the end, so that the same
//! history gives the same evidence whatever the timing of the threads (as long as the budget lasts).

mod by_time;
mod compiled;
mod key;
mod online;
mod witness;

use std::sync::Mutex;
use std::sync::atomic::{AtomicUsize, Ordering};

use history::{History, Line};

use self::key::{KeyCheck, KeyOutcome};
use crate::engine::meter::Meter;
use crate::engine::rules::{OwnSearch, Rule};
use crate::engine::setup::Setup;
use crate::interface::{Budget, Checker, Model, RetOf};
use crate::span::{by_key, spans};
use crate::verdict::{Linearization, Verdict};

/// Checks whether histories are linearizable.
#[derive(Debug)]
pub struct Linearizable<M: Model + 'static> {
    name: &'static str,
    model: M,
    rules: &'static [Rule<M>],
    own_search: Option<OwnSearch<M>>,
    setup: Setup,
    /// What every key holds before the first op, if it is not what the model says.
    initial: Option<M::State>,
}

impl<M: Model> Linearizable<M> {
    /// A checker for this model. `name` is the data type's name in reports.
    pub fn new(name: &'static str, model: M) -> Linearizable<M> {
        Linearizable { name, model, rules: &[], own_search: None, setup: Setup::default(), initial: None }
    }

    /// Which engine and which reductions it uses.
    pub(crate) fn setup(&self) -> Setup {
        self.setup
    }

    /// The same checker for histories in which every key holds this at the beginning.
    #[must_use]
    pub fn starting_from(self, initial: M::State) -> Linearizable<M> {
        Linearizable { initial: Some(initial), ..self }
    }

    /// What every key holds before the first op.
    pub(crate) fn initial(&self) -> M::State {
        self.initial.clone().unwrap_or_else(|| self.model.init())
    }

    /// The rules to try. None if another initial state was set, since rules assume the model's own.
    fn rules(&self) -> &'static [Rule<M>] {
        if self.initial.is_none() { self.rules } else { &[] }
    }

    /// The model.
    pub fn model(&self) -> &M {
        &self.model
    }

    /// The same checker with another engine or other reductions.
    #[must_use]
    pub fn with(self, setup: Setup) -> Linearizable<M> {
        Linearizable { setup, ..self }
    }

    /// The same checker, which tries these rules in turn before it searches.
    #[must_use]
    pub(crate) fn ruled_by(self, rules: &'static [Rule<M>]) -> Linearizable<M> {
        Linearizable { rules, ..self }
    }

    /// The same checker, which tries this search before the general one.
    #[must_use]
    pub(crate) fn searching_by(self, search: OwnSearch<M>) -> Linearizable<M> {
        Linearizable { own_search: Some(search), ..self }
    }
}

impl<M: Model> Checker<M::Op, RetOf<M>> for Linearizable<M> {
    fn name(&self) -> &'static str {
        self.name
    }

    fn watch(
        &self,
        lines: &mut dyn Iterator<Item = Line<M::Op, RetOf<M>>>,
        budget: &Budget,
        checked: &mut dyn FnMut(u64),
    ) -> Verdict {
        online::watch(self, lines, budget, checked)
    }

    fn check_by_time(&self, history: &History<M::Op, RetOf<M>>, budget: &Budget) -> Option<Verdict> {
        let meter = Meter::new(budget);
        let verdicts = by_key(history).into_iter().map(|(_, attempts)| {
            let spans = spans(&attempts, u64::MAX, self.setup.mutant);
            by_time::check(&self.model, self.initial(), spans, &meter)
        });
        verdicts.reduce(Verdict::and)
    }

    fn check(&self, history: &History<M::Op, RetOf<M>>, budget: &Budget) -> Verdict {
        let keys = by_key(history);
        let lengths: Vec<usize> = keys.iter().map(|(_, attempts)| attempts.len()).collect();
        check_keys(&lengths, budget, &|number, turn, meter| {
            let (key, attempts) = &keys[number];
            KeyCheck { checker: self, key: *key, attempts, turn, meter }.run()
        })
    }
}

/// Checks all keys, of which each has so many ops. The check of one key is given its number and its turn.
fn check_keys(
    lengths: &[usize],
    budget: &Budget,
    check: &(dyn Fn(usize, usize, &Meter) -> KeyOutcome + Sync),
) -> Verdict {
    let mut turns: Vec<usize> = (0..lengths.len()).collect();
    turns.sort_by_key(|&number| std::cmp::Reverse(lengths[number]));
    let meter = Meter::new(budget);
    let outcomes = Mutex::new(Vec::new());
    let next = AtomicUsize::new(0);
    let work = || {
        loop {
            let turn = next.fetch_add(1, Ordering::Relaxed);
            let Some(&number) = turns.get(turn) else { break };
            let outcome = check(number, turn, &meter);
            outcomes.lock().expect("no thread panics while it holds the lock").push((turn, outcome));
        }
    };
    // Waking threads takes longer than checking a small history. And a caller that already runs on one of many
    // threads, each with a history of its own, would only wait for the others.
    let in_thread_pool = rayon::current_thread_index().is_some();
    let steps_are_limited = budget.steps < u64::MAX;
    let is_small = lengths.len() == 1 || lengths.iter().sum::<usize>() < MIN_OPS_FOR_THREADS;
    if is_small || in_thread_pool || steps_are_limited {
        work();
    } else {
        rayon::broadcast(|_| work());
    }
    combine(outcomes.into_inner().expect("all threads are done"))
}

/// A history of fewer ops is checked on one thread.
const MIN_OPS_FOR_THREADS: usize = 512;

/// The worst outcome counts; of several equally bad ones, that of the earliest turn.
fn combine(mut outcomes: Vec<(usize, KeyOutcome)>) -> Verdict {
    outcomes.sort_by_key(|&(turn, _)| turn);
    let mut orders = Vec::new();
    let mut unknown = None;
    for (_, outcome) in outcomes {
        match outcome {
            KeyOutcome::Invalid(witness) => return Verdict::Invalid { witness },
            KeyOutcome::Unknown(why) => unknown = unknown.or(Some(why)),
            KeyOutcome::Valid(order) => orders.push(order),
            KeyOutcome::Cancelled => {}
        }
    }
    if let Some(why) = unknown {
        return Verdict::Unknown { why };
    }
    orders.sort_by(|one, two| one.key.cmp(&two.key));
    Verdict::Valid { linearization: Some(Linearization { keys: orders }) }
}
