//! Finds out whether a check that passed every state could have noticed a lost write.
//!
//! A check that reads the program's output is meant to test that acknowledged writes survive. It tests
//! nothing if the acknowledgements are missing or arrive late, or if it accepts their loss. This module looks
//! for evidence of that by running the check on states that no power failure would leave.

use report::exit::CliError;

use crate::args::CrashSettings;
use crate::check::{CheckResult, Checker};
use crate::explore::Explorer;
use crate::record::Recorded;
use crate::recording::Recording;

/// The number of crash points to try in a first pass.
const SAMPLED_POINTS: usize = 8;

/// The reason why a check can't notice a lost write.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum Blindness {
    /// The program acknowledged nothing.
    NoOutput,
    /// The program synced its writes one by one, but their acknowledgements all arrived at the end.
    BufferedOutput,
    /// The check passes even if all writes are lost, including acknowledged ones.
    ToLosses,
    /// The check passes if all writes are lost, and also if all files are overwritten with garbage.
    ToEverything,
}

/// Returns the reason why the check is blind, if it is. A check that doesn't read the output only claims to
/// test consistency, so it isn't examined.
pub(crate) fn find(
    recorded: &Recorded,
    explorer: &Explorer<'_>,
    settings: &CrashSettings,
) -> Result<Option<Blindness>, CliError> {
    let recording = &recorded.recording;
    let checker = explorer.checker;
    if !checker.reads_output() {
        return Ok(None);
    }
    if recorded.output.is_empty() {
        // `recheck` compares the output with the failed run's instead, which may have been silent too.
        return Ok(settings.expected_work.is_none().then_some(Blindness::NoOutput));
    }

    // Try several crash points, not just the last. A program may delete what it wrote, so the check may
    // rightly accept anything at the end.
    explorer.board.phase("testing whether the check can fail");
    let mut blindness = blindness_at(&recording.crash_points(), SAMPLED_POINTS, recording, checker)?;

    // Blindness makes the verdict unknown. Before concluding that, try a crash point for each distinct prefix
    // of the output.
    if blindness.is_some() {
        let mut moments: Vec<usize> = (recording.uncertain_ops()..=recording.steps.len()).collect();
        moments.dedup_by_key(|ops| recording.printed_after(*ops));
        blindness = blindness_at(&moments, settings.case.max_states, recording, checker)?;
    }
    if blindness.is_none() && is_buffered(recorded, checker)? {
        return Ok(Some(Blindness::BufferedOutput));
    }
    Ok(blindness)
}

/// Returns the damage that the check misses at all of these crash points. Tries at most `limit` of them,
/// always including the last.
fn blindness_at(
    moments: &[usize],
    limit: usize,
    recording: &Recording,
    checker: &Checker<'_>,
) -> Result<Option<Blindness>, CliError> {
    let step = moments.len().div_ceil(limit);
    let mut replay = recording.replay();
    let mut blindness = Blindness::ToEverything;
    for ops in moments.iter().copied().rev().step_by(step).rev() {
        let point = replay.until(ops);
        if !matches!(checker.check(&recording.start.image(), point.printed)?, CheckResult::Passed) {
            return Ok(None);
        }
        if blindness == Blindness::ToEverything
            && !matches!(checker.check_corrupted(&point.files.image(), point.printed)?, CheckResult::Passed)
        {
            blindness = Blindness::ToLosses;
        }
    }
    Ok(Some(blindness))
}

/// Returns the offset of the late output: several lines that follow the last sync, if nothing was printed
/// between the first op and that sync. This allows for a startup banner, and for cleanup ops at the end.
pub(crate) fn late_output(recorded: &Recorded) -> Option<usize> {
    let steps = &recorded.recording.steps;
    let last_sync = steps.iter().rfind(|step| step.op.is_sync()).or(steps.last())?;
    let has_several_lines = recorded.output[last_sync.printed..].trim_ascii().contains(&b'\n');
    (steps[0].printed == last_sync.printed && has_several_lines).then_some(last_sync.printed)
}

/// True if the late output acknowledges writes that were synced at different times. A closing summary, or the
/// acknowledgements of a single batch, are late too, but rightly so.
fn is_buffered(recorded: &Recorded, checker: &Checker<'_>) -> Result<bool, CliError> {
    let Recorded { recording, output, .. } = recorded;
    let Some(start) = late_output(recorded) else { return Ok(false) };
    let line_ends: Vec<usize> = (start + 1..output.len()).filter(|end| output[end - 1] == b'\n').collect();
    let first_half = line_ends[(line_ends.len() - 1) / 2];
    let fails = |result| matches!(result, CheckResult::Failed(_));
    if !fails(checker.check(&recording.start.image(), first_half)?) {
        return Ok(false);
    }

    // Look for a sync at which the writes of the first half existed, but the later ones didn't yet.
    let points = recording.crash_points();
    let mut replay = recording.replay();
    for ops in points.iter().step_by(points.len().div_ceil(SAMPLED_POINTS)) {
        let image = replay.until(*ops).files.image();
        let has_first_half = matches!(checker.check(&image, first_half)?, CheckResult::Passed);
        if has_first_half && fails(checker.check(&image, output.len())?) {
            return Ok(true);
        }
    }
    Ok(false)
}
