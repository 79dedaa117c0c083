//! The run that recorded a history. Its settings choose how the history is checked again.

use std::io;
use std::path::{Path, PathBuf};

use checker::{Leadership, Names};
use report::exit::CliError;
use report::{RecordError, RunRecord, RunVerdict, SavedEngine};
use runner::directory::RunSetup;
use runner::{Observed, RealRun};
use serde::Deserialize;
use workload::{Isolation, registry};

use super::stored::{self, SimulatedFailure};
use super::{Model, file_error};

/// The history of a reduced simulated run, stored next to the original history.
pub(super) const SMALL: &str = "small-history.jsonl";

/// The record of the run that recorded a history, and the settings with which that run checked it.
pub(crate) struct OriginalRun {
    pub(crate) record: RealRun,
    /// True if the run found no violation in the history and its checker didn't give up. An invalid or
    /// unknown verdict then has a cause that checking the history again can't reveal.
    beyond_history: bool,
    /// The names of the workload's flags that were given.
    pub(super) workload_flags: Vec<String>,
    /// The model for the run's workload, or `None` if the model must be inferred from the ops.
    pub(super) model: Option<Model>,
    /// The isolation level that the run has checked, for transactions.
    pub(crate) isolation: Option<Isolation>,
    /// True if the user passed the run directory rather than the history file. The run's recorded verdict
    /// then affects the result too.
    pub(crate) names_directory: bool,
    directory: PathBuf,
    /// The number of clients, or 0 if it is not known.
    clients: u64,
}

/// The fields to read from `results.json` for engines that write no `run.json`, such as the simulator.
#[derive(Default, Deserialize)]
struct OtherEngine {
    workload: Option<String>,
    bad: Option<SimulatedFailure>,
}

impl OriginalRun {
    /// Returns the observed leaders over time.
    pub(crate) fn leadership(&self) -> &Leadership {
        &self.record.details.leadership
    }

    /// The directory of the run.
    pub(crate) fn directory(&self) -> &Path {
        &self.directory
    }

    /// The names of the run's clients and nodes.
    pub(crate) fn names(&self) -> Names {
        let nodes = &self.record.nodes;
        if nodes.iter().all(|node| node.role == nodes[0].role) {
            return Names::new(self.clients, []);
        }
        Names::new(self.clients, nodes.iter().map(|node| (node.name.to_string(), node.role.clone())))
    }

    /// Returns a coverage note about the nodes at which no read succeeded, if there are any.
    pub(crate) fn note_on_service(&self) -> Option<String> {
        runner::results::note_on_service(&self.record.details.nodes_without_service)
    }

    /// Whether the clients ran the workload `bank`, whose initial balances are known.
    pub(crate) fn ran_bank(&self) -> bool {
        self.model == Some(Model::workload("bank"))
    }

    /// True if the run is invalid or unknown for a reason that checking the history can't reveal, such as a
    /// node crash.
    pub(crate) fn has_own_verdict(&self) -> bool {
        self.beyond_history && self.record.verdict != RunVerdict::Valid
    }
}

/// Reads the run record next to a history file.
///
/// If `run.json` exists but `results.json` doesn't, the run was interrupted. This is only reported if the
/// user passed the directory, because a history file may have been copied there from elsewhere.
pub(super) fn read_run(history: &Path, names_directory: bool) -> Result<Option<OriginalRun>, CliError> {
    let directory = history.with_file_name("");
    let setup = match RunSetup::read(&directory) {
        Ok(setup) => Some(setup),
        Err(error) if error.kind() == io::ErrorKind::NotFound => None,
        Err(error) => return Err(file_error(&directory.join(RunSetup::FILE), error)),
    };
    let empty = |verdict| RunRecord::new(SavedEngine::Run, 0, verdict);
    let stored = match RunRecord::read(&directory) {
        Err(RecordError::Missing(_)) if setup.is_none() || !names_directory => return Ok(None),
        Err(RecordError::Missing(_)) => {
            let mut record = empty(RunVerdict::Unknown);
            record.reason = Some("it was interrupted: there is no results.json".to_owned());
            record
        }
        other => other?,
    };
    let OtherEngine { workload, bad: mut failure } = stored.parse_details()?;
    let observed: Observed = stored.parse_details()?;
    let mut record = stored.with_details(observed);

    // For a reduced history, keep only the verdict and use the reduced failure. The rest of the record
    // describes the original run.
    if history.ends_with(SMALL) {
        failure = failure.and_then(|failure| failure.shrunk).map(|shrunk| *shrunk);
        let reduced = failure.as_ref().map(|failure| format!("{}: {}", failure.kind(), failure.sentence));
        let reason = reduced.or(record.reason);
        record = empty(record.verdict).with_details(Observed::default());
        record.reason = reason;
    }
    let is_contradiction = |check: &runner::results::Check| {
        RunVerdict::from(&check.verdict) == RunVerdict::Invalid
            && check.name != runner::results::Check::DURABILITY
    };
    let has_contradiction = record.details.checks.iter().any(is_contradiction)
        || failure.is_some_and(|failure| failure.kind() == "history");
    // Determine whether the run's checker ran out of time or memory. If so, a new check with higher limits
    // may still reach a verdict.
    let gave_up = record.details.checker_gave_up.unwrap_or_else(|| stored::gave_up(record.reason.as_deref()));

    let has_group_redelivery = stored::has_group_redelivery(setup.as_ref());
    let mut setup = setup.unwrap_or_default();
    let is_queue = workload.as_deref().or(setup.workload.as_deref()) == Some("queue");
    if has_group_redelivery && is_queue {
        setup.workload_flags.push(workload::GROUP_REDELIVERY.to_record());
    }
    let workload = workload.as_deref().or(setup.workload.as_deref());
    // Simulated runs don't record an isolation level, so `list-append` defaults to strict serializability
    // below.
    let isolation = setup.expect.and_then(|level| level.parse().ok());
    Ok(Some(OriginalRun {
        record,
        beyond_history: !has_contradiction && !gave_up,
        workload_flags: setup.workload_flags,
        model: workload.and_then(registry::find).and_then(|workload| Model::find(workload.model())),
        isolation: isolation.or((workload == Some("list-append")).then_some(Isolation::StrictSerializable)),
        names_directory,
        directory,
        clients: setup.concurrency,
    }))
}
