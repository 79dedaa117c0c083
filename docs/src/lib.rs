//! Support for the tests of the manual, which is the Markdown files below this folder.
//!
//! The tests check that each crate depends only on lower layers, that no link is broken, and that quoted code matches
//! its file. The tests of the command line run the commands that the pages show.

use std::path::{Path, PathBuf};
use std::{fs, io};

/// The pages of the manual in the repository at `root`, sorted by path.
pub fn pages(root: &Path) -> io::Result<Vec<PathBuf>> {
    let mut pages = Vec::new();
    let mut folders = vec![root.join("docs")];
    while let Some(folder) = folders.pop() {
        for entry in fs::read_dir(folder)? {
            let path = entry?.path();
            if path.is_dir() {
                folders.push(path);
            } else if path.extension().is_some_and(|extension| extension == "md") {
                pages.push(path);
            }
        }
    }
    pages.sort();
    Ok(pages)
}
