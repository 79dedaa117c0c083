//! The case in a bug report, whose paths are relative and whose directory has a copy of the system's files.
//!
//! A replay tests the files that the user is working on. That is the project's system file if it can be
//! found, so that a committed finding tests today's code. It is the copy only if the project isn't there.
//!
//! The copies have placeholders instead of secrets. Before a run, they are [unpacked](Unpacked) into a
//! temporary directory.

use std::collections::{BTreeMap, BTreeSet};
use std::os::unix::fs::symlink;
use std::path::{self, Component, Path, PathBuf};
use std::sync::Arc;
use std::{env, fmt, fs, io};

use frontend::Scratch;
use frontend::exit::Refusal;
use frontend::recheck::{SavedEngine, SavedFinding};
use serde::{Deserialize, Serialize};

use super::Case;

/// Stands for the directory of the copies, where a script had the absolute path of the project.
pub(crate) const DIRECTORY_PLACEHOLDER: &str = "__REPORT_DIRECTORY__";

/// The `setup` in the `finding.json` of a bug report.
#[derive(Default, Serialize, Deserialize)]
#[serde(default)]
pub(crate) struct ReportFiles {
    /// The copy of the system file.
    pub(crate) system: Option<String>,
    /// The [portable] path of the original system file.
    pub(crate) origin: Option<String>,
    /// The [checksum] of each copy, by its path in the report.
    pub(crate) copies: BTreeMap<String, u32>,
    /// The environment variables whose [placeholder] is in a copy.
    pub(crate) variables: BTreeSet<String>,
    /// The portable paths among the flags of the case.
    pub(crate) paths: BTreeSet<String>,
}

/// Returns the word that stands for a secret in a copy. It needs no quoting in any language.
pub(crate) fn placeholder(variable: &str) -> String {
    format!("__{variable}__")
}

/// Returns the checksum of a text file. Git may change its line endings, which is not an edit.
pub(crate) fn checksum(text: &str) -> u32 {
    crc32c::crc32c(text.replace("\r\n", "\n").as_bytes())
}

/// Returns an absolute path in a form that names no user, and that is valid in another checkout of the
/// project: relative to the working directory, to a directory that it shares with the `report`, or to the
/// home directory.
pub(crate) fn portable(file: &Path, report: &Path) -> Option<String> {
    let depth =
        |directory: &Path| directory.components().filter(|part| matches!(part, Component::Normal(_))).count();
    let here = env::current_dir().ok().filter(|here| depth(here) > 0);
    // A directory such as /home or /tmp is not a project.
    let shared = report.ancestors().filter(|ancestor| depth(ancestor) > 1).map(Path::to_owned);
    let bases =
        here.into_iter().chain(shared).map(|base| (".", base)).chain(env::home_dir().map(|home| ("~", home)));
    let mut paths = bases.filter_map(|(start, base)| {
        Some(format!("{start}/{}", file.strip_prefix(base).ok()?.to_str().filter(|rest| !rest.is_empty())?))
    });
    paths.next()
}

/// Finds the file that a [portable] path names, starting next to the `report`.
pub(super) fn find(portable: &str, report: &Path) -> Option<PathBuf> {
    if let Some(rest) = portable.strip_prefix("~/") {
        return Some(env::home_dir()?.join(rest)).filter(|file| file.exists());
    }
    let relative = portable.strip_prefix("./").unwrap_or(portable);
    let bases = report.ancestors().skip(1).map(Path::to_owned).chain(env::current_dir().ok());
    // `reduce` writes its report into the run directory, whose `system.toml` is only a redacted copy.
    let is_run = |base: &Path| base.join("run.json").exists() && base.join(super::FILE).exists();
    let bases = bases.filter(|base| base != report && !is_run(base));
    bases.map(|base| base.join(relative)).find(|file| file.exists())
}

impl ReportFiles {
    /// Returns None unless the directory is a bug report.
    pub(super) fn read(directory: &Path) -> Result<Option<ReportFiles>, Refusal> {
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
    /// Makes the paths of the case valid here, if `directory` is a bug report.
    pub(super) fn locate_files(&mut self, directory: &Path) -> Result<(), Refusal> {
        let Some(files) = ReportFiles::read(directory)? else { return Ok(()) };
        let report = directory.canonicalize().map_err(Refusal::wrong)?;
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

    /// Fills in the placeholders, if the system file is the copy in a bug report.
    pub(super) fn unpack_system(&mut self) -> Result<(), Refusal> {
        let name = self.chosen.common.system();
        let Some(system) = path::absolute(name).ok().filter(|_| runner::system::is_file(name)) else {
            return Ok(());
        };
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

        let scratch = Scratch::create(&env::temp_dir(), "harness-report-").map_err(Refusal::broken)?;
        let root = scratch.path().join(report.file_name().unwrap_or("report".as_ref()));
        let mut values = vec![(DIRECTORY_PLACEHOLDER.to_owned(), root.to_string_lossy().into_owned())];
        // A report may come from a stranger, and must not name any variable it likes.
        for variable in files.variables.iter().filter(|variable| variable.starts_with("SECRET_")) {
            let value = env::var(variable).map_err(|_| {
                Refusal::wrong(format_args!(
                    "{name}: a secret was removed from this bug report; set the environment variable {variable}"
                ))
            })?;
            values.push((placeholder(variable), value));
        }
        unpack(report, &root, Path::new(""), &files, &values)
            .map_err(|error| Refusal::wrong(format_args!("{}: {error}", report.display())))?;
        let system = root.join(relative).to_string_lossy().into_owned();
        self.unpacked = Some(Unpacked { system, _directory: Some(Arc::new(scratch)) });
        Ok(())
    }
}

/// Recreates the directory `inner` of a report below `root`. The copies get their `values`, and all else is
/// linked, such as a key file that the reader has supplied.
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

/// The files of a bug report with their secrets. They are deleted when the process that unpacked them is
/// done.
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
