//! Writes the bug report of a reduced run: a directory to send to the maintainers of the system, or to
//! commit.
//!
//! The directory is self-contained. It has the case, a [copy](files) of the system's files, the history and
//! the logs of one failed run, and a [README](readme). No file has a [secret](secrets) or a path of this
//! machine.

mod files;
mod logs;
mod readme;
mod redactions;
mod requests;
mod secrets;
mod sql;
#[cfg(test)]
mod tests;

use std::fs::{self, File};
use std::path::Path;

use report::exit::CliError;
use report::recheck::SavedFinding;
use report::{Finding, RunDirectory};
use runner::systems::FROM_ENVIRONMENT;
use runner::{Password, Plan, RealRun};

use self::files::SystemFiles;
use self::redactions::Redactions;
use self::secrets::Secrets;
use super::candidate::SCHEDULE;
use crate::case::bug_report::{ReportFiles, portable};
use crate::case::{Case, variable_for};

pub(super) const FILE: &str = "README.md";
const HISTORY: &str = "history.jsonl";
const LOG: &str = "nodes.log";
/// The report's subdirectory for files that the README refers to, such as long configuration files.
const ATTACHMENTS: &str = "attachments";
/// The file names that the report reserves for itself. Copies of the user's files must not overwrite them.
const OWN_FILES: [&str; 7] =
    [ATTACHMENTS, FILE, HISTORY, LOG, SCHEDULE, crate::case::FILE, SavedFinding::FILE];

/// The inputs for a bug report: a reduced case, and one run in which that case failed.
pub(super) struct BugReport<'a> {
    pub(super) case: &'a Case,
    pub(super) plan: &'a Plan,
    /// The password of the system's URL.
    pub(super) password: Option<&'a Password>,
    pub(super) steps: &'a [String],
    pub(super) finding: &'a Finding,
    pub(super) saved: &'a SavedFinding,
    /// The directory of the failed run. `results` is its record.
    pub(super) run: &'a Path,
    pub(super) results: &'a RealRun,
}

impl BugReport<'_> {
    pub(super) fn write(&self, directory: &RunDirectory) -> Result<(), CliError> {
        let is_file = runner::systems::is_file(self.plan.source());
        let compose_paths = self.plan.layout.compose_paths();
        let files = is_file
            .then(|| SystemFiles::collect(Path::new(self.plan.source()), &compose_paths))
            .transpose()?;
        let mut files = files.unwrap_or_default();
        let secrets = Secrets::find(self.case, self.password, &files);
        let redactions = Redactions::new(&secrets, self.local_directories(directory.path(), &files));

        let mut manifest = files.copy_to(directory.path(), &secrets)?;
        let case = self.portable_case(directory.path(), &secrets, &mut manifest);
        directory.write(crate::case::FILE, case.to_json_with_own_paths())?;
        if let Some(schedule) = &case.schedule {
            directory.write(SCHEDULE, schedule)?;
        }
        for name in [HISTORY, LOG] {
            // Skip a missing file. There is no history or log if the cluster did not start.
            let Ok(source) = File::open(self.run.join(name)) else { continue };
            let copied = redactions.copy(source, directory.create_file(name)?, name == HISTORY);
            copied.map_err(|error| {
                CliError::internal(format_args!("{}: {error}", directory.file(name).display()))
            })?;
        }
        let readme = readme::Readme {
            report: self,
            case: &case,
            files: &files,
            manifest: &manifest,
            secrets: &secrets,
        };
        let readme = readme.render(&redactions);
        directory.write(FILE, &readme.text)?;
        for (name, content) in &readme.attachments {
            fs::create_dir_all(directory.file(ATTACHMENTS)).map_err(CliError::internal)?;
            directory.write(name, content)?;
        }

        // Write `finding.json` last, because `harness clean` assumes that the user created any newer file.
        let mut saved = self.saved.clone();
        saved.name = secrets.redacted(&saved.name);
        saved.set_setup(&manifest)?;
        saved.write(directory)
    }

    /// Returns the case without secrets and with relative paths, and records those paths in `manifest`.
    fn portable_case(&self, report: &Path, secrets: &Secrets, manifest: &mut ReportFiles) -> Case {
        let mut case = self.case.with_absolute_paths();
        for setting in case.chosen.settings.iter_mut().filter(|setting| secrets.is_in(&setting.value)) {
            setting.value = format!("{FROM_ENVIRONMENT}{}", variable_for(&setting.name));
        }
        if let Some(copy) = &manifest.system {
            let original = fs::canonicalize(case.chosen.common.system()).unwrap_or_default();
            let as_given = Path::new(case.chosen.common.system());
            // Prefer the path as the user gave it, because it may be a symlink from inside the project to a
            // file outside.
            manifest.origin = portable(as_given, report).or_else(|| portable(&original, report));
            case.chosen.common.system = Some(format!("./{copy}"));
        }
        case.chosen.replace_paths(&mut |path| {
            let portable = portable(path, report).filter(|_| path.exists())?;
            manifest.paths.insert(portable.clone());
            Some(portable.into())
        });
        case
    }

    /// Returns the directories of this machine that may occur in the output of a run, each with its
    /// replacement.
    fn local_directories(
        &self,
        report: &Path,
        files: &SystemFiles,
    ) -> Vec<(std::path::PathBuf, &'static str)> {
        let mut directories =
            vec![(report.to_owned(), "./"), (self.run.to_owned(), "run/"), (files.root.clone(), "./")];
        directories.push((".".into(), "./"));
        directories
            .extend(std::env::home_dir().into_iter().chain([std::env::temp_dir()]).map(|path| (path, "…/")));

        // Also hide the directories of executables and of files named in settings, which are specific to this
        // machine.
        let named_files = self.plan.nodes.settings.values().map(Path::new);
        for file in self.plan.chosen_programs().chain(named_files).filter(|path| path.is_file()) {
            let file = std::path::absolute(file).unwrap_or_default();
            directories.extend(file.parent().map(|directory| (directory.to_owned(), "…/")));
        }
        directories
    }
}
