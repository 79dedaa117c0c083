//! The course of the program as a short list: its ops, what it printed in between, and what a power failure lost.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;

use crate::explore::Example;
use crate::record::Recorded;
use crate::recording::position;
use crate::remedy::AddedSync;

/// How many characters of a printed line are shown.
const MAX_PRINTED: usize = 100;

/// A line of the list.
pub(super) enum Row {
    Op {
        number: usize,
        description: String,
        is_sync: bool,
        /// `lost`, or `torn` if a part of it has survived; otherwise empty.
        fate: &'static str,
    },
    /// This many ops are left out.
    Gap(usize),
    /// The last line that the program printed between two ops.
    Printed(String),
    MissingSync(String),
    /// With the op that had not taken effect yet, if the program had not ended.
    PowerFailure(Option<String>),
}

/// The first ops.
pub(super) fn of_program(recorded: &Recorded, max_ops: usize) -> Vec<Row> {
    let ops = recorded.recording.steps.len();
    rows(recorded, ops, &(0..ops.min(max_ops)).collect(), &BTreeMap::new(), &[])
}

/// The ops up to a power failure. If there are too many, the first lost ops and the last ops are shown.
pub(super) fn of_failure(
    recorded: &Recorded,
    example: &Example,
    syncs: &[AddedSync],
    max_ops: usize,
) -> Vec<Row> {
    let end = example.moment.ops;
    let fate = |number| if example.outcome.torn_ops.contains(number) { "torn" } else { "lost" };
    let lost: BTreeMap<usize, &str> =
        example.outcome.lost_ops.iter().map(|number| (position(*number), fate(number))).collect();
    let mut shown: BTreeSet<usize> = lost.keys().take(max_ops / 2).copied().collect();
    shown.extend(syncs.iter().map(|sync| sync.after).filter(|after| *after < end));
    for at in (0..end).rev() {
        // A gap in place of the first op would save nothing.
        if shown.len() >= max_ops && at > 0 {
            break;
        }
        shown.insert(at);
    }

    let mut rows = rows(recorded, end, &shown, &lost, syncs);
    let next = recorded.recording.steps.get(end).map(|step| format!("op {} ({})", end + 1, step.description));
    rows.push(Row::PowerFailure(next));
    rows
}

/// The rows for the first `end` ops. All sets hold positions.
fn rows(
    recorded: &Recorded,
    end: usize,
    shown: &BTreeSet<usize>,
    lost: &BTreeMap<usize, &'static str>,
    syncs: &[AddedSync],
) -> Vec<Row> {
    let recording = &recorded.recording;
    let mut rows = Vec::new();
    let (mut next, mut printed) = (0, 0);
    for at in shown.iter().copied().chain([end]) {
        if at > next {
            rows.push(Row::Gap(at - next));
        }
        rows.extend(last_line(&recorded.output, printed..recording.printed_after(at)).map(Row::Printed));
        (next, printed) = (at + 1, recording.printed_after(at));
        if at == end {
            break;
        }

        let step = &recording.steps[at];
        let (description, is_sync) = (step.line(), step.op.is_sync());
        let fate = lost.get(&at).copied().unwrap_or_default();
        rows.push(Row::Op { number: at + 1, description, is_sync, fate });
        let missing = syncs.iter().filter(|sync| sync.after == at);
        rows.extend(missing.map(|sync| Row::MissingSync(sync.description.clone())));
    }
    rows
}

fn last_line(output: &[u8], part: Range<usize>) -> Option<String> {
    let line = output[part].trim_ascii_end().rsplit(|byte| *byte == b'\n').next()?;
    let line = String::from_utf8_lossy(line);
    let mut shown: String = line.chars().take(MAX_PRINTED).collect();
    if shown.len() < line.len() {
        shown.push('…');
    }
    (!shown.is_empty()).then_some(shown)
}
