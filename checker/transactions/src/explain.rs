//! Describes an anomaly in one sentence, and lists its transactions.

use checker::{By, Standing, Witness, WitnessOp};
use history::{Key, MicroOp, Operation as _};

use crate::Transaction;
use crate::anomaly::{Anomaly, Evidence, Kind, Step};
use crate::graph::{Node, Why};

/// The evidence for people.
pub(crate) fn witness(anomaly: &Anomaly, keys: &[&Key], transactions: &[Transaction]) -> Witness {
    let mut names = Names { known: Vec::new(), transactions };
    let sentence = match &anomaly.evidence {
        Evidence::Cycle(steps) => cycle(steps, keys, &mut names),
        Evidence::Writers { key, writers: [one, other], cycle: steps } => {
            let (one, other, key) = (names.of(*one), names.of(*other), keys[*key as usize]);
            let why = cycle(steps, keys, &mut names);
            format!("{one} and {other} both wrote {key}, but none had ended when the other began: {why}")
        }
        Evidence::Reads { key, element, transactions } => {
            reads(anomaly.kind, keys[*key as usize], *element, transactions, &mut names)
        }
    };
    witness_of(format!("{}: {sentence}", anomaly.kind.name()), &names)
}

/// The evidence for the first of so many lost commits.
pub(crate) fn lost_commit(
    writer_and_reader: [Node; 2],
    key: &Key,
    element: i64,
    all: usize,
    transactions: &[Transaction],
) -> Witness {
    let mut names = Names { known: Vec::new(), transactions };
    let [writer, reader] = writer_and_reader.map(|node| names.of(node));
    let more = if all > 1 { format!("; {all} acknowledged commits are lost") } else { String::new() };
    witness_of(
        format!(
            "lost commit: {writer} appended {element} to {key}, and the final read by {reader} does not have it{more}"
        ),
        &names,
    )
}

fn witness_of(sentence: String, names: &Names<'_>) -> Witness {
    let transactions = names.transactions;
    let mut ops: Vec<WitnessOp> =
        names.known.iter().map(|node| witness_op(&transactions[*node as usize])).collect();
    ops.sort_by_key(|op| op.invoked);
    let prefix_ends = ops.iter().filter_map(|op| op.completed).max().unwrap_or_default();
    let before = transactions.iter().filter(|attempt| attempt.invoked.index < prefix_ends).count();
    Witness {
        sentence,
        key: None,
        by: By {
            engine: "the dependencies of transactions".into(),
            since: "reads show which writes came before them".into(),
        },
        prefix_ends,
        shortest: false,
        others: before.saturating_sub(ops.len()),
        ops,
        minimal: true,
        since: None,
        states: Vec::new(),
    }
}

fn witness_op(attempt: &Transaction) -> WitnessOp {
    let asked = attempt.op.ask();
    WitnessOp {
        process: attempt.process,
        node: attempt.node,
        f: asked.f,
        value: attempt.ret().map_or(asked.value, |ret| attempt.op.answer(ret).value),
        result: None,
        invoked: attempt.invoked.index,
        completed: attempt.completed.map(|at| at.index),
        standing: match attempt.ret() {
            Some(_) => Standing::Acknowledged,
            None if attempt.failed() => Standing::Failed,
            None => Standing::Open,
        },
        needed: true,
        named: true,
    }
}

/// Names transactions T1, T2, … in the order in which a sentence mentions them.
struct Names<'a> {
    known: Vec<Node>,
    transactions: &'a [Transaction],
}

impl Names<'_> {
    fn of(&mut self, node: Node) -> String {
        if let Some(place) = self.known.iter().position(|known| *known == node) {
            return format!("T{}", place + 1);
        }
        self.known.push(node);
        let attempt = &self.transactions[node as usize];
        let line = attempt.completed.unwrap_or(attempt.invoked).index;
        format!("T{} (index {line})", self.known.len())
    }
}

/// Begins with the transaction that began first, unless the sentence has named some before.
fn cycle(steps: &[Step], keys: &[&Key], names: &mut Names<'_>) -> String {
    let began = |place: &usize| names.transactions[steps[*place].transaction as usize].invoked.index;
    let first = (0..steps.len()).min_by_key(began).filter(|_| names.known.is_empty()).unwrap_or(0);
    let mut parts = Vec::with_capacity(steps.len());
    for place in first..first + steps.len() {
        let step = &steps[place % steps.len()];
        let (one, next) = (step.transaction, steps[(place + 1) % steps.len()].transaction);
        let key = keys.get(step.key as usize).map_or("", |key| key.as_str());
        parts.push(match step.why {
            Why::Write => format!("{} wrote {key} before {} did", names.of(one), names.of(next)),
            Why::Read => format!("{} wrote to {key} what {} read", names.of(one), names.of(next)),
            Why::Replaced => format!("{} read {key} before {} wrote it", names.of(one), names.of(next)),
            Why::Time | Why::Same => format!("{} ended before {} began", names.of(one), names.of(next)),
        });
    }
    let last = parts.pop().unwrap_or_default();
    if parts.is_empty() { last } else { format!("{}, and {last}", parts.join(", ")) }
}

fn reads(kind: Kind, key: &Key, element: i64, transactions: &[Node], names: &mut Names<'_>) -> String {
    let one = names.of(transactions[0]);
    let writes = |op: &MicroOp| matches!(op, MicroOp::Append(to, own) if to == key && *own == element);
    let is_writer = transactions.get(1).is_some_and(|other| {
        let attempt = &names.transactions[*other as usize];
        attempt.op.0.iter().any(writes)
    });
    let mut other = || transactions.get(1).map_or_else(String::new, |other| names.of(*other));
    match kind {
        Kind::AbortedRead => {
            format!("{one} read {element} in {key}, which {} wrote, and that failed", other())
        }
        Kind::Duplicate => format!("{one} read {element} twice in {key}"),
        Kind::IncompatibleOrder if is_writer => {
            format!("{one} read {element} in {key} before what {} wrote there earlier", other())
        }
        Kind::IncompatibleOrder => {
            format!("{one} and {} read {key} in different orders, from {element} on", other())
        }
        Kind::IntermediateRead => {
            format!("{one} read {element} in {key}, but not what {} wrote there afterwards", other())
        }
        Kind::FutureRead => format!("{one} read {element} in {key} before it wrote that itself"),
        Kind::LostOwnWrite => format!("{one} wrote {key}, and its next read does not end with that"),
        Kind::Internal => format!("{one} read {key} twice, and others changed it in between"),
        Kind::LostUpdate => {
            format!("{one} and {} read the same version of {key}, and both wrote the next one", other())
        }
        _ => format!("{one} read {element} in {key}, which no transaction wrote"),
    }
}
