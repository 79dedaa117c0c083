//! Checks one database's transactions against an isolation level. This module chooses the levels for which to
//! search for a commit order, and divides the budget among them.
//!
//! Stronger levels are searched first, for two reasons: the report names the strongest level that is not
//! refuted, and a stronger level has more dependencies, which narrow its search. Only the requested level may
//! use the whole budget.

use checker_core::{IsolationAnomaly, Why as Limit, Witness};
use history::{Key, Seen};
use rustc_hash::FxHashSet;

use crate::anomaly::{Anomaly, Kind};
use crate::graph::{Graph, Node};
use crate::inferred::{Accesses, Inferred};
use crate::isolation::Isolation;
use crate::level::{Level, Visibility};
use crate::meter::Meter;
use crate::search::{Problem, SearchOutcome, search};
use crate::{Transaction, cycles, explain, replay, uncommitted};

/// The levels that a report can name as the strongest unrefuted level, strongest first.
const CHAIN: [Isolation; 4] = [
    Isolation::StrictSerializable,
    Isolation::Serializable,
    Isolation::SnapshotIsolation,
    Isolation::ReadCommitted,
];

/// The step budget per micro-op for searching a level other than the requested one.
/// `MIN_STEPS_FOR_OTHER_LEVELS` is added so that short histories get enough steps.
const STEPS_FOR_OTHER_LEVELS: u64 = 500;
const MIN_STEPS_FOR_OTHER_LEVELS: u64 = 1_000_000;

/// The estimated memory of the dependency graph per micro-op.
const BYTES_PER_STEP: usize = 64;

/// The verdict for one database, with its evidence.
pub(crate) enum Decision {
    /// A level that is at least as strong as the requested level, and a commit order that satisfies it.
    Valid(Level, Vec<Node>),
    /// An example of each kind of anomaly that the level forbids.
    Invalid(Vec<Violation>),
}

/// The evidence of one anomaly.
pub(crate) struct Violation {
    pub(crate) kind: Kind,
    pub(crate) witness: Witness,
    pub(crate) anomaly: IsolationAnomaly,
}

/// The searches for an order of the transactions of one database.
pub(crate) struct Searches<'a> {
    transactions: &'a [&'a Transaction],
    initial: &'a Seen,
    /// The size of the input: the number of micro-ops plus the number of transactions.
    steps: usize,
    keys: Vec<&'a Key>,
    graph: Graph,
    accesses: Accesses<'a>,
    /// The anomalies found so far.
    pub(crate) anomalies: Vec<Anomaly>,
    /// The number of values read that have more than one possible writer.
    pub(crate) ambiguous: usize,
}

impl<'a> Searches<'a> {
    /// Infers the dependencies and finds their cycles. That needs no search, so it is done even if no time is
    /// left.
    pub(crate) fn new(
        transactions: &'a [&'a Transaction],
        registers: &FxHashSet<&Key>,
        initial: &'a Seen,
        meter: &mut Meter,
    ) -> Result<Searches<'a>, Limit> {
        let steps = transactions.iter().map(|transaction| 1 + transaction.op.0.len()).sum();
        meter.reserve(steps * BYTES_PER_STEP)?;
        let Inferred { keys, edges, mut anomalies, ambiguous, accesses } =
            Inferred::infer(transactions, registers, initial);
        let graph = edges.graph();
        anomalies.extend(cycles::find(&graph, transactions));
        let ambiguous = ambiguous.len();
        Ok(Searches { transactions, initial, steps, keys, graph, accesses, anomalies, ambiguous })
    }

    /// Decides whether the transactions satisfy the `requested` level.
    pub(crate) fn decide(&mut self, requested: Level, meter: &mut Meter) -> Result<Decision, Limit> {
        let steps = MIN_STEPS_FOR_OTHER_LEVELS + STEPS_FOR_OTHER_LEVELS * self.steps as u64;

        // Try the levels from strongest to weakest, until one holds.
        let mut limit = None;
        for level in CHAIN.map(Level::from) {
            if self.refutation(level).is_some() {
                continue;
            }
            let is_requested = level.implies(requested) && requested.implies(level);
            let outcome = if is_requested {
                self.search(level, meter)
            } else {
                meter.share(steps, |meter| self.search(level, meter))
            };
            match outcome {
                Ok(Some(order)) if level.implies(requested) => return Ok(Decision::Valid(level, order)),
                Ok(Some(_)) => break,
                Err(why) if is_requested => limit = Some(why),
                Ok(None) | Err(_) => {}
            }
        }

        if requested.visibility == Visibility::Uncommitted {
            return self.decide_uncommitted(requested, meter);
        }
        if self.refutation(requested).is_none() {
            if let Some(why) = limit {
                return Err(why);
            }
            if let Some(order) = self.search(requested, meter)? {
                return Ok(Decision::Valid(requested, order));
            }
        }
        assert!(self.refutation(requested).is_some(), "a search that fails finds an anomaly of its level");
        let forbidden = self.anomalies.iter().filter(|anomaly| requested.forbids(anomaly.kind));
        Ok(Decision::Invalid(forbidden.map(|anomaly| self.violation(anomaly, requested)).collect()))
    }

    /// The worst anomaly so far that this level forbids.
    fn refutation(&self, level: Level) -> Option<&Anomaly> {
        self.anomalies.iter().filter(|anomaly| level.forbids(anomaly.kind)).min_by_key(|anomaly| anomaly.kind)
    }

    /// Searches for a commit order that satisfies `level`, and verifies it. If there is none, records the
    /// anomaly and returns `None`.
    fn search(&mut self, level: Level, meter: &mut Meter) -> Result<Option<Vec<Node>>, Limit> {
        meter.tick(1)?;
        let problem = Problem::new(self.transactions, &self.graph, &self.accesses, self.keys.len(), level);
        match meter.scope(|meter| search(&problem, meter))? {
            SearchOutcome::Order(order) => {
                let is_witness = replay::explains(&order, self.transactions, level, self.initial);
                assert!(is_witness, "the order that was found for {level} does not explain the history");
                Ok(Some(order))
            }
            SearchOutcome::Refuted(anomaly) => {
                self.anomalies.push(anomaly);
                Ok(None)
            }
        }
    }

    fn decide_uncommitted(&mut self, level: Level, meter: &mut Meter) -> Result<Decision, Limit> {
        meter.tick(1)?;
        meter.reserve(self.steps * BYTES_PER_STEP)?;
        let initial = self.initial;
        match uncommitted::search(self.transactions, &self.keys, initial) {
            SearchOutcome::Order(order) => {
                let is_witness = uncommitted::explains(&order, self.transactions, initial);
                assert!(
                    is_witness,
                    "the order that was found for read-uncommitted does not explain the history"
                );
                Ok(Decision::Valid(level, order))
            }
            SearchOutcome::Refuted(anomaly) => {
                let decision = Decision::Invalid(vec![self.violation(&anomaly, level)]);
                self.anomalies.push(anomaly);
                Ok(decision)
            }
        }
    }

    fn violation(&self, anomaly: &Anomaly, level: Level) -> Violation {
        let (witness, data) = explain::evidence(anomaly, level, &self.keys, self.transactions);
        Violation { kind: anomaly.kind, witness, anomaly: data }
    }
}

/// Sorts violations with the worst first, and keeps one of each kind. One incident often forms several kinds
/// of cycle, so this also drops a violation that shares a transaction with a worse one.
pub(crate) fn distinct(mut violations: Vec<Violation>) -> Vec<Violation> {
    violations.sort_by_key(|violation| violation.kind);
    let mut kinds = FxHashSet::default();
    let mut involved = FxHashSet::default();
    violations.retain(|Violation { kind, witness, .. }| {
        let is_new = witness.ops.iter().all(|op| !involved.contains(&op.invoked)) && kinds.insert(*kind);
        involved.extend(witness.ops.iter().map(|op| op.invoked));
        is_new
    });
    violations
}
