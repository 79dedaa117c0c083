//! Checks which isolation level transactions had, from what clients asked and were answered.
//!
//! The method is that of Elle (Kingsbury and Alvaro, 2020) on the definitions of Adya, Liskov and O'Neil (2000). Transactions
//! append to lists and read them. Reads show which writes came before which, so each transaction must come before some others:
//! because both wrote a key, because one read what the other wrote, or because it read what the other replaced. A cycle of such
//! edges is an *anomaly*. Its kind says which isolation level is refuted.
//!
//! Without a cycle there is an order of all transactions. They are repeated in that order, and if every read has the same
//! result, it proves that they were serializable.
//!
//! Here:
//! - `replay`: tries to find such an order at once, which is fast and needs little memory. Most histories are right, and end here.
//! - `lists` and `registers`: which transaction wrote what, in which order, and what contradicts itself.
//! - `unseen`: transactions that wrote the same key, without a read that shows in which order.
//! - `time`: which transactions ended before others began.
//! - `graph` and `cycles`: the edges, and the search for cycles.
//! - `durability`: commits that are missing at the end, whatever the level.
//! - `order`: the proof. `explain`: the sentence.
//!
//! Not here: linearizability (crate `checker`), and reading files (crate `history`).
#![forbid(unsafe_code)]

mod anomaly;
mod cycles;
mod durability;
mod explain;
mod graph;
mod inferred;
mod isolation;
mod lists;
mod order;
mod registers;
mod replay;
mod time;
mod unseen;
mod watch;

#[cfg(test)]
mod tests;

use checker::{Budget, By, Checker, KeyOrder, Linearization, Verdict};
use history::{Attempt, History, Line, Txn, TxnRead};

use graph::Why;

pub use anomaly::{Cycle, Kind};
pub use durability::lost_commit;
pub use isolation::{Isolation, UnknownIsolation};

/// A transaction of a client, and its outcome.
type Transaction = Attempt<Txn, TxnRead>;

/// Checks whether transactions had this isolation level.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Transactions(pub Isolation);

/// What a history shows.
#[derive(Clone, Debug)]
pub struct Findings {
    /// Whether the expected level holds.
    pub verdict: Verdict,
    /// All kinds of anomalies that were found, also those that the expected level allows.
    pub anomalies: Vec<Kind>,
    /// The strongest level that is not refuted.
    pub strongest: Option<Isolation>,
    /// How many values were written to a key more than once. What depends on them is not checked.
    pub ambiguous: usize,
}

impl Findings {
    fn remarks(&self) -> Vec<String> {
        let mut remarks = Vec::new();
        if !self.anomalies.is_empty() {
            let names: Vec<&str> = self.anomalies.iter().map(|kind| kind.name()).collect();
            remarks.push(format!("anomalies: {}", names.join(", ")));
            remarks.push(match self.strongest {
                Some(level) => format!("the strongest isolation level that is not refuted: {level}"),
                None => "not even read-committed holds".to_owned(),
            });
        }
        if self.ambiguous > 0 {
            let count = self.ambiguous;
            remarks.push(format!(
                "what depends on {count} values is not checked: each was written to its key more than once"
            ));
        }
        remarks
    }
}

impl Transactions {
    /// Checks a complete history.
    pub fn find(self, history: &History<Txn, TxnRead>) -> Findings {
        let transactions = &history.attempts[..];
        let registers = registers::of(transactions);
        if registers.is_empty()
            && let Some(order) = replay::order(transactions)
        {
            let verdict = Verdict::Valid { linearization: Some(proof(&order, transactions)) };
            let strongest = Some(Isolation::StrictSerializable);
            return Findings { verdict, anomalies: Vec::new(), strongest, ambiguous: 0 };
        }
        let mut inferred = lists::infer(transactions, &registers);
        registers::infer(&mut inferred, transactions, &registers);
        time::add(&mut inferred.edges, transactions, &inferred.committed);
        let (graph, mut anomalies) = (inferred.edges.graph(), inferred.anomalies);
        let (cycles, order) = cycles::find(&graph, transactions);
        anomalies.extend(cycles);
        let is_serializable =
            !anomalies.iter().any(|anomaly| anomaly.kind.refutes() <= Isolation::Serializable);
        let order = order.filter(|_| is_serializable).and_then(|mut order| {
            if !registers.is_empty() {
                let committed = &inferred.committed;
                let upto = |last| order::of_registers(&graph, transactions, committed, &registers, last);
                let is_strict = self.0 == Isolation::StrictSerializable;
                return upto(Why::Time).or_else(|| upto(Why::Replaced).filter(|_| !is_strict));
            }
            order.retain(|node| inferred.committed[*node as usize]);
            Some(order)
        });
        let order = order.filter(|order| order::explains(order, transactions));
        if anomalies.iter().all(|anomaly| anomaly.kind.refutes() > Isolation::SnapshotIsolation)
            && order.is_none()
        {
            anomalies.extend(unseen::concurrent(&graph, &inferred.unseen));
        }
        anomalies.sort_by_key(|anomaly| anomaly.kind);
        let refuted = anomalies.first().map(|worst| worst.kind.refutes());
        let verdict = match anomalies.first().filter(|worst| worst.kind.refutes() <= self.0) {
            Some(worst) => {
                Verdict::Invalid { witness: Box::new(explain::witness(worst, &inferred.keys, transactions)) }
            }
            None => Verdict::Valid { linearization: order.map(|order| proof(&order, transactions)) },
        };
        let mut kinds: Vec<Kind> = anomalies.iter().map(|anomaly| anomaly.kind).collect();
        kinds.dedup();
        let strongest = refuted.map_or(Some(Isolation::StrictSerializable), Isolation::weaker);
        Findings { verdict, anomalies: kinds, strongest, ambiguous: inferred.ambiguous.len() }
    }
}

fn proof(order: &[graph::Node], transactions: &[Transaction]) -> Linearization {
    let by = By {
        engine: "the dependencies of transactions".into(),
        since: "one order of all transactions explains every read".into(),
    };
    let order = order.iter().map(|node| transactions[*node as usize].invoked.index).collect();
    Linearization { keys: vec![KeyOrder { key: None, by, order }] }
}

impl Checker<Txn, TxnRead> for Transactions {
    fn name(&self) -> &'static str {
        "transactions"
    }

    /// The check takes time in proportion to the length of the history. Its searches have limits of their own.
    fn check(&self, history: &History<Txn, TxnRead>, _: &Budget) -> Verdict {
        self.find(history).verdict
    }

    fn check_with_remarks(&self, history: &History<Txn, TxnRead>, _: &Budget) -> (Verdict, Vec<String>) {
        let findings = self.find(history);
        let remarks = findings.remarks();
        (findings.verdict, remarks)
    }

    fn watch(
        &self,
        lines: &mut dyn Iterator<Item = Line<Txn, TxnRead>>,
        budget: &Budget,
        checked: &mut dyn FnMut(u64),
    ) -> Verdict {
        watch::watch(*self, lines, budget, checked)
    }
}
