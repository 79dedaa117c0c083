//! Explains a violation using the `Debug` output of the user's operations and results. It assumes nothing
//! about what those operations mean.

use std::fmt::Debug;

use checker_core::step_function::{Blame, Contradiction, Correction};
use checker_core::{Assessment, By, MAX_NEEDED, Standing, Verdict, Witness, WitnessOp};
use history::{Attempt, Completion, History, Invocation, Moment, Plain};
use serde_json::Value;

use super::Violation;
use crate::draw::text::{UNNAMED, label, shortened};

/// The number of characters that a sentence shows of an operation or a result.
pub(super) const MAX_LABEL: usize = 120;
/// The number of operations to show if the contradiction couldn't be reduced.
const UNREDUCED_OPS: usize = 12;
/// The maximum number of extra operations that the timeline shows because they are concurrent with the
/// operation that returned the impossible result.
const MAX_OVERLAPPING: usize = 5;

/// Replaces each operation and result with its `Debug` string.
pub(super) fn labeled<Op: Debug, Ret: Debug>(history: &History<Op, Ret>) -> History<Plain, Completion> {
    // Zero the timestamps to keep the HTML report from charting reads and writes over time. We don't know
    // which of the user's operations are reads or writes.
    let untimed = |moment: Moment| Moment { time: 0, ..moment };
    let attempts = history.attempts.iter().map(|attempt| {
        let value = Value::from(format!("{:?}", attempt.op));
        let answered =
            |result: &Ret| Completion { value: value.clone(), result: Some(format!("{result:?}").into()) };
        Attempt {
            process: attempt.process,
            node: attempt.node,
            key: attempt.key.clone(),
            invoked: untimed(attempt.invoked),
            completed: attempt.completed.map(untimed),
            outcome: attempt.outcome.map(answered),
            op: Plain(Invocation { f: UNNAMED.to_owned(), value }),
        }
    });
    History { attempts: attempts.collect(), lines: history.lines, ..History::default() }
}

pub(super) fn violation(history: &History<Plain, Completion>, contradiction: &Contradiction) -> Violation {
    let end = contradiction.end;
    let last = history.attempts.iter().find(|op| op.completed.is_some_and(|moment| moment.index == end));
    let last = last.expect("the prefix ends with a result");
    let prefix = history.attempts.iter().filter(|op| op.key == last.key && op.invoked.index < end);
    let mut ops: Vec<WitnessOp> = prefix.clone().map(|op| WitnessOp::in_prefix(op, end)).collect();

    let last_failed = ops.iter().rfind(|op| op.standing == Standing::Failed).map(describe);
    let reduced = contradiction.blame.as_ref().filter(|blame| blame.conflicting.len() < MAX_NEEDED);
    let mut sentences = if let Some(blame) = reduced {
        let changes = blame.correction.as_ref().map_or(&[][..], |correction| &correction.changes);
        for op in &mut ops {
            op.needed = op.completed == Some(end) || blame.conflicting.contains(&op.invoked);
            op.named = op.needed || blame.related.contains(&op.invoked) || changes.contains(&op.invoked);
        }
        let mut sentences = sentences(&ops, end, blame);

        // Also show a few operations that overlap `last`. If its thread was preempted, there can be
        // thousands, so keep those that completed latest.
        let overlaps =
            |op: &WitnessOp| op.standing == Standing::Open || op.completed > Some(last.invoked.index);
        let mut overlapping: Vec<_> =
            ops.iter_mut().zip(prefix).filter(|(op, _)| !op.named && overlaps(op)).collect();
        overlapping.sort_by_key(|(_, attempt)| attempt.completed.map_or(u64::MAX, |moment| moment.index));
        let hidden = overlapping.len().saturating_sub(MAX_OVERLAPPING);
        for (op, _) in &mut overlapping[hidden..] {
            op.named = true;
        }
        if hidden > 0 {
            sentences.push(format!(
                "The timeline omits {hidden} of the operations that overlap the impossible result."
            ));
        }
        ops.retain(|op| op.named);
        sentences
    } else {
        let first_shown = ops[ops.len().saturating_sub(UNREDUCED_OPS)].invoked;
        ops.retain(|op| op.invoked >= first_shown || op.completed == Some(end));
        vec![
            format!("No order explains the results up to index {end}."),
            "The checker couldn't reduce them to a few operations, so it shows the last ones.".to_owned(),
        ]
    };
    if let Some(op) = last_failed {
        sentences.push(format!("This assumes that failed operations, such as {op}, had no effect."));
    }
    let witness = Witness {
        sentence: sentences.join(" "),
        key: last.key.clone(),
        by: By { engine: "a search".into(), since: "the model is a step function".into() },
        prefix_ends: end,
        shortest: contradiction.blame.is_some(),
        ops,
        minimal: reduced.is_some_and(|blame| blame.is_minimal),
        since: None,
        // `others` counts operations that are irrelevant to the violation. We only know that the omitted
        // operations' results are irrelevant, not their effects, so report none.
        others: 0,
        states: Vec::new(),
    };
    let assessment = Assessment::new(Verdict::Invalid { witness: Box::new(witness) }, Vec::new());
    Violation::new(history, &assessment, &sentences)
}

fn describe(op: &WitnessOp) -> String {
    // Cite an open operation by its invocation index, because the timeline doesn't show its completion.
    let completed = if op.standing == Standing::Open { None } else { op.completed };
    format!("{} (index {})", label(op, MAX_LABEL), completed.unwrap_or(op.invoked))
}

/// Returns sentences that list the operations after which the model would return the correct result.
fn derivation(ops: &[WitnessOp], correction: &Correction) -> Vec<String> {
    if correction.changes.is_empty() {
        return vec!["The model returns that in its initial state.".to_owned()];
    }
    // List operations without their results. A summary replays only some of the operations, so they might
    // return different results from the recorded ones.
    let list = |invocations: &[u64]| {
        let listed = invocations.iter().filter_map(|&invoked| ops.iter().find(|op| op.invoked == invoked));
        listed.map(|op| describe(&WitnessOp { result: None, ..op.clone() })).collect::<Vec<_>>().join(", ")
    };
    let mut sentences = vec![format!("The model returns that after {}.", list(&correction.changes))];
    if correction.omitted > 0 {
        let effect = match correction.summary.as_deref() {
            Some([]) => "cancel out".to_owned(),
            Some(summary) => format!("have the same effect as {}", list(summary)),
            None => "aren't shown, and may also affect the result".to_owned(),
        };
        sentences.push(format!("Earlier state changes ({} in all) {effect}.", correction.omitted));
    }
    sentences
}

/// Formats a correct result so that the reader can tell it from the actual result.
fn contrast(correct: &str, actual: &str) -> String {
    let short = shortened(correct, MAX_LABEL);
    if correct == actual {
        return format!("another {short}, but `Debug` doesn't show the difference");
    }
    if short != shortened(actual, MAX_LABEL) {
        return short;
    }
    let common = correct.chars().zip(actual.chars()).take_while(|(one, other)| one == other).count();
    let start = common.saturating_sub(MAX_LABEL / 4);
    let excerpt = |text: &str| text.chars().skip(start).take(MAX_LABEL / 2).collect::<String>();
    format!("…{}… instead of …{}…", excerpt(correct), excerpt(actual))
}

fn sentences(ops: &[WitnessOp], end: u64, blame: &Blame) -> Vec<String> {
    let list = |is_listed: &dyn Fn(&WitnessOp) -> bool, separator| {
        ops.iter().filter(|op| is_listed(op)).map(describe).collect::<Vec<_>>().join(separator)
    };
    let culprit = list(&|op| op.completed == Some(end), "");
    let together = match blame.conflicting.len() {
        0 => String::new(),
        1..=3 => format!(" together with {}", list(&|op| blame.conflicting.contains(&op.invoked), " and ")),
        count => format!(" together with {count} earlier results"),
    };
    let mut sentences =
        vec![format!("No order explains {culprit}{together}, whatever the other operations returned.")];
    if let Some(correction) = &blame.correction {
        let actual = ops.iter().find(|op| op.completed == Some(end)).and_then(|op| op.result.as_ref());
        let result = contrast(&correction.result, actual.and_then(Value::as_str).unwrap_or_default());
        sentences.push(format!("A correct result at index {end} would have been {result}."));
        sentences.extend(derivation(ops, correction));
    }
    if !blame.related.is_empty() {
        let related = list(&|op| blame.related.contains(&op.invoked), " or ");
        sentences.push(format!("This contradiction would disappear if {related} had timed out."));
    }
    if !blame.is_minimal {
        sentences
            .push("The checker reached a limit while reducing, so fewer results may be enough.".to_owned());
    }
    sentences
}
