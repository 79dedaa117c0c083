//! Computes the figure that shows a cycle of transactions as a graph.
//!
//! The [`Witness`] has the transactions with their steps, and the
//! [`IsolationAnomaly`](crate::IsolationAnomaly) has the dependencies between them. An anomaly without a
//! cycle has no figure.

use checker_core::{Assessment, Dependency, DependencyKind, Names, Standing, Witness, WitnessOp};
use serde::Serialize;
use serde_json::Value;

use crate::draw::text::shortened;
use crate::draw::words::client_at;

/// The maximum number of cycles to draw. There are several if the checker had to consider alternative orders
/// and found a cycle in each (a proof by cases).
const MAX_CASES: usize = 4;

/// How many steps of a transaction are shown, and how many characters of a key or value.
const MAX_STEPS: usize = 6;
const MAX_TEXT: usize = 24;

/// The data of the cycle figure: a single dependency cycle, or one cycle per case for a proof by cases.
#[derive(Serialize)]
pub(super) struct Figure {
    /// The name of the anomaly, such as `G2-item`.
    kind: String,
    /// For a proof by cases, the sentence which says that one of the cases must hold.
    premise: Option<String>,
    /// The cycles to draw. In a cycle, each transaction must precede the next, and the last must precede the
    /// first.
    cycles: Vec<Vec<Node>>,
    /// The number of cycles that were left out because of `MAX_CASES`.
    omitted: usize,
}

/// A transaction, and the arrow to the next one.
#[derive(Serialize)]
struct Node {
    name: String,
    client: String,
    steps: Vec<Step>,
    why: Why,
    /// The label of the arrow.
    because: String,
    /// True if the dependency is not observed, but assumed by one case of a proof by cases.
    is_assumed: bool,
}

/// The kind of dependency, under the name that `cycle.js` expects.
#[derive(Clone, Copy, PartialEq, Eq, Serialize)]
#[serde(rename_all = "lowercase")]
enum Why {
    Write,
    Read,
    Replaced,
    Session,
    Time,
    Omitted,
}

#[derive(Serialize)]
struct Step {
    text: String,
    /// The index of the arrow that starts or ends at this step.
    arrow: Option<usize>,
}

impl Figure {
    /// Builds the figure. Returns `None` unless the checker has found a cycle of transactions.
    pub(super) fn from_assessment(assessment: &Assessment) -> Option<Figure> {
        let witness = assessment.witness()?;
        let anomaly = assessment.isolation_anomaly.as_ref()?;
        let is_by_cases = anomaly.premise.is_some();
        let mut cycles: Vec<Vec<Node>> = anomaly
            .cycles
            .iter()
            .filter_map(|edges| nodes(witness, edges, is_by_cases, &assessment.names))
            .collect();
        if cycles.is_empty() {
            return None;
        }
        let omitted = cycles.len().saturating_sub(MAX_CASES);
        cycles.truncate(MAX_CASES);
        Some(Figure { kind: anomaly.label.clone(), premise: anomaly.premise.clone(), cycles, omitted })
    }
}

/// Returns the transactions of a cycle, or `None` if the edges don't form a cycle.
fn nodes(witness: &Witness, edges: &[Dependency], is_case: bool, names: &Names) -> Option<Vec<Node>> {
    let count = edges.len();
    let is_closed = (0..count).all(|place| edges[place].to == edges[(place + 1) % count].from);
    if count < 2 || !is_closed {
        return None;
    }
    let named = |edge: &Dependency| {
        let op = witness.ops.iter().find(|op| op.invoked == edge.from)?;
        Some((witness.name_of(op)?, op))
    };
    let transactions: Vec<Named<'_>> = edges.iter().map(named).collect::<Option<_>>()?;
    let cause =
        |place: usize| Cause::new(&edges[place].kind, transactions[place], transactions[(place + 1) % count]);
    let causes: Vec<Cause> = (0..count).map(cause).collect();

    let node = |place: usize| {
        let previous = (place + count - 1) % count;
        let marked = [(causes[place].steps[0], place), (causes[previous].steps[1], previous)];
        let (name, op) = transactions[place];
        Node {
            name: name.to_owned(),
            client: client(op, names),
            steps: shown_steps(op, marked),
            why: causes[place].why,
            because: causes[place].text.clone(),
            is_assumed: is_case && place == 0,
        }
    };
    Some((0..count).map(node).collect())
}

/// A transaction with its name.
type Named<'a> = (&'a str, &'a WitnessOp);

/// The reason why one transaction precedes the next.
struct Cause {
    why: Why,
    text: String,
    /// The indexes of the steps involved, in the earlier and the later transaction.
    steps: [Option<usize>; 2],
}

impl Cause {
    fn new(kind: &DependencyKind, (one, earlier): Named<'_>, (next, later): Named<'_>) -> Cause {
        let without_key = |why, text| Cause { why, text, steps: [None, None] };
        let (why, whole_key) = match kind {
            DependencyKind::WriteWrite(key) => (Why::Write, key),
            DependencyKind::WriteRead(key) => (Why::Read, key),
            DependencyKind::ReadWrite(key) => (Why::Replaced, key),
            DependencyKind::Session => {
                return without_key(Why::Session, format!("the same process ran {one} before {next}"));
            }
            DependencyKind::RealTime => {
                return without_key(Why::Time, format!("{one} ended before {next} began"));
            }
            DependencyKind::Omitted(count) => {
                return without_key(
                    Why::Omitted,
                    format!("{count} more dependencies lead from {one} to {next}"),
                );
            }
        };
        let key = shortened(whole_key.as_str(), MAX_TEXT);
        let on_key = |op, is_read: bool| {
            let all = steps(op).iter().enumerate();
            all.filter(move |(_, step)| plain(&step[1]) == whole_key.as_str() && (step[0] == "r") == is_read)
        };
        let last_write = on_key(earlier, false).next_back();
        let (from, to) = match why {
            Why::Write => (last_write, on_key(later, false).next()),
            Why::Read => {
                let shows =
                    |(_, read): &(usize, &Value)| last_write.is_some_and(|(_, write)| shows(read, write));
                (last_write, on_key(later, true).find(shows))
            }
            Why::Replaced => {
                let read = on_key(earlier, true).next();
                let is_unseen =
                    |(_, write): &(usize, &Value)| !read.is_some_and(|(_, read)| shows(read, write));
                (read, on_key(later, false).find(is_unseen))
            }
            Why::Session | Why::Time | Why::Omitted => (None, None),
        };
        let text = match (why, from, to) {
            (Why::Write, Some((_, first)), Some((_, second))) => {
                format!("{one} {} to {key} before {next} {}", wrote(first), wrote(second))
            }
            (Why::Read, Some((_, write)), Some(_)) => {
                format!("{one} {} to {key}, and {next} read it", wrote(write))
            }
            (Why::Replaced, Some(_), Some((_, write))) => {
                format!("{one} read {key} before {next} {}", wrote(write))
            }
            (Why::Write, ..) => format!("{one} wrote {key} before {next} did"),
            (Why::Read, ..) => format!("{one} wrote to {key} what {next} read"),
            _ => format!("{one} read {key} before {next} wrote it"),
        };
        Cause { why, text, steps: [from, to].map(|step| step.map(|(number, _)| number)) }
    }
}

/// True if the read's result is or contains the written value.
fn shows(read: &Value, write: &Value) -> bool {
    read[2] == write[2] || read[2].as_array().is_some_and(|list| list.contains(&write[2]))
}

/// Describes a write step, such as "appended 7".
fn wrote(step: &Value) -> String {
    format!("{} {}", if step[0] == "append" { "appended" } else { "wrote" }, short(&step[2]))
}

fn client(op: &WitnessOp, names: &Names) -> String {
    let outcome = match op.standing {
        Standing::Acknowledged => "committed",
        Standing::Open => "outcome unknown",
        Standing::Failed => "failed",
    };
    format!("{}, {outcome}", client_at(names, op.process, op.node))
}

/// Formats a transaction's steps. In a long transaction, only the `marked` steps, which have arrows, are
/// shown.
fn shown_steps(op: &WitnessOp, marked: [(Option<usize>, usize); 2]) -> Vec<Step> {
    let all = steps(op);
    let mut shown = Vec::new();
    let mut is_in_gap = false;
    for (number, step) in all.iter().enumerate() {
        let arrow = marked.iter().find(|(step, _)| *step == Some(number)).map(|&(_, arrow)| arrow);
        let is_shown = arrow.is_some() || all.len() <= MAX_STEPS;
        if is_shown {
            shown.push(Step { text: described(step), arrow });
        } else if !is_in_gap {
            shown.push(Step { text: "…".to_owned(), arrow: None });
        }
        is_in_gap = !is_shown;
    }
    shown
}

/// Describes a step, such as `append 7 to x` or `read x → [… 5, 6]`.
fn described(step: &Value) -> String {
    let key = shortened(&plain(&step[1]), MAX_TEXT);
    if step[0] != "r" {
        let verb = if step[0] == "append" { "append" } else { "write" };
        return format!("{verb} {} to {key}", short(&step[2]));
    }
    let found = match step[2].as_array().map(Vec::as_slice) {
        Some([_, .., before, last]) => format!("[… {}, {}]", short(before), short(last)),
        Some(list) => format!("[{}]", list.iter().map(short).collect::<Vec<String>>().join(", ")),
        None if step[2].is_null() => "nothing".to_owned(),
        None => short(&step[2]),
    };
    format!("read {key} → {found}")
}

fn steps(op: &WitnessOp) -> &[Value] {
    op.value.as_array().map_or(&[], Vec::as_slice)
}

/// Formats a key without JSON quotes.
fn plain(key: &Value) -> String {
    key.as_str().map_or_else(|| key.to_string(), str::to_owned)
}

fn short(value: &Value) -> String {
    shortened(&value.to_string(), MAX_TEXT)
}
