//! The check of one key: rules in turn, then the search.
//!
//! Neither is trusted. An order is verified by the same walk as
//! [`verify_linearization`](crate::verify_linearization), and "no order" becomes evidence that can be checked
//! by itself ([`super::witness`]).

use history::{Attempt, Key};

use super::Linearizable;
use crate::engine::meter::{Meter, Stop};
use crate::engine::rules::{Clash, Ruling};
use crate::engine::setup::Choice;
use crate::engine::{self, Found, Task};
use crate::evidence::certificate::verify_order;
use crate::interface::{Model, RetOf};
use crate::span::{Span, spans};
use crate::testing::Mutant;
use crate::verdict::{By, KeyOrder, Why, Witness};

/// The result of checking one key.
pub(super) enum KeyOutcome {
    Valid(KeyOrder),
    Invalid(Box<Witness>),
    Unknown(Why),
    /// A key with an earlier turn was found invalid.
    Cancelled,
}

/// The check of one key.
pub(super) struct KeyCheck<'a, M: Model + 'static> {
    pub checker: &'a Linearizable<M>,
    pub key: Option<&'a Key>,
    pub attempts: &'a [&'a Attempt<M::Op, RetOf<M>>],
    pub turn: usize,
    pub meter: &'a Meter,
}

/// What a rule or a search found out about a prefix.
pub(super) enum Decision<S> {
    Order(Vec<u32>),
    /// No order explains it.
    NoOrder {
        /// The line of the answer where the search got stuck. Any prefix that ends before it has an order.
        stuck: u64,
        /// A line up to which there is no order.
        bad: u64,
        /// The states in which the search met `stuck`.
        states: Vec<S>,
    },
}

impl<S> Decision<S> {
    fn of(ruling: Ruling) -> Option<Decision<S>> {
        match ruling {
            Ruling::Declined => None,
            Ruling::Order(order) => Some(Decision::Order(order)),
            Ruling::Contradiction(Clash { bad, earliest, .. }) => {
                let stuck = if earliest { bad } else { 0 };
                Some(Decision::NoOrder { stuck, bad, states: Vec::new() })
            }
        }
    }
}

impl<'a, M: Model> KeyCheck<'a, M> {
    pub(super) fn run(&self) -> KeyOutcome {
        let spans = self.spans(u64::MAX);
        match self.decide(&spans, self.meter) {
            Err(Stop::Budget(why)) => KeyOutcome::Unknown(why),
            Ok((by, Decision::Order(order))) => {
                let order = self.verified(&spans, &order);
                KeyOutcome::Valid(KeyOrder { key: self.key.cloned(), by, order })
            }
            Ok((by, Decision::NoOrder { stuck, bad, states })) => {
                drop(spans);
                self.meter.found_invalid(self.turn);
                let bare = self.checker.setup.bare;
                let witness = if bare {
                    self.bare_witness(by, stuck, bad)
                } else {
                    self.witness(by, stuck, bad, states)
                };
                KeyOutcome::Invalid(Box::new(witness))
            }
            Err(Stop::Cancelled) => KeyOutcome::Cancelled,
        }
    }

    pub(super) fn spans(&self, cut: u64) -> Vec<Span<'a, M::Op>> {
        spans(self.attempts, cut, self.checker.setup.mutant)
    }

    /// Tries the rules in turn, then searches.
    pub(super) fn decide(
        &self,
        spans: &[Span<'a, M::Op>],
        meter: &Meter,
    ) -> Result<(By, Decision<M::State>), Stop> {
        let Linearizable { model, setup, .. } = self.checker;
        let initial = [self.checker.initial()];
        if setup.engine == Choice::Auto {
            for rule in self.checker.rules() {
                let ruling = match (rule.decide)(model, spans, meter, setup.mutant) {
                    // A rule needs memory for every op; the search may need less.
                    Err(Stop::Budget(Why::OutOfMemory)) => Ruling::Declined,
                    ruling => ruling?,
                };
                if let Some(decision) = Decision::of(ruling) {
                    return Ok((rule.by(), decision));
                }
            }
            if let Some(search) = &self.checker.own_search
                && let Some(decision) = Decision::of((search.decide)(model, &initial[0], spans, meter))
            {
                return Ok((search.by.clone(), decision));
            }
        }
        let task = Task { model, spans, initial: &initial, setup: *setup, meter, turn: self.turn };
        let decision = match engine::search(&task)? {
            Found::Order(order) => Decision::Order(order),
            Found::NoOrder { stuck, bad, states } => Decision::NoOrder { stuck, bad, states },
        };
        Ok((setup.engine.by(), decision))
    }

    /// The verified order, as the lines of the invocations.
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
