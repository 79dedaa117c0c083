//! The files next to a system file, and the commands that run in their directory.

use std::io;
use std::path::{Path, PathBuf};

/// A program and its arguments, with placeholders.
#[derive(Clone, Debug)]
pub struct CommandLine {
    /// The program, followed by its arguments. Never empty.
    pub words: Vec<String>,
    /// The files next to the system file that defines this command. The command runs in their directory.
    pub files: Files,
}

impl CommandLine {
    /// Creates a command that runs in the directory of `files`.
    pub fn new(words: Vec<String>, files: Files) -> CommandLine {
        CommandLine { words, files }
    }
}

/// The location of a system file and of the files next to it, such as templates and scripts.
#[derive(Clone, Debug)]
pub enum Files {
    /// Files in a user's directory.
    Directory(PathBuf),
    /// Files that are embedded in the binary.
    BuiltIn {
        /// The name of the system.
        name: &'static str,
        /// The name and the text of each file.
        contents: &'static [(&'static str, &'static str)],
    },
}

impl Files {
    /// Reads the file with this name.
    pub fn read(&self, name: &str) -> io::Result<String> {
        match self {
            Files::Directory(directory) => {
                history::read_text(&directory.join(name)).map_err(io::Error::other)
            }
            Files::BuiltIn { contents, .. } => {
                let (_, text) =
                    contents.iter().find(|(other, _)| *other == name).ok_or(io::ErrorKind::NotFound)?;
                Ok((*text).to_owned())
            }
        }
    }

    /// Resolves a path relative to the system file. For built-in files, returns the path unchanged.
    pub(crate) fn resolve(&self, path: &str) -> String {
        match self {
            Files::Directory(directory) => directory.join(path).to_string_lossy().into_owned(),
            Files::BuiltIn { .. } => path.to_owned(),
        }
    }

    /// Returns the directory that holds the files. Built-in files are unpacked under the run directory `run`.
    pub fn directory(&self, run: &Path) -> PathBuf {
        match self {
            Files::Directory(directory) => directory.clone(),
            Files::BuiltIn { name, .. } => run.join("systems").join(name),
        }
    }

    /// True if commands run in the directory of these files. A built-in system that has only `system.toml`
    /// runs in the user's working directory instead, so that relative paths in `--set` work as expected.
    pub fn needs_directory(&self) -> bool {
        match self {
            Files::Directory(_) => true,
            Files::BuiltIn { contents, .. } => contents.len() > 1,
        }
    }
}
