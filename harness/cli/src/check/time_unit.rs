//! Refuses a history whose verdict depends on a unit of time that was only guessed.

use std::path::Path;

use checker::Verdict;
use history::{History, Operation, TimeUnit};
use terminal::exit::Refusal;
use terminal::source::{self, Remarks};

/// Whether this model looks at how much time has passed, if a history has this op.
pub(super) fn matters<O: Operation>(model: &str, op: &O) -> bool {
    // `async-set` does only if the system counts its own losses.
    model == "cached-reads" || model == "async-set" && op.ask().f == "losses"
}

/// Refuses times that cannot say how much time has passed.
pub(super) fn require_times(model: &str, path: &Path, remarks: &Remarks) -> Result<(), Refusal> {
    match remarks.doubt {
        Some(doubt) => Err(source::refuse(path, format_args!("{model} needs times, and {doubt}"))),
        None => Ok(()),
    }
}

/// Checks the history again in the other unit, and refuses it if the verdict changes.
pub(super) fn require_same_verdict<O: Operation>(
    path: &Path,
    history: &History<O, O::Ret>,
    verdict: &Verdict,
    (guessed, other): (TimeUnit, TimeUnit),
    check: impl Fn(&History<O, O::Ret>) -> Verdict,
) -> Result<(), Refusal> {
    let convert = |time: &mut u64| {
        let converted =
            u128::from(*time) * u128::from(other.nanoseconds()) / u128::from(guessed.nanoseconds());
        *time = u64::try_from(converted).unwrap_or(u64::MAX);
    };
    let mut history = history.clone();
    for attempt in &mut history.attempts {
        convert(&mut attempt.invoked.time);
        attempt.completed.iter_mut().for_each(|end| convert(&mut end.time));
    }
    history.nemesis.iter_mut().for_each(|op| convert(&mut op.time));
    if check(&history).word() == verdict.word() { Ok(()) } else { Err(in_doubt(path, (guessed, other))) }
}

/// Asks for the unit.
pub(super) fn in_doubt(path: &Path, (guessed, other): (TimeUnit, TimeUnit)) -> Refusal {
    let (guessed, other) = (name(guessed), name(other));
    let why = format_args!(
        "its times may be {guessed} or {other}, and the verdict depends on that: name their unit (--time-unit)"
    );
    source::refuse(path, why)
}

fn name(unit: TimeUnit) -> &'static str {
    match unit {
        TimeUnit::Nanoseconds => "nanoseconds",
        TimeUnit::Microseconds => "microseconds",
        TimeUnit::Milliseconds => "milliseconds",
        TimeUnit::Seconds => "seconds",
    }
}
