//! Finds register responses that no write can explain. This takes one pass, and doesn't require unique
//! values.
//!
//! An acknowledged op *shows* what the register held at some moment after the op began. Suppose that such an
//! op shows 2, and ends before a read of 4 begins. Then a write of 4 took effect in between, so it must have
//! begun before the read ended, and ended after the first op began. If there is no such write, the two ops
//! contradict each other. A successful cas is checked like a read. A cas that found another value needs the
//! opposite: an op that replaced the expected value.
//!
//! A write that timed out may take effect at any later time, so it counts as never ending. There is one
//! exception: if a response shows a value that only this write can have written, the write took effect before
//! that response.
//!
//! Each response is checked separately, so the pass doesn't notice when two responses need the same write at
//! different times. The search finds those contradictions.

use std::cmp::Reverse;
use std::collections::hash_map::Entry;

use rustc_hash::FxHashMap;

use crate::engine::events::{Event, events};
use crate::engine::meter::{Meter, Reserved, Stop};
use crate::engine::rules::{Precheck, Violation};
use crate::register::{Op, Register, Ret};
use crate::span::Span;
use crate::testing::Mutant;

pub(super) static PRECHECK: Precheck<Register> = Precheck {
    name: "overwrites",
    since: "a register keeps its value until a write replaces it",
    property: "no response has a value that was never written, written only later, or definitely overwritten",
    find,
};

/// The content of a register. `None` is the empty register.
type Content = Option<u64>;

#[expect(clippy::trivially_copy_pass_by_ref, reason = "all prechecks have this signature")]
fn find(
    _: &Register,
    initial: &Content,
    spans: &[Span<'_, Op>],
    meter: &Meter,
) -> Result<Option<Violation>, Stop> {
    let mut pass = Pass {
        spans,
        initial: *initial,
        contents: FxHashMap::default(),
        shown: Greatest::default(),
        writes: Greatest::default(),
        rivals: FxHashMap::default(),
        reserved: Reserved::none(meter),
    };
    for event in events(&mut spans.iter().map(|span| (span.from(), span.to())), Mutant::None) {
        match event {
            Event::Invoked(op) => pass.invoke(op)?,
            Event::Acknowledged(op) => {
                if let Some(violation) = pass.check(op) {
                    return Ok(Some(violation));
                }
                pass.acknowledge(op)?;
            }
        }
    }
    Ok(None)
}

/// The condition that a response puts on the register, at some moment during its op.
#[derive(Clone, Copy)]
enum Need {
    Holds(Content),
    Lacks(u64),
}

impl Need {
    fn from_span(span: &Span<'_, Op>) -> Option<Need> {
        match (span.attempt.op, span.ret()?) {
            (Op::Read, Ret::Value(content)) => Some(Need::Holds(*content)),
            (Op::Cas { from, .. }, Ret::Swapped(true)) => Some(Need::Holds(Some(from))),
            (Op::Cas { from, .. }, Ret::Swapped(false)) => Some(Need::Lacks(from)),
            _ => None,
        }
    }

    /// True if the op can make this condition true, provided that it succeeds.
    fn can_be_met_by(self, op: Op) -> bool {
        match (self, op) {
            (_, Op::Read) => false,
            (Need::Holds(content), Op::Write(value)) => content == Some(value),
            (Need::Holds(content), Op::Cas { from, to }) => content == Some(to) && from != to,
            (Need::Lacks(lacked), Op::Write(value)) => value != lacked,
            (Need::Lacks(lacked), Op::Cas { from, to }) => from == lacked && to != lacked,
        }
    }
}

/// True for a compare-and-set that reported a mismatch.
fn is_rejected(span: &Span<'_, Op>) -> bool {
    span.ret() == Some(&Ret::Swapped(false))
}

/// The facts collected so far about one value of the register, or about its empty state. Ops are identified
/// by their index in invocation order.
#[derive(Clone, Copy, Default)]
struct Facts {
    /// The last line at which an op may have written this content, or 0 if no op may have.
    written_until: u64,
    /// The last line at which a cas may have replaced this content, or 0.
    replaced_until: u64,
    has_several_writers: bool,
    /// The first read or successful cas that observed this content.
    first_found_by: Option<u32>,
    /// The last-invoked acknowledged op that read or wrote this content.
    shown_by: Option<u32>,
    /// The last-invoked cas that expected this content and reported a mismatch.
    missed_by: Option<u32>,
}

/// A running maximum over `(number, content)` pairs, which can return the greatest number for any content
/// *except* a given one. It only needs to store the top two numbers with different contents.
#[derive(Default)]
struct Greatest<T> {
    first: Option<(T, Content)>,
    /// The greatest number whose content differs from the content of `first`.
    second: Option<T>,
}

impl<T: Copy + Ord> Greatest<T> {
    fn insert(&mut self, number: T, content: Content) {
        match self.first {
            Some((first, same)) if same == content => self.first = Some((first.max(number), content)),
            Some((first, _)) if first > number => self.second = self.second.max(Some(number)),
            first => {
                self.second = first.map(|(first, _)| first);
                self.first = Some((number, content));
            }
        }
    }

    fn except(&self, content: Content) -> Option<T> {
        let (first, of_first) = self.first?;
        if of_first == content { self.second } else { Some(first) }
    }
}

struct Pass<'s, 'a> {
    spans: &'s [Span<'a, Op>],
    initial: Content,
    contents: FxHashMap<Content, Facts>,
    /// The indexes of acknowledged ops, each paired with the content that the op read or wrote. Used to find
    /// the latest op that saw a different content.
    shown: Greatest<u32>,
    /// The completion lines of the writes invoked so far, each paired with the written value. This doesn't
    /// include cas ops.
    writes: Greatest<u64>,
    /// Maps each in-flight op to its *rival*: the latest op that completed before it began and conflicts with
    /// its result. For example, the rival of a read of 4 may be a write of 2. Some write must take effect
    /// between the two ops.
    rivals: FxHashMap<u32, u32>,
    reserved: Reserved<'s>,
}

impl Pass<'_, '_> {
    fn facts(&self, content: Content) -> Facts {
        self.contents.get(&content).copied().unwrap_or_default()
    }

    fn facts_mut(&mut self, content: Content) -> Result<&mut Facts, Stop> {
        match self.contents.entry(content) {
            Entry::Occupied(known) => Ok(known.into_mut()),
            Entry::Vacant(new) => {
                // Charge three times the entry's size, because a hash table may be less than half full.
                self.reserved.charge(3 * size_of::<(Content, Facts)>())?;
                Ok(new.insert(Facts::default()))
            }
        }
    }

    fn invoke(&mut self, op: u32) -> Result<(), Stop> {
        let span = self.spans[op as usize];
        let rival = match Need::from_span(&span) {
            Some(Need::Holds(content)) => self.shown.except(content).max(self.facts(content).missed_by),
            Some(Need::Lacks(value)) => self.facts(Some(value)).shown_by,
            None => None,
        };
        if let Some(rival) = rival {
            self.rivals.insert(op, rival);
        }

        // If the op writes a value, record that the write may take effect at any time until the op completes.
        let written = match span.attempt.op {
            Op::Write(value) => {
                self.writes.insert(span.end(), Some(value));
                value
            }
            Op::Cas { from, to } if from != to && !is_rejected(&span) => {
                let replaced = self.facts_mut(Some(from))?;
                replaced.replaced_until = replaced.replaced_until.max(span.end());
                to
            }
            Op::Read | Op::Cas { .. } => return Ok(()),
        };
        let facts = self.facts_mut(Some(written))?;
        facts.has_several_writers = facts.written_until > 0;
        facts.written_until = facts.written_until.max(span.end());
        Ok(())
    }

    /// Checks the response of `op` against the writes invoked so far. Returns a violation if neither they nor
    /// the initial value can explain it.
    fn check(&mut self, op: u32) -> Option<Violation> {
        let need = Need::from_span(&self.spans[op as usize])?;
        let rival = self.rivals.remove(&op);
        let (is_met_initially, last_chance) = match need {
            Need::Holds(content) => (self.initial == content, self.facts(content).written_until),
            Need::Lacks(value) => {
                let overwritten_until = self.writes.except(Some(value)).unwrap_or_default();
                (self.initial != Some(value), overwritten_until.max(self.facts(Some(value)).replaced_until))
            }
        };
        let is_possible = match rival {
            Some(rival) => last_chance > self.spans[rival as usize].from(),
            None => is_met_initially || last_chance > 0,
        };
        if is_possible { None } else { Some(self.violation(op, need, rival)) }
    }

    /// Records the values that an acknowledged op observed or wrote, for checking later responses.
    fn acknowledge(&mut self, op: u32) -> Result<(), Stop> {
        let span = self.spans[op as usize];
        let found = match Need::from_span(&span) {
            Some(Need::Lacks(value)) => {
                let facts = self.facts_mut(Some(value))?;
                facts.missed_by = facts.missed_by.max(Some(op));
                return Ok(());
            }
            Some(Need::Holds(content)) => Some(content),
            None => None,
        };
        if let Some(content) = found
            && content != self.initial
        {
            let facts = self.facts_mut(content)?;
            facts.first_found_by.get_or_insert(op);
            // The only writer of the value has taken effect by now, even if it timed out.
            if !facts.has_several_writers {
                facts.written_until = facts.written_until.min(span.end());
            }
        }

        let left = match span.attempt.op {
            Op::Write(value) | Op::Cas { to: value, .. } => Some(Some(value)),
            Op::Read => found,
        };
        if let Some(content) = left {
            self.shown.insert(op, content);
            let facts = self.facts_mut(content)?;
            facts.shown_by = facts.shown_by.max(Some(op));
        }
        Ok(())
    }

    /// Collects the responses that contradict `culprit`, the op with the impossible result.
    ///
    /// A witness treats every op that it doesn't list as indeterminate, so an unlisted op could take effect
    /// late, or succeed although it was rejected. The violation must therefore list each *helper*: an op that
    /// could then satisfy `need`. Helpers that ended before the line `since` can be left out.
    fn violation(&self, culprit: u32, need: Need, rival: Option<u32>) -> Violation {
        let span = |op: u32| &self.spans[op as usize];
        let in_time = (0..).zip(self.spans).take_while(|(_, other)| other.from() < span(culprit).end());
        let helpers = in_time.filter(|&(op, other)| op != culprit && need.can_be_met_by(other.attempt.op));
        let mut helpers: Vec<u32> = helpers.map(|(op, _)| op).collect();
        let Some(rival) = rival else { return Violation { culprit, others: helpers, since: None } };
        let mut since = span(rival).from();

        // A matching write that was still open when `rival` began would normally explain the result. It was
        // ruled out only because an earlier response had already observed its value, so list that response
        // instead of the write.
        let outlasts = |&op: &u32| span(op).end() > since && !is_rejected(span(op));
        if let (Some(position), Need::Holds(content)) = (helpers.iter().position(outlasts), need) {
            helpers.remove(position);
            helpers.extend(self.facts(content).first_found_by);
            helpers.push(rival);
            return Violation { culprit, others: helpers, since: None };
        }

        // Move `since` back until none of the `helpers` is in flight at that line. The helpers that ended
        // before it can then be left out.
        helpers.sort_by_key(|&op| Reverse(span(op).end()));
        let mut others = vec![rival];
        for op in helpers {
            if span(op).end() < since {
                return Violation { culprit, others, since: Some(since) };
            }
            since = since.min(span(op).from());
            others.push(op);
        }
        Violation { culprit, others, since: None }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::interface::Budget;
    use crate::span::{by_key, spans};
    use crate::testing::brute_force::{Values, histories};
    use crate::testing::prechecks::assert_is_sound;
    use crate::testing::random::history;

    #[test]
    fn violations_are_contradictions() {
        for values in [Values::Few, Values::Unique] {
            assert_is_sound(&Register, &PRECHECK, &[None, Some(0)], histories(values));
        }
    }

    /// Returns the index of the op whose result the precheck finds impossible. Commas separate the lines of
    /// the history.
    fn culprit(lines: &str) -> Option<u32> {
        let history = history::<Op>(&lines.replace(", ", "\n"));
        let spans = spans(&by_key(&history)[0].1, u64::MAX, Mutant::None);
        let found = find(&Register, &None, &spans, &Meter::new(&Budget::default())).unwrap();
        found.map(|violation| violation.culprit)
    }

    #[test]
    fn value_must_be_written_before_the_read_ends() {
        assert_eq!(culprit("0 read, 0 ! 1, 0 write 1, 0 ! 1"), Some(0));
        assert_eq!(culprit("0 read, 1 write 1, 0 ! 1"), None);
        assert_eq!(culprit("0 cas [0,1], 0 ! [0,1] = false, 0 read, 0 ! 1"), Some(1));
    }

    #[test]
    fn overwritten_value_cannot_be_read_or_swapped() {
        let overwritten = "0 write 1, 0 ! 1, 0 write 1, 0 ! 1, 1 write 3, 1 ?, 0 write 2, 0 ! 2";
        assert_eq!(culprit(&format!("{overwritten}, 0 read, 0 ! 1")), Some(4));
        assert_eq!(culprit(&format!("{overwritten}, 0 cas [1,5], 0 ! [1,5] = true")), Some(4));
        assert_eq!(culprit(&format!("{overwritten}, 0 read, 0 ! 3")), None);
    }

    #[test]
    fn timed_out_write_ends_when_only_it_explains_a_read() {
        let read_twice = "1 write 1, 1 ?, 0 read, 0 ! 1, 0 write 2, 0 ! 2, 0 read, 0 ! 1";
        assert_eq!(culprit(read_twice), Some(3));
        assert_eq!(culprit(&format!("0 write 1, 0 ! 1, {read_twice}")), None);
    }

    #[test]
    fn rejected_cas_needs_an_op_that_replaced_the_value() {
        let rejected = "0 write 1, 0 ! 1, 0 cas [1,2], 0 ! [1,2] = false";
        assert_eq!(culprit(&format!("1 cas [3,4], 1 ?, {rejected}")), Some(2));
        assert_eq!(culprit(&format!("1 cas [1,4], 1 ?, {rejected}")), None);
        assert_eq!(culprit(&format!("1 write 4, 1 ?, {rejected}")), None);
    }
}
