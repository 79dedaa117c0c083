//! Tracks the search's assumptions and inferences, with their justifications.
//!
//! Each fact records the assumptions that it depends on, so retracting an assumption retracts exactly its
//! consequences. If the history is invalid, the justifications form the proof.

use rustc_hash::FxHashMap;

use super::order::{Link, Path, Point};
use crate::graph::Node;
use crate::inferred::{Read, Source};

/// An index into `Facts::all`. Later facts have higher IDs.
pub(super) type FactId = usize;
/// An index into `Facts::refutations`.
pub(super) type RefutationId = usize;

/// A choice point in the search. One of its answers must hold in any valid order.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum Question {
    /// Which transaction wrote the version that was read?
    Source(Read),
    /// Did another writer of the key come before the source of the read, or after the read?
    Overwrite { read: Read, source: Source, other: Node },
    /// Under snapshot isolation: which of two writers of a key committed before the other started?
    Conflict { key: u32, writers: [Node; 2] },
}

/// One way to resolve a [`Question`]: an ordering edge, a source for a read, or both.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug)]
pub(super) struct Answer {
    /// The edge to add, and its target. `None` only if the answer is that a read saw the initial version.
    pub(super) edge: Option<(Link, Point)>,
    /// The read and the source that this answer assigns to it, if any.
    pub(super) source: Option<(Read, Source)>,
}

/// A case split: a [`Question`], and the refutations of its impossible answers.
pub(super) struct Cases {
    pub(super) question: Question,
    /// The earlier facts without which the question wouldn't arise, such as the choice of a read's source.
    pub(super) premises: Vec<FactId>,
    pub(super) refuted: Vec<RefutationId>,
}

/// An answer that the search has assumed or inferred.
pub(super) struct Fact {
    pub(super) answer: Answer,
    /// The refutations of all other answers. An assumption has none.
    pub(super) reason: Option<Cases>,
    /// The assumptions that this fact depends on, sorted. An assumption depends on itself.
    assumptions: Vec<FactId>,
    is_retracted: bool,
}

/// The proof that one answer to a choice point of the search is impossible, with the assumptions that the
/// proof depends on.
pub(super) struct Refutation {
    pub(super) answer: Answer,
    pub(super) cause: Cause,
    assumptions: Vec<FactId>,
}

pub(super) enum Cause {
    /// The answer's edge would close a cycle with this path, which leads from its target to its source.
    Cycle(Path),
    /// Assuming the answer leaves another question with no possible answer.
    Contradiction(Cases),
}

#[derive(Default)]
pub(super) struct Facts {
    pub(super) all: Vec<Fact>,
    pub(super) refutations: Vec<Refutation>,
    /// The answers that were assumed, and led to a contradiction.
    tried: FxHashMap<Answer, RefutationId>,
    /// How many assumptions were retracted.
    pub(super) dead_ends: usize,
    /// The bytes that were allocated since the last call of [`Facts::growth`].
    bytes: usize,
}

impl Facts {
    pub(super) fn holds(&self, fact: FactId) -> bool {
        self.all_hold(&self.all[fact].assumptions)
    }

    fn all_hold(&self, assumptions: &[FactId]) -> bool {
        assumptions.iter().all(|assumption| !self.all[*assumption].is_retracted)
    }

    /// If assuming `answer` led to a contradiction earlier, returns that refutation, provided that its other
    /// assumptions still hold.
    pub(super) fn refutation_of(&self, answer: &Answer) -> Option<RefutationId> {
        let refutation = *self.tried.get(answer)?;
        self.all_hold(&self.refutations[refutation].assumptions).then_some(refutation)
    }

    /// Records an answer as an assumption, because other answers are possible too.
    pub(super) fn assume(&mut self, answer: Answer) -> FactId {
        self.push(answer, None, vec![self.all.len()])
    }

    /// Records an answer as inferred, because `reason` refutes all other answers.
    pub(super) fn infer(&mut self, answer: Answer, reason: Cases) -> FactId {
        let assumptions = self.assumptions_of(&reason);
        self.push(answer, Some(reason), assumptions)
    }

    fn push(&mut self, answer: Answer, reason: Option<Cases>, assumptions: Vec<FactId>) -> FactId {
        // Charge three times the fact's size, to cover the vector's spare capacity and the fact's edge in
        // `Order`.
        self.bytes += 3 * size_of::<Fact>() + size_of_val(&assumptions[..]);
        self.all.push(Fact { answer, reason, assumptions, is_retracted: false });
        self.all.len() - 1
    }

    /// Records that an answer would close a cycle.
    pub(super) fn refute_by_cycle(&mut self, answer: Answer, path: Path) -> RefutationId {
        let facts = path.iter().filter_map(|(_, fact)| *fact);
        let assumptions = union(facts.map(|fact| &self.all[fact].assumptions));
        self.bytes += 2 * size_of_val(&path[..]);
        self.push_refutation(answer, Cause::Cycle(path), assumptions)
    }

    fn push_refutation(&mut self, answer: Answer, cause: Cause, assumptions: Vec<FactId>) -> RefutationId {
        self.bytes += 3 * size_of::<Refutation>() + size_of_val(&assumptions[..]);
        self.refutations.push(Refutation { answer, cause, assumptions });
        self.refutations.len() - 1
    }

    /// Retracts the latest assumption that the contradiction depends on. If it depends on none, the history
    /// is invalid, and the contradiction is returned as the proof.
    pub(super) fn backtrack(&mut self, contradiction: Cases) -> Result<(), Cases> {
        let mut assumptions = self.assumptions_of(&contradiction);
        let Some(latest) = assumptions.pop() else { return Err(contradiction) };
        self.all[latest].is_retracted = true;
        self.dead_ends += 1;
        let answer = self.all[latest].answer;
        let refutation = self.push_refutation(answer, Cause::Contradiction(contradiction), assumptions);
        self.tried.insert(answer, refutation);
        Ok(())
    }

    fn assumptions_of(&self, cases: &Cases) -> Vec<FactId> {
        let of_premises = cases.premises.iter().map(|fact| &self.all[*fact].assumptions);
        let of_refutations =
            cases.refuted.iter().map(|refutation| &self.refutations[*refutation].assumptions);
        union(of_premises.chain(of_refutations))
    }

    /// Returns the estimated bytes allocated for facts and refutations since the previous call, and resets
    /// that count.
    pub(super) fn growth(&mut self) -> usize {
        std::mem::take(&mut self.bytes)
    }
}

fn union<'a>(sets: impl Iterator<Item = &'a Vec<FactId>>) -> Vec<FactId> {
    let mut all: Vec<FactId> = sets.flatten().copied().collect();
    all.sort_unstable();
    all.dedup();
    all.shrink_to_fit();
    all
}
