//! Shows a history as a page for a browser: the ops, the faults, and which ops contradict each other.
//!
//! The page is one file with its style, script and data, and loads nothing else. Its size is bounded, however
//! long the history is. Ops are drawn one by one if they belong to the witness or are near it, first those of
//! the same key, then others; without a witness, those at the beginning. All others are only counted, in the
//! overview at the top. The page says how many are left out.
//!
//! Lines on which no drawn op begins or ends take no space. So ops close to each other stay so even if other
//! keys have a hundred thousand lines in between. Distances therefore do not show time; the axis does.
//!
//! For a contradiction, the page lists the pairs of needed ops of which one had ended before the other began,
//! since they forbid every order. For a valid history, dots show the moments of the linearization.
//!
//! All text from a history is escaped. In the data it is JSON without `<`, and the script only ever sets
//! text. So keys and values cannot inject markup.

use std::borrow::Cow;
use std::collections::BTreeSet;
use std::fmt::Write as _;

use history::{Attempt, History, NodeId, Operation, Process, printable_lines};
use rustc_hash::FxHashMap;
use serde_json::{Value, json};

use crate::evidence::draw::bands::faults;
use crate::evidence::draw::charts::{charts, start};
use crate::evidence::draw::text::{abridged, label, shortened};
use crate::evidence::draw::words::{capitalized, details, escaped, facts, footer, grouped, pairs, sentence};
use crate::evidence::explain::witness_op;
use crate::span::Span;
use crate::verdict::{Linearization, Verdict, Witness};

pub use crate::evidence::draw::run::{Commands, Leader, Program, RunFault, RunSummary, Sent, Untested};

const TEMPLATE: &str = include_str!("timeline.html");
const CHARTS: &str = include_str!("charts.js");

/// How many ops are drawn one by one.
const MOST_DRAWN: usize = 1_200;

/// How many of them may have other keys than the witness.
const MOST_OTHERS: usize = 400;

/// Ops up to this many lines away from the witness may be drawn.
const AROUND: u64 = 400;

/// How many characters of a value are shown.
const VALUE: usize = 40;

/// How many columns the overview has.
const STRIP: usize = 280;

/// Makes the page of a history and its verdict.
pub fn page<O: Operation>(title: &str, history: &History<O, O::Ret>, verdict: &Verdict) -> String {
    run_page(title, history, verdict, &RunSummary::default())
}

/// Makes the page of a run. Its verdict may be stricter than that on its history.
pub fn run_page<O: Operation>(
    title: &str,
    history: &History<O, O::Ret>,
    verdict: &Verdict,
    run: &RunSummary,
) -> String {
    let witness = match verdict {
        Verdict::Invalid { witness } => Some(&**witness),
        Verdict::Valid { .. } | Verdict::Unknown { .. } => None,
    };
    let drawn = choose(history, witness);
    let mut scene = scene(history, verdict, witness, &drawn);
    scene["run"] = charts(history);
    scene["start"] = start(history).into();
    scene["leaders"] =
        run.leaders.iter().map(|one| json!({ "seconds": one.seconds, "leader": one.leader })).collect();
    make_printable(&mut scene);
    // Without `<`, the data cannot begin any markup.
    let scene = scene.to_string().replace('<', r"\u003c");
    let word = if run.verdict.is_empty() { verdict.word() } else { &run.verdict };
    let parts = [
        ("{{title}}", escaped(title)),
        ("{{word}}", escaped(word)),
        ("{{sentence}}", escaped(&abridged(&headline(verdict, run)))),
        ("{{facts}}", escaped(&abridged(&facts(history, verdict)))),
        ("{{about}}", about(verdict, run)),
        ("{{below}}", witness.map_or_else(String::new, details)),
        ("{{faults}}", run.sent() + &run.described_faults()),
        ("{{commands}}", run.commands()),
        ("{{foot}}", escaped(&footer(history, witness, &drawn.ops))),
        ("{{charts}}", CHARTS.to_owned()),
        ("{{scene}}", scene),
    ];
    filled(TEMPLATE, &parts)
}

/// The reason of the run's verdict; without one, that of the verdict on the history.
fn headline(verdict: &Verdict, run: &RunSummary) -> String {
    match &run.reason {
        Some(reason) if !matches!(verdict, Verdict::Invalid { .. }) => capitalized(reason),
        _ => sentence(verdict),
    }
}

/// The program that was tested, faults without effect, and the verdict on the history if it differs.
fn about(verdict: &Verdict, run: &RunSummary) -> String {
    let program = Some(run.program.described()).filter(|program| !program.is_empty());
    let differs = !run.verdict.is_empty() && run.verdict != verdict.word();
    let alone = differs.then(|| format!("The verdict on the history alone is {}.", verdict.word()));
    let untested = run.untested.iter().map(|Untested { fault, why }| format!("Not tested: {fault} {why}."));
    let remarks = run.remarks.iter().map(|remark| capitalized(remark));
    let program = program.map(|program| format!("Tested: {program}"));
    let lines = program.into_iter().chain(alone).chain(remarks).chain(untested);
    lines.fold(String::new(), |out, line| out + "<p class=\"facts\">" + &escaped(&abridged(&line)) + "</p>\n")
}

/// Escapes characters that are invisible or change the direction of text, in all texts of the data.
fn make_printable(data: &mut Value) {
    match data {
        Value::String(text) => {
            if let Cow::Owned(escaped) = printable_lines(text) {
                *text = escaped;
            }
        }
        Value::Array(all) => all.iter_mut().for_each(make_printable),
        Value::Object(fields) => fields.values_mut().for_each(make_printable),
        Value::Null | Value::Bool(_) | Value::Number(_) => {}
    }
}

/// Replaces each placeholder by its text. Texts that are filled in are not searched for placeholders.
fn filled(template: &str, parts: &[(&str, String)]) -> String {
    let mut out =
        String::with_capacity(template.len() + parts.iter().map(|(_, text)| text.len()).sum::<usize>());
    let mut rest = template;
    while let Some(start) = rest.find("{{") {
        out.push_str(&rest[..start]);
        rest = &rest[start..];
        let part = parts.iter().find(|(name, _)| rest.starts_with(name));
        let (name, text) = part.expect("every part of the template has a name");
        out.push_str(text);
        rest = &rest[name.len()..];
    }
    out.push_str(rest);
    out
}

// --- what is drawn --------------------------------------------------------------------------------

/// The ops that are drawn, as rising indexes, and the first and last line of the drawn part.
struct Drawn {
    ops: Vec<usize>,
    window: (u64, u64),
}

fn choose<O: Operation>(history: &History<O, O::Ret>, witness: Option<&Witness>) -> Drawn {
    let Some(witness) = witness.filter(|witness| !witness.ops.is_empty()) else {
        let ops: Vec<usize> = (0..history.attempts.len().min(MOST_DRAWN)).collect();
        let last = ops.last().map_or(0, |&op| history.attempts[op].invoked.index);
        return Drawn { ops, window: (0, last) };
    };
    let shown: BTreeSet<u64> = witness.ops.iter().map(|op| op.invoked).collect();
    let first = shown.first().copied().unwrap_or(0).saturating_sub(AROUND);
    let last = witness.prefix_ends.saturating_add(AROUND);
    // Sorted by rank (witness, same key, other keys), then by the distance from the end of the prefix.
    let mut near: Vec<(u8, u64, usize)> = Vec::new();
    for (place, attempt) in history.attempts.iter().enumerate() {
        let from = attempt.invoked.index;
        let rank = if shown.contains(&from) { 0 } else { 1 + u8::from(attempt.key != witness.key) };
        let inside = from <= last && from >= first;
        if rank == 0 || inside {
            near.push((rank, from.abs_diff(witness.prefix_ends), place));
        }
    }
    near.sort_unstable();
    let others = near.partition_point(|&(rank, ..)| rank < 2);
    near.truncate(MOST_DRAWN.min(others + MOST_OTHERS));
    let mut ops: Vec<usize> = near.into_iter().map(|(_, _, place)| place).collect();
    ops.sort_unstable();
    let line = |op: Option<&usize>| op.map_or(0, |&op| history.attempts[op].invoked.index);
    let window = (line(ops.first()), line(ops.last()).max(witness.prefix_ends));
    Drawn { ops, window }
}

// --- the data of the page -------------------------------------------------------------------------

fn scene<O: Operation>(
    history: &History<O, O::Ret>,
    verdict: &Verdict,
    witness: Option<&Witness>,
    drawn: &Drawn,
) -> Value {
    let (lanes, start) = (Lanes::of(history, drawn), start(history));
    let shown = witness.map_or(&[][..], |witness| &witness.ops);
    let orders = match verdict {
        Verdict::Valid { linearization: Some(linearization), .. } => orders(linearization, history, drawn),
        _ => FxHashMap::default(),
    };
    let culprit = witness.map(|witness| witness.prefix_ends);
    let ops = drawn.ops.iter().map(|&place| {
        let attempt = &history.attempts[place];
        let (span, from) = (span(attempt), attempt.invoked.index);
        let known = shown.iter().find(|op| op.invoked == from);
        let needed = known.is_some_and(|op| op.needed);
        json!({
            "lane": lanes.of[&attempt.process],
            "key": attempt.key,
            "from": from,
            "began": attempt.invoked.time,
            "to": attempt.completed.map(|at| at.index),
            "ended": attempt.completed.map(|at| at.time),
            "outcome": if is_refused(attempt) || attempt.failed() { 1 } else if span.to().is_some() { 0 } else { 2 },
            "label": label(&witness_op(&span, false, false), VALUE),
            "tip": tip(attempt, start),
            "needed": needed,
            "named": known.is_some_and(|op| op.named),
            "culprit": needed && span.to().is_some() && span.to() == culprit,
            "other": witness.is_some_and(|witness| attempt.key != witness.key),
            "order": orders.get(&from),
        })
    });
    let lines = history.lines;
    json!({
        "ops": ops.collect::<Vec<Value>>(),
        "lanes": lanes.names,
        "faults": faults(&history.nemesis),
        "pairs": witness.map_or_else(Vec::new, |witness| {
            pairs(witness).into_iter().map(|(one, two)| (one.invoked, two.invoked)).collect::<Vec<_>>()
        }),
        "needs": witness.is_some_and(|witness| witness.ops.iter().any(|op| op.needed)),
        "since": witness.and_then(|witness| witness.since),
        "ends": culprit,
        "lines": lines,
        "window": [drawn.window.0, drawn.window.1],
        "density": density(history),
        "caption": format!(
            "The whole history: {} ops in {} lines. All lines are equally wide, whatever their time. The frame is the part drawn below, which scrolls.",
            grouped(history.attempts.len() as u64),
            grouped(lines)
        ),
    })
}

/// Whether the answer is that nothing was done.
fn is_refused<O: Operation>(attempt: &Attempt<O, O::Ret>) -> bool {
    attempt.ret().is_some_and(|ret| attempt.op.answer(ret).result == Some(Value::Bool(false)))
}

fn span<O: Operation>(attempt: &Attempt<O, O::Ret>) -> Span<'_, O> {
    Span::new(attempt, attempt.ret().and(attempt.completed).map(|at| at.index))
}

/// One lane for each process with drawn ops, sorted by node.
struct Lanes {
    of: FxHashMap<Process, usize>,
    names: Vec<String>,
}

impl Lanes {
    fn of<O: Operation>(history: &History<O, O::Ret>, drawn: &Drawn) -> Lanes {
        let ops = drawn.ops.iter().map(|&place| &history.attempts[place]);
        let all: FxHashMap<Process, Option<NodeId>> = ops.map(|op| (op.process, op.node)).collect();
        let mut sorted: Vec<(Option<NodeId>, Process)> =
            all.into_iter().map(|(process, node)| (node, process)).collect();
        sorted.sort_unstable();
        let name = |(node, process): &(Option<NodeId>, Process)| match node {
            Some(node) => format!("{node} · p{process}"),
            None => format!("process {process}"),
        };
        Lanes {
            names: sorted.iter().map(name).collect(),
            of: sorted.iter().enumerate().map(|(lane, &(_, process))| (process, lane)).collect(),
        }
    }
}

/// For the drawn ops, by the lines that invoke them: their places in the order of their key.
fn orders<O: Operation>(
    linearization: &Linearization,
    history: &History<O, O::Ret>,
    drawn: &Drawn,
) -> FxHashMap<u64, usize> {
    let drawn: BTreeSet<u64> = drawn.ops.iter().map(|&op| history.attempts[op].invoked.index).collect();
    let all = linearization.keys.iter().flat_map(|key| key.order.iter().enumerate());
    all.filter(|(_, from)| drawn.contains(from)).map(|(place, &from)| (from, place)).collect()
}

/// For each part of the history, how many of the ops invoked there ended with ok, fail, and an unknown
/// outcome.
fn density<O: Operation>(history: &History<O, O::Ret>) -> Vec<[u32; 3]> {
    let mut parts = vec![[0; 3]; STRIP];
    let lines = u128::from(history.lines.max(1));
    for attempt in &history.attempts {
        let part = u128::from(attempt.invoked.index) * STRIP as u128 / lines;
        let part = usize::try_from(part).map_or(STRIP - 1, |part| part.min(STRIP - 1));
        let outcome = if attempt.failed() { 1 } else { usize::from(attempt.is_open()) * 2 };
        parts[part][outcome] += 1;
    }
    parts
}

/// The text that appears when the mouse is over an op.
fn tip<O: Operation>(attempt: &Attempt<O, O::Ret>, start: u64) -> String {
    let seconds = |time: u64| seconds(time.saturating_sub(start));
    let shown = witness_op(&span(attempt), false, false);
    let node = attempt.node.map_or_else(String::new, |node| format!(" at {node}"));
    let key = attempt.key.as_ref().map_or_else(String::new, |key| format!(", key {key}"));
    let mut tip = format!("{}\nprocess {}{node}{key}\n", label(&shown, 200), attempt.process);
    let began = attempt.invoked;
    let _ = match attempt.completed {
        Some(ended) => write!(
            tip,
            "index {} to {}\n{} to {}, {} µs",
            began.index,
            ended.index,
            seconds(began.time),
            seconds(ended.time),
            grouped(ended.time.saturating_sub(began.time) / 1_000)
        ),
        None => write!(tip, "index {}, never answered\nfrom {}", began.index, seconds(began.time)),
    };
    match &attempt.outcome {
        history::Outcome::Ok(_) => {}
        history::Outcome::Fail(why) => {
            let _ = write!(tip, "\nfailed: {}", shortened(why, 160));
        }
        history::Outcome::Info(why) => {
            let _ = write!(tip, "\noutcome unknown: {}", shortened(why, 160));
        }
    }
    tip
}

fn seconds(nanoseconds: u64) -> String {
    format!("{}.{:06} s", nanoseconds / 1_000_000_000, nanoseconds / 1_000 % 1_000_000)
}

#[cfg(test)]
mod tests {
    use history::{Key, Line, NemesisOp, Outcome, Pairing, Writer};

    use super::*;
    use crate::interface::{Budget, Checker};
    use crate::register::{Op, Ret, register};

    /// On keys with this prefix, rounds of one write and two reads after the other; one read may be stale.
    fn history(name: &str, rounds: u64, wrong_at: Option<u64>) -> History<Op, Ret> {
        let mut writer = Writer::new(std::io::sink());
        let mut pairing = Pairing::default();
        for round in 0..rounds {
            let key = Key::new(format!("{name}{}", round % 7));
            let stale = if wrong_at == Some(round) { round - 7 } else { round };
            let answers = [
                (Op::Write(round), Ret::Written),
                (Op::Read, Ret::Value(Some(round))),
                (Op::Read, Ret::Value(Some(stale))),
            ];
            for (process, (op, ret)) in (0..).zip(answers) {
                let time = writer.next_index();
                let key = Some(key.clone());
                let seen = writer.invoke(time, Process(process), Some(NodeId(1)), key, op).unwrap();
                pairing.push(Line::Client(seen));
                let seen = writer.complete(time + 1, Process(process), Outcome::Ok(ret)).unwrap();
                pairing.push(Line::Client(seen));
            }
        }
        pairing.finish()
    }

    fn drawn(history: &History<Op, Ret>) -> String {
        page("a run", history, &register().check(history, &Budget::default()))
    }

    /// The data that the script of a page gets.
    fn scene_of(page: &str) -> Value {
        let (_, rest) = page.split_once("type=\"application/json\">").unwrap();
        serde_json::from_str(rest.split_once("</script>").unwrap().0).unwrap()
    }

    #[test]
    fn text_of_a_history_is_escaped() {
        let name = "</script><script>alert(1)</script>{{sentence}}&\"'";
        let mut history = history(name, 20, Some(11));
        history.nemesis.push(NemesisOp {
            index: 1,
            time: 1,
            f: name.to_owned(),
            value: json!({ "nodes": [name] }),
            error: Some(name.to_owned()),
        });
        let page = drawn(&history);
        assert_eq!(page.matches("<script").count(), 2, "the data and the script");
        assert_eq!(page.matches("</script>").count(), 2);
        let scene = scene_of(&page);
        let key = scene["ops"][0]["key"].as_str().unwrap();
        assert!(key.starts_with(name), "the key is still shown as it was");
        assert!(scene["faults"][0]["name"].as_str().unwrap().contains("alert(1)"));
    }

    #[test]
    fn invisible_characters_of_a_history_are_shown() {
        let marks = ["\u{202e}", "\u{200f}", "\u{2067}", "\u{9b}"];
        let history = history(&marks.concat(), 20, Some(11));
        let verdict = register().check(&history, &Budget::default());
        let run = RunSummary { reason: Some(marks.concat()), ..RunSummary::default() };
        let page = run_page(&marks.concat(), &history, &verdict, &run);
        assert_eq!(marks.map(|mark| page.matches(mark).count()), [0; 4]);
        assert!(scene_of(&page)["ops"][0]["key"].as_str().unwrap().starts_with("\\u202e\\u200f"));
    }

    #[test]
    fn run_page_shows_the_verdict_and_reason_of_the_run() {
        let history = history("k", 20, None);
        let verdict = register().check(&history, &Budget::default());
        let run = RunSummary {
            verdict: "invalid".to_owned(),
            reason: Some("n1 and n3 hold different <stores>".to_owned()),
            commands: Commands { repeat: "harness run --seed 7".to_owned(), ..Commands::default() },
            ..RunSummary::default()
        };
        let page = run_page("a run", &history, &verdict, &run);
        assert!(page.contains("class=\"badge invalid\">invalid<"));
        assert!(page.contains("<p class=\"sentence\">n1 and n3 hold different &lt;stores&gt;.</p>"));
        assert!(page.contains("The verdict on the history alone is valid."));
        assert!(page.contains("<code>harness run --seed 7</code>"));
    }

    #[test]
    fn page_loads_nothing() {
        let page = drawn(&history("k", 20, Some(11)));
        let addresses = page.matches("http").count();
        assert_eq!(
            addresses,
            page.matches("http://www.w3.org/2000/svg").count(),
            "only the name of the SVG namespace, which is not loaded"
        );
        assert!(!page.contains("@import") && !page.contains("src="));
    }

    #[test]
    fn page_of_a_long_history_is_bounded_and_shows_the_witness() {
        for wrong_at in [None, Some(19_000)] {
            let history = history("k", 20_000, wrong_at);
            let page = drawn(&history);
            assert!(page.len() < 700_000, "{} bytes", page.len());
            assert!(page.contains("of 60,000 ops are drawn"));
            let scene = scene_of(&page);
            let ops = scene["ops"].as_array().unwrap();
            let needed = ops.iter().filter(|op| op["needed"] == true).count();
            assert_eq!(needed, if wrong_at.is_some() { 3 } else { 0 });
            let counted = scene["density"].as_array().unwrap().iter().map(|part| part[0].as_u64().unwrap());
            assert_eq!(counted.sum::<u64>(), 60_000);
        }
    }

    #[test]
    fn page_lists_ops_that_cannot_be_reordered() {
        let page = drawn(&history("k", 20, Some(11)));
        let scene = scene_of(&page);
        assert_eq!(scene["pairs"].as_array().unwrap().len(), 2);
        assert_eq!(page.matches("<li>").count(), 2);
        assert!(
            page.contains("<li>process 0’s write 4 at n1 ended at index 25, before process 0’s write 11")
        );
    }
}
