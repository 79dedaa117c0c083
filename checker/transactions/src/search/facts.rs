//! What the search has inferred or assumed, and why.
//!
//! Every fact knows the assumptions that it rests on. To retract an assumption therefore retracts exactly what followed
//! from it, and nothing else. The reasons of the facts form the proof that a history is invalid.

use rustc_hash::FxHashMap;

use super::order::{Link, Path, Point};
use crate::graph::Node;
use crate::inferred::{Read, Source};

/// The number of a fact. Later facts have greater ones.
pub(super) type FactId = usize;
/// The number of a refutation.
pub(super) type RefutationId = usize;

/// A question of which one answer must be true.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum Question {
    /// Which transaction wrote the version that was read?
    Source(Read),
    /// Did another writer of the key come before the source of the read, or after the read?
    Overwrite { read: Read, source: Source, other: Node },
    /// Under snapshot isolation: which of two writers of a key committed before the other started?
    Conflict { key: u32, writers: [Node; 2] },
}

/// An answer to a question.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug)]
pub(super) struct Answer {
    /// An edge and its target. Only the initial version as a source needs none.
    pub(super) edge: Option<(Link, Point)>,
    /// The source that it gives to a read.
    pub(super) source: Option<(Read, Source)>,
}

/// A question, and the answers to it that are impossible.
pub(super) struct Cases {
    pub(super) question: Question,
    /// The facts because of which the question arises.
    pub(super) premises: Vec<FactId>,
    pub(super) refuted: Vec<RefutationId>,
}

/// An answer that the search has taken.
pub(super) struct Fact {
    pub(super) answer: Answer,
    /// The refutations of all other answers. An assumption has none.
    pub(super) reason: Option<Cases>,
    /// Sorted. An assumption rests on itself.
    assumptions: Vec<FactId>,
    is_retracted: bool,
}

/// Why an answer is impossible.
pub(super) struct Refutation {
    pub(super) answer: Answer,
    pub(super) cause: Cause,
    assumptions: Vec<FactId>,
}

pub(super) enum Cause {
    /// This path leads from the target of its edge to the source.
    Cycle(Path),
    /// With it, another question has no answer.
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

    /// The refutation of an answer that was tried, unless it rests on an assumption that was retracted since.
    pub(super) fn refutation_of(&self, answer: &Answer) -> Option<RefutationId> {
        let refutation = *self.tried.get(answer)?;
        self.all_hold(&self.refutations[refutation].assumptions).then_some(refutation)
    }

    /// Takes an answer although others are possible.
    pub(super) fn assume(&mut self, answer: Answer) -> FactId {
        self.push(answer, None, vec![self.all.len()])
    }

    /// Takes the only answer that is left.
    pub(super) fn infer(&mut self, answer: Answer, reason: Cases) -> FactId {
        let assumptions = self.assumptions_of(&reason);
        self.push(answer, Some(reason), assumptions)
    }

    fn push(&mut self, answer: Answer, reason: Option<Cases>, assumptions: Vec<FactId>) -> FactId {
        // Vectors grow by doubling, and each fact also has an entry among the edges.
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

    /// Retracts the latest assumption because of which a question has no answer. If there is none, the history is
    /// invalid, and the cases are returned as the proof.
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

    /// How many bytes were allocated since the last call.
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
