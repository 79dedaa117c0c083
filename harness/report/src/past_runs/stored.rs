//! Finds results in the directory layout of earlier releases.

use std::path::{Path, PathBuf};

use super::subdirectories;
use crate::RunDirectory;

/// Returns the directory that holds the results. That is `directory` itself, except that earlier releases put
/// a search's results under `series/`.
pub(super) fn results_directory(directory: &Path) -> PathBuf {
    let series = directory.join("series");
    let has_series = !series.is_symlink() && RunDirectory::results_metadata(directory).is_none();
    let summaries = if has_series { subdirectories(&series).unwrap_or_default() } else { Vec::new() };
    summaries.into_iter().max().unwrap_or_else(|| directory.to_owned())
}
