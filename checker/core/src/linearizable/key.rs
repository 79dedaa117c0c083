//! Checks one key. The linear-time methods run first: *rules*, which decide special cases, and a *precheck*,
//! which catches simple violations. If they can't decide, a search follows.
//!
//! None of these methods is trusted. A linearization is verified by [`verify_order`], and a violation is
//! turned into a witness that can be checked independently ([`super::witness`]).

use history::Operation;

use super::Linearizable;
use crate::engine::meter::{Meter, Stop};
use crate::engine::rules::{Clash, Ruling, Violation};
use crate::engine::setup::Choice;
use crate::engine::{self, Found, Task};
use crate::evidence::certificate::verify_order;
use crate::interface::Model;
use crate::span::{KeyOps, Span};
use crate::testing::Mutant;
use crate::verdict::{By, KeyOrder, Why, Witness};

/// The result of checking one key.
pub(super) enum KeyOutcome {
    Valid(KeyOrder),
    Invalid(Box<Witness>),
    Unknown(Why),
    /// The specialized algorithms and the precheck couldn't decide, so the key needs a search.
    NeedsSearch {
        passed_precheck: bool,
    },
    /// The check was stopped, because a key earlier in the schedule was found invalid.
    Cancelled,
}

/// The inputs for checking one key's ops for linearizability. `turn` is the key's position in the checking
/// order.
pub(super) struct KeyCheck<'a, M: Model + 'static> {
    pub(crate) checker: &'a Linearizable<M>,
    pub(crate) ops: &'a KeyOps<'a, M::Op>,
    pub(crate) turn: usize,
    pub(crate) meter: &'a Meter,
}

/// The result of a rule or a search for one prefix.
pub(super) enum Decision<S> {
    Order(Vec<u32>),
    NoOrder(Refutation<S>),
}

/// The known facts about a prefix that is not linearizable.
pub(super) struct Refutation<S> {
    /// The line of the response at which the search got stuck. Every prefix that ends before it is
    /// linearizable.
    pub(crate) stuck: u64,
    /// The last line of a prefix that is known not to be linearizable.
    pub(crate) bad: u64,
    /// The states in which the search reached `stuck`.
    pub(crate) states: Vec<S>,
    pub(crate) clue: Option<Clue>,
}

/// The location of a contradiction, and the ops that form it if they are known. The general search doesn't
/// produce a `Clue`, because it only shows that no linearization exists.
pub(super) struct Clue {
    /// The line of the last response in the contradiction.
    pub(crate) bad: u64,
    /// True if the contradiction is known to depend on that last response.
    pub(crate) blames_last: bool,
    /// The lines that invoke the ops which contradict each other, whatever the other ops did. Empty if
    /// unknown.
    pub(crate) needed: Vec<u64>,
    pub(crate) since: Option<u64>,
}

impl<S> From<Found<S>> for Decision<S> {
    fn from(found: Found<S>) -> Decision<S> {
        match found {
            Found::Order(order) => Decision::Order(order),
            Found::NoOrder { stuck, bad, states } => {
                Decision::NoOrder(Refutation { stuck, bad, states, clue: None })
            }
        }
    }
}

impl<S> Decision<S> {
    fn from_ruling<O: Operation>(ruling: Ruling, spans: &[Span<'_, O>]) -> Option<Decision<S>> {
        match ruling {
            Ruling::Declined => None,
            Ruling::Order(order) => Some(Decision::Order(order)),
            Ruling::Contradiction(Clash { ops, bad, earliest }) => {
                let ops = ops.into_iter().map(|op| &spans[op as usize]);
                let needed = ops.filter(|span| span.end() <= bad).map(Span::from).collect();
                let clue = Clue { bad, blames_last: true, needed, since: None };
                let stuck = if earliest { bad } else { 0 };
                Some(Decision::NoOrder(Refutation { stuck, bad, states: Vec::new(), clue: Some(clue) }))
            }
        }
    }

    fn from_violation<O: Operation>(violation: Violation, spans: &[Span<'_, O>]) -> Decision<S> {
        let Violation { culprit, others, since } = violation;
        let ops = others.iter().chain([&culprit]).map(|&op| &spans[op as usize]);
        let culprit_ends = spans[culprit as usize].end();
        let bad = ops.clone().map(Span::end).fold(culprit_ends, u64::max);
        let needed = ops.map(Span::from).collect();
        let clue = Clue { bad, blames_last: bad == culprit_ends, needed, since };
        Decision::NoOrder(Refutation { stuck: 0, bad, states: Vec::new(), clue: Some(clue) })
    }
}

/// The result of the linear-time methods (the rules and the precheck), which run before any search.
enum Linear<S> {
    Decided(By, Decision<S>),
    NeedsSearch { passed_precheck: bool },
}

impl<'a, M: Model> KeyCheck<'a, M> {
    /// Tries to decide the key without a search, using the specialized algorithms (rules) and the precheck.
    pub(super) fn run_linear(&self) -> KeyOutcome {
        let spans = self.spans(u64::MAX);
        match self.decide_linearly(&spans, self.meter) {
            Linear::Decided(by, decision) => self.outcome(spans, by, decision),
            Linear::NeedsSearch { passed_precheck } => KeyOutcome::NeedsSearch { passed_precheck },
        }
    }

    /// Searches for a linearization.
    pub(super) fn run_search(&self) -> KeyOutcome {
        let spans = self.spans(u64::MAX);
        match self.search(&spans, self.meter) {
            Ok((by, decision)) => self.outcome(spans, by, decision),
            Err(Stop::Budget(why)) => KeyOutcome::Unknown(why),
            Err(Stop::Cancelled) => KeyOutcome::Cancelled,
        }
    }

    fn outcome(&self, spans: Vec<Span<'a, M::Op>>, by: By, decision: Decision<M::State>) -> KeyOutcome {
        match decision {
            Decision::Order(order) => {
                let order = self.verified(&spans, &order);
                KeyOutcome::Valid(KeyOrder { key: self.ops.key.cloned(), by, order })
            }
            Decision::NoOrder(refutation) => {
                drop(spans);
                self.meter.found_invalid(self.turn);
                let witness = if self.checker.setup.bare {
                    self.bare_witness(by, &refutation)
                } else {
                    self.witness(&by, refutation)
                };
                KeyOutcome::Invalid(Box::new(witness))
            }
        }
    }

    pub(super) fn spans(&self, cut: u64) -> Vec<Span<'a, M::Op>> {
        self.ops.spans(cut, self.checker.setup.mutant)
    }

    /// Decides whether the prefix that ends at line `cut` is linearizable. Searches only if the linear-time
    /// methods can't decide.
    pub(super) fn decide_prefix(&self, cut: u64, meter: &Meter) -> Result<Decision<M::State>, Stop> {
        let spans = self.spans(cut);
        match self.decide_linearly(&spans, meter) {
            Linear::Decided(_, decision) => Ok(decision),
            Linear::NeedsSearch { .. } => self.search(&spans, meter).map(|(_, decision)| decision),
        }
    }

    fn decide_linearly(&self, spans: &[Span<'a, M::Op>], meter: &Meter) -> Linear<M::State> {
        let Linearizable { model, setup, .. } = self.checker;
        for rule in self.checker.rules() {
            // Ignore a rule that exceeds the budget. If it ran out of memory, the search may still succeed
            // with less. If it ran out of time, the search will report the timeout.
            let ruling = (rule.decide)(model, spans, meter, setup.mutant).unwrap_or(Ruling::Declined);
            if let Some(decision) = Decision::from_ruling(ruling, spans) {
                return Linear::Decided(rule.by(), decision);
            }
        }
        let Some(precheck) = self.checker.precheck() else {
            return Linear::NeedsSearch { passed_precheck: false };
        };
        match (precheck.find)(model, &self.checker.initial(), spans, meter) {
            Ok(Some(violation)) => Linear::Decided(precheck.by(), Decision::from_violation(violation, spans)),
            found => Linear::NeedsSearch { passed_precheck: found.is_ok() },
        }
    }

    fn search(&self, spans: &[Span<'a, M::Op>], meter: &Meter) -> Result<(By, Decision<M::State>), Stop> {
        let Linearizable { model, setup, .. } = self.checker;
        let initial = [self.checker.initial()];
        if setup.engine == Choice::Auto
            && let Some(search) = &self.checker.own_search
        {
            let mut ruling = (search.decide)(model, &initial[0], spans, meter);
            // Discard the list of contradicting ops, because a specialized search lists only some of the ops
            // that its contradiction depends on.
            if let Ruling::Contradiction(clash) = &mut ruling {
                clash.ops.clear();
            }
            if let Some(decision) = Decision::from_ruling(ruling, spans) {
                return Ok((search.by.clone(), decision));
            }
        }
        let task = Task { model, spans, initial: &initial, setup: *setup, meter, turn: self.turn };
        Ok((setup.engine.by(), engine::search(&task)?.into()))
    }

    /// Verifies a linearization and converts it to invocation lines. Panics if it is invalid.
    fn verified(&self, spans: &[Span<'a, M::Op>], order: &[u32]) -> Vec<u64> {
        if self.checker.setup.mutant == Mutant::None {
            let verified = verify_order(&self.checker.model, self.checker.initial(), spans, order);
            assert!(
                verified.is_ok(),
                "the order found by the checker does not explain the history: {verified:?}"
            );
        }
        order.iter().map(|&number| spans[number as usize].from()).collect()
    }
}
