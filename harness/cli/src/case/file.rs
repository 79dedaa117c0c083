//! Reads and writes `case.json`.

use std::collections::BTreeMap;
use std::fmt::Display;
use std::path::{Path, PathBuf};

use report::RunDirectory;
use report::exit::CliError;
use runner::{ComposeVariables, ScriptedOp};
use serde::{Deserialize, Serialize};
use serde_json::Value;

use super::identity::{SNAPSHOT, declared_name};
use super::{Case, Environment, bug_report, stored};
use crate::args::RunFlags;

/// The name of the file in a run directory.
pub(crate) const FILE: &str = "case.json";
/// The version of the format. Version 1 had only `flags`.
const FORMAT: u64 = 2;

#[derive(Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
struct CaseFile {
    format: u64,
    #[serde(default)]
    chosen: Option<Value>,
    #[serde(default)]
    generated: Option<Value>,
    /// The flags of `generated` and `chosen` as command-line arguments, for tools that read format version 1.
    #[serde(default)]
    flags: Option<Vec<String>>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    password_variable: Option<String>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    schedule: Option<String>,
    /// True if `--chain` may crash nodes while they recover. Files from 0.1.5 lack this key, and are replayed
    /// without such crashes.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    recovery_crashes: bool,
    /// True if the isolation level to check depends on the database.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    level_of_database: bool,
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    retries: BTreeMap<String, usize>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    ops: Option<Vec<ScriptedOp>>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    catch_up_s: Option<u16>,
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    loses_synced_writes: bool,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    checksum: Option<String>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    environment: Option<Environment>,
    #[serde(default, skip_serializing_if = "ComposeVariables::is_empty")]
    compose_variables: ComposeVariables,
}

impl CaseFile {
    fn rendered_flags(&self) -> Vec<String> {
        let layers = [&self.generated, &self.chosen].into_iter().flatten();
        layers.flat_map(report::flag_words::uses).map(|(name, value)| join(name, value)).collect()
    }
}

fn join(name: &str, value: Option<String>) -> String {
    value.map_or_else(|| format!("--{name}"), |value| format!("--{name}={value}"))
}

impl Case {
    /// True if the case requests an isolation level that differs between databases, and expects no level.
    fn has_ambiguous_level(&self) -> bool {
        let flags = self.flags();
        let requested = flags.isolation.map(|level| level.0);
        matches!(
            requested,
            Some(workload::Isolation::RepeatableRead | workload::Isolation::SnapshotIsolation)
        ) && flags.expect.iter().all(|expected| expected.level().is_none())
    }

    /// Serializes this case for `case.json`, without secrets and with absolute paths.
    pub(crate) fn to_json(&self) -> String {
        self.with_absolute_paths().to_json_with_own_paths()
    }

    /// Serializes this case for `case.json`, without secrets. Unlike `to_json`, this leaves relative paths
    /// unchanged.
    pub(crate) fn to_json_with_own_paths(&self) -> String {
        let mut case = self.clone().without_secrets();
        // Drop the schedule's path, because `case.json` embeds the schedule's contents.
        case.chosen.common.schedule = None;
        case.generated.common.schedule = None;

        let mut file = CaseFile {
            format: FORMAT,
            chosen: Some(case.chosen.to_object()),
            generated: Some(case.generated.to_object()),
            flags: None,
            recovery_crashes: self.flags().chain.is_some() && !self.has_old_chain,
            level_of_database: self.has_ambiguous_level() && !self.has_old_level,
            password_variable: case.password_variable,
            schedule: case.schedule,
            retries: case.retries,
            ops: case.ops,
            catch_up_s: case.catch_up_s,
            loses_synced_writes: case.loses_synced_writes,
            checksum: case.checksum,
            environment: case.environment,
            compose_variables: case.compose_variables,
        };
        file.flags = Some(file.rendered_flags());
        serde_json::to_string_pretty(&file).expect("a case is JSON") + "\n"
    }

    /// Writes this case into a directory.
    pub(crate) fn save(&self, directory: &RunDirectory) -> Result<(), CliError> {
        Ok(directory.write(FILE, self.to_json())?)
    }

    /// Reads a case from a file or a run directory. The secrets that the file omits are still
    /// [unresolved](Case::resolve_secrets).
    pub(crate) fn read(path: &Path) -> Result<Case, CliError> {
        if path.is_dir() && !path.join(FILE).exists() && RunDirectory::results_metadata(path).is_some() {
            return stored::case_of_old_run(path);
        }
        let path = if path.is_dir() { path.join(FILE) } else { path.to_owned() };
        let usage_error = |why: &dyn Display| CliError::usage(format_args!("{}: {why}", path.display()));
        let text = history::read_text(&path).map_err(|error| usage_error(&error))?;
        let mut case = Case::from_json(&text).map_err(|error| usage_error(&error.why()))?;
        find_moved_system_file(&mut case.chosen, &path);
        case.locate_files(path.parent().filter(|parent| *parent != Path::new("")).unwrap_or(Path::new(".")))?;
        case.file = Some(path);
        Ok(case)
    }

    pub(super) fn from_json(text: &str) -> Result<Case, CliError> {
        // Check the format version before deserializing, because a newer format would otherwise fail with a
        // confusing error about unknown keys.
        let fields: Value = serde_json::from_str(text).unwrap_or_default();
        if let Some(format) = fields["format"].as_u64().filter(|format| *format > FORMAT) {
            return Err(CliError::usage(format_args!(
                "this case has format {format}, which needs a newer release"
            )));
        }
        let not_a_case =
            |error| CliError::usage(format_args!("this is not a case file from `harness run`: {error}"));
        let file: CaseFile = serde_json::from_str(text).map_err(not_a_case)?;

        let mut case = Case::default();
        if file.format < FORMAT {
            case.chosen = stored::parse_flags(file.flags.as_deref().unwrap_or_default())?;
        } else {
            let layer = |object: &Option<Value>| object.as_ref().map(RunFlags::deserialize).transpose();
            case.chosen = layer(&file.chosen).map_err(not_a_case)?.unwrap_or_default();
            case.generated = layer(&file.generated).map_err(not_a_case)?.unwrap_or_default();
            // `flags` is ignored in this format. If it differs from the other fields, the user has edited the
            // file, so fail instead of silently ignoring the edit.
            if file.flags.as_ref().is_some_and(|flags| !is_permutation(flags, &file.rendered_flags())) {
                return Err(CliError::usage(
                    "`flags` differs from `chosen` and `generated`; make your change there, and delete `flags`",
                ));
            }
        }
        case.chosen.check_limits()?;
        case.generated.check_limits()?;
        case.has_old_chain = case.flags().chain.is_some() && !file.recovery_crashes;
        case.has_old_level = case.has_ambiguous_level() && !file.level_of_database;
        case.retries = file.retries;
        case.compose_variables = file.compose_variables;
        case.loses_synced_writes = file.loses_synced_writes;
        let CaseFile { password_variable, schedule, ops, catch_up_s, checksum, environment, .. } = file;
        Ok(Case { schedule, ops, catch_up_s, checksum, environment, password_variable, ..case })
    }
}

/// True if both lists have the same flags in any order. The order changes if a JSON formatter sorts the
/// file's keys.
fn is_permutation(one: &[String], other: &[String]) -> bool {
    itertools::sorted(one).eq(itertools::sorted(other))
}

/// Updates the system file's path in `flags` if the project has moved. Runs and older bug reports store an
/// absolute path. If it no longer exists, this searches the current checkout, and then the case's directory.
fn find_moved_system_file(flags: &mut RunFlags, case_file: &Path) {
    let system = Path::new(flags.common.system());
    if !runner::systems::is_file(flags.common.system()) {
        return;
    }
    if system.exists() {
        if let Some(file) = in_other_checkout(system, case_file) {
            flags.common.system = Some(file.to_string_lossy().into_owned());
        }
        return;
    }
    let Some(name) = system.file_name() else { return };
    let adjacent = case_file.with_file_name(name);
    let copy = if adjacent.is_file() { adjacent.clone() } else { case_file.with_file_name(SNAPSHOT) };
    let found = find_in_project(system, &copy).unwrap_or(adjacent);
    if found.is_file() {
        flags.common.system = Some(found.to_string_lossy().into_owned());
    }
}

/// Returns the path of `system` in the Git checkout that contains `case_file`, if that is a different
/// checkout and both contain the case. This way, a committed case tests the code in its own checkout.
fn in_other_checkout(system: &Path, case_file: &Path) -> Option<PathBuf> {
    let root_of = |file: &Path| file.ancestors().find(|base| base.join(".git").exists()).map(Path::to_owned);
    let case_file = case_file.canonicalize().ok()?;
    let old = root_of(system).filter(|root| root.is_absolute())?;
    let new = root_of(&case_file).filter(|root| *root != old)?;
    let is_committed = old.join(case_file.strip_prefix(&new).ok()?).exists();
    let file = new.join(system.strip_prefix(&old).ok()?);
    (is_committed && file.is_file()).then_some(file)
}

/// Searches the current project for a moved system file by trying each suffix of its old path, such as
/// `db/system.toml` for `/old/checkout/db/system.toml`. A match must have the same `name` key as the saved
/// `copy`.
fn find_in_project(system: &Path, copy: &Path) -> Option<PathBuf> {
    let copy = copy.canonicalize().ok()?;
    let parts: Vec<_> = system.strip_prefix("/").ok()?.iter().collect();
    let suffixes = (0..parts.len()).map(|start| parts[start..].iter().collect::<PathBuf>());
    let mut files = suffixes.filter_map(|suffix| bug_report::find(suffix.to_str()?, copy.parent()?));
    files.find(|file| declared_name(file) == declared_name(&copy))
}
