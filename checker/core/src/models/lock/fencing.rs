//! The model of fencing tokens. Each holder gets a higher token than all earlier holders, and a write is
//! accepted if and only if the resource hasn't seen a higher token.

use crate::evidence::explain::{self, Explanation, Refuted, index};
use crate::interface::{Interval, Model};
use crate::models::lock::{Op, Ret};

/// The token state of one lock.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug, Default)]
pub(super) struct Tokens {
    /// The last token issued to a holder.
    given: u64,
    /// A lower bound on the highest token written. Writes from before the history began are unknown.
    seen: u64,
    /// True if `seen` is exactly the highest token written, which holds once a write has been accepted.
    is_known: bool,
}

/// The sequential model of a lock with fencing tokens. It covers acquires and writes to the protected
/// resource.
#[derive(Clone, Copy, Debug)]
pub(super) struct Fencing;

impl Model for Fencing {
    type Op = Op;
    type State = Tokens;

    fn init(&self) -> Tokens {
        Tokens::default()
    }

    fn advance(&self, numbers: &mut Tokens, op: &Op, ret: Option<&Ret>, _: Interval) -> Option<bool> {
        let Tokens { given, seen, is_known } = numbers;
        Some(match (*op, ret) {
            (Op::Acquire(_), Some(Ret::Token(number))) => {
                let is_greater = *number > *given;
                *given = *number;
                is_greater
            }
            (Op::Write(number), Some(Ret::Refused)) if *is_known => number < *seen,
            (Op::Write(number), Some(Ret::Refused)) => {
                *seen = (*seen).max(number.saturating_add(1));
                true
            }
            (Op::Write(number), _) => {
                let is_accepted = number >= *seen;
                *seen = number;
                *is_known = true;
                is_accepted
            }
            _ => true,
        })
    }

    fn explain(&self, refuted: &Refuted<'_, Fencing>) -> Explanation {
        let culprit = refuted.culprit();
        let process = culprit.attempt.process;
        let greater = |number: u64| {
            refuted.last_before(|span| {
                span.ret() == Some(&Ret::Done)
                    && matches!(span.attempt.op, Op::Write(other) if other > number)
            })
        };
        if let (Op::Write(number), Some(Ret::Done)) = (culprit.attempt.op, culprit.ret())
            && let Some(earlier) = greater(number)
            && let Op::Write(other) = refuted.spans[earlier].attempt.op
        {
            let before = &refuted.spans[earlier];
            let sentence = format!(
                "process {process}'s write with the number {number} {} was accepted, though process {} had written with {other} {}",
                index(culprit),
                before.attempt.process,
                index(before)
            );
            return Explanation { sentence, named: vec![earlier, refuted.culprit] };
        }
        explain::in_general(refuted)
    }

    fn show(&self, numbers: &Tokens) -> String {
        let Tokens { given, seen, is_known } = numbers;
        let seen = if *is_known { format!("{seen} written") } else { "nothing written".to_owned() };
        format!("{given} given, {seen}")
    }
}
