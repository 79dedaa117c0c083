//! Stores the file operations of one run of a program, and replays them to rebuild the files at any point.

use std::sync::Arc;

use faulty_disk::model::{FileSystem, Op};

use crate::steps::Step;

/// The file operations of a program. Ops are numbered from 1, as in the crash model.
pub(crate) struct Recording {
    /// The files before the first op.
    pub(crate) start: FileSystem,
    pub(crate) steps: Vec<Step>,
    /// The total number of bytes that the program printed.
    pub(crate) printed: usize,
    /// The files modified through `mmap`. Such stores are observed late and in no particular order.
    pub(crate) mapped_files: Vec<String>,
}

/// A crash point: a point between two ops at which the power can fail.
#[derive(Clone)]
pub(crate) struct CrashPoint {
    /// The number of ops that were executed before the power failure.
    pub(crate) ops: usize,
    pub(crate) files: Arc<FileSystem>,
    /// The number of bytes that the program had printed by this point.
    pub(crate) printed: usize,
}

/// A forward-only cursor over a recording.
pub(crate) struct Replay<'a> {
    recording: &'a Recording,
    files: Arc<FileSystem>,
    ops: usize,
}

impl Recording {
    /// Returns the crash points worth testing, each as the number of ops before it.
    ///
    /// Most ops can be lost, so they only add to the set of possible crash states. It is therefore enough to
    /// crash at the end, and just before each op that can become durable immediately. These are also the
    /// points at which the program has acknowledged the most.
    pub(crate) fn crash_points(&self) -> Vec<usize> {
        let is_durable = |ops: &usize| {
            let op = &self.steps[*ops].op;
            op.is_sync() || matches!(op, Op::SetMode(..))
        };
        (self.uncertain_ops()..self.steps.len()).filter(is_durable).chain([self.steps.len()]).collect()
    }

    /// Returns the number of leading ops whose order is uncertain, because a sync that was recorded late
    /// belongs somewhere among them. A simulated crash there could lose data that the program had synced.
    pub(crate) fn uncertain_ops(&self) -> usize {
        self.steps.iter().rposition(|step| step.op == Op::LateSyncAll).map_or(0, |last| last + 1)
    }

    /// Returns how many bytes the program had printed just before op number `ops + 1`, or in total if there
    /// is no such op.
    pub(crate) fn printed_after(&self, ops: usize) -> usize {
        self.steps.get(ops).map_or(self.printed, |next| next.printed)
    }

    pub(crate) fn replay(&self) -> Replay<'_> {
        Replay { recording: self, files: Arc::new(self.start.clone()), ops: 0 }
    }
}

impl Replay<'_> {
    /// Advances the replay, and returns the crash point after the first `ops` ops.
    pub(crate) fn until(&mut self, ops: usize) -> CrashPoint {
        for step in &self.recording.steps[self.ops..ops] {
            // `make_mut` copies the file system only if an earlier crash point still refers to it.
            Arc::make_mut(&mut self.files).apply(&step.op, step.time);
        }
        self.ops = ops;
        CrashPoint { ops, files: Arc::clone(&self.files), printed: self.recording.printed_after(ops) }
    }
}

/// Converts a 1-based op number to an index into the steps.
pub(crate) fn position(number: u64) -> usize {
    usize::try_from(number - 1).expect("each op is in memory")
}
