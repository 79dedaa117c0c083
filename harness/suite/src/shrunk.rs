//! Reduces the failures that a suite has found.
//!
//! A failure is easy to understand if it has few ops and faults, so the suite reports how many get that
//! small. Each reduced run is serialized, parsed and replayed, to check that it still fails.

use std::sync::atomic::AtomicBool;

use frontend::Board;
use frontend::flags::count;
use sim::bug_search::Found;
use sim::{NotShrunk, ReplayFile, RunOptions};

use super::simulator::Row;

/// The maximum number of ops in a case that counts as small.
pub(super) const OPS: usize = 12;
/// The maximum number of faults in a case that counts as small.
pub(super) const FAULTS: usize = 3;

/// A reduced failure.
pub(super) struct ShrunkCase {
    pub(super) ops: usize,
    pub(super) faults: usize,
    /// True if replaying the serialized case produces the same kind of failure.
    pub(super) repeats: bool,
}

impl ShrunkCase {
    /// True if the case replays successfully, and has at most `OPS` ops and `FAULTS` faults.
    pub(super) fn is_small(&self) -> bool {
        self.repeats && self.ops <= OPS && self.faults <= FAULTS
    }

    pub(super) fn text(&self) -> String {
        let size = format!("{}, {}", count(self.ops as u64, "op"), count(self.faults as u64, "fault"));
        if self.repeats { size } else { format!("{size}, but its file does not repeat the failure") }
    }
}

/// Reduces the failures one at a time, using all threads for each.
pub(super) fn shrink_all(rows: &mut [Row], board: &Board, stop: &AtomicBool) {
    for row in rows {
        let Some(found) = &row.result.found else { continue };
        let bug = row.bug.name;
        let shrink_found = shrink_found(
            found,
            &mut |ops, faults, _| board.state(|| format!("{bug}: {ops} ops, {faults} faults")),
            stop,
        );
        let result_text = shrink_found.as_ref().map_or_else(NotShrunk::to_string, ShrunkCase::text);
        board.line(&format!("{bug} reduced: {result_text}"));
        row.shrunk = Some(shrink_found);
    }
}

fn shrink_found(
    found: &Found,
    progress: &mut dyn FnMut(usize, usize, u64),
    stop: &AtomicBool,
) -> Result<ShrunkCase, NotShrunk> {
    let shrunk = found.plan.shrink(found.seed, progress, stop)?;
    let file = ReplayFile::parse(&shrunk.file.to_json()).expect("a written file can be read");
    let repeated = file.run(RunOptions::none()).expect("a written file can be run");
    let repeats = repeated.result.outcome.kind() == found.kind;
    Ok(ShrunkCase { ops: shrunk.ops, faults: shrunk.faults, repeats })
}
