//! `finding.json`: the file that identifies a finding in its directory, for `recheck` and `search --known`.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt::Display;
use std::path::{Path, PathBuf};

use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};
use serde_json::Value;

use super::rate::{self, FailureRate};
use crate::exit::CliError;
use crate::{
    Coverage, Finding, Naming, RequestTable, RunDirectory, RunOutcome, RunVerdict, SavedEngine, threads,
};

const FORMAT: u64 = 1;

/// A finding, and what is known about reproducing it.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct SavedFinding {
    format: u64,
    /// The engine that reruns the failing case.
    pub engine: SavedEngine,
    /// The finding's signature. It is empty for a bug report from an earlier release, and then matches any
    /// bug.
    pub name: String,
    /// The naming scheme that produced the signature.
    #[serde(default)]
    pub naming: Naming,
    /// The kinds of fault that took effect in its failed run.
    pub faults: Vec<String>,
    /// The roles that each kind of fault hit, such as `db` or the link `api->db`. Empty if they weren't
    /// recorded.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub targets: BTreeMap<String, BTreeSet<String>>,
    /// The roles that lost unsynced data in a power failure of the failed run.
    #[serde(default, skip_serializing_if = "BTreeSet::is_empty")]
    pub damaged_roles: BTreeSet<String>,
    /// The damaged roles that hold data which the checks depend on. Only measured if disk faults hit several
    /// roles.
    #[serde(default, skip_serializing_if = "BTreeSet::is_empty")]
    pub data_roles: BTreeSet<String>,
    /// The requests between roles at which the failed run injected a fault.
    #[serde(default, skip_serializing_if = "RequestTable::is_empty")]
    pub requests: RequestTable,
    /// The operations that clients retried in its failed run.
    #[serde(default, skip_serializing_if = "BTreeSet::is_empty")]
    pub retried_ops: BTreeSet<String>,
    /// True if every failed run had a failover.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub(crate) needs_failover: bool,
    /// How often reruns of the failing case reproduced the bug, if that was measured.
    pub rate: Option<FailureRate>,
    /// True if the reducer has tried to remove each fault. See [`SavedFinding::is_reduced`].
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub reduced: Option<bool>,
    /// The thread count of the command that saved the finding. It is kept because a server with a fixed port
    /// can't be rerun with more parallelism.
    pub threads: usize,
    /// The original command line, for engines that rerun a finding from its flags instead of a case file.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub command: Option<SavedCommand>,
    /// Engine-specific data for rerunning the case.
    #[serde(default, skip_serializing_if = "Value::is_null")]
    setup: Value,
}

/// A command line that the user ran. It may contain relative paths.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct SavedCommand {
    /// The arguments, starting with the program name.
    pub words: Vec<String>,
    /// Its working directory.
    pub directory: PathBuf,
}

impl SavedCommand {
    /// Records a command that is running in the current directory.
    pub fn new(argv: &[String]) -> SavedCommand {
        let mut words = argv.to_vec();
        if let Some(program) = words.first_mut() {
            *program = Path::new(program).file_name().unwrap_or_default().to_string_lossy().into_owned();
        }
        // Store an empty path if the working directory isn't valid UTF-8, which JSON can't represent.
        let directory = std::env::current_dir().ok().filter(|directory| directory.to_str().is_some());
        SavedCommand { words, directory: directory.unwrap_or_default() }
    }
}

impl SavedFinding {
    /// The name of the file.
    pub const FILE: &str = "finding.json";

    /// Creates a saved finding with the signature `name`. Its required faults come from the failed run's
    /// `coverage`. The failure rate is measured later.
    pub fn new(engine: SavedEngine, name: &str, coverage: &Coverage) -> SavedFinding {
        let effective = coverage.faults().filter(|(_, times)| *times > 0);
        SavedFinding {
            format: FORMAT,
            engine,
            name: name.to_owned(),
            naming: Naming::Current,
            faults: effective.map(|(kind, _)| kind.to_owned()).collect(),
            targets: BTreeMap::new(),
            damaged_roles: BTreeSet::new(),
            data_roles: BTreeSet::new(),
            requests: RequestTable::default(),
            retried_ops: BTreeSet::new(),
            needs_failover: coverage.has_failover(),
            rate: None,
            reduced: None,
            threads: threads::count(),
            command: None,
            setup: Value::Null,
        }
    }

    /// Reads `finding.json` from a directory. Returns `None` if the file doesn't exist.
    pub fn read(directory: &Path) -> Result<Option<SavedFinding>, CliError> {
        let path = directory.join(SavedFinding::FILE);
        if !path.exists() {
            return Ok(None);
        }
        let usage_error = |why: &dyn Display| CliError::usage(format_args!("{}: {why}", path.display()));
        let text = history::read_text(&path).map_err(|error| usage_error(&error))?;

        // Check the format number first, because a newer format may fail to parse with a confusing error.
        let fields: Value = serde_json::from_str(&text).map_err(|error| usage_error(&error))?;
        if let Some(format) = fields["format"].as_u64().filter(|format| *format > FORMAT) {
            return Err(usage_error(&format_args!(
                "this finding has format {format}, which needs a newer release"
            )));
        }
        let saved: SavedFinding = serde_json::from_str(&text).map_err(|error| usage_error(&error))?;
        if saved.rate.is_some_and(|rate| rate.failed > rate.runs || rate.runs > rate::MAX_RUNS) {
            return Err(usage_error(&format_args!(
                "`rate` must have `failed` ≤ `runs` ≤ {}",
                rate::MAX_RUNS
            )));
        }
        if !(1..=threads::MAX_THREADS).contains(&saved.threads) {
            return Err(usage_error(&format_args!(
                "`threads` must be between 1 and {}",
                threads::MAX_THREADS
            )));
        }
        Ok(Some(saved))
    }

    /// Writes this finding to `finding.json` in the given directory.
    pub fn write(&self, directory: &RunDirectory) -> Result<(), CliError> {
        Ok(directory.write_json(SavedFinding::FILE, self)?)
    }

    /// Stores the engine-specific data that is needed to rerun the case.
    pub fn set_setup(&mut self, setup: &impl Serialize) -> Result<(), CliError> {
        self.setup = serde_json::to_value(setup).map_err(CliError::internal)?;
        Ok(())
    }

    /// Deserializes the engine-specific data that `set_setup` stored, if there is any.
    pub fn setup<T: DeserializeOwned>(&self) -> Result<Option<T>, CliError> {
        Option::deserialize(&self.setup)
            .map_err(|error| CliError::usage(format_args!("{}: `setup`: {error}", SavedFinding::FILE)))
    }

    /// True if the finding's faults are known to be necessary. Earlier releases didn't record this, but they
    /// only measured the failure rate after reducing.
    pub fn is_reduced(&self) -> bool {
        self.reduced.unwrap_or(self.rate.is_some_and(|rate| rate.runs > 0))
    }

    /// True if `finding` has the saved name, and `run` had the kinds of fault and the failover that the saved
    /// finding needs. The caller must compare the [targets](SavedFinding::targets).
    pub fn explains(&self, finding: &Finding, run: &RunOutcome) -> bool {
        finding.verdict() == RunVerdict::Invalid && self.names(finding) && self.unmet_condition(run).is_none()
    }

    /// True if the saved name definitely identifies this finding.
    pub fn names(&self, finding: &Finding) -> bool {
        finding.has_name(&self.name, self.naming)
    }

    /// Returns the finding of a run that is, or may be, this bug.
    pub(super) fn recurrence_in<'a>(&self, run: &'a RunOutcome) -> Option<&'a Finding> {
        if self.name.is_empty() {
            return run.findings().find(|finding| finding.verdict() == RunVerdict::Invalid);
        }
        // Whether damage such as a flipped bit comes before a finding can differ from run to run.
        let follows_damage = |finding: &&Finding| {
            finding.verdict() == RunVerdict::Invalid && finding.plain_name() == self.name
        };
        run.recurrence_of(&self.name, self.naming).or_else(|| run.findings().find(follows_damage))
    }

    /// Explains why `run` could not have exposed the bug: a required fault had no effect, or a required
    /// failover didn't happen. Returns `None` if all conditions were met.
    pub(super) fn unmet_condition(&self, run: &RunOutcome) -> Option<String> {
        if let Some(kind) = self.faults.iter().find(|kind| run.coverage.effective(kind) == 0) {
            return Some(format!("the fault {kind} had no effect"));
        }
        let lacks_failover = self.needs_failover && !run.coverage.has_failover();
        lacks_failover.then(|| "the bug needs a failover, but none happened".to_owned())
    }
}
