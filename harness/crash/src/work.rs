//! Measures how much work a program did, so that `harness recheck` doesn't mistake doing less for a fix.
//!
//! A program that saves nothing can't lose anything. A finding therefore records the work of its failed
//! run, and a passing run only counts if it did comparable work. The comparison is loose, because a real
//! fix may batch its writes, replace rewrites with a log, or use different file names.

use std::collections::BTreeSet;
use std::path::PathBuf;

use faulty_disk::model::{FileSystem, Op};
use history::text::count;
use itertools::Itertools as _;
use report::exit::CliError;
use serde::{Deserialize, Serialize};

use crate::args::DATA;
use crate::blindness::Blindness;
use crate::check::Checker;
use crate::crash_points::without_digits;
use crate::record::Recorded;
use crate::recording::Recording;

/// If the program's output or writes shrink by more than this factor, compared with the failed run, it counts
/// as doing far less work.
const MAX_DECREASE: u64 = 4;

/// How much a program wrote and acknowledged in one run.
#[derive(Clone, Default, Serialize, Deserialize)]
pub(crate) struct Work {
    /// The number of output lines, or 0 if the check ignores the output.
    acknowledgements: u64,
    /// The number of file operations other than syncs.
    changes: u64,
    written_bytes: u64,
    /// The final size of the files that the program wrote to.
    stored_bytes: u64,
    /// The final paths of the files that the program wrote to. Digits are removed, because they often differ
    /// between runs.
    files: BTreeSet<String>,
}

impl Work {
    pub(crate) fn measure(Recorded { recording, output, .. }: &Recorded, checker: &Checker<'_>) -> Work {
        let mut work = Work::default();
        if checker.reads_output() {
            work.acknowledgements = output.split_inclusive(|byte| *byte == b'\n').count() as u64;
        }
        for step in &recording.steps {
            work.changes += u64::from(!step.op.is_sync());
            if let Op::Write(_, _, data) | Op::Store(_, _, data) = &step.op {
                work.written_bytes += data.len() as u64;
            }
        }
        let end = recording.replay().until(recording.steps.len());
        for (path, size) in written_files(recording, &end.files) {
            work.stored_bytes = work.stored_bytes.saturating_add(size);
            work.files.insert(without_digits(&path.to_string_lossy()));
        }
        work
    }

    /// Explains why this passing run did too little work to show a fix, or returns `None` if it did enough.
    /// `before` is the failed run's work, if that was recorded.
    pub(crate) fn shortfall(
        &self,
        before: Option<&Work>,
        recording: &Recording,
        blindness: Option<Blindness>,
        checker: &Checker<'_>,
    ) -> Result<Option<String>, CliError> {
        // Require acknowledged writes, because a program that rejects every request would pass a durability
        // check trivially.
        let must_acknowledge = before.map_or(checker.reads_output(), |before| before.acknowledgements > 0);
        if must_acknowledge && (self.acknowledgements == 0 || blindness.is_some()) {
            return Ok(Some(
                "the program acknowledged no write that the check requires to survive".to_owned(),
            ));
        }
        let Some(before) = before else { return Ok(None) };

        // A fix may move the data to other files, but then the check must depend on those files.
        if !before.files.is_subset(&self.files) && !check_needs_written_files(recording, checker)? {
            return Ok(Some(format!("the program no longer writes any file in {DATA} that the check reads")));
        }
        Ok(self.decrease_from(before))
    }

    /// Describes the decrease if this run did far less than the run `before`.
    fn decrease_from(&self, before: &Work) -> Option<String> {
        let has_fallen = |now: u64, earlier: u64| now.saturating_mul(MAX_DECREASE) < earlier;
        if has_fallen(self.acknowledgements, before.acknowledgements) {
            return Some(format!(
                "the program acknowledged far less than when it failed: {} of output instead of {}",
                count(self.acknowledgements, "line"),
                before.acknowledgements
            ));
        }

        // Fewer written bytes alone don't count, since a real fix may replace rewrites with a log. The number
        // of operations or the final file size must have fallen too.
        let writes_less = self.written_bytes == 0 || has_fallen(self.written_bytes, before.written_bytes);
        let achieves_less =
            has_fallen(self.changes, before.changes) || has_fallen(self.stored_bytes, before.stored_bytes);
        (writes_less && achieves_less).then(|| {
            format!(
                "the program wrote far less than when it failed: {} instead of {}",
                self.volume(),
                before.volume()
            )
        })
    }

    fn volume(&self) -> String {
        format!("{} in {}", count(self.written_bytes, "byte"), count(self.changes, "operation"))
    }
}

/// Returns the path and size of each file that the program wrote to, and that still exists at the `end`.
fn written_files(recording: &Recording, end: &FileSystem) -> Vec<(PathBuf, u64)> {
    let image = end.image();
    let existing: BTreeSet<_> = image.paths().collect();
    let writes = recording.steps.iter().filter(|step| step.action.is_write());
    let inodes = writes.filter_map(|step| step.subject).unique();
    let files = inodes.map(|inode| (PathBuf::from(end.path(inode)), end.len_of(inode)));
    // A file that was replaced keeps its last path, so only the newest file with each path counts.
    let remaining = files.filter(|(path, _)| existing.contains(path.as_path()));
    remaining.rev().unique_by(|(path, _)| path.clone()).collect()
}

fn check_needs_written_files(recording: &Recording, checker: &Checker<'_>) -> Result<bool, CliError> {
    let end = recording.replay().until(recording.steps.len());
    let paths = written_files(recording, &end.files).into_iter().map(|(path, _)| path).collect_vec();
    checker.needs_files(&end.files.image(), end.printed, &paths)
}
