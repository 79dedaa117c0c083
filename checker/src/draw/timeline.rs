//! Computes the timeline of individual ops, and the overview above it.
//!
//! The timeline's size is bounded, however long the history is. It shows the witness, then nearby ops on the
//! same keys, and then other nearby ops. Without a witness, it shows the ops around the main finding or at
//! the start of the history. All other ops are only counted in the overview.
//!
//! History lines on which no drawn op begins or ends take no space. This keeps related ops together even if
//! other keys have a hundred thousand lines between them. Distances are therefore not proportional to time,
//! which only the axis shows.
//!
//! For a contradiction, arrows show the real-time order between the needed ops, which is what rules out a
//! linearization. For a valid history, dots show the linearization points.

use std::collections::BTreeSet;
use std::fmt::Write as _;

use checker_core::{Linearization, Names, Standing, Verdict, Witness, WitnessOp};
use history::{Attempt, History, Key, NodeId, Operation, Process};
use rustc_hash::FxHashMap;
use serde_json::{Value, json};

use crate::draw::answers::Answers;
use crate::draw::impact::Hold;
use crate::draw::text::{label, shortened};
use crate::draw::totals::Totals;
use crate::draw::words::{client_at, counted, grouped, pairs};

/// The maximum number of ops in the timeline.
const MAX_DRAWN: usize = 1_200;

/// The maximum number of drawn ops on keys outside the witness.
const MAX_OTHERS: usize = 400;

/// Ops up to this many lines away from the witness may be drawn.
const AROUND: u64 = 400;

/// How many characters of a value are shown.
const VALUE: usize = 40;

/// How many columns the overview has.
const OVERVIEW_COLUMNS: usize = 280;

// --- selecting ops ---------------------------------------------------------------------------------

/// The ascending indexes of the drawn ops, and the range of history lines that the timeline covers.
pub(super) struct Drawn {
    pub(super) ops: Vec<usize>,
    window: (u64, u64),
    /// The line at which the main finding occurred.
    pub(super) focus: Option<u64>,
    /// The keys of the ops of the witness.
    keys: BTreeSet<Option<Key>>,
}

/// Chooses the ops to draw: those around the witness or, if there are no witness ops, those around `time`,
/// the time of the main finding. With neither, chooses the first ops of the history.
pub(super) fn choose<O: Operation>(
    history: &History<O, O::Ret>,
    witness: Option<&Witness>,
    time: Option<u64>,
) -> Drawn {
    let witness = witness.filter(|witness| !witness.ops.is_empty());
    let last_line_until = |time: u64| {
        let invocations = history.attempts.iter().map(|op| op.invoked);
        invocations.filter(|at| at.time <= time).map(|at| at.index).max()
    };
    let Some(focus) = witness.map(|witness| witness.prefix_ends).or_else(|| last_line_until(time?)) else {
        let ops: Vec<usize> = (0..history.attempts.len().min(MAX_DRAWN)).collect();
        let last = ops.last().map_or(0, |&op| history.attempts[op].invoked.index);
        return Drawn { ops, window: (0, last), focus: None, keys: BTreeSet::new() };
    };
    let shown: BTreeSet<u64> = witness.iter().flat_map(|witness| &witness.ops).map(|op| op.invoked).collect();
    let of_witness = history.attempts.iter().filter(|attempt| shown.contains(&attempt.invoked.index));
    let keys: BTreeSet<Option<Key>> = of_witness.map(|attempt| attempt.key.clone()).collect();
    let first = shown.first().copied().unwrap_or(focus).saturating_sub(AROUND);
    let last = focus.saturating_add(AROUND);
    // Sorted by rank (witness, same key, other keys), then by the distance from the focus.
    let mut near: Vec<(u8, u64, usize)> = Vec::new();
    for (place, attempt) in history.attempts.iter().enumerate() {
        let from = attempt.invoked.index;
        let rank = if shown.contains(&from) { 0 } else { 1 + u8::from(!keys.contains(&attempt.key)) };
        let inside = from <= last && from >= first;
        if rank == 0 || inside {
            near.push((rank, from.abs_diff(focus), place));
        }
    }
    near.sort_unstable();
    let others = near.partition_point(|&(rank, ..)| rank < 2);
    near.truncate(MAX_DRAWN.min(others + MAX_OTHERS));
    let mut ops: Vec<usize> = near.into_iter().map(|(_, _, place)| place).collect();
    ops.sort_unstable();
    let line = |op: Option<&usize>| op.map_or(0, |&op| history.attempts[op].invoked.index);
    let window = (line(ops.first()), line(ops.last()).max(focus));
    Drawn { ops, window, focus: Some(focus), keys }
}

// --- data for the HTML report ----------------------------------------------------------------------

pub(super) fn figure<O: Operation>(
    history: &History<O, O::Ret>,
    verdict: &Verdict,
    witness: Option<&Witness>,
    drawn: &Drawn,
    answers: &Answers<'_>,
) -> Value {
    let lanes = Lanes::from_history(history, drawn, answers.names);
    let shown = witness.map_or(&[][..], |witness| &witness.ops);
    let orders = match verdict {
        Verdict::Valid { linearization: Some(linearization), .. } => orders(linearization, history, drawn),
        _ => FxHashMap::default(),
    };
    let holds: FxHashMap<u64, &Hold> = answers.holds.0.iter().map(|hold| (hold.asked, hold)).collect();
    let culprit = witness.and_then(Witness::culprit).map(|op| op.invoked);
    let ops = drawn.ops.iter().map(|&place| {
        let attempt = &history.attempts[place];
        let described = describe(attempt);
        let from = attempt.invoked.index;
        let is_acknowledged = described.standing == Standing::Acknowledged;
        let known = shown.iter().find(|op| op.invoked == from);
        let needed = known.is_some_and(|op| op.needed);
        json!({
            "lane": lanes.of[&attempt.process],
            "key": attempt.key,
            "from": from,
            "began": attempt.invoked.time,
            "to": attempt.completed.map(|at| at.index),
            "ended": attempt.completed.map(|at| at.time),
            "outcome": if is_rejected(attempt) || attempt.failed() { 1 } else if is_acknowledged { 0 } else { 2 },
            "label": label(&described, VALUE),
            "name": witness.zip(known).and_then(|(witness, op)| witness.name_of(op)),
            "hold": holds.get(&from).map(|hold| json!({ "to": hold.to })),
            "tip": tip(attempt, answers.names),
            "needed": needed,
            "named": known.is_some_and(|op| op.named),
            "culprit": needed && culprit == Some(from),
            "other": !drawn.keys.is_empty() && !drawn.keys.contains(&attempt.key),
            "order": orders.get(&from),
        })
    });
    let lines = history.lines;
    json!({
        "ops": ops.collect::<Vec<Value>>(),
        "lanes": lanes.names,
        "pairs": witness.map_or_else(Vec::new, |witness| {
            pairs(witness).into_iter().map(|(one, two)| (one.invoked, two.invoked)).collect::<Vec<_>>()
        }),
        "needs": witness.is_some_and(|witness| witness.ops.iter().any(|op| op.needed)),
        "since": witness.and_then(|witness| witness.since),
        "focus": drawn.focus,
        "lines": lines,
        "window": [drawn.window.0, drawn.window.1],
        "density": answers.totals.map_or_else(|| density(history), Totals::density),
        "caption": format!(
            "The whole history has {} in {} lines. The frame marks the part that is drawn below. Widths count lines, not time.",
            counted(answers.totals.map_or(history.attempts.len(), |totals| totals.ops), "operation"),
            grouped(lines)
        ),
    })
}

/// True if the op returned `false`, meaning that it was rejected and had no effect.
fn is_rejected<O: Operation>(attempt: &Attempt<O, O::Ret>) -> bool {
    attempt.ret().is_some_and(|ret| attempt.op.completion(ret).result == Some(Value::Bool(false)))
}

/// Describes an op with the outcome that it has in the whole history.
fn describe<O: Operation>(attempt: &Attempt<O, O::Ret>) -> WitnessOp {
    WitnessOp::in_prefix(attempt, u64::MAX)
}

/// One lane for each process with drawn ops, sorted by node.
struct Lanes {
    of: FxHashMap<Process, usize>,
    names: Vec<String>,
}

impl Lanes {
    fn from_history<O: Operation>(history: &History<O, O::Ret>, drawn: &Drawn, names: &Names) -> Lanes {
        let ops = drawn.ops.iter().map(|&place| &history.attempts[place]);
        let all: FxHashMap<Process, Option<NodeId>> = ops.map(|op| (op.process, op.node)).collect();
        let mut sorted: Vec<(Option<NodeId>, Process)> =
            all.into_iter().map(|(process, node)| (node, process)).collect();
        sorted.sort_unstable();
        let name = |(node, process): &(Option<NodeId>, Process)| client_at(names, *process, *node);
        Lanes {
            names: sorted.iter().map(name).collect(),
            of: sorted.iter().enumerate().map(|(lane, &(_, process))| (process, lane)).collect(),
        }
    }
}

/// Maps each drawn op's invocation line to its position in its key's linearization.
fn orders<O: Operation>(
    linearization: &Linearization,
    history: &History<O, O::Ret>,
    drawn: &Drawn,
) -> FxHashMap<u64, usize> {
    let drawn: BTreeSet<u64> = drawn.ops.iter().map(|&op| history.attempts[op].invoked.index).collect();
    let all = linearization.keys.iter().flat_map(|key| key.order.iter().enumerate());
    all.filter(|(_, from)| drawn.contains(from)).map(|(place, &from)| (from, place)).collect()
}

/// Returns the `[ok, fail, info]` counts of the ops invoked in each column of the overview.
fn density<O: Operation>(history: &History<O, O::Ret>) -> Vec<[u32; 3]> {
    let mut parts = vec![[0; 3]; OVERVIEW_COLUMNS];
    let lines = u128::from(history.lines.max(1));
    for attempt in &history.attempts {
        let part = u128::from(attempt.invoked.index) * OVERVIEW_COLUMNS as u128 / lines;
        let part = usize::try_from(part).map_or(OVERVIEW_COLUMNS - 1, |part| part.min(OVERVIEW_COLUMNS - 1));
        let outcome = if attempt.failed() { 1 } else { usize::from(attempt.is_open()) * 2 };
        parts[part][outcome] += 1;
    }
    parts
}

/// Returns the tooltip of an op.
pub(super) fn tip<O: Operation>(attempt: &Attempt<O, O::Ret>, names: &Names) -> String {
    let shown = describe(attempt);
    let client = client_at(names, attempt.process, attempt.node);
    let key = attempt.key.as_ref().map_or_else(String::new, |key| format!(", key {key}"));
    let mut tip = format!("{}\n{client}{key}\n", label(&shown, 200));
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
        None => write!(tip, "index {}, no response\nfrom {}", began.index, seconds(began.time)),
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
