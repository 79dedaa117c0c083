//! The HTML report's text about the timeline and the witness, and helpers for formatting.

use std::fmt::Write as _;
use std::time::Duration;

use checker_core::{By, Names, Verdict, Witness, WitnessOp};
use history::{History, Key, NodeId, Operation, Process};
use maud::{Html, html};

use crate::draw::text::{label, shortened};
use crate::draw::timeline::Drawn;
use crate::draw::totals::Totals;

/// How many characters of a value are shown.
const VALUE: usize = 40;

/// Capitalizes the first letter of a message, unless it starts with a name such as `n1` or `db (n2)`.
pub(super) fn capitalized(message: &str) -> String {
    let (first_word, rest) = message.split_once(' ').unwrap_or((message, ""));
    let is_plain_word = first_word.trim_end_matches([':', ',']).bytes().all(|byte| byte.is_ascii_lowercase());
    let is_role = rest.starts_with("(n");
    let mut message = message.to_owned();
    if is_plain_word && !is_role && !first_word.is_empty() {
        message[..1].make_ascii_uppercase();
    }
    message
}

/// Capitalizes a message and ends it with a period.
pub fn sentence(message: &str) -> String {
    let period = if message.ends_with('.') { "" } else { "." };
    capitalized(message) + period
}

/// Formats a client and its node, such as `client 3 at db (n2)`.
pub(super) fn client_at(names: &Names, process: Process, node: Option<NodeId>) -> String {
    match node {
        Some(node) => format!("{} at {}", names.client(process), names.node(node)),
        None => names.client(process),
    }
}

/// Returns the sentences above the timeline, which say how the history was checked.
pub(super) fn facts<O: Operation>(
    history: &History<O, O::Ret>,
    verdict: &Verdict,
    totals: Option<&Totals>,
) -> String {
    let torn = if history.torn.is_some() { " The last line of the history is incomplete." } else { "" };
    match verdict {
        Verdict::Valid { linearization: Some(found), .. } => {
            let keys = found.keys.len() + totals.map_or(0, |totals| totals.omitted_keys);
            format!(
                "The checker found and verified a valid order for {}. Dots show when each operation took effect.{torn}",
                if keys == 1 {
                    "the operations".to_owned()
                } else {
                    format!("each of the {} keys", grouped(keys as u64))
                }
            )
        }
        Verdict::Valid { .. } | Verdict::Unknown { .. } => torn.trim_start().to_owned(),
        Verdict::Invalid { witness } if witness.by.engine == By::INVARIANT => torn.trim_start().to_owned(),
        Verdict::Invalid { witness } => {
            let of_key = of_key(witness.key.as_ref());
            let needed = witness.ops.iter().filter(|op| op.needed).count();
            let mut facts = match needed {
                0 => String::new(),
                1 => "The highlighted result is impossible".to_owned(),
                _ => format!("The {needed} highlighted results contradict each other"),
            };
            if needed > 0 {
                facts.push_str(&witness.irrelevant());
            }
            if !facts.is_empty() {
                facts.push('.');
            }
            let ends = witness.prefix_ends;
            let _ = write!(facts, " The history{of_key} is invalid at index {ends}");
            facts.push_str(if witness.shortest { ", and valid before it." } else { "." });
            let _ = write!(facts, " Checked by {}, since {}.{torn}", witness.by.engine, witness.by.since);
            facts.push_str(" This is one example; there may be more violations.");
            facts.trim_start().to_owned()
        }
    }
}

fn of_key(key: Option<&Key>) -> String {
    key.map_or_else(String::new, |key| format!(" of key {key}"))
}

/// Returns the sentence below the timeline, which says how much of the history it shows.
pub(super) fn footer<O: Operation>(
    history: &History<O, O::Ret>,
    drawn: &Drawn,
    totals: Option<&Totals>,
) -> String {
    let ops = totals.map_or(history.attempts.len(), |totals| totals.ops);
    if ops == drawn.ops.len() {
        return "All operations are drawn.".to_owned();
    }
    let (count, all) = (grouped(drawn.ops.len() as u64), grouped(ops as u64));
    match drawn.focus {
        Some(_) => format!("{count} of {all} operations are drawn, from around the finding."),
        None => format!("The first {count} of {all} operations are drawn."),
    }
}

/// Returns the real-time order of the ops that form the contradiction, as pairs in which the first op
/// completed before the second was invoked. Omits pairs that follow by transitivity.
pub(super) fn pairs(witness: &Witness) -> Vec<(&WitnessOp, &WitnessOp)> {
    // Skip transactions, because most isolation levels ignore real-time order.
    let ops: Vec<&WitnessOp> = witness.ops.iter().filter(|op| op.needed && op.f != "txn").collect();
    let before = |one: &WitnessOp, two: &WitnessOp| one.completed.is_some_and(|end| end < two.invoked);
    let mut pairs = Vec::new();
    for &one in &ops {
        for &two in ops.iter().filter(|&&two| before(one, two)) {
            if !ops.iter().any(|&between| before(one, between) && before(between, two)) {
                pairs.push((one, two));
            }
        }
    }
    pairs
}

/// Renders a witness as HTML: a list of the pairs of ops that real time orders, and a table of all its ops.
pub(super) fn details(witness: &Witness, names: &Names) -> Html {
    if witness.ops.is_empty() {
        return Html::default();
    }
    let pairs = pairs(witness);
    html! {
        @if !pairs.is_empty() {
            h2 { "Why these operations can’t be reordered" }
            ol.pairs {
                @for (one, two) in pairs {
                    li {
                        (named(one, names)) " ended at index " (one.completed.unwrap_or_default())
                        ", before " (named(two, names)) " began at " (two.invoked)
                    }
                }
            }
        }
        h2 { "The operations involved" }
        table {
            tr { th {} th { "client" } th { "operation" } th { "from index" } th { "to index" } }
            @for op in &witness.ops { (row(witness, op, names)) }
        }
        @if !witness.states.is_empty() {
            @let states = format!("Possible states before the last operation: {}.", witness.states.join(", "));
            p.facts { (shortened(&states, 600)) }
        }
    }
}

/// Renders an op as a row in the table of a witness.
fn row(witness: &Witness, op: &WitnessOp, names: &Names) -> Html {
    let is_culprit = op.completed == Some(witness.prefix_ends) && !witness.lacks_culprit();
    let (class, mark) = match (op.needed, is_culprit) {
        (true, true) => ("mark culprit", "→"),
        (true, false) => ("mark", "•"),
        (false, _) => ("mark", ""),
    };
    html! {
        tr {
            td class=(class) { (witness.name_of(op).unwrap_or(mark)) }
            td { (client_at(names, op.process, op.node)) }
            td.op { (label(op, 200)) }
            td { (op.invoked) }
            td { @if let Some(index) = op.completed { (index) } @else { "never" } }
        }
    }
}

/// Describes an op and its client, such as "read 7 (client 3 at n1)".
fn named(op: &WitnessOp, names: &Names) -> String {
    format!("{} ({})", label(op, VALUE), client_at(names, op.process, op.node))
}

/// Formats a count, such as "1 write" or "1,200 writes".
pub fn counted(count: usize, noun: &str) -> String {
    history::text::count(grouped(count as u64), noun)
}

/// Formats a duration, such as "16.2 s" or "40 ms".
pub(super) fn duration(nanoseconds: u64) -> String {
    let seconds = Duration::from_nanos(nanoseconds).as_secs_f64();
    match nanoseconds {
        0..10_000_000 => format!("{:.1} ms", seconds * 1e3),
        10_000_000..1_000_000_000 => format!("{:.0} ms", seconds * 1e3),
        _ => format!("{seconds:.1} s"),
    }
}

/// A number with commas between groups of three digits.
pub(super) fn grouped(number: u64) -> String {
    let digits = number.to_string();
    let mut out = String::new();
    for (place, digit) in digits.chars().enumerate() {
        if place > 0 && (digits.len() - place).is_multiple_of(3) {
            out.push(',');
        }
        out.push(digit);
    }
    out
}
