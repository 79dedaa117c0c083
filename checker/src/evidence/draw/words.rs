//! The texts of a page: the reason of the verdict, the facts behind it, and which ops cannot be reordered.

use std::fmt::Write as _;
use std::time::Duration;

use history::{Attempt, History, Key, Operation, printable_lines};

use crate::evidence::draw::text::{label, shortened};
use crate::evidence::draw::totals::Totals;
use crate::verdict::{By, Verdict, Why, Witness, WitnessOp};

/// How many characters of a value are shown.
const VALUE: usize = 40;

pub(super) fn sentence(verdict: &Verdict) -> String {
    match verdict {
        Verdict::Valid { .. } => "Every answer can be explained.".to_owned(),
        Verdict::Unknown { why: Why::OutOfTime, .. } => "No verdict: the time limit was reached.".to_owned(),
        Verdict::Unknown { why: Why::OutOfMemory, .. } => {
            "No verdict: the memory limit was reached.".to_owned()
        }
        Verdict::Invalid { witness } => capitalized(&witness.sentence),
    }
}

/// A reason as a sentence of its own. If it begins with the name of a node, that is not capitalized.
pub(super) fn capitalized(reason: &str) -> String {
    let is_name = reason.split(' ').next().is_some_and(|word| word.contains(|c: char| c.is_ascii_digit()));
    if is_name {
        return format!("{reason}.");
    }
    let mut letters = reason.chars();
    let first = letters.next().map(|first| first.to_uppercase().collect::<String>());
    format!("{}{}.", first.unwrap_or_default(), letters.as_str())
}

pub(super) fn facts<O: Operation>(
    history: &History<O, O::Ret>,
    verdict: &Verdict,
    totals: Option<&Totals>,
) -> String {
    let torn = if history.torn.is_some() { " Its last line is torn." } else { "" };
    match verdict {
        Verdict::Valid { linearization: Some(found), .. } => {
            let keys = found.keys.len() + totals.map_or(0, |totals| totals.omitted_keys);
            format!(
                "An order was found for the ops of {}, and verified. Dots show when each took effect.{torn}",
                if keys == 1 {
                    "the one key".to_owned()
                } else {
                    format!("each of {} keys", grouped(keys as u64))
                }
            )
        }
        Verdict::Valid { .. } | Verdict::Unknown { .. } => torn.trim_start().to_owned(),
        Verdict::Invalid { witness } if witness.by.engine == By::INVARIANT => {
            format!(
                "An invariant of the system file is violated. This is one example; there may be more.{torn}"
            )
        }
        Verdict::Invalid { witness } => {
            let of_key = of_key(witness.key.as_ref());
            let needed = witness.ops.iter().filter(|op| op.needed).count();
            let mut facts = match needed {
                0 => String::new(),
                1 => "This answer cannot be explained".to_owned(),
                _ => format!("These {needed} answers contradict each other"),
            };
            if needed > 0 {
                facts.push_str(&witness.irrelevant());
            }
            if !facts.is_empty() {
                facts.push('.');
            }
            let ends = witness.prefix_ends;
            let _ = write!(facts, " Up to index {ends} the history{of_key} cannot be explained");
            facts.push_str(if witness.shortest { "; up to the line before, it can." } else { "." });
            let _ = write!(facts, " Checked by {}, since {}.{torn}", witness.by.engine, witness.by.since);
            facts.push_str(" This is one example; there may be more violations.");
            facts.trim_start().to_owned()
        }
    }
}

fn of_key(key: Option<&Key>) -> String {
    key.map_or_else(String::new, |key| format!(" of key {key}"))
}

pub(super) fn footer<O: Operation>(
    history: &History<O, O::Ret>,
    witness: Option<&Witness>,
    drawn: &[usize],
    totals: Option<&Totals>,
) -> String {
    let ops = totals.map_or(history.attempts.len(), |totals| totals.ops);
    if ops == drawn.len() {
        return "All ops are drawn.".to_owned();
    }
    let same_key = |attempt: &&Attempt<O, O::Ret>| witness.is_some_and(|witness| attempt.key == witness.key);
    let all = history.attempts.iter().filter(same_key).count();
    let here = drawn.iter().filter(|&&op| same_key(&&history.attempts[op])).count();
    let near = match witness {
        Some(witness) => format!(
            "those around the contradiction{}.",
            witness.key.as_ref().map_or_else(String::new, |key| {
                format!("; {} of those left out have the same key, {key}", grouped((all - here) as u64))
            })
        ),
        None => "the first ones.".to_owned(),
    };
    format!(
        "{} of {} ops are drawn, {near} The rest is counted in the strip above the timeline.",
        grouped(drawn.len() as u64),
        grouped(ops as u64)
    )
}

/// The pairs of needed ops of which one had ended before the other began, without those that follow from two
/// other pairs.
pub(super) fn pairs(witness: &Witness) -> Vec<(&WitnessOp, &WitnessOp)> {
    // The time does not matter for most isolation levels.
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

/// The ops that cannot be reordered, and all ops of the witness, as HTML.
pub(super) fn details(witness: &Witness) -> String {
    let mut out = String::new();
    let pairs = pairs(witness);
    if !pairs.is_empty() {
        out.push_str("<h2>Why these ops cannot be reordered</h2>\n<ol class=\"pairs\">\n");
        for (one, two) in pairs {
            let end = one.completed.unwrap_or_default();
            let (one, two, from) = (named(one), named(two), two.invoked);
            let line = format!("{one} ended at index {end}, before {two} began at {from}");
            let _ = writeln!(out, "<li>{}</li>", escaped(&line));
        }
        out.push_str("</ol>\n");
    }
    out.push_str("<h2>The ops of the contradiction</h2>\n<table><tr><th></th><th>process</th><th>op</th><th>began</th><th>ended</th></tr>\n");
    for op in &witness.ops {
        let is_culprit = op.completed == Some(witness.prefix_ends) && !witness.lacks_culprit();
        let (class, mark) = match (op.needed, is_culprit) {
            (true, true) => (" culprit", "→"),
            (true, false) => ("", "•"),
            (false, _) => ("", ""),
        };
        let mark = witness.name_of(op).map_or_else(|| mark.to_owned(), escaped);
        let node = op.node.map_or_else(String::new, |node| format!(" at {node}"));
        let ended = op.completed.map_or_else(|| "never".to_owned(), |line| line.to_string());
        let _ = writeln!(
            out,
            "<tr><td class=\"mark{class}\">{mark}</td><td>process {}{}</td><td class=\"op\">{}</td><td>{}</td><td>{ended}</td></tr>",
            op.process,
            escaped(&node),
            escaped(&label(op, 200)),
            op.invoked
        );
    }
    out.push_str("</table>\n");
    if !witness.states.is_empty() {
        let states = format!("Possible states before: {}.", witness.states.join(", "));
        let _ = writeln!(out, "<p class=\"facts\">{}</p>", escaped(&shortened(&states, 600)));
    }
    out
}

/// Such as "process 3's read 7 at n1".
fn named(op: &WitnessOp) -> String {
    let node = op.node.map_or_else(String::new, |node| format!(" at {node}"));
    format!("process {}’s {}{node}", op.process, label(op, VALUE))
}

/// Such as "1 write" or "1,200 writes".
pub(super) fn counted(count: usize, noun: &str) -> String {
    format!("{} {noun}{}", grouped(count as u64), if count == 1 { "" } else { "s" })
}

/// A time in nanoseconds, such as "16.2 s" or "40 ms".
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

/// Text with the special characters of HTML escaped, and characters that are invisible or change the direction of text.
pub(super) fn escaped(text: &str) -> String {
    let mut out = String::with_capacity(text.len());
    for letter in printable_lines(text).chars() {
        match letter {
            '&' => out.push_str("&amp;"),
            '<' => out.push_str("&lt;"),
            '>' => out.push_str("&gt;"),
            '"' => out.push_str("&quot;"),
            '\'' => out.push_str("&#39;"),
            letter => out.push(letter),
        }
    }
    out
}
