//! Reads the verdict and a one-line summary from the `results.json` of any engine and release.

use std::collections::BTreeMap;
use std::fs;
use std::path::Path;

use engine::Verdict;
use itertools::Itertools as _;
use serde::Deserialize;
use serde_json::Value;

use crate::flags::count;

#[derive(Debug, Default)]
pub(super) struct Results {
    /// `None` if the file is damaged.
    pub(super) verdict: Option<Verdict>,
    pub(super) summary: String,
}

/// The keys that matter here. The parser skips the others, which can be large. Engines use the same key for different
/// types, so the values are untyped.
#[derive(Deserialize, Default)]
#[serde(default)]
struct File {
    verdict: Value,
    reason: Value,
    findings: Value,
    failures: Value,
    doubts: Value,
    runs: Value,
    search: Value,
}

impl Results {
    /// Returns `None` if there is no such file, or if it is JSON that the harness didn't write.
    pub(super) fn read(path: &Path) -> Option<Results> {
        // Reading a FIFO would block.
        if !fs::symlink_metadata(path).ok()?.is_file() {
            return None;
        }
        let parsed = fs::read(path).and_then(|bytes| Ok(serde_json::from_slice::<File>(&bytes)?));
        let file = match parsed {
            Ok(file) => file,
            Err(error) => return Some(Results { verdict: None, summary: format!("results.json: {error}") }),
        };
        let verdicts = [Verdict::Valid, Verdict::Invalid, Verdict::Unknown];
        let verdict = verdicts.into_iter().find(|verdict| file.verdict == verdict.word())?;
        Some(Results { verdict: Some(verdict), summary: file.summary() })
    }
}

impl File {
    fn summary(&self) -> String {
        if self.search.is_null() { self.summary_of_run() } else { self.summary_of_series() }
    }

    /// Runs of earlier releases have a reason, but no named findings.
    fn summary_of_run(&self) -> String {
        let names =
            self.findings.as_array().into_iter().flatten().filter_map(|finding| finding["name"].as_str());
        let names = names.unique().join("; ");
        if names.is_empty() { self.reason.as_str().unwrap_or_default().to_owned() } else { names }
    }

    fn summary_of_series(&self) -> String {
        let runs = count(self.runs.as_u64().unwrap_or_default(), "run");
        let failures = BTreeMap::<String, Value>::deserialize(&self.failures).unwrap_or_default();
        let problems = if failures.is_empty() {
            self.doubts.as_array().into_iter().flatten().filter_map(Value::as_str).join("; ")
        } else {
            failures.keys().join("; ")
        };
        if problems.is_empty() { runs } else { format!("{runs}: {problems}") }
    }
}
