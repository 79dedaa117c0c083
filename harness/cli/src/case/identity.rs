//! Decides whether two cases test the same system with the same settings.
//!
//! Paths, checksums and secrets are left out, because they differ between checkouts and with every commit.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};

use report::exit::CliError;
use runner::ComposeVariables;
use runner::systems::FROM_ENVIRONMENT;

use super::bug_report::ReportFiles;
use super::{Case, variables};
use crate::args::Setting;

/// The name of the copy of the system file in a run directory.
pub(super) const SNAPSHOT: &str = "system.toml";

/// The system and the settings of a case.
#[derive(Debug)]
pub(crate) struct Identity {
    /// The system's name in the catalog or in its file, or the scheme of its URL.
    name: Option<String>,
    /// The name of the system file's directory, if known. It identifies the system if the file has no `name`
    /// key.
    directory: Option<String>,
    /// The path of the system file. Its last component distinguishes unnamed systems in one directory.
    file: PathBuf,
    /// The value of each setting, or `None` for a secret.
    settings: BTreeMap<String, Option<String>>,
    /// The names of the settings that the user chose. The remaining settings were sampled by
    /// `harness search`.
    chosen: Vec<String>,
    variables: ComposeVariables,
    /// If true, `matches` also compares the settings that a search sampled for this case. If false, it
    /// compares only settings that the user chose.
    pub(crate) requires_sampled: bool,
}

impl Identity {
    pub(crate) fn from_case(case: &Case) -> Identity {
        let case = case.with_absolute_paths().without_secrets();
        let system = case.chosen.common.system();
        let is_file = runner::systems::is_file(system);
        let settings = case.flags().settings.into_iter().map(|setting| {
            let is_secret = setting.value.starts_with(FROM_ENVIRONMENT);
            (setting.name, (!is_secret).then_some(setting.value))
        });
        Identity {
            name: if is_file {
                declared_name(system.as_ref())
            } else {
                system.split(':').next().map(Into::into)
            },
            directory: directory_name(system),
            file: PathBuf::from(system),
            settings: settings.collect(),
            chosen: case.chosen.settings.iter().map(|setting| setting.name.clone()).collect(),
            variables: case.compose_variables.clone(),
            requires_sampled: true,
        }
    }

    /// Reads which system and settings the bug report or run in `directory` tested at the time it was saved.
    pub(crate) fn read(directory: &Path) -> Result<Identity, CliError> {
        let case = Case::read(directory)?;
        let files = ReportFiles::read(directory)?.unwrap_or_default();
        let mut identity = Identity::from_case(&case);
        let copy = directory.join(files.system.as_deref().unwrap_or(SNAPSHOT));
        if runner::systems::is_file(case.chosen.common.system()) && copy.exists() {
            identity.name = declared_name(&copy);
        }
        // If the system file is missing or is only the report's copy, its directory doesn't identify the
        // system. Use the directory of the recorded original instead.
        let own_directory = directory.canonicalize().map_err(CliError::usage)?;
        let system = Path::new(case.chosen.common.system()).canonicalize();
        if !system.is_ok_and(|system| !system.starts_with(own_directory)) {
            identity.file = PathBuf::from(files.origin.as_deref().unwrap_or_default());
            identity.directory =
                files.origin.filter(|path| path.starts_with("./")).as_deref().and_then(directory_name);
        }
        Ok(identity)
    }

    /// True if `run` tests the same system with the same settings as this saved case. `run` may have
    /// additional settings that a search sampled.
    pub(crate) fn matches(&self, run: &Identity) -> bool {
        let has_all_settings = self.settings.keys().all(|name| self.has_same_value(run, name));
        self.matches_chosen(run) && (has_all_settings || !self.requires_sampled)
    }

    /// Gives `case` exactly the sampled settings of this saved case. Any other sampled setting could
    /// reproduce a second bug.
    pub(crate) fn apply_sampled_settings(&self, case: &mut Case) {
        case.generated.settings.clear();
        for (name, value) in self.settings.iter().filter(|(name, _)| !self.chosen.contains(name)) {
            let Some(value) = value else { continue };
            case.generated.settings.push(Setting { name: name.clone(), value: value.clone() });
        }
    }

    /// True if `run` tests the same system, and agrees on each setting that the user chose in either case.
    pub(crate) fn matches_chosen(&self, run: &Identity) -> bool {
        let is_named_by_directory = self.name.is_none() && self.directory.is_some();
        self.name == run.name
            && variables::agree(&self.variables, &run.variables)
            && (!is_named_by_directory || (self.directory == run.directory && !self.is_sibling_of(run)))
            && self.chosen.iter().chain(&run.chosen).all(|name| self.has_same_value(run, name))
    }

    /// True if `run` has the same value for this setting, or if the value is a secret.
    fn has_same_value(&self, run: &Identity, name: &str) -> bool {
        match (self.settings.get(name), run.settings.get(name)) {
            (Some(None), _) | (_, Some(None)) => true,
            (saved, current) => saved == current,
        }
    }

    /// True if this case's system file exists next to a different file that `run` tests. If it doesn't exist,
    /// it may just have been renamed.
    fn is_sibling_of(&self, run: &Identity) -> bool {
        let Some(name) = self.file.file_name() else { return false };
        run.file.file_name() != Some(name) && run.file.with_file_name(name).exists()
    }
}

/// Returns the `name` key of a system file. Only parses the TOML, so it also works on a copy whose other
/// files are missing.
pub(super) fn declared_name(file: &Path) -> Option<String> {
    let table: toml::Table = toml::from_str(&history::read_text(file).ok()?).ok()?;
    Some(table.get("name")?.as_str()?.to_owned())
}

fn directory_name(file: &str) -> Option<String> {
    Some(Path::new(file).parent()?.file_name()?.to_string_lossy().into_owned())
}
