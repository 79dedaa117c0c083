//! Builds a short trace of the program's ops and output, and marks the ops that a power failure lost.
//!
//! A program can make thousands of calls, and a reader needs about five of them. So consecutive writes to one
//! file become one row, and the rows are ranked. Lost ops come first, then the truncation or rename of the
//! files involved, and only then the most recent ops. Each report shows as many of the best rows as it has
//! room for.

use std::collections::BTreeSet;
use std::ops::Range;

use faulty_disk::model::{CrashOutcome, Op};
use history::text::count;
use itertools::Itertools as _;

use crate::explore::Example;
use crate::fixes::AddedSync;
use crate::record::Recorded;
use crate::recording::position;
use crate::steps::{Action, Step};

/// How many characters of a printed line are shown.
const MAX_PRINTED: usize = 100;
/// How many rows of a trace are kept. No report shows more.
const MAX_RANKED: usize = 100;

/// A row of a trace.
#[derive(Clone)]
pub(super) enum Row {
    Ops {
        /// The op numbers, such as `5`, or `2-31` for merged writes.
        numbers: String,
        description: String,
        mark: Mark,
    },
    /// This many ops are left out.
    Gap(usize),
    /// The last line that the program printed between two ops.
    Printed(String),
    /// The file or directory that should be synced here.
    MissingSync(String),
    /// The power failure, with a description of the op that would have come next, if any.
    PowerFailure(Option<String>),
}

/// The highlighting of an op.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Mark {
    None,
    Sync,
    Lost,
    /// Only a part of the write survived.
    Torn,
    /// Nothing was lost, but this op started a change that the power failure interrupted.
    Unfinished,
}

/// The ops and output lines that lead up to a power failure, as rows for a report.
pub(super) struct Trace {
    /// The rows, in decreasing order of importance.
    ranked: Vec<PlacedRow>,
}

struct PlacedRow {
    /// The row's index in chronological order.
    index: usize,
    /// The positions of its ops. For a row without ops, this is the empty range between its neighbors.
    ops: Range<usize>,
    row: Row,
}

/// A row that hasn't been formatted yet. Formatting is deferred because most rows are never shown.
struct Entry<'a> {
    ops: Range<usize>,
    content: Content<'a>,
}

#[derive(Clone, Copy)]
enum Content<'a> {
    Ops(Mark),
    Printed(&'a [u8]),
    MissingSync(&'a AddedSync),
    PowerFailure,
}

/// Returns the first `max_rows` rows of the program's trace, for a report that has no failure to show.
pub(super) fn of_program(recorded: &Recorded, max_rows: usize) -> Vec<Row> {
    let steps = &recorded.recording.steps;
    let entries = entries(recorded, steps.len(), |_| Mark::None, &[]);
    let mut rows: Vec<Row> = entries.iter().take(max_rows).map(|entry| entry.to_row(steps)).collect();
    if let Some(hidden) = entries.get(max_rows).filter(|hidden| hidden.ops.start < steps.len()) {
        rows.push(Row::Gap(steps.len() - hidden.ops.start));
    }
    rows
}

/// Finds where the change that is in progress after `end` ops began. Returns the position of the last
/// truncation, rename, removal or creation of the file that the next op touches.
pub(super) fn start_of_change(steps: &[Step], end: usize) -> Option<usize> {
    let file = steps.get(end)?.subject?;
    let starts_change = |step: &Step| step.action.is_destructive() || step.action == Action::Create;
    steps[..end].iter().rposition(|step| step.subject == Some(file) && starts_change(step))
}

impl Trace {
    pub(super) fn new(recorded: &Recorded, example: &Example, syncs: &[AddedSync]) -> Trace {
        let steps = &recorded.recording.steps;
        let end = example.point.ops;
        let unfinished = if example.outcome.lost_ops.is_empty() { start_of_change(steps, end) } else { None };
        let mark = |at| if unfinished == Some(at) { Mark::Unfinished } else { fate(&example.outcome, at) };
        let mut entries = entries(recorded, end, mark, syncs);
        entries.push(Entry { ops: end..end, content: Content::PowerFailure });

        let place = |index: usize| {
            let entry = &entries[index];
            PlacedRow { index, ops: entry.ops.clone(), row: entry.to_row(steps) }
        };
        Trace { ranked: rank(&entries, steps, example).into_iter().map(place).collect() }
    }

    /// Returns the `max_rows` most important rows in chronological order, plus a gap row wherever ops are
    /// omitted.
    pub(super) fn rows(&self, max_rows: usize) -> Vec<Row> {
        let mut rows = Vec::new();
        let mut next = 0;
        for placed in self.ranked.iter().take(max_rows).sorted_by_key(|placed| placed.index) {
            if placed.ops.start > next {
                rows.push(Row::Gap(placed.ops.start - next));
            }
            rows.push(placed.row.clone());
            next = placed.ops.end;
        }
        rows
    }

    /// Like [`Trace::rows`], but omits gaps and missing syncs. The terminal summary lists the syncs
    /// separately.
    pub(super) fn compact_rows(&self, max_rows: usize) -> Vec<Row> {
        let events = self.ranked.iter().filter(|placed| !matches!(placed.row, Row::MissingSync(_)));
        events.take(max_rows).sorted_by_key(|placed| placed.index).map(|placed| placed.row.clone()).collect()
    }

    pub(super) fn len(&self) -> usize {
        self.ranked.len()
    }
}

fn fate(outcome: &CrashOutcome, at: usize) -> Mark {
    let number = at as u64 + 1;
    if outcome.torn_ops.contains(&number) {
        Mark::Torn
    } else if outcome.lost_ops.contains(&number) {
        Mark::Lost
    } else {
        Mark::None
    }
}

/// Returns the entries for the first `end` ops, in their order.
fn entries<'a>(
    recorded: &'a Recorded,
    end: usize,
    mark: impl Fn(usize) -> Mark,
    syncs: &'a [AddedSync],
) -> Vec<Entry<'a>> {
    let recording = &recorded.recording;
    let mut entries: Vec<Entry<'_>> = Vec::new();
    let mut printed = 0;
    for at in 0..=end {
        let output = recorded.output[printed..recording.printed_after(at)].trim_ascii_end();
        printed = recording.printed_after(at);
        if !output.is_empty() {
            entries.push(Entry { ops: at..at, content: Content::Printed(output) });
        }
        if at == end {
            break;
        }

        let step = &recording.steps[at];
        let mark = if step.op.is_sync() { Mark::Sync } else { mark(at) };
        match entries.last_mut() {
            Some(Entry { ops, content: Content::Ops(previous) })
                if *previous == mark && continues_writing(&recording.steps[at - 1], step) =>
            {
                ops.end = at + 1;
            }
            _ => entries.push(Entry { ops: at..at + 1, content: Content::Ops(mark) }),
        }
        for sync in syncs.iter().filter(|sync| sync.after == at) {
            entries.push(Entry { ops: at + 1..at + 1, content: Content::MissingSync(sync) });
        }
    }
    entries
}

fn continues_writing(previous: &Step, step: &Step) -> bool {
    let are_writes = previous.action.is_write() && step.action.is_write();
    are_writes && previous.subject == step.subject && previous.caller == step.caller
}

/// Returns the indexes of the entries that a reader needs most, the most important one first.
fn rank(entries: &[Entry<'_>], steps: &[Step], example: &Example) -> Vec<usize> {
    let select = |is_wanted: &dyn Fn(&Entry<'_>) -> bool| entries.iter().positions(is_wanted).collect_vec();
    let causes =
        select(&|entry| matches!(entry.content, Content::Ops(Mark::Lost | Mark::Torn | Mark::Unfinished)));
    let syncs = select(&|entry| matches!(entry.content, Content::MissingSync(_)));
    let printed = select(&|entry| matches!(entry.content, Content::Printed(_)));
    let destructive =
        select(&|entry| steps[entry.ops.clone()].iter().any(|step| step.action.is_destructive()));

    // Prioritize truncations, renames and removals of the files that lost ops. They often explain why the
    // loss matters, as when an unsynced file replaces a good one.
    let lost_files: BTreeSet<_> =
        example.outcome.lost_ops.iter().map(|number| steps[position(*number)].subject).collect();
    let concerns_lost_file = |index: &usize| lost_files.contains(&steps[entries[*index].ops.start].subject);
    let related = destructive.iter().copied().rev().filter(concerns_lost_file).collect_vec();

    let power_failure = entries.len() - 1;
    let essential = [
        Some(&power_failure),
        causes.first(),
        related.first(),
        printed.last(),
        causes.get(1),
        destructive.last(),
        related.get(1),
    ];
    let with_their_ops = syncs.iter().flat_map(|index| [index - 1, *index]);
    let context_of_cause = causes.first().into_iter().flat_map(|index| [index + 1, index.saturating_sub(1)]);
    let more_causes = causes.iter().copied().take(MAX_RANKED / 2);
    let most_recent = (0..entries.len()).rev();
    let essential = essential.into_iter().flatten().copied();
    let ranked =
        essential.chain(with_their_ops).chain(context_of_cause).chain(more_causes).chain(most_recent);
    ranked.unique().take(MAX_RANKED).collect()
}

impl Entry<'_> {
    fn to_row(&self, steps: &[Step]) -> Row {
        let Range { start, end } = self.ops;
        match self.content {
            Content::Ops(mark) if end - start == 1 => {
                Row::Ops { numbers: end.to_string(), description: steps[start].line(), mark }
            }
            Content::Ops(mark) => {
                let description = describe_writes(&steps[start..end]);
                Row::Ops { numbers: format!("{}-{end}", start + 1), description, mark }
            }
            Content::Printed(output) => Row::Printed(last_line(output)),
            Content::MissingSync(sync) => Row::MissingSync(sync.target.clone()),
            Content::PowerFailure => {
                Row::PowerFailure(steps.get(end).map(|next| format!("op {}: {}", end + 1, next.description)))
            }
        }
    }
}

/// Describes several writes to one file, as in `write 30 bytes to log at 0, in 30 pieces`.
fn describe_writes(writes: &[Step]) -> String {
    let range_of = |step: &Step| match &step.op {
        Op::Write(_, offset, data) | Op::Store(_, offset, data) => Some(*offset..offset + data.len() as u64),
        _ => None,
    };
    let ranges: Vec<Range<u64>> = writes.iter().filter_map(range_of).collect();
    let bytes: u64 = ranges.iter().map(|range| range.end - range.start).sum();
    let is_contiguous = ranges.windows(2).all(|pair| pair[0].end == pair[1].start);
    let offset = if is_contiguous { format!(" at {}", ranges[0].start) } else { String::new() };

    let first = &writes[0];
    let pieces = count(writes.len(), "piece");
    first.with_caller(&format!("write {bytes} bytes to {}{offset}, in {pieces}", first.path))
}

fn last_line(output: &[u8]) -> String {
    let line = String::from_utf8_lossy(output.rsplit(|byte| *byte == b'\n').next().unwrap_or_default());
    let mut shown: String = line.chars().take(MAX_PRINTED).collect();
    if shown.len() < line.len() {
        shown.push('…');
    }
    shown
}
