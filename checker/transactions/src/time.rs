//! Session and real-time edges. A transaction precedes another if it was acknowledged before the other was
//! invoked.
//!
//! An indeterminate transaction gets only incoming edges, which are harmless if it did not commit.

use history::Process;
use rustc_hash::FxHashMap;

use crate::Transaction;
use crate::graph::{Edges, Node, Why};

/// Adds the order within each process, and the order in real time.
pub(crate) fn add(edges: &mut Edges, transactions: &[&Transaction]) {
    let possible = (0..).zip(transactions.iter().copied()).filter(|(_, transaction)| !transaction.failed());
    add_sessions(edges, possible.clone());
    add_real_time(edges, &possible);
}

/// The index of the transaction's `ok` line, if it has one.
fn end(transaction: &Transaction) -> Option<u64> {
    Some(transaction.ret().and(transaction.completed)?.index)
}

fn add_sessions<'a>(edges: &mut Edges, transactions: impl Iterator<Item = (Node, &'a Transaction)>) {
    let mut latest: FxHashMap<Process, Node> = FxHashMap::default();
    for (node, transaction) in transactions {
        if let Some(before) = latest.get(&transaction.process) {
            edges.add(*before, node, Why::Session, 0);
        }
        if end(transaction).is_some() {
            latest.insert(transaction.process, node);
        }
    }
}

/// Adds real-time edges through a chain of auxiliary nodes, to avoid a quadratic number of edges. Each
/// auxiliary node follows all transactions that were acknowledged before a given invocation.
fn add_real_time<'a>(
    edges: &mut Edges,
    transactions: &(impl Iterator<Item = (Node, &'a Transaction)> + Clone),
) {
    let mut ends: Vec<(u64, Node)> =
        transactions.clone().filter_map(|(node, one)| Some((end(one)?, node))).collect();
    ends.sort_unstable();
    let mut ends = ends.into_iter().peekable();
    let mut last = None;
    for (node, transaction) in transactions.clone() {
        let mut ended =
            std::iter::from_fn(|| ends.next_if(|(at, _)| *at < transaction.invoked.index)).peekable();
        if ended.peek().is_some() {
            let next = edges.auxiliary();
            if let Some(before) = last.replace(next) {
                edges.add(before, next, Why::Same, 0);
            }
            for (_, before) in ended {
                edges.add(before, next, Why::Time, 0);
            }
        }
        if let Some(last) = last {
            edges.add(last, node, Why::Same, 0);
        }
    }
}
