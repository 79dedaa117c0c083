//! Collects the files that a system file needs, and copies them into a bug report.
//!
//! A file is needed if the system file names it, or if a script that is needed names or imports it. Only
//! small text files are copied, and never one that holds keys, an environment or data.

use std::collections::{BTreeMap, VecDeque};
use std::fs;
use std::os::unix::fs::PermissionsExt as _;
use std::path::{self, Path, PathBuf};

use report::exit::CliError;
use report::references::{has_ending, named_files, normalized};
use runner::Classifier;

use super::secrets::Secrets;
use super::{OWN_FILES, sql};
use crate::case::bug_report::{DIRECTORY_PLACEHOLDER, ReportFiles, checksum, placeholder};

const MAX_FILES: usize = 200;
/// A directory that a Compose file mounts is copied if it has at most this many entries.
const MAX_MOUNTED_FILES: usize = 12;
const MAY_HOLD_KEYS: &str = "it may hold keys or passwords";
const MAY_HOLD_DATA: &str = "it may hold data";
const MAX_BYTES: u64 = 1 << 20;
const SOURCE_ENDINGS: &str = "sh bash py js mjs cjs ts rb pl lua php go rs java sql cql acl cfg cnf conf config hcl ini \
    properties template toml xml yaml yml";
const DATA_ENDINGS: &str = "csv tsv jsonl ndjson ldif log aof dump bak";
/// The output of `pg_dump` or `mysqldump` has one of these before the rows of a table.
const DUMP_MARKERS: [&str; 2] = ["-- Data for Name:", "-- Dumping data for table"];

/// A system file, and the scripts and configuration files that it depends on.
#[derive(Default)]
pub(super) struct SystemFiles {
    /// The deepest directory that contains all of the files. The other paths are relative to it.
    pub(super) root: PathBuf,
    /// The system file, relative to the root.
    pub(super) system: PathBuf,
    /// The content of each file to copy.
    pub(super) contents: BTreeMap<PathBuf, String>,
    /// The files that are needed but not copied, with the reason.
    pub(super) omitted: BTreeMap<PathBuf, &'static str>,
    /// The contents of omitted files that may hold credentials. They are scanned for secrets to redact,
    /// because a node may print them.
    pub(super) private_contents: Vec<String>,
}

impl SystemFiles {
    /// Finds and reads the files that the system file at `system` depends on. `compose_paths` lists the paths
    /// of its Compose project, and the bool is true if a path holds secrets or data.
    pub(super) fn collect(system: &Path, compose_paths: &[(PathBuf, bool)]) -> Result<SystemFiles, CliError> {
        let usage_error =
            |why: &dyn std::fmt::Display| CliError::usage(format_args!("{}: {why}", system.display()));
        let system = normalized(&path::absolute(system).map_err(|error| usage_error(&error))?);
        let home = system.parent().unwrap_or(&system).to_owned();
        let mut files = SystemFiles::default();
        let text = history::read_text(&system).map_err(|error| usage_error(&error))?;
        let mut pending = VecDeque::from(named_files(&system, &text, &home));
        files.contents.insert(system.clone(), text);
        let mut data_directories = Vec::new();
        let mut unrecognized = Vec::new();
        let mut configuration = Vec::new();
        for (path, is_private) in compose_paths {
            let path = normalized(path);
            if *is_private && path.is_file() {
                files.private_contents.extend(history::read_text(&path));
                files.omitted.insert(path, MAY_HOLD_KEYS);
            } else if *is_private && !home.starts_with(&path) {
                data_directories.push(path);
            } else if path.starts_with(&home) && path != home {
                let (sources, others): (Vec<_>, Vec<_>) =
                    files_at(&path).into_iter().partition(|file| *file == path || is_source(file));
                configuration.extend(sources);
                unrecognized.extend(others);
            }
        }
        pending.extend(configuration.iter().cloned());

        while let Some(path) = pending.pop_front() {
            if files.contents.contains_key(&path) || files.omitted.contains_key(&path) {
                continue;
            }
            if data_directories.iter().any(|data| path.starts_with(data)) && !configuration.contains(&path) {
                files.omitted.insert(path, MAY_HOLD_DATA);
                continue;
            }
            match files.read(&path) {
                Ok(text) => {
                    pending.extend(named_files(&path, &text, &home));
                    files.contents.insert(path, text);
                }
                Err(why) => drop(files.omitted.insert(path, why)),
            }
        }
        // Record the mounted files that don't look like code or configuration as omitted. Do this last, so
        // that such a file is still copied if a script or configuration refers to it.
        for path in unrecognized {
            if !files.contents.contains_key(&path) && !files.omitted.contains_key(&path) {
                let why = files.read(&path).err().unwrap_or(MAY_HOLD_DATA);
                files.omitted.insert(path, why);
            }
        }

        // Make all paths relative to their common ancestor, so that references such as `../lib/client.py`
        // still work in the report.
        let is_root = |directory: &&Path| {
            files.contents.keys().chain(files.omitted.keys()).all(|file| file.starts_with(directory))
        };
        let root = home.ancestors().find(is_root).unwrap_or(&home).to_owned();
        let relative = |path: &Path| path.strip_prefix(&root).unwrap_or(path).to_owned();
        files.system = relative(&system);
        files.contents = files.contents.into_iter().map(|(path, text)| (relative(&path), text)).collect();
        files.omitted = files.omitted.into_iter().map(|(path, why)| (relative(&path), why)).collect();
        files.root = root;
        Ok(files)
    }

    /// Returns the content of a file, or the reason why it must not be copied.
    fn read(&mut self, path: &Path) -> Result<String, &'static str> {
        let is_small = fs::metadata(path).is_ok_and(|metadata| metadata.len() <= MAX_BYTES);
        let text =
            is_small.then(|| history::read_text(path).ok()).flatten().filter(|text| !text.contains('\0'));
        let content = text.as_deref().unwrap_or_default();
        if Classifier::is_credentials_file(path, content) || is_environment(path, content) {
            self.private_contents.extend(text);
            return Err(MAY_HOLD_KEYS);
        }
        if sql::is_script(path, content) && sql::has_data(content) {
            // Omit the script but still scan it for secrets, because it may set a password that also appears
            // in other files.
            self.private_contents.extend(text);
            return Err(MAY_HOLD_DATA);
        }
        if is_data(path, content) {
            return Err(MAY_HOLD_DATA);
        }
        if self.contents.len() >= MAX_FILES {
            return Err("the report has too many files");
        }
        text.ok_or("it is not a small text file")
    }

    /// Writes redacted copies of the files into `report`, and returns their manifest. Files that can't be
    /// copied are added to `omitted`.
    pub(super) fn copy_to(&mut self, report: &Path, secrets: &Secrets) -> Result<ReportFiles, CliError> {
        let mut manifest = ReportFiles::default();
        for (path, text) in &self.contents {
            let is_system = *path == self.system;
            // Avoid collisions with the report's own files, such as `schedule.toml`: rename the system file,
            // and omit any other file.
            let is_taken = OWN_FILES.iter().any(|own| path == Path::new(own));
            let name = if is_system && is_taken { Path::new("system.toml") } else { path };
            let Some(name) = name.to_str().filter(|_| is_system || !is_taken) else {
                self.omitted.insert(path.clone(), "its name can't be used in the report");
                continue;
            };
            let Some(copy) = secrets.replaced_in_file(path, &self.without_root(path, text)) else {
                self.omitted.insert(path.clone(), "it doesn't parse without its secrets");
                continue;
            };

            let target = report.join(name);
            let write = || {
                fs::create_dir_all(target.parent().unwrap_or(report))?;
                fs::write(&target, &copy)?;
                // Make the copy world-readable, and keep scripts executable.
                let is_executable = fs::metadata(self.root.join(path))?.permissions().mode() & 0o100 != 0;
                fs::set_permissions(
                    &target,
                    fs::Permissions::from_mode(if is_executable { 0o755 } else { 0o644 }),
                )
            };
            write().map_err(|error| CliError::internal(format_args!("{}: {error}", target.display())))?;
            let used = secrets.variables().filter(|variable| copy.contains(&placeholder(variable)));
            manifest.variables.extend(used.map(str::to_owned));
            manifest.copies.insert(name.to_owned(), checksum(&copy));
            if is_system {
                manifest.system = Some(name.to_owned());
            }
        }
        Ok(manifest)
    }

    /// Returns `text` with the project's absolute path replaced by `.` or `DIRECTORY_PLACEHOLDER`.
    fn without_root(&self, path: &Path, text: &str) -> String {
        // `.` is only safe in a system file at the root, whose commands run there. A script may change its
        // working directory, so it gets the placeholder.
        let is_at_root = *path == self.system && path.parent() == Some(Path::new(""));
        let replacement = if is_at_root { "." } else { DIRECTORY_PLACEHOLDER };
        match self.root.to_str() {
            // Don't replace a top-level root such as `/usr` or `/tmp`, because it also occurs in unrelated
            // paths.
            Some(root) if self.root.components().count() > 2 => {
                let mut parts = text.split(root);
                let first = parts.next().unwrap_or_default().to_owned();
                parts.fold(first, |copy, rest| {
                    let is_other_name =
                        rest.starts_with(|letter: char| letter.is_alphanumeric() || "_-.".contains(letter));
                    copy + if is_other_name { root } else { replacement } + rest
                })
            }
            _ => text.to_owned(),
        }
    }
}

/// True for configuration or code. JSON can hold anything, so it counts only with a name such as
/// `conf.d/db.json`.
fn is_source(file: &Path) -> bool {
    let names = file.iter().rev().take(2).map(|name| name.to_string_lossy()).collect::<String>();
    let has_name = ["conf", "settings", "definitions", "package"].iter().any(|part| names.contains(part));
    has_name || file.extension().is_none() || has_ending(file, SOURCE_ENDINGS)
}

/// True for a data format, a database dump, or a JSON array that isn't named like configuration.
fn is_data(path: &Path, text: &str) -> bool {
    let is_array = has_ending(path, "json") && text.trim_start().starts_with('[') && !is_source(path);
    is_array || has_ending(path, DATA_ENDINGS) || DUMP_MARKERS.iter().any(|marker| text.contains(marker))
}

/// True if the file consists only of `NAME=value` lines, and its extension is not in `SOURCE_ENDINGS`. The
/// content is checked because an environment file can have any name.
fn is_environment(path: &Path, text: &str) -> bool {
    let is_variable = |line: &str| {
        let assignment = line.trim_start_matches("export ").split_once('=');
        assignment
            .is_some_and(|(name, _)| !name.contains(|letter: char| letter.is_lowercase() || letter == ' '))
    };
    let mut lines = text.lines().map(str::trim).filter(|line| !line.is_empty() && !line.starts_with('#'));
    !has_ending(path, SOURCE_ENDINGS) && text.contains('=') && lines.all(is_variable)
}

/// Returns `path` if it is a file, or else the files in that directory. Returns nothing for a large
/// directory, which probably holds data.
fn files_at(path: &Path) -> Vec<PathBuf> {
    let entries = fs::read_dir(path).into_iter().flatten().flatten().map(|entry| entry.path());
    let entries: Vec<PathBuf> = entries.take(MAX_MOUNTED_FILES + 1).collect();
    let entries = if entries.len() <= MAX_MOUNTED_FILES { entries } else { Vec::new() };
    entries.into_iter().chain([path.to_owned()]).filter(|path| path.is_file()).collect()
}
