//! Resolves the files of a case that is stored in a bug report. A report has relative paths, and copies of
//! the system's files.
//!
//! A replay prefers the project's own system file, so that a committed finding tests the current code. It
//! uses the report's copy only if the project can't be found.
//!
//! The copies have placeholders instead of secrets. Before a run, they are [unpacked](Unpacked) into a
//! temporary directory.

use std::collections::{BTreeMap, BTreeSet};
use std::os::unix::fs::symlink;
use std::path::{self, Component, Path, PathBuf};
use std::sync::Arc;
use std::{env, fmt, fs, io};

use report::exit::CliError;
use report::recheck::SavedFinding;
use report::{SavedEngine, Scratch};
use serde::{Deserialize, Serialize};

use super::Case;

/// The placeholder for the project's absolute path in the files that are copied into a bug report. A replay
/// replaces it with the temporary directory into which those files are unpacked.
pub(crate) const DIRECTORY_PLACEHOLDER: &str = "__REPORT_DIRECTORY__";

/// The files that were copied into a bug report. Stored under `setup` in its `finding.json`.
#[derive(Default, Serialize, Deserialize)]
#[serde(default)]
pub(crate) struct ReportFiles {
    /// The path of the system file's copy, relative to the report.
    pub(crate) system: Option<String>,
    /// The [portable] path of the original system file.
    pub(crate) origin: Option<String>,
    /// The [checksum] of each copy, by its path in the report.
    pub(crate) copies: BTreeMap<String, u32>,
    /// The environment variables that must supply the secrets that were replaced by a [placeholder] in the
    /// copied files.
    pub(crate) variables: BTreeSet<String>,
    /// The flag values in the case that are [portable] paths, and must be resolved before a replay.
    pub(crate) paths: BTreeSet<String>,
}

/// Returns the placeholder that replaces a secret in a copied file, such as `__SECRET_TOKEN__`. It needs no
/// quoting in any language.
pub(crate) fn placeholder(variable: &str) -> String {
    format!("__{variable}__")
}

/// Returns the checksum of a text file. Line endings are normalized first, because Git may convert them.
pub(crate) fn checksum(text: &str) -> u32 {
    crc32c::crc32c(text.replace("\r\n", "\n").as_bytes())
}

/// Converts an absolute path to a form that contains no user name and works in another checkout, such as
/// `./db/system.toml` or `~/bin/db`.
///
/// The result is relative to the first of these that contains `file`: the working directory, an ancestor of
/// `report`, or the home directory.
pub(crate) fn portable(file: &Path, report: &Path) -> Option<String> {
    let depth =
        |directory: &Path| directory.components().filter(|part| matches!(part, Component::Normal(_))).count();
    let here = env::current_dir().ok().filter(|here| depth(here) > 0);
    // Skip top-level directories such as `/home` and `/tmp`, which are not project roots.
    let shared = report.ancestors().filter(|ancestor| depth(ancestor) > 1).map(Path::to_owned);
    let bases =
        here.into_iter().chain(shared).map(|base| (".", base)).chain(env::home_dir().map(|home| ("~", home)));
    let mut paths = bases.filter_map(|(start, base)| {
        Some(format!("{start}/{}", file.strip_prefix(base).ok()?.to_str().filter(|rest| !rest.is_empty())?))
    });
    paths.next()
}

/// Resolves a [portable] path. Searches the ancestors of `report`, and then the working directory.
pub(super) fn find(portable: &str, report: &Path) -> Option<PathBuf> {
    if let Some(rest) = portable.strip_prefix("~/") {
        return Some(env::home_dir()?.join(rest)).filter(|file| file.exists());
    }
    let relative = portable.strip_prefix("./").unwrap_or(portable);
    let bases = report.ancestors().skip(1).map(Path::to_owned).chain(env::current_dir().ok());
    // Skip run directories, whose `system.toml` is only a redacted copy. They can be ancestors, because
    // `reduce` writes its report inside the run directory.
    let is_run = |base: &Path| base.join("run.json").exists() && base.join(super::FILE).exists();
    let bases = bases.filter(|base| base != report && !is_run(base));
    bases.map(|base| base.join(relative)).find(|file| file.exists())
}

impl ReportFiles {
    /// Reads the file list of the bug report in `directory`. Returns `None` if it is not the bug report of a
    /// real run.
    pub(super) fn read(directory: &Path) -> Result<Option<ReportFiles>, CliError> {
        match SavedFinding::read(directory)? {
            Some(saved) if saved.engine == SavedEngine::Run => saved.setup(),
            _ => Ok(None),
        }
    }

    fn edited_copy(&self, report: &Path) -> Option<&str> {
        let is_edited = |(name, sum): &(&String, &u32)| {
            history::read_text(&report.join(name)).is_ok_and(|text| checksum(&text) != **sum)
        };
        self.copies.iter().find(is_edited).map(|(name, _)| name.as_str())
    }
}

impl Case {
    /// If `directory` is a bug report, resolves the case's relative paths to files on this machine.
    pub(super) fn locate_files(&mut self, directory: &Path) -> Result<(), CliError> {
        let Some(files) = ReportFiles::read(directory)? else { return Ok(()) };
        let report = directory.canonicalize().map_err(CliError::usage)?;
        self.chosen.replace_paths(&mut |path| {
            let portable = files.paths.get(path.to_str()?)?;
            find(portable, &report)
        });

        let Some(copy) = files.system.as_ref().map(|name| report.join(name)) else { return Ok(()) };
        let origin = files.origin.as_ref().and_then(|origin| find(origin, &report));
        let (system, why) = match (origin, files.edited_copy(&report)) {
            (Some(origin), Some(name)) => (
                origin,
                format!("not the copy in the report, whose {name} was edited; --system selects the copy"),
            ),
            (Some(origin), None) => (origin, "not the copy in the report".to_owned()),
            (None, _) => (copy, "the copy in the report; --system selects another file".to_owned()),
        };
        let shown = system.strip_prefix(env::current_dir().unwrap_or_default()).unwrap_or(&system);
        self.note_on_system = Some(format!("testing {}, {why}", shown.display()));
        self.chosen.common.system = Some(system.to_string_lossy().into_owned());
        Ok(())
    }

    /// If the case uses a bug report's copy of the system file, unpacks the report into a temporary directory
    /// and fills in its placeholders for secrets and paths.
    pub(super) fn unpack_system(&mut self) -> Result<(), CliError> {
        let name = self.chosen.common.system();
        if !runner::systems::is_file(name) {
            return Ok(());
        }
        let Ok(system) = path::absolute(name) else { return Ok(()) };
        let Some(report) = system.ancestors().find(|ancestor| ancestor.join(SavedFinding::FILE).exists())
        else {
            return Ok(());
        };
        let Some(files) = ReportFiles::read(report)? else { return Ok(()) };
        let relative = system.strip_prefix(report).expect("the report is an ancestor");
        let has_directory = |name: &String| {
            fs::read_to_string(report.join(name)).is_ok_and(|text| text.contains(DIRECTORY_PLACEHOLDER))
        };
        let has_placeholders = !files.variables.is_empty() || files.copies.keys().any(has_directory);
        if !has_placeholders || files.system.as_deref().map(Path::new) != Some(relative) {
            return Ok(());
        }

        let scratch = Scratch::create(&env::temp_dir(), "harness-report-").map_err(CliError::internal)?;
        let root = scratch.path().join(report.file_name().unwrap_or("report".as_ref()));
        let mut values = vec![(DIRECTORY_PLACEHOLDER.to_owned(), root.to_string_lossy().into_owned())];
        // Read only `SECRET_` variables, so that an untrusted report can't access arbitrary environment
        // variables.
        for variable in files.variables.iter().filter(|variable| variable.starts_with("SECRET_")) {
            let value = env::var(variable).map_err(|_| {
                CliError::usage(format_args!(
                    "{name}: a secret was removed from this bug report; set the environment variable {variable}"
                ))
            })?;
            values.push((placeholder(variable), value));
        }
        unpack(report, &root, Path::new(""), &files, &values)
            .map_err(|error| CliError::usage(format_args!("{}: {error}", report.display())))?;
        let system = root.join(relative).to_string_lossy().into_owned();
        self.unpacked = Some(Unpacked { system, _directory: Some(Arc::new(scratch)) });
        Ok(())
    }
}

/// Recreates the report's subdirectory `inner` under `root`. In the files listed in `files.copies`, each
/// placeholder in `values` is replaced by its value. Other files, such as a key that the user added, are
/// symlinked.
fn unpack(
    report: &Path,
    root: &Path,
    inner: &Path,
    files: &ReportFiles,
    values: &[(String, String)],
) -> io::Result<()> {
    fs::create_dir(root.join(inner))?;
    for entry in fs::read_dir(report.join(inner))? {
        let relative = inner.join(entry?.file_name());
        let source = report.join(&relative);
        let target = root.join(&relative);
        match files.copies.keys().map(Path::new).find(|copy| copy.starts_with(&relative)) {
            None => symlink(source, target)?,
            Some(copy) if copy != relative => unpack(report, root, &relative, files, values)?,
            Some(_) => {
                let mut text = history::read_text(&source).map_err(io::Error::other)?;
                let has_escapes =
                    relative.extension().is_some_and(|ending| ending == "toml" || ending == "json");
                for (placeholder, value) in values {
                    text =
                        text.replace(placeholder, &if has_escapes { escaped(value) } else { value.clone() });
                }
                fs::write(&target, text)?;
                fs::set_permissions(target, fs::metadata(source)?.permissions())?;
            }
        }
    }
    Ok(())
}

/// Returns a string as it is written between double quotes in JSON, TOML and most languages.
pub(crate) fn escaped(text: &str) -> String {
    let quoted = serde_json::Value::from(text).to_string();
    quoted[1..quoted.len() - 1].to_owned()
}

/// A temporary copy of a bug report's files with the secrets filled in. It is deleted when the process that
/// created it drops its last clone.
#[derive(Clone, Serialize, Deserialize)]
pub(crate) struct Unpacked {
    /// The path of the system file.
    pub(crate) system: String,
    #[serde(skip)]
    _directory: Option<Arc<Scratch>>,
}

impl PartialEq for Unpacked {
    fn eq(&self, other: &Unpacked) -> bool {
        self.system == other.system
    }
}

impl fmt::Debug for Unpacked {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.system.fmt(f)
    }
}
