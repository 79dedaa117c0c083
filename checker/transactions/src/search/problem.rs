//! The input of the search for a commit order, and the alternatives at each of its choice points.

use rustc_hash::FxHashMap;

use super::facts::{Answer, Question};
use super::order::{Link, Point};
use crate::Transaction;
use crate::graph::{Graph, Node, Why};
use crate::inferred::{Accesses, Read, Source, Version, Write, Written};
use crate::level::{Level, Visibility};

/// A history, its known dependencies, and the level to check.
pub(crate) struct Problem<'a> {
    pub(super) transactions: &'a [&'a Transaction],
    pub(super) graph: &'a Graph,
    pub(super) accesses: &'a Accesses<'a>,
    /// The number of distinct keys that the transactions access.
    pub(super) keys: usize,
    pub(super) level: Level,
    /// The offset of each transaction's reads in `accesses`. `first_write` has the offsets of its writes.
    first_read: Vec<u32>,
    first_write: Vec<u32>,
    /// The writes to each key that has a read with several possible sources.
    pub(super) candidates: FxHashMap<u32, Vec<&'a Write>>,
}

impl<'a> Problem<'a> {
    pub(crate) fn new(
        transactions: &'a [&'a Transaction],
        graph: &'a Graph,
        accesses: &'a Accesses<'a>,
        keys: usize,
        level: Level,
    ) -> Problem<'a> {
        let open_reads = accesses.reads.iter().filter(|read| read.source.is_none());
        let mut candidates: FxHashMap<u32, Vec<&Write>> =
            open_reads.map(|read| (read.key, Vec::new())).collect();
        for write in &accesses.writes {
            if let Some(writes) = candidates.get_mut(&write.key) {
                writes.push(write);
            }
        }
        let first_read = beginnings(accesses.reads.iter().map(|read| read.by), transactions.len());
        let first_write = beginnings(accesses.writes.iter().map(|write| write.by), transactions.len());
        Problem { transactions, graph, accesses, keys, level, first_read, first_write, candidates }
    }

    fn has_snapshots(&self) -> bool {
        self.level.visibility == Visibility::Snapshot
    }

    pub(super) fn node(&self, point: Point) -> Node {
        if self.has_snapshots() { point / 2 } else { point }
    }

    /// The point at which a transaction reads.
    pub(super) fn start(&self, node: Node) -> Point {
        if self.has_snapshots() { 2 * node } else { node }
    }

    /// The point at which a transaction writes.
    pub(super) fn commit(&self, node: Node) -> Point {
        if self.has_snapshots() { 2 * node + 1 } else { node }
    }

    pub(super) fn reads(&self, node: Node) -> &'a [Read] {
        &self.accesses.reads
            [self.first_read[node as usize] as usize..self.first_read[node as usize + 1] as usize]
    }

    pub(super) fn writes(&self, node: Node) -> &'a [Write] {
        &self.accesses.writes
            [self.first_write[node as usize] as usize..self.first_write[node as usize + 1] as usize]
    }

    /// The version of a key before its first write.
    pub(super) fn initial(&self, key: u32) -> Version {
        if self.accesses.lists.contains_key(&key) {
            Version::Prefix(0)
        } else {
            Version::Value(self.accesses.initial)
        }
    }

    /// Returns the history line that determines a point's position in the initial order. This is the
    /// completion line, because the search only moves points earlier.
    ///
    /// Returns `None` for points that should come as early as possible: auxiliary nodes, and read-only
    /// transactions whose reads all have known writers.
    pub(super) fn due(&self, point: Point) -> Option<u64> {
        let node = self.node(point);
        let transaction = self.transactions.get(node as usize)?;
        if self.writes(node).is_empty() && self.reads(node).iter().all(|read| read.source.is_some()) {
            return None;
        }
        Some(transaction.completed.unwrap_or(transaction.invoked).index)
    }

    /// Given that `source` wrote the list version in `read`, returns the version that `source` must have
    /// appended to.
    pub(super) fn extended_by(&self, source: Source, read: Read) -> Read {
        let (Source::Writer(by), Version::Prefix(length)) = (source, read.version) else {
            unreachable!("the latest write explains a read of a register, and no write one of an empty list")
        };
        let write = self.writes(by).iter().find(|write| write.key == read.key);
        let Some(Write { written: Written::Elements(elements), .. }) = write else {
            unreachable!("the source has appended to the list")
        };
        let length = length - elements.len();
        let source = (length == 0).then_some(Source::Initial);
        Read { by, key: read.key, version: Version::Prefix(length), extends: true, source }
    }

    /// Lists every way to resolve `question`, including those that would close a cycle.
    pub(super) fn answers(&self, question: Question) -> Vec<Answer> {
        let in_order =
            |from, to, why, key| Answer { edge: Some(self.edge(from, to, why, key)), source: None };
        match question {
            Question::Source(read) => self.sources(read),
            Question::Overwrite { read, source, other } => {
                let why = if read.extends { Why::Write } else { Why::Replaced };
                let mut answers = vec![in_order(read.by, other, why, read.key)];
                if let Source::Writer(writer) = source {
                    answers.insert(0, in_order(other, writer, Why::Write, read.key));
                }
                answers
            }
            Question::Conflict { key, writers: [one, other] } => {
                vec![in_order(one, other, Why::Write, key), in_order(other, one, Why::Write, key)]
            }
        }
    }

    fn sources(&self, read: Read) -> Vec<Answer> {
        let leaves_version = |write: &Write| match (&write.written, read.version) {
            (Written::Value(value), Version::Value(seen)) => Some(*value) == seen,
            (Written::Elements(elements), Version::Prefix(length)) => {
                self.accesses.lists[&read.key][..length].ends_with(elements)
            }
            _ => false,
        };
        let why = if read.extends { Why::Write } else { Why::Read };
        let mut answers = Vec::new();
        if read.version == self.initial(read.key) {
            answers.push(Answer { edge: None, source: Some((read, Source::Initial)) });
        }
        for write in
            self.candidates[&read.key].iter().filter(|write| write.by != read.by && leaves_version(write))
        {
            let edge = self.edge(write.by, read.by, why, read.key);
            answers.push(Answer { edge: Some(edge), source: Some((read, Source::Writer(write.by))) });
        }
        answers
    }

    /// Converts a dependency to an edge and its target point. An anti-dependency runs from the start of
    /// `from` to the commit of `to`. Any other dependency runs from commit to start.
    fn edge(&self, from: Node, to: Node, why: Why, key: u32) -> (Link, Point) {
        if why == Why::Replaced {
            (Link { from: self.start(from), why, key }, self.commit(to))
        } else {
            (Link { from: self.commit(from), why, key }, self.start(to))
        }
    }
}

/// Returns each transaction's start offset in a list sorted by transaction, followed by the list's length.
fn beginnings(owners: impl Iterator<Item = Node>, transactions: usize) -> Vec<u32> {
    let mut first = vec![0; transactions + 1];
    for owner in owners {
        first[owner as usize + 1] += 1;
    }
    for node in 1..first.len() {
        first[node] += first[node - 1];
    }
    first
}
