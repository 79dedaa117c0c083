//! Identifies the code that a part tests, so that results for different code are never combined.
//!
//! There are two checksums. To resume a part, everything that its runs may have read must be unchanged, so
//! one checksum errs on the side of covering too many files. The parts of a series run on different machines,
//! whose installed programs and stray files differ. The checksum that `harness merge` compares therefore
//! covers only the project's own scripts, and not their paths.

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::fs::{self, File};
use std::io::{self, BufReader};
use std::os::unix::fs::PermissionsExt as _;
use std::path::{self, Path, PathBuf};

use itertools::Itertools as _;

use crate::RunDirectory;
use crate::references::{has_ending, named_files, normalized};

/// The extensions of source files that are interpreted.
const SCRIPTS: &str = "bash cjs clj ex exs js lua mjs php pl py rb sh sql ts";
/// The extensions of source files that are compiled, and of the results.
const COMPILED: &str = "c cc class cpp cs go h hpp jar java kt rs scala so";
/// The files that say how to build or start a program.
const MANIFESTS: &str = ".env Cargo.lock Cargo.toml Gemfile Makefile config.ru go.mod package.json pom.xml";
/// Parts of the names of environment variables that aren't compared. They differ between the sessions of one
/// job, or they are secrets, which could be guessed from a checksum.
const IGNORED_VARIABLES: &str = "AUTH CREDENTIAL HOME HOSTNAME KEY PASS PWD SECRET SLURM_ TERM TMPDIR TOKEN";
/// The extensions of files that runs write, and that a script therefore names.
const OUTPUTS: &str = "aof jsonl log pid";
/// The directories that hold installed packages or build output.
const SKIPPED_DIRECTORIES: [&str; 4] = ["__pycache__", "node_modules", "site-packages", "target"];
/// A larger file isn't searched for references to other files.
const MAX_TEXT_BYTES: u64 = 1 << 20;
/// The search for a file's neighbors stops after this many directory entries.
const MAX_ENTRIES: usize = 20_000;

/// The files and other facts that determine what the runs of a series test.
#[derive(Default)]
pub struct Inputs {
    /// The checksum of each file, or `None` if it can't be read.
    files: BTreeMap<PathBuf, Option<u32>>,
    /// The files whose references were followed.
    searched: BTreeSet<PathBuf>,
    /// The checksums of the project's scripts that are known to be used.
    scripts: BTreeSet<u32>,
    /// Identifiers of things other than files, such as container images and environment variables.
    ids: BTreeSet<String>,
    /// True if the system can change without affecting a checksum.
    is_incomplete: bool,
}

impl Inputs {
    /// Adds a system file, everything that it refers to, and the source code below its directory, which a
    /// command such as `npm start` runs without naming it.
    pub fn add_system_file(&mut self, path: &Path) {
        let path = absolute(path);
        self.add_file(&path);
        self.add_directory(path.parent().unwrap_or(&path), is_code);
    }

    /// Adds a file and everything that it refers to. If the file is source code, also adds the source code
    /// below its directory, which it may import in a way that can't be recognized.
    pub fn add_program(&mut self, path: &Path) {
        let path = absolute(path);
        self.add_file(&path);
        let is_script = || small_text(&path).is_some_and(|text| text.starts_with("#!"));
        if is_code(&path) || (!is_on_search_path(&path) && is_script()) {
            self.add_directory(path.parent().unwrap_or(&path), is_code);
        }
    }

    /// Adds what an argument of a program names: a file, a directory of source code, or the programs in a
    /// shell command.
    pub fn add_argument(&mut self, argument: &str) {
        for word in words(argument).chain([argument]).map(Path::new) {
            if word.is_file() && !has_ending(word, OUTPUTS) {
                self.add_program(word);
            } else if word.is_dir() && word.parent().is_some() {
                self.add_directory(&absolute(word), is_code);
            }
        }
    }

    /// Adds a file, and the files and programs that it refers to, directly or indirectly.
    pub fn add_file(&mut self, path: &Path) {
        self.follow_references(path, true);
    }

    /// Adds a program that each machine may have in a different version, and the files that it refers to.
    pub fn add_installed(&mut self, path: &Path) {
        self.follow_references(path, false);
    }

    /// Adds a file, or all files below a directory.
    pub fn add_tree(&mut self, path: &Path) {
        if path.is_file() {
            self.add_file(path);
        } else {
            self.add_directory(&absolute(path), |file| !has_ending(file, OUTPUTS));
        }
    }

    /// `is_own` is true for a file of the project, which all machines have in the same version.
    fn follow_references(&mut self, path: &Path, is_own: bool) {
        let path = absolute(path);
        let home = path.parent().unwrap_or(&path).to_owned();
        let mut pending = VecDeque::from([(path, is_own)]);
        while let Some((path, is_own)) = pending.pop_front() {
            let checksum = self.add_content(&path);
            if is_own && has_ending(&path, SCRIPTS) {
                self.scripts.extend(checksum);
            }
            // Many words of an installed script name its neighbors, so following them would never end.
            let is_installed = is_on_search_path(&path) && !is_code(&path);
            if is_installed || !self.searched.insert(path.clone()) {
                continue;
            }
            let Some(text) = small_text(&path) else { continue };
            let named = named_files(&path, &text, &home).into_iter();
            pending.extend(named.filter(|file| !has_ending(file, OUTPUTS)).map(|file| (file, is_own)));

            // `named_files` leaves out what is installed, but a new version of that changes the system too.
            // So does a new value of an environment variable that the file names.
            self.ids.extend(words(&text).unique().filter_map(variable));
            for word in words(&text).unique().map(Path::new) {
                if word.is_absolute() && (is_executable(word) || (is_code(word) && word.is_file())) {
                    pending.push_back((word.to_owned(), false));
                } else if let Some(program) = find_program(word) {
                    self.add_content(&program);
                }
            }
        }
    }

    /// Adds the identifier of something that isn't a file.
    pub fn add_id(&mut self, id: String) {
        self.ids.insert(id);
    }

    /// Records that the harness doesn't start the system, and so can't tell whether it has changed.
    pub fn add_external_system(&mut self) {
        self.is_incomplete = true;
    }

    fn add_content(&mut self, path: &Path) -> Option<u32> {
        *self.files.entry(path.to_owned()).or_insert_with(|| checksum_of(path).ok())
    }

    /// Adds the files below `root` that `is_wanted` accepts, nearest first.
    fn add_directory(&mut self, root: &Path, is_wanted: fn(&Path) -> bool) {
        let mut pending = VecDeque::from([root.to_owned()]);
        let mut seen = 0;
        while seen < MAX_ENTRIES
            && let Some(directory) = pending.pop_front()
        {
            for entry in
                fs::read_dir(directory).into_iter().flatten().flatten().sorted_by_key(fs::DirEntry::path)
            {
                seen += 1;
                let path = entry.path();
                if entry.file_type().is_ok_and(|kind| kind.is_dir()) {
                    if !is_skipped(&path) {
                        pending.push_back(path);
                    }
                } else if is_wanted(&path) && path.is_file() {
                    self.add_content(&path);
                }
            }
        }
        self.is_incomplete |= !pending.is_empty();
    }

    /// Returns the checksum that must be unchanged for a part to resume, or `None` if a change could go
    /// unnoticed.
    pub(super) fn local_checksum(&self) -> Option<u32> {
        let files = self.files.iter().map(|(path, checksum)| {
            format!("{} {checksum:?}", path.file_name().unwrap_or_default().display())
        });
        let all = files.chain(self.ids.iter().cloned()).join("\n");
        (!self.is_incomplete).then(|| crc32c::crc32c(all.as_bytes()))
    }

    /// Returns the checksum that all parts of a series must share, or `None` if there are no scripts.
    pub(super) fn portable_checksum(&self) -> Option<u32> {
        let all = self.scripts.iter().join(" ");
        (!all.is_empty()).then(|| crc32c::crc32c(all.as_bytes()))
    }
}

/// True for a hidden directory, a directory of packages, or one that the harness writes to.
fn is_skipped(directory: &Path) -> bool {
    let name = directory.file_name().unwrap_or_default().to_string_lossy();
    let is_part = name.starts_with("part-") && name.contains("-of-");
    let is_output =
        is_part || name.starts_with("running-") || directory.join(RunDirectory::LATEST).is_symlink();
    name.starts_with('.') || SKIPPED_DIRECTORIES.contains(&&*name) || is_output
}

fn is_code(path: &Path) -> bool {
    let is_manifest = MANIFESTS.split(' ').any(|name| path.ends_with(name));
    is_manifest || has_ending(path, SCRIPTS) || has_ending(path, COMPILED)
}

/// Returns `NAME=VALUE` if `name` is an environment variable that is set, and that may affect a system.
fn variable(name: &str) -> Option<String> {
    let is_name = name.len() > 1 && !name.contains(char::is_lowercase);
    if !is_name || IGNORED_VARIABLES.split(' ').any(|part| name.contains(part)) {
        return None;
    }
    let value = std::env::var(name).ok()?;
    // A URL may contain a login.
    (!value.contains('@')).then(|| format!("{name}={value}"))
}

fn is_executable(path: &Path) -> bool {
    path.metadata().is_ok_and(|found| found.is_file() && found.permissions().mode() & 0o111 != 0)
}

fn is_on_search_path(path: &Path) -> bool {
    let directories = std::env::var_os("PATH").unwrap_or_default();
    std::env::split_paths(&directories).any(|directory| path.parent() == Some(&directory))
}

fn find_program(name: &Path) -> Option<PathBuf> {
    let directories = std::env::var_os("PATH")?;
    std::env::split_paths(&directories).map(|directory| directory.join(name)).find(|path| is_executable(path))
}

/// Splits a text into the words that may be paths or names of programs.
fn words(text: &str) -> impl Iterator<Item = &str> {
    let is_separator = |letter: char| !letter.is_alphanumeric() && !"/._-+@".contains(letter);
    text.split(is_separator).filter(|word| !word.is_empty())
}

fn absolute(path: &Path) -> PathBuf {
    normalized(&path::absolute(path).unwrap_or_else(|_| path.to_owned()))
}

fn small_text(path: &Path) -> Option<String> {
    if path.metadata().ok()?.len() > MAX_TEXT_BYTES {
        return None;
    }
    history::read_text(path).ok().filter(|text| !text.contains('\0'))
}

/// Returns the CRC-32C of a file.
pub fn checksum_of(path: &Path) -> io::Result<u32> {
    let mut reader = BufReader::with_capacity(1 << 18, File::open(path)?);
    let mut checksum = crc32c::Crc32cWriter::new(io::sink());
    io::copy(&mut reader, &mut checksum)?;
    Ok(checksum.crc32c())
}

#[cfg(test)]
mod tests {
    use super::*;

    const PROJECT: [(&str, &str); 8] = [
        ("system.toml", "start = ['sh', 'start.sh']"),
        ("start.sh", "python3 node.py --config node.conf > node.log"),
        ("node.py", "import store"),
        ("store.py", "pass"),
        ("node.conf", "sync = true"),
        ("main.go", "package main"),
        ("node.log", "started"),
        ("unused.py", "pass"),
    ];

    /// Returns the local and portable checksums of a new copy of the project, in which one file is changed.
    fn checksums(changed: &str, add: impl Fn(&mut Inputs, &Path)) -> (Option<u32>, Option<u32>) {
        let directory = tempfile::tempdir().unwrap();
        for (name, text) in PROJECT {
            let change = if name == changed { "\n\n" } else { "" };
            fs::write(directory.path().join(name), format!("{text}{change}")).unwrap();
        }
        let mut inputs = Inputs::default();
        add(&mut inputs, directory.path());
        (inputs.local_checksum(), inputs.portable_checksum())
    }

    #[test]
    fn checksums_cover_what_a_system_file_uses() {
        let of =
            |changed| checksums(changed, |inputs, root| inputs.add_system_file(&root.join("system.toml")));
        let original = of("");
        for (changed, resumes, merges) in [
            ("store.py", false, false),
            ("node.conf", false, true),
            ("main.go", false, true),
            ("node.log", true, true),
            ("unused.py", false, true),
        ] {
            let (local, portable) = of(changed);
            assert_eq!((local == original.0, portable == original.1), (resumes, merges), "{changed}");
        }
    }

    #[test]
    fn variable_with_the_name_of_a_secret_is_not_compared() {
        // Cargo sets these for every test.
        assert!(variable("CARGO_MANIFEST_DIR").is_some());
        assert_eq!(variable("CARGO_PKG_AUTHORS"), None);
    }

    #[test]
    fn local_checksum_covers_the_neighbors_of_a_script() {
        let of = |changed| {
            checksums(changed, |inputs, root| inputs.add_argument(root.join("node.py").to_str().unwrap()))
        };
        assert_ne!(of("unused.py").0, of("").0);
        assert_eq!(of("unused.py").1, of("").1);
        assert_eq!(of("node.log"), of(""));
    }
}
