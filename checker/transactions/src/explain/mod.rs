//! Explains a transaction anomaly, both as an English sentence and as structured data. The data is used to
//! diagnose the cause and to build the HTML report.
//!
//! Most anomalies are dependency cycles. The sentence walks around the cycle and gives the reason for each
//! edge, such as "T1 read x before T2 wrote it". Transactions are numbered in the order in which they were
//! invoked. The data is collected while the sentence is written, so both describe the same dependencies.
//!
//! To keep the sentence short, a chain such as "T1 ended before T2 began, and T2 ended before T3 began"
//! becomes "T1 ended before T3 began". Very long paths are abbreviated. Detecting anomalies is out of scope
//! for this module.

mod cases;

use std::mem;

use checker_core::{By, Dependency, DependencyKind, IsolationAnomaly, Standing, Witness, WitnessOp};
use history::{Key, Operation as _, show_value};

use crate::Transaction;
use crate::anomaly::{Anomaly, Evidence, Kind, Step};
use crate::graph::{Node, Why};
use crate::level::{Level, Timing};

/// The maximum number of steps that a sentence lists for one path.
const MAX_STEPS: usize = 12;

/// Builds the evidence that an anomaly violates an isolation level.
pub(crate) fn evidence(
    anomaly: &Anomaly,
    level: Level,
    keys: &[&Key],
    transactions: &[&Transaction],
) -> (Witness, IsolationAnomaly) {
    let (sentence, names) = Names::write(keys, transactions, &|names| sentence(anomaly, names));
    let witness = witness_of(format!("{}: {sentence}", anomaly.kind.name()), &names);

    let data = IsolationAnomaly {
        label: anomaly.kind.name().to_owned(),
        level: Some(level.to_string()),
        is_cycle: anomaly.kind.is_cycle(),
        cycles: names.cycles,
        premise: names.premise,
        can_follow_from_missed_write: anomaly.kind.can_follow_from_missed_write(),
        forbids_stale_reads: level.timing == Timing::RealTime,
    };
    (witness, data)
}

fn sentence(anomaly: &Anomaly, names: &mut Names<'_>) -> String {
    match &anomaly.evidence {
        Evidence::Cycle(steps) => {
            let sentence = cycle(steps, names);
            names.close_cycle();
            sentence
        }
        Evidence::Cases(arguments) => cases::sentence(arguments, names),
        Evidence::Partial { key, element, reader, writer } => {
            let [reader, writer] = [reader, writer].map(|node| names.of(*node));
            let element = show_value(*element);
            let key = names.key(*key);
            format!(
                "{reader} read {element} in {key}, but not before it what {writer} had appended there earlier"
            )
        }
        Evidence::Reads { key, element, transactions } => {
            reads(anomaly.kind, *key, *element, transactions, names)
        }
    }
}

/// Builds the evidence for the first lost commit. `all` is the total number of lost commits.
pub(crate) fn lost_commit(
    writer_and_reader: [Node; 2],
    key: &Key,
    element: i64,
    all: usize,
    transactions: &[&Transaction],
) -> Witness {
    let element = show_value(element);
    let more = if all > 1 { format!("; {all} acknowledged commits are lost") } else { String::new() };
    let (sentence, names) = Names::write(&[], transactions, &|names| {
        let [writer, reader] = writer_and_reader.map(|node| names.of(node));
        format!(
            "lost commit: {writer} appended {element} to {key}, and the final read by {reader} does not have it{more}"
        )
    });
    witness_of(sentence, &names)
}

/// Builds a witness from a sentence and the transactions that it mentions.
fn witness_of(sentence: String, names: &Names<'_>) -> Witness {
    let transactions = names.transactions;
    let mut ops: Vec<WitnessOp> =
        names.known.iter().map(|node| witness_op(transactions[*node as usize])).collect();
    ops.sort_by_key(|op| op.invoked);
    // The relevant prefix of the history ends when the last of these transactions completes.
    let prefix_ends = ops.iter().filter_map(|op| op.completed).max().unwrap_or_default();
    let before = transactions.iter().filter(|attempt| attempt.invoked.index < prefix_ends).count();
    Witness {
        sentence,
        key: None,
        by: By { engine: By::TRANSACTIONS.into(), since: "reads show which writes came before them".into() },
        prefix_ends,
        shortest: false,
        others: before.saturating_sub(ops.len()),
        ops,
        minimal: names.is_complete,
        since: None,
        states: Vec::new(),
    }
}

fn witness_op(attempt: &Transaction) -> WitnessOp {
    let invocation = attempt.op.invocation();
    WitnessOp {
        process: attempt.process,
        node: attempt.node,
        f: invocation.f,
        value: attempt.ret().map_or(invocation.value, |ret| attempt.op.completion(ret).value),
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

/// Assigns names (T1, T2, ...) to the transactions in an explanation, and collects the dependencies that the
/// explanation mentions.
struct Names<'a> {
    /// The transactions that the sentence has mentioned so far.
    known: Vec<Node>,
    /// All transactions that the sentence mentions, in invocation order. The first is T1.
    numbered: Vec<Node>,
    /// True if the sentence includes every step of the proof.
    is_complete: bool,
    /// The dependencies of the cycle that is being described.
    path: Vec<Dependency>,
    cycles: Vec<Vec<Dependency>>,
    /// The starting assumption, if the anomaly is proved by case analysis.
    premise: Option<String>,
    keys: &'a [&'a Key],
    transactions: &'a [&'a Transaction],
}

impl<'a> Names<'a> {
    /// Builds a sentence in which transactions are called T1, T2 and so on, as in [`Witness::name_of`]. Only
    /// the transactions that the sentence mentions get a number. This takes two passes: the first finds out
    /// which transactions are mentioned, and the second builds the sentence with their final names.
    fn write(
        keys: &'a [&'a Key],
        transactions: &'a [&'a Transaction],
        sentence: &dyn Fn(&mut Names<'_>) -> String,
    ) -> (String, Names<'a>) {
        let mut draft = Names::new(keys, transactions, Vec::new());
        sentence(&mut draft);
        let mut mentioned = draft.known;
        mentioned.sort_by_key(|node| transactions[*node as usize].invoked.index);

        let mut names = Names::new(keys, transactions, mentioned);
        (sentence(&mut names), names)
    }

    fn new(keys: &'a [&'a Key], transactions: &'a [&'a Transaction], numbered: Vec<Node>) -> Names<'a> {
        Names {
            known: Vec::new(),
            numbered,
            is_complete: true,
            path: Vec::new(),
            cycles: Vec::new(),
            premise: None,
            keys,
            transactions,
        }
    }

    /// Returns a transaction's name, such as `T1`. The first mention also includes its index in the history.
    fn of(&mut self, node: Node) -> String {
        let number = 1 + self.numbered.iter().position(|numbered| *numbered == node).unwrap_or_default();
        if self.known.contains(&node) {
            return format!("T{number}");
        }
        self.known.push(node);
        let attempt = self.transactions[node as usize];
        let line = attempt.completed.unwrap_or(attempt.invoked).index;
        format!("T{number} (index {line})")
    }

    fn add_dependency(&mut self, from: Node, to: Node, kind: DependencyKind) {
        let [from, to] = [from, to].map(|node| self.transactions[node as usize].invoked.index);
        self.path.push(Dependency { from, to, kind });
    }

    /// Saves the dependencies collected since the previous cycle as a new cycle.
    fn close_cycle(&mut self) {
        self.cycles.push(mem::take(&mut self.path));
    }

    fn key(&self, key: u32) -> &'a str {
        self.keys[key as usize].as_str()
    }

    /// Describes why `step.transaction` must precede `next`, and records that dependency.
    fn step(&mut self, step: Step, next: Node) -> String {
        let key = || self.keys[step.key as usize].clone();
        let kind = match step.why {
            Why::Write => DependencyKind::WriteWrite(key()),
            Why::Read => DependencyKind::WriteRead(key()),
            Why::Replaced => DependencyKind::ReadWrite(key()),
            Why::Session => DependencyKind::Session,
            Why::Time | Why::Same => DependencyKind::RealTime,
        };
        self.add_dependency(step.transaction, next, kind);

        let [one, next] = [step.transaction, next].map(|node| self.of(node));
        match step.why {
            Why::Write => format!("{one} wrote {} before {next} did", self.key(step.key)),
            Why::Read => format!("{one} wrote to {} what {next} read", self.key(step.key)),
            Why::Replaced => format!("{one} read {} before {next} wrote it", self.key(step.key)),
            Why::Session => format!("the same process ran {one} before {next}"),
            Why::Time | Why::Same => format!("{one} ended before {next} began"),
        }
    }

    /// Describes a path of dependencies that leads to the transaction `end`.
    fn path(&mut self, steps: &[Step], end: Node) -> String {
        // Write order, session order and real-time order are transitive, so merge consecutive steps of the
        // same kind.
        let mut steps = steps.to_vec();
        steps.dedup_by(|next, step| continues(*step, *next));
        let targets = steps.iter().skip(1).map(|step| step.transaction).chain([end]);
        let steps: Vec<(Step, Node)> = steps.iter().copied().zip(targets).collect();

        // Abbreviate a long path, so that the sentence stays readable.
        let named = if steps.len() > MAX_STEPS { MAX_STEPS - 1 } else { steps.len() };
        let mut parts: Vec<String> =
            steps[..named].iter().map(|(step, next)| self.step(*step, *next)).collect();
        if let Some((step, _)) = steps.get(named) {
            self.is_complete = false;
            self.add_dependency(step.transaction, end, DependencyKind::Omitted(steps.len() - named));
            let [from, to] = [step.transaction, end].map(|node| self.of(node));
            parts.push(format!("{} more such steps lead from {from} to {to}", steps.len() - named));
        }
        listed(parts)
    }
}

/// True if two consecutive steps can be merged into one.
fn continues(step: Step, next: Step) -> bool {
    step.why == next.why && step.key == next.key && matches!(step.why, Why::Write | Why::Session | Why::Time)
}

/// Joins the parts into an English list, such as `a, b, and c`.
fn listed(mut parts: Vec<String>) -> String {
    let last = parts.pop().unwrap_or_default();
    if parts.is_empty() { last } else { format!("{}, and {last}", parts.join(", ")) }
}

/// Describes a cycle, starting with the transaction that was invoked first.
fn cycle(steps: &[Step], names: &mut Names<'_>) -> String {
    let began = |place: &usize| names.transactions[steps[*place].transaction as usize].invoked.index;
    let first = (0..steps.len()).min_by_key(began).unwrap_or(0);
    let mut steps = steps.to_vec();
    steps.rotate_left(first);
    let beginning = steps[0].transaction;
    // `path` merges consecutive steps of the same kind. If all steps are of one kind, that would collapse the
    // cycle into "T1 precedes T1". Keep the last step separate to avoid that.
    if steps.windows(2).all(|pair| continues(pair[0], pair[1])) {
        let last = steps.pop().expect("a cycle has steps");
        return listed(vec![names.path(&steps, last.transaction), names.step(last, beginning)]);
    }
    names.path(&steps, beginning)
}

/// Describes an anomaly that follows directly from the values that transactions read.
fn reads(kind: Kind, key: u32, element: Option<i64>, transactions: &[Node], names: &mut Names<'_>) -> String {
    // A lost update is a cycle, too: each transaction read the version that the other one replaced.
    if let (Kind::LostUpdate, &[one, other, ..]) = (kind, transactions) {
        let replaced = DependencyKind::ReadWrite(names.keys[key as usize].clone());
        names.add_dependency(one, other, replaced.clone());
        names.add_dependency(other, one, replaced);
        names.close_cycle();
    }

    let key = names.key(key);
    let one = names.of(transactions[0]);
    let other = transactions.get(1).map_or_else(String::new, |other| names.of(*other));
    match (kind, element.map(show_value)) {
        (Kind::LostOwnWrite, _) => format!("{one} wrote {key}, and its next read does not end with that"),
        (Kind::Internal, _) => format!("{one} read {key} twice, and others changed it in between"),
        (Kind::LostUpdate, _) => {
            format!("{one} and {other} read the same version of {key}, and both wrote the next one")
        }
        (_, None) => format!("{one} read {key} without what it held at first"),
        (Kind::AbortedRead, Some(element)) => {
            format!("{one} read {element} in {key}, which {other} wrote, but {other} was aborted")
        }
        (Kind::Duplicate, Some(element)) => {
            format!("{one} read {element} in {key} more often than it was appended")
        }
        (Kind::IncompatibleOrder, Some(element)) => {
            format!("{one} and {other} read {key} in different orders, from {element} on")
        }
        (Kind::IntermediateRead, Some(element)) => {
            format!("{one} read {element} in {key}, but not what {other} wrote there afterwards")
        }
        (Kind::FutureRead, Some(element)) => {
            format!("{one} read {element} in {key} before it wrote that itself")
        }
        (_, Some(element)) => format!("{one} read {element} in {key}, which no transaction wrote"),
    }
}
