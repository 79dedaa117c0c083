//! Reads the `results.json` of runs that were executed in child processes.

use std::time::Duration;

use report::RunOutcome;
use report::exit::CliError;
use runner::{Observed, RealRun};

/// Reads the record of a run. Returns `None` if the run ended before it had a directory.
pub(super) fn record_of(outcome: &RunOutcome) -> Result<Option<RealRun>, CliError> {
    Ok(outcome.directory.as_deref().map(Observed::read).transpose()?)
}

/// Returns how long clients and faults were active.
pub(super) fn duration(record: &RealRun) -> Duration {
    Duration::try_from_secs_f64(record.details.figures.seconds).unwrap_or_default()
}
