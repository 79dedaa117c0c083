//! Describes a contradiction in one sentence that a person can check by eye.
//!
//! The search finds the shortest prefix that is not linearizable. The op whose response ends that prefix is
//! the *culprit*, and [`Model::explain`] describes what contradicts it. This module has the default
//! explanation and the formatting helpers that all data types share.

use history::{Attempt, Operation};

use crate::evidence::shrink::Contradiction;
use crate::interface::{Model, RetOf};
use crate::span::{Span, all_spans, span_at};
use crate::verdict::{Standing, WitnessOp};

/// A prefix of one key's ops that is not linearizable.
pub struct Refuted<'a, M: Model> {
    /// The model that the ops were checked against.
    pub(crate) model: &'a M,
    /// The key's state before the first op.
    pub(crate) initial: M::State,
    /// The ops invoked in the prefix, including failed ops, in invocation order. Ops that are acknowledged
    /// after the prefix count as open.
    pub(crate) spans: Vec<Span<'a, M::Op>>,
    /// The op whose acknowledgement ends the prefix, as an index into `spans`.
    pub(crate) culprit: usize,
    /// States that were possible where the search got stuck.
    pub(crate) states: Vec<M::State>,
    /// The reduced set of ops that contradict each other. It is `None` in the first call to
    /// [`Model::explain`], which happens before the reduction and suggests the ops to try first.
    pub(crate) contradiction: Option<Contradiction>,
}

/// A human-readable explanation of why a history is not linearizable.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Explanation {
    /// The explanation, as one sentence.
    pub(crate) sentence: String,
    /// The ops that the sentence mentions, as indexes into [`Refuted::spans`].
    pub(crate) named: Vec<usize>,
}

impl<'a, M: Model> Refuted<'a, M> {
    pub(crate) fn new(
        model: &'a M,
        initial: M::State,
        attempts: &[&'a Attempt<M::Op, RetOf<M>>],
        cut: u64,
        states: Vec<M::State>,
    ) -> Refuted<'a, M> {
        let spans = all_spans(attempts, cut);
        let culprit = spans.iter().position(|span| span.to() == Some(cut));
        let culprit = culprit.expect("the shortest bad prefix ends where an op was acknowledged");
        Refuted { model, initial, spans, culprit, states, contradiction: None }
    }

    /// The op whose acknowledgement ends the prefix.
    pub(crate) fn culprit(&self) -> &Span<'a, M::Op> {
        &self.spans[self.culprit]
    }

    /// Finds the last acknowledged op that matches `wanted` and completed before the culprit was invoked.
    /// Falls back to the matching op that completed last. Never returns the culprit.
    pub(crate) fn last_before(&self, mut wanted: impl FnMut(&Span<'a, M::Op>) -> bool) -> Option<usize> {
        self.last_wanted(&mut wanted)
    }

    fn last_wanted(&self, wanted: &mut dyn FnMut(&Span<'a, M::Op>) -> bool) -> Option<usize> {
        let began = self.culprit().from();
        let mut last = None;
        for (number, span) in self.spans.iter().enumerate() {
            if !span.is_open() && number != self.culprit && wanted(span) {
                last = last.max(Some((span.end() < began, span.end(), number)));
            }
        }
        last.map(|(.., number)| number)
    }

    /// The possible states as text, joined by "or".
    pub(crate) fn possible_states(&self) -> Option<String> {
        let shown: Vec<String> = self.states.iter().map(|state| self.model.show(state)).collect();
        if shown.is_empty() { None } else { Some(shown.join(" or ")) }
    }
}

/// Explains a contradiction using only the culprit's result and the states that were possible before it.
pub(crate) fn by_states<O: Operation>(culprit: &Span<'_, O>, states: &[String]) -> String {
    let states = if states.is_empty() { "one that is not known".to_owned() } else { states.join(" or ") };
    let answered = answered_op(culprit, written_answer);
    format!("{answered}, but after all ops acknowledged before, the state can only be {states}")
}

/// Explains a contradiction without knowledge of the data type. This is the default for [`Model::explain`].
pub(crate) fn in_general<M: Model>(refuted: &Refuted<'_, M>) -> Explanation {
    let statement = |span: &Span<'_, M::Op>| answered_op(span, |op, ret| refuted.model.show_answer(op, ret));
    if let Some(explanation) = by_listing_ops(refuted, statement) {
        return explanation;
    }
    let culprit = refuted.culprit();
    let mut named = vec![refuted.culprit];
    let mut sentence = format!("{}, but no order of the ops before it explains that", statement(culprit));
    if let Some(last) = refuted.last_before(|_| true) {
        named.push(last);
        sentence.push_str("; the last one acknowledged before was ");
        sentence.push_str(&op_name(&refuted.spans[last]));
    }
    Explanation { sentence, named }
}

/// The maximum number of ops that an explanation lists, in addition to the op that ended last.
const MAX_LISTED: usize = 8;

/// Explains a contradiction by listing the ops that form it. Returns `None` if the prefix hasn't been reduced
/// to those ops yet. This works for every data type, but a sentence written for a specific anomaly is
/// clearer.
pub(crate) fn by_listing_ops<M: Model>(
    refuted: &Refuted<'_, M>,
    statement: impl Fn(&Span<'_, M::Op>) -> String,
) -> Option<Explanation> {
    let end = |op: usize| refuted.spans[op].end();
    list(refuted.contradiction.as_ref()?, &end, &|op| statement(&refuted.spans[op]))
}

fn list(
    contradiction: &Contradiction,
    end: &dyn Fn(usize) -> u64,
    statement: &dyn Fn(usize) -> String,
) -> Option<Explanation> {
    let mut others = contradiction.needed.clone();
    others.sort_by_key(|&op| end(op));
    let last = others.pop()?;
    let last_answer = statement(last);
    let count = others.len();
    // If there are too many ops, list only those that ended last.
    others.drain(..count.saturating_sub(MAX_LISTED));
    let before = contradiction.since.map_or_else(String::new, |line| {
        format!(", regardless of the state at index {line} and of earlier requests")
    });
    let listed: Vec<String> = others.iter().map(|&op| statement(op)).collect();
    let sentence = match &listed[..] {
        [] => format!("{last_answer}, which no order of the ops can explain{before}"),
        [other] => format!("{last_answer}, but {other}, and no order explains both{before}"),
        _ => {
            let (others_text, only_last) = if count == listed.len() {
                (format!("these {count} ops"), String::new())
            } else {
                (format!("{count} other ops"), format!("the last {MAX_LISTED} are: "))
            };
            let listed = listed.join("; ");
            format!(
                "{last_answer}, but no order explains this together with {others_text}{before}: {only_last}{listed}"
            )
        }
    };
    others.push(last);
    Some(Explanation { sentence, named: others })
}

/// Describes an op and its result, such as "process 1's write 9 on n2 (index 37) returned 9".
fn answered_op<O: Operation>(span: &Span<'_, O>, show: impl Fn(&O, &O::Ret) -> String) -> String {
    let answer = span.ret().map_or_else(String::new, |ret| show(&span.attempt.op, ret));
    format!("{} returned {answer}", op_name(span))
}

/// Describes an op, such as "process 1's write 9 on n2 (index 37)".
fn op_name<O: Operation>(span: &Span<'_, O>) -> String {
    let invocation = span.attempt.op.invocation();
    let value = if invocation.value.is_null() { String::new() } else { format!(" {}", invocation.value) };
    format!("process {}'s {}{value}{} {}", span.attempt.process, invocation.f, place("on", span), index(span))
}

/// Formats a response as the history records it: its `result` field if present, or else its `value`.
pub(crate) fn written_answer<O: Operation>(op: &O, ret: &O::Ret) -> String {
    let completion = op.completion(ret);
    completion.result.unwrap_or(completion.value).to_string()
}

/// Formats the op's node, such as " on n2". Empty if the node is unknown.
pub(crate) fn place<O: Operation>(preposition: &str, span: &Span<'_, O>) -> String {
    span.attempt.node.map_or_else(String::new, |node| format!(" {preposition} {node}"))
}

/// Formats an op's position in the history: its acknowledgement line, or else its invocation line.
pub(crate) fn index<O: Operation>(span: &Span<'_, O>) -> String {
    match span.to() {
        Some(to) => format!("(index {to})"),
        None if span.attempt.failed() => format!("(index {}, failed)", span.from()),
        None => format!("(index {}, unanswered)", span.from()),
    }
}

impl WitnessOp {
    /// Describes an op as it appears in the history prefix that ends at line `cut`. The op is marked as
    /// neither needed nor named.
    pub fn in_prefix<O: Operation>(attempt: &Attempt<O, O::Ret>, cut: u64) -> WitnessOp {
        witness_op(&span_at(attempt, cut), false, false)
    }
}

/// Converts a span to a [`WitnessOp`].
pub(crate) fn witness_op<O: Operation>(span: &Span<'_, O>, needed: bool, named: bool) -> WitnessOp {
    let Attempt { process, node, op, .. } = span.attempt;
    let invocation = op.invocation();
    let completion = span.ret().map(|ret| op.completion(ret));
    let (value, result) =
        completion.map_or((invocation.value, None), |completion| (completion.value, completion.result));
    let standing = match span.to() {
        Some(_) => Standing::Acknowledged,
        None if span.attempt.failed() => Standing::Failed,
        None => Standing::Open,
    };
    WitnessOp {
        process: *process,
        node: *node,
        f: invocation.f,
        value,
        result,
        invoked: span.from(),
        completed: span.attempt.completed.map(|at| at.index),
        standing,
        needed,
        named,
    }
}
