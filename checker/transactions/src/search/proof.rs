//! Converts the facts from a failed search into a proof stated in terms of transactions.

use rustc_hash::FxHashMap;

use super::Problem;
use super::facts::{Answer, Cases, Cause, FactId, Facts, Question, RefutationId};
use super::order::{Link, Point};
use crate::anomaly::{Anomaly, Cycle, Evidence, Kind, Step};
use crate::graph::{Node, Why};
use crate::inferred::Source;

/// One step of a proof by cases. The premise allows several alternatives, and this step rules some out.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(crate) struct Argument {
    pub(crate) premise: Premise,
    pub(crate) impossible: Vec<Alternative>,
    /// The only remaining alternative. `None` means that all were ruled out, which is a contradiction.
    pub(crate) conclusion: Option<Claim>,
}

/// An observation about one key that starts a case split.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum Premise {
    /// Transaction `by` read or appended to a version that has several possible writers.
    Ambiguous { key: u32, by: Node, extends: bool },
    /// Transaction `by` read or appended to the version from `source`, and `other` also wrote the key.
    Overwritten { key: u32, by: Node, extends: bool, source: Source, other: Node },
    /// Under snapshot isolation, two transactions wrote the key.
    BothWrote { key: u32, writers: [Node; 2] },
}

/// A statement about the order of transactions.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum Claim {
    /// The step's transaction precedes the given transaction.
    Before(Step, Node),
    /// A transaction has read the initial version of a key.
    ReadsInitial { key: u32, by: Node },
}

/// One case of a proof by cases: a claim about the order of transactions, and the reason why it is
/// impossible.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(crate) struct Alternative {
    pub(crate) claim: Claim,
    pub(crate) objection: Objection,
}

#[derive(Clone, PartialEq, Eq, Debug)]
pub(crate) enum Objection {
    /// The claim that A precedes B would close a cycle, because these steps lead from B back to A.
    Cycle(Vec<Step>),
    /// Assuming the claim leads to a contradiction, shown by the argument at this index.
    Contradiction(usize),
}

/// Identifies the fact or refutation that an argument proves.
#[derive(Clone, Copy, PartialEq, Eq, Hash)]
enum Part {
    Fact(FactId),
    Refutation(RefutationId),
}

struct Builder<'a> {
    facts: &'a Facts,
    problem: &'a Problem<'a>,
    /// The arguments of the proof, in order. Each is a case split and its only possible answer, or `None` for
    /// a contradiction.
    queue: Vec<(&'a Cases, Option<Answer>)>,
    numbers: FxHashMap<Part, usize>,
    /// The anomaly kind of each cycle in the proof so far.
    kinds: Vec<Kind>,
}

/// Builds the anomaly for a contradiction that depends on no assumptions. The contradiction becomes the first
/// argument of the proof.
pub(super) fn anomaly(contradiction: &Cases, facts: &Facts, problem: &Problem<'_>) -> Anomaly {
    let queue = vec![(contradiction, None)];
    let mut builder = Builder { facts, problem, queue, numbers: FxHashMap::default(), kinds: Vec::new() };
    let mut arguments = Vec::new();
    while let Some((cases, answer)) = builder.queue.get(arguments.len()).copied() {
        arguments.push(builder.argument(cases, answer));
    }
    let has_conflict = arguments.iter().any(|argument| matches!(argument.premise, Premise::BothWrote { .. }));
    Anomaly { kind: combined(&builder.kinds, has_conflict), evidence: Evidence::Cases(arguments) }
}

/// Classifies a proof by its mildest cycle, because a level is refuted only if it forbids every cycle in the
/// proof.
fn combined(kinds: &[Kind], has_conflict: bool) -> Kind {
    // A proof without cycles means that no sequence of appends produces the list that was read.
    let Some(mildest) = kinds.iter().filter_map(|kind| kind.cycle()).max() else {
        return Kind::IncompatibleOrder;
    };
    if kinds.iter().any(|kind| matches!(kind, Kind::RealTime(_))) {
        Kind::RealTime(mildest)
    } else if kinds.iter().any(|kind| matches!(kind, Kind::Process(_))) {
        Kind::Process(mildest)
    } else if has_conflict && mildest != Cycle::G2Item {
        Kind::GSi
    } else {
        mildest.into()
    }
}

impl<'a> Builder<'a> {
    fn argument(&mut self, cases: &'a Cases, answer: Option<Answer>) -> Argument {
        let premise = match cases.question {
            Question::Source(read) => {
                Premise::Ambiguous { key: read.key, by: read.by, extends: read.extends }
            }
            Question::Overwrite { read, source, other } => {
                Premise::Overwritten { key: read.key, by: read.by, extends: read.extends, source, other }
            }
            Question::Conflict { key, writers } => Premise::BothWrote { key, writers },
        };
        let impossible = cases.refuted.iter().map(|refutation| self.alternative(*refutation)).collect();
        for fact in &cases.premises {
            self.justify(*fact);
        }
        Argument { premise, impossible, conclusion: answer.map(|answer| self.claim(answer)) }
    }

    fn alternative(&mut self, id: RefutationId) -> Alternative {
        let refutation = &self.facts.refutations[id];
        let claim = self.claim(refutation.answer);
        let objection = match &refutation.cause {
            Cause::Contradiction(cases) => {
                Objection::Contradiction(self.enqueue(Part::Refutation(id), cases, None))
            }
            Cause::Cycle(path) => {
                for fact in path.iter().filter_map(|(_, fact)| *fact) {
                    self.justify(fact);
                }
                // Skip links out of auxiliary nodes, and links from a transaction's start to its commit.
                let links = path.iter().map(|(link, _)| *link).filter(|link| link.why != Why::Same);
                let steps: Vec<Step> = links.map(|link| self.step(link)).collect();
                if let Claim::Before(first, _) = claim {
                    let cycle = [&[first], &steps[..]].concat();
                    self.kinds.push(Kind::from_cycle(&cycle, |node| {
                        self.problem.transactions[node as usize].process
                    }));
                }
                Objection::Cycle(steps)
            }
        };
        Alternative { claim, objection }
    }

    /// Queues the argument that proves an inferred fact. An assumption needs no argument.
    fn justify(&mut self, id: FactId) {
        let fact = &self.facts.all[id];
        if let Some(cases) = &fact.reason {
            self.enqueue(Part::Fact(id), cases, Some(fact.answer));
        }
    }

    /// Queues the argument for `part` unless it is already queued, and returns its index.
    fn enqueue(&mut self, part: Part, cases: &'a Cases, answer: Option<Answer>) -> usize {
        *self.numbers.entry(part).or_insert_with(|| {
            self.queue.push((cases, answer));
            self.queue.len() - 1
        })
    }

    fn claim(&self, answer: Answer) -> Claim {
        match answer {
            Answer { edge: Some((link, to)), .. } => Claim::Before(self.step(link), self.node(to)),
            Answer { source: Some((read, _)), .. } => Claim::ReadsInitial { key: read.key, by: read.by },
            _ => unreachable!("an answer has an edge or a source"),
        }
    }

    fn step(&self, link: Link) -> Step {
        Step { transaction: self.node(link.from), why: link.why, key: link.key }
    }

    fn node(&self, point: Point) -> Node {
        self.problem.node(point)
    }
}
