//! Support for the tests of the manual, which consists of the Markdown files in this directory.
//!
//! The tests here check the layers of crates, links, quoted code and wording. The CLI's tests run the
//! commands that the pages show, and check the wording of `--help`.

mod wording;

use std::path::{Path, PathBuf};
use std::{fs, io};

pub use wording::{discouraged_terms, discouraged_terms_in_name};

/// The pages of the manual in the repository at `root`, sorted by path.
pub fn pages(root: &Path) -> io::Result<Vec<PathBuf>> {
    let mut pages = Vec::new();
    let mut directories = vec![root.join("docs")];
    while let Some(directory) = directories.pop() {
        for entry in fs::read_dir(directory)? {
            let path = entry?.path();
            if path.is_dir() {
                directories.push(path);
            } else if path.extension().is_some_and(|extension| extension == "md") {
                pages.push(path);
            }
        }
    }
    pages.sort();
    Ok(pages)
}
