//! Reads a history file, and passes on the ops of each key as soon as they are complete.

use std::collections::{BTreeMap, HashMap};
use std::fs::File;
use std::io::BufReader;
use std::path::Path;

use checker::draw::html::Totals;
use checker::proof::{Excerpt, unproven};
use history::{
    Attempt, Completion, Key, Kind, Line, Moment, Observation, Outcome, Plain, Process, ReadError, Reader,
    Unreadable,
};

/// The maximum number of nemesis lines in the excerpt from which we decide whether the run tested enough.
const MAX_EXCERPT_FAULT_LINES: usize = 2000;

/// An untyped op, as read from the history file.
pub(super) type PlainOp = Attempt<Plain, Completion>;

/// The number of evicted ops on each key.
#[derive(Default)]
pub(super) struct OpCounts {
    pub(super) by_key: HashMap<Option<Key>, usize>,
    /// The history index just after the last counted invocation.
    pub(super) until: u64,
}

impl OpCounts {
    /// Counts an op on `key` that was invoked at the history index `line`.
    pub(super) fn add(&mut self, key: Option<Key>, line: u64) {
        *self.by_key.entry(key).or_default() += 1;
        self.until = line + 1;
    }
}

/// An error while reading the history file back.
#[derive(Debug, thiserror::Error)]
pub(super) enum ReadBackError {
    #[error("{0}")]
    Open(#[from] std::io::Error),
    #[error("{0}")]
    Line(#[from] ReadError),
    #[error("{0}")]
    Op(#[from] Unreadable),
    #[error("some of its ops are missing")]
    Truncated,
}

/// A summary of the whole history file.
pub(super) struct Overview {
    pub(super) totals: Totals,
    /// The reason why the history could not have shown a violation, if there is one.
    pub(super) unproven: Option<String>,
}

/// A function that receives all ops of one key, in the order of their invocations.
type Visit<'a> = &'a mut dyn FnMut(Vec<PlainOp>, &mut Totals) -> Result<(), Unreadable>;

/// Reads the history file, and calls `visit` for each key in `counts` as soon as all of its evicted ops have
/// been read.
pub(super) fn read_keys(path: &Path, counts: &OpCounts, visit: Visit<'_>) -> Result<Overview, ReadBackError> {
    let file = BufReader::with_capacity(64 << 10, File::open(path)?);
    let mut keys = Keys { counts, partial: HashMap::new(), visited: 0, totals: Totals::default(), visit };
    let mut open: BTreeMap<Process, PlainOp> = BTreeMap::new();
    let mut excerpt = Excerpt::<Plain>::small();
    let mut fault_lines = 0;
    for line in Reader::<_, Plain>::new(file).ahead() {
        let line = line?;
        if fault_lines < MAX_EXCERPT_FAULT_LINES {
            excerpt.push(&line);
        }
        fault_lines += usize::from(matches!(line, Line::Nemesis(_)));
        let Line::Client(Observation { index, time, process, node, key, kind }) = line else {
            continue;
        };
        let at = Moment { index, time };
        let outcome = match kind {
            Kind::Invoke(op) => {
                let outcome = Outcome::Info(String::new());
                open.insert(
                    process,
                    Attempt { process, node, key, op, invoked: at, completed: None, outcome },
                );
                continue;
            }
            Kind::Ok(ret) => Outcome::Ok(ret),
            Kind::Fail(why) => Outcome::Fail(why),
            Kind::Info(why) => Outcome::Info(why),
        };
        let op = open.remove(&process).expect("the reader rejects a completion without an invocation");
        keys.add(Attempt { completed: Some(at), outcome, ..op })?;
    }
    for op in open.into_values() {
        keys.add(Attempt { outcome: Outcome::Info("still open when the history ended".to_owned()), ..op })?;
    }
    if keys.visited < counts.by_key.len() {
        return Err(ReadBackError::Truncated);
    }
    Ok(Overview { totals: keys.totals, unproven: unproven(&excerpt.finish()) })
}

/// Groups ops by key.
struct Keys<'a, 'v> {
    counts: &'a OpCounts,
    /// The ops read so far for each key that still has ops to come.
    partial: HashMap<Option<Key>, Vec<PlainOp>>,
    visited: usize,
    totals: Totals,
    visit: Visit<'v>,
}

impl Keys<'_, '_> {
    fn add(&mut self, op: PlainOp) -> Result<(), Unreadable> {
        self.totals.add(&op);
        if op.invoked.index >= self.counts.until {
            return Ok(());
        }
        let key = op.key.clone();
        let ops = self.partial.entry(key.clone()).or_default();
        ops.push(op);
        if self.counts.by_key.get(&key) != Some(&ops.len()) {
            return Ok(());
        }
        let mut ops = self.partial.remove(&key).unwrap_or_default();
        ops.sort_unstable_by_key(|op| op.invoked.index);
        self.visited += 1;
        (self.visit)(ops, &mut self.totals)
    }
}
