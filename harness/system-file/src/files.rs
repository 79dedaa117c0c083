//! The files beside a system file, and the commands that run in their folder.

use std::io;
use std::path::{Path, PathBuf};

/// A program and its arguments, with placeholders.
#[derive(Clone, Debug)]
#[non_exhaustive]
pub struct CommandLine {
    /// There is at least one.
    pub words: Vec<String>,
    /// The files beside the system file that has this command. It runs in their folder.
    pub files: Files,
}

impl CommandLine {
    /// A command that runs beside these files.
    pub fn new(words: Vec<String>, files: Files) -> CommandLine {
        CommandLine { words, files }
    }
}

/// The files of a system.
#[derive(Clone, Debug)]
#[non_exhaustive]
pub enum Files {
    /// They are in this folder of the user.
    Folder(PathBuf),
    /// They are part of the program.
    BuiltIn {
        /// The name of the system.
        name: &'static str,
        /// The name and the text of each file.
        texts: &'static [(&'static str, &'static str)],
    },
}

impl Files {
    /// The text of one of them.
    pub fn read(&self, name: &str) -> io::Result<String> {
        match self {
            Files::Folder(folder) => history::read_text(&folder.join(name)).map_err(io::Error::other),
            Files::BuiltIn { texts, .. } => {
                let (_, text) =
                    texts.iter().find(|(other, _)| *other == name).ok_or(io::ErrorKind::NotFound)?;
                Ok((*text).to_owned())
            }
        }
    }

    /// A path that the system file gives relative to itself.
    pub(crate) fn resolve(&self, path: &str) -> String {
        match self {
            Files::Folder(folder) => folder.join(path).to_string_lossy().into_owned(),
            Files::BuiltIn { .. } => path.to_owned(),
        }
    }

    /// Their folder during the run that has this folder. Built-in files are unpacked there.
    pub fn folder(&self, run: &Path) -> PathBuf {
        match self {
            Files::Folder(folder) => folder.clone(),
            Files::BuiltIn { name, .. } => run.join("systems").join(name),
        }
    }

    /// Whether commands run in that folder. A built-in system with no file but `system.toml` stays in the user's
    /// folder, so that paths in `--set` mean what the user expects.
    pub fn needs_folder(&self) -> bool {
        match self {
            Files::Folder(_) => true,
            Files::BuiltIn { texts, .. } => texts.len() > 1,
        }
    }
}
