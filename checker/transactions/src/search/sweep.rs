//! Replays the transactions in the candidate order, stopping at the first read or write that contradicts it.

use std::ops::Range;

use rustc_hash::FxHashMap;

use super::Problem;
use super::facts::{FactId, Facts, Question};
use super::order::{Order, Point};
use crate::graph::Node;
use crate::inferred::{Read, Source, Version, Write, Written};
use crate::level::Visibility;

/// A write that has been applied.
#[derive(Clone, Copy)]
struct Applied {
    by: Node,
    /// The key's version after this write. `None` if the key is a list that is no longer a prefix of the
    /// longest list that any transaction read from it.
    version: Option<Version>,
}

/// A conflict found during replay: the choice that the search must make to resolve it, and the earlier facts
/// that the conflict depends on.
pub(super) type Violation = (Question, Vec<FactId>);

pub(super) struct Sweep<'a> {
    problem: &'a Problem<'a>,
    /// The index, in the candidate order, of the next point (a transaction's start or commit) to replay.
    pub(super) place: usize,
    /// The writes to each key so far.
    applied: Vec<Vec<Applied>>,
    /// The undo log: the position and key of each applied write.
    log: Vec<(usize, u32)>,
    /// For each read with several possible writers, the search decision (fact) that chose its writer.
    sources: FxHashMap<Read, FactId>,
    /// The indeterminate transactions that are treated as committed, each with the facts that chose it as the
    /// writer of a read.
    included: FxHashMap<Node, Vec<FactId>>,
    /// The work done since the caller last reset this counter. It is charged to the search's step budget.
    pub(super) steps: usize,
}

impl<'a> Sweep<'a> {
    pub(super) fn new(problem: &'a Problem<'a>) -> Sweep<'a> {
        Sweep {
            problem,
            place: 0,
            applied: vec![Vec::new(); problem.keys],
            log: Vec::new(),
            sources: FxHashMap::default(),
            included: FxHashMap::default(),
            steps: 0,
        }
    }

    /// True if the transaction commits. An indeterminate transaction commits only if a read depends on it.
    pub(super) fn commits(&self, node: Node) -> bool {
        self.problem.accesses.committed.get(node as usize) == Some(&true) || self.included.contains_key(&node)
    }

    /// Undoes the replay back to position `place`. Does nothing if the sweep has not passed it yet.
    pub(super) fn rewind(&mut self, place: usize) {
        while let Some((_, key)) = self.log.pop_if(|(at, _)| *at >= place) {
            self.applied[key as usize].pop();
        }
        self.place = self.place.min(place);
    }

    /// Records that `fact` chose `source` for `read`.
    pub(super) fn set_source(&mut self, read: Read, source: Source, fact: FactId, order: &Order) {
        self.sources.insert(read, fact);
        if let Source::Writer(writer) = source
            && !self.problem.accesses.committed[writer as usize]
        {
            if !self.commits(writer) {
                self.rewind(order.place(self.problem.start(writer)));
            }
            self.included.entry(writer).or_default().push(fact);
        }
    }

    /// Stops treating an indeterminate transaction as committed once no remaining fact needs its writes, and
    /// rewinds the replay to before it.
    pub(super) fn forget_retracted(&mut self, facts: &Facts, order: &Order) {
        let mut earliest = self.place;
        self.steps += self.included.len();
        self.included.retain(|node, reasons| {
            reasons.retain(|fact| facts.holds(*fact));
            if reasons.is_empty() {
                earliest = earliest.min(order.place(self.problem.start(*node)));
            }
            !reasons.is_empty()
        });
        self.rewind(earliest);
    }

    /// Replays `point`, a transaction's start or commit: checks its reads at the start, and applies its
    /// writes at the commit. Fails if a read or write contradicts the order.
    pub(super) fn advance(&mut self, point: Point, order: &Order, facts: &Facts) -> Result<(), Violation> {
        let problem = self.problem;
        let node = problem.node(point);
        self.steps += 1;
        if self.commits(node) {
            if point == problem.start(node) {
                for read in problem.reads(node) {
                    self.check_read(*read, order, facts)?;
                }
            }
            if point == problem.commit(node) {
                for write in problem.writes(node) {
                    self.check_write(write, order)?;
                }
                for write in problem.writes(node) {
                    self.apply(write);
                }
            }
        }
        self.place += 1;
        Ok(())
    }

    fn check_read(&mut self, read: Read, order: &Order, facts: &Facts) -> Result<(), Violation> {
        let applied = &self.applied[read.key as usize];
        let is_explained = if self.needs_latest(read) {
            self.latest(read.key) == Some(read.version)
        } else {
            // Under read committed, any earlier version will do. A read with a known writer needs no scan,
            // because a graph edge already puts that writer first.
            read.source.is_some() || read.version == self.problem.initial(read.key) || {
                let newer =
                    applied.iter().rev().take_while(|write| write.version != Some(read.version)).count();
                self.steps += newer;
                newer < applied.len()
            }
        };
        self.steps += 1;
        if is_explained { Ok(()) } else { Err(self.diagnose(read, order, facts)) }
    }

    fn needs_latest(&self, read: Read) -> bool {
        read.extends || self.problem.level.visibility >= Visibility::Snapshot
    }

    fn latest(&self, key: u32) -> Option<Version> {
        self.applied[key as usize]
            .last()
            .map_or_else(|| Some(self.problem.initial(key)), |write| write.version)
    }

    /// Finds the question to branch on for a read that contradicts the current order.
    fn diagnose(&mut self, mut read: Read, order: &Order, facts: &Facts) -> Violation {
        let applied = &self.applied[read.key as usize];
        // The writes that came before the read.
        let mut before: Range<usize> = 0..applied.len();
        let mut premises = Vec::new();
        loop {
            self.steps += 1;
            let chosen = self.sources.get(&read).copied().filter(|fact| facts.holds(*fact));
            let source = match (read.source, chosen) {
                (Some(source), _) => source,
                (None, Some(fact)) => {
                    premises = vec![fact];
                    facts.all[fact].answer.source.expect("this fact chose a source").1
                }
                (None, None) => return (Question::Source(read), premises),
            };

            // The source is already ordered before the read, so look for another write between the two.
            let place = |node| order.place(self.problem.commit(node));
            let after_source = match source {
                Source::Initial => 0,
                Source::Writer(writer) => applied.partition_point(|write| place(write.by) <= place(writer)),
            };
            if self.needs_latest(read) && before.contains(&after_source) {
                let other = applied[after_source].by;
                premises.extend(self.why_commits(other));
                return (Question::Overwrite { read, source, other }, premises);
            }

            // No intervening write explains the mismatch, so the read's source must have appended to the
            // wrong version of the list. Diagnose that append next.
            read = self.problem.extended_by(source, read);
            before.end = after_source - 1;
        }
    }

    /// Checks for a write conflict. Under snapshot isolation, no other write to the key may commit between
    /// this transaction's start and its commit.
    fn check_write(&self, write: &Write, order: &Order) -> Result<(), Violation> {
        let Some(last) = self.applied[write.key as usize].last() else { return Ok(()) };
        if order.place(self.problem.commit(last.by)) < order.place(self.problem.start(write.by)) {
            return Ok(());
        }
        let writers = [last.by, write.by];
        let premises = writers.into_iter().filter_map(|writer| self.why_commits(writer)).collect();
        Err((Question::Conflict { key: write.key, writers }, premises))
    }

    fn why_commits(&self, node: Node) -> Option<FactId> {
        self.included.get(&node).map(|facts| facts[0])
    }

    fn apply(&mut self, write: &Write) {
        let version = match (&write.written, self.latest(write.key)) {
            (Written::Value(value), _) => Some(Version::Value(Some(*value))),
            (Written::Elements(elements), Some(Version::Prefix(length))) => {
                let fits = self.problem.accesses.lists[&write.key][length..].starts_with(elements);
                fits.then_some(Version::Prefix(length + elements.len()))
            }
            _ => None,
        };
        self.applied[write.key as usize].push(Applied { by: write.by, version });
        self.log.push((self.place, write.key));
        self.steps += 1;
    }
}
