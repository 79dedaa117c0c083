//! Reads and writes the results file of a run directory. No other module opens that file.

use std::path::{Path, PathBuf};
use std::{fs, io};

use serde::de::DeserializeOwned;
use serde::{Deserialize as _, Serialize};
use serde_json::{Value, json};

use super::{FORMAT, RunRecord, stored};
use crate::{DirectoryError, RunDirectory, RunVerdict};

/// The key under which the summary of a multi-seed run holds the record of its failed run.
const NESTED_RECORD: &str = "record";

/// The reason why a directory has no readable record. Each variant has the path of the results file.
#[derive(Debug, thiserror::Error)]
pub enum RecordError {
    /// The run hasn't finished, or this is not a run directory.
    #[error("{0}: there is no such file; `harness runs` lists the runs and shows which were interrupted")]
    Missing(PathBuf),
    /// Another program wrote a file with the same name.
    #[error("{0}: has no verdict, so it was not written by `harness run`")]
    Foreign(PathBuf),
    /// The file is damaged or inaccessible, or comes from a newer release.
    #[error("{0}: the results can't be read: {1}")]
    Unreadable(PathBuf, io::Error),
}

impl RunRecord {
    /// Reads `results.json` from a run directory, converting older formats. The directory may have been moved
    /// since the run.
    pub fn read(directory: &Path) -> Result<RunRecord, RecordError> {
        let path = directory.join(RunDirectory::RESULTS);
        let object = match read_json(&path) {
            Ok(object) => object,
            Err(error) if matches!(error.kind(), io::ErrorKind::NotFound | io::ErrorKind::NotADirectory) => {
                return Err(RecordError::Missing(path));
            }
            Err(error) => return Err(RecordError::Unreadable(path, error)),
        };
        if RunVerdict::deserialize(&object["verdict"]).is_err() {
            return Err(RecordError::Foreign(path));
        }
        let record = parse(object).map_err(|error| RecordError::Unreadable(path, error))?;
        Ok(RunRecord { directory: Some(directory.to_owned()), ..record })
    }

    /// Deserializes the engine-specific `details`, which [`RunRecord::read`] leaves as raw JSON.
    pub fn parse_details<Details: DeserializeOwned>(&self) -> Result<Details, RecordError> {
        Details::deserialize(&self.details).map_err(|error| {
            let directory = self.directory.clone().unwrap_or_default();
            RecordError::Unreadable(directory.join(RunDirectory::RESULTS), error.into())
        })
    }
}

impl<Details: Serialize> RunRecord<Details> {
    /// Writes the record into a run directory, atomically.
    pub fn save(&self, directory: &RunDirectory) -> Result<(), DirectoryError> {
        directory.write_json(RunDirectory::RESULTS, self)
    }

    /// Adds this record to the JSON summary of a multi-seed run. It is nested under its own key, because the
    /// summary already uses `nodes`, `faults` and `doubts` with other meanings.
    pub fn add_to_summary(&self, summary: &mut Value) {
        summary[NESTED_RECORD] = json!(self);
    }
}

impl RunDirectory {
    /// The name of the file with the verdict.
    pub(crate) const RESULTS: &str = "results.json";

    /// Writes the results of a command that made many runs, such as a series or a recheck.
    pub fn save_summary(&self, summary: &Value) -> Result<(), DirectoryError> {
        self.write_json(RunDirectory::RESULTS, summary)
    }

    /// Returns the metadata of a directory's `results.json`, which exists once the run has finished.
    pub fn results_metadata(directory: &Path) -> Option<fs::Metadata> {
        fs::symlink_metadata(directory.join(RunDirectory::RESULTS)).ok()
    }
}

fn read_json(path: &Path) -> io::Result<Value> {
    // Reject special files, because reading a FIFO would block.
    if !fs::metadata(path)?.is_file() {
        return Err(io::Error::other("this is not a regular file"));
    }
    Ok(serde_json::from_str(&history::read_text(path)?)?)
}

fn parse(mut object: Value) -> io::Result<RunRecord> {
    if let Some(Value::Object(nested)) = object.get_mut(NESTED_RECORD).map(Value::take) {
        for (key, value) in nested {
            object[key] = value;
        }
    }
    match object["format"].as_u64() {
        None => Ok(stored::convert(object)?),
        Some(..=FORMAT) => Ok(RunRecord::deserialize(object)?),
        Some(format) => Err(io::Error::other(format!("format {format} needs a newer release"))),
    }
}
