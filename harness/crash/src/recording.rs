//! The ops of one run of a program, and their replay.

use std::sync::Arc;

use faulty_disk::model::{FileSystem, Op};

use crate::steps::Step;

/// What a program did to its files. Ops are numbered from 1, as in the crash model.
pub(crate) struct Recording {
    /// The files before the first op.
    pub(crate) start: FileSystem,
    pub(crate) steps: Vec<Step>,
    /// The length of the program's output at the end, in bytes.
    pub(crate) printed: usize,
    /// The files that it has changed through a mapping. Such stores are seen late, and in no particular order.
    pub(crate) mapped_files: Vec<String>,
}

/// A moment between two ops, at which the power can fail.
#[derive(Clone)]
pub(crate) struct Moment {
    /// The number of ops before it.
    pub(crate) ops: usize,
    pub(crate) files: Arc<FileSystem>,
    /// The length of the program's output, in bytes.
    pub(crate) printed: usize,
}

/// Goes through a recording, forwards only.
pub(crate) struct Replay<'a> {
    recording: &'a Recording,
    files: Arc<FileSystem>,
    ops: usize,
}

impl Recording {
    /// The moments that are worth a power failure, as the numbers of ops before them.
    ///
    /// Most ops only add to the states that a power failure can leave, since they can be lost. So it is enough to look
    /// at the end, and just before each op that can be durable at once. The program has also acknowledged most by then.
    pub(crate) fn critical_moments(&self) -> Vec<usize> {
        let is_durable = |ops: &usize| {
            let op = &self.steps[*ops].op;
            op.is_sync() || matches!(op, Op::SetMode(..))
        };
        (self.uncertain_ops()..self.steps.len()).filter(is_durable).chain([self.steps.len()]).collect()
    }

    /// How many of the first ops may be in another order than the program saw: a sync that was recorded late belongs
    /// somewhere among them. A power failure there could lose what the program had synced.
    pub(crate) fn uncertain_ops(&self) -> usize {
        self.steps.iter().rposition(|step| step.op == Op::LateSyncAll).map_or(0, |last| last + 1)
    }

    /// The length of the output after this many ops, just before the next one.
    pub(crate) fn printed_after(&self, ops: usize) -> usize {
        self.steps.get(ops).map_or(self.printed, |next| next.printed)
    }

    pub(crate) fn replay(&self) -> Replay<'_> {
        Replay { recording: self, files: Arc::new(self.start.clone()), ops: 0 }
    }
}

impl Replay<'_> {
    /// The moment after this many ops.
    pub(crate) fn until(&mut self, ops: usize) -> Moment {
        for step in &self.recording.steps[self.ops..ops] {
            // This copies the file system only while an earlier moment is still in use.
            Arc::make_mut(&mut self.files).apply(&step.op, step.time);
        }
        self.ops = ops;
        Moment { ops, files: Arc::clone(&self.files), printed: self.recording.printed_after(ops) }
    }
}

/// The position of the op with this number among the steps.
pub(crate) fn position(number: u64) -> usize {
    usize::try_from(number - 1).expect("each op is in memory")
}
