//! Prevents a verdict from depending on a guess: on a time unit, on a field of the history that the model
//! ignores, or on the part of a file that is missing.

use std::path::Path;

use checker::{Assessment, TimeUse, Verdict};
use history::{FINAL_READ, History, Operation, TimeUnit, printable};
use report::exit::CliError;
use transactions::Level;

use super::found::the_model;
use crate::args::CheckArgs;
use crate::source::{self, Remarks};

/// True if the model was inferred and has an eventually consistent variant with the same ops.
pub(super) fn may_be_eventual(model: &str, args: &CheckArgs) -> bool {
    args.model().is_none() && ["set", "counter"].contains(&model)
}

/// Returns a message if a violation may be a false alarm, because the model ignored a field that could change
/// the meaning of an op.
pub(super) fn ignored_field(
    model: &str,
    args: &CheckArgs,
    verdict: &Verdict,
    remarks: &Remarks,
) -> Option<String> {
    let Verdict::Invalid { witness } = verdict else { return None };
    if let Some(name) = &remarks.possible_lock_name {
        return Some(format!(
            "the value `{}` may name one of several locks: if so, move the names to the field `key`, and otherwise \
             remove the values",
            printable(name)
        ));
    }
    let mut unread = remarks.unread_modifiers.iter();

    // Final reads suggest the eventually consistent model, but they come last, so model detection may not
    // have seen them. Ask the user to choose.
    if may_be_eventual(model, args) && unread.clone().any(|(name, _)| name == FINAL_READ) {
        return Some(format!(
            "it has final reads, so the other reads may be stale: choose --model {model} or eventual-{model}"
        ));
    }
    let (name, index) = unread.find(|(name, index)| name != FINAL_READ && *index <= witness.prefix_ends)?;
    Some(format!(
        "the op at index {index} has the field `{}`, which {} ignores and which may explain this result; \
         if the field is irrelevant, remove it",
        printable(name),
        the_model(model)
    ))
}

/// Returns why a history without a violation is inconclusive, if a file was cut off.
pub(super) fn truncation(remarks: &Remarks) -> Option<String> {
    let why = "the last line is incomplete or a closing bracket is missing, so the file may be cut off: copy \
        the whole file, or repair its end if the recorder was killed";
    remarks.is_truncated.then(|| why.to_owned())
}

/// Returns a message if a violation may be a false alarm, because it needs the last of `lines` lines, whose
/// value may be cut off.
pub(super) fn unended_line(verdict: &Verdict, lines: u64, remarks: &Remarks) -> Option<String> {
    let Verdict::Invalid { witness } = verdict else { return None };
    let why = "the only violation is in the last line, which has no newline and may be cut off: if the line is \
        complete, add the newline";
    (remarks.is_unended && witness.prefix_ends + 1 >= lines).then(|| why.to_owned())
}

/// Returns why a history without real-time order can't prove `level`, if that level depends on real time.
pub(super) fn missing_real_time(level: Level) -> Option<String> {
    let weaker = match level.name() {
        "strict-serializable" => "strong-session-serializable",
        "strong-snapshot-isolation" => "strong-session-snapshot-isolation",
        _ => return None,
    };
    Some(format!("{level} depends on when transactions began: record that, or pass --isolation {weaker}"))
}

/// Rejects unreliable timestamps if the model needs elapsed time.
pub(super) fn require_times(
    model: &str,
    path: &Path,
    times: TimeUse,
    remarks: &Remarks,
) -> Result<(), CliError> {
    match remarks.doubt.filter(|_| times == TimeUse::Required) {
        Some(doubt) => Err(source::file_error(path, format_args!("{model} needs timestamps, but {doubt}"))),
        None => Ok(()),
    }
}

/// Returns the verdict to report. A valid history with a caveat counts as unknown.
fn effective_verdict(assessment: &Assessment) -> report::RunVerdict {
    let is_unchecked = matches!(assessment.verdict, Verdict::Valid { .. }) && assessment.caveat.is_some();
    if is_unchecked { report::RunVerdict::Unknown } else { (&assessment.verdict).into() }
}

/// Returns a copy of the history with `change` applied to every timestamp.
pub(super) fn with_times<O: Operation>(
    history: &History<O, O::Ret>,
    change: &dyn Fn(u64) -> u64,
) -> History<O, O::Ret> {
    let mut history = history.clone();
    for attempt in &mut history.attempts {
        attempt.invoked.time = change(attempt.invoked.time);
        if let Some(end) = &mut attempt.completed {
            end.time = change(end.time);
        }
    }
    for op in &mut history.nemesis {
        op.time = change(op.time);
    }
    history
}

/// Checks the history again with the other time unit, and rejects it if the verdict changes.
pub(super) fn require_same_verdict<O: Operation>(
    path: &Path,
    history: &History<O, O::Ret>,
    assessment: &Assessment,
    (guessed, other): (TimeUnit, TimeUnit),
    assess: impl Fn(&mut History<O, O::Ret>) -> Assessment,
) -> Result<(), CliError> {
    let mut history = with_times(history, &|time| {
        let converted =
            u128::from(time) * u128::from(other.nanoseconds()) / u128::from(guessed.nanoseconds());
        u64::try_from(converted).unwrap_or(u64::MAX)
    });
    if effective_verdict(&assess(&mut history)) == effective_verdict(assessment) {
        return Ok(());
    }
    // For a valid history, add the checker's first remark to the error, because it lists the durations that
    // the model assumed.
    let assumed =
        assessment.remarks.first().filter(|_| effective_verdict(assessment) == report::RunVerdict::Valid);
    let notes = assumed.map(|remark| format!("; {remark}"));
    Err(source::file_error(
        path,
        itertools::chain([ask_for_unit((guessed, other))], notes).collect::<String>(),
    ))
}

pub(super) fn ask_for_unit((guessed, other): (TimeUnit, TimeUnit)) -> String {
    let (guessed, other) = (name(guessed), name(other));
    format!(
        "its timestamps may be in {guessed} or {other}, and the verdict depends on which: specify the unit \
         with --time-unit"
    )
}

fn name(unit: TimeUnit) -> &'static str {
    match unit {
        TimeUnit::Nanoseconds => "nanoseconds",
        TimeUnit::Microseconds => "microseconds",
        TimeUnit::Milliseconds => "milliseconds",
        TimeUnit::Seconds => "seconds",
    }
}
