//! Removes secrets and the paths of this machine from the output of a run.

use std::fs::File;
use std::io::{self, BufRead as _, BufReader, BufWriter, Write as _};
use std::path::PathBuf;

use serde_json::Value;

use super::secrets::Secrets;

pub(super) struct Redactions<'a> {
    secrets: &'a Secrets,
    /// Each local directory and its replacement. Longer paths come first, so that they match before their
    /// ancestors.
    directories: Vec<(String, &'static str)>,
}

impl<'a> Redactions<'a> {
    /// Creates redactions for the secrets, and for each `listed` directory and its replacement. If a
    /// directory is listed twice, the first replacement wins.
    pub(super) fn new(secrets: &'a Secrets, listed: Vec<(PathBuf, &'static str)>) -> Redactions<'a> {
        let mut directories = Vec::new();
        for (directory, replacement) in listed {
            let spellings = [std::path::absolute(&directory), directory.canonicalize()].into_iter().flatten();
            for spelling in spellings.filter(|spelling| spelling.parent().is_some()) {
                directories.push((spelling.to_string_lossy().into_owned(), replacement));
            }
        }
        directories.sort_by_key(|(directory, _)| std::cmp::Reverse(directory.len()));
        Redactions { secrets, directories }
    }

    pub(super) fn apply(&self, text: &str) -> String {
        let mut text = self.secrets.redacted(text);
        for (directory, replacement) in &self.directories {
            text = text.replace(&format!("{directory}/"), replacement);
            // Also replace the directory without a trailing slash. Skip top-level paths such as `/tmp`, which
            // reveal nothing and may be a prefix of another path.
            if directory.matches('/').count() > 1 {
                text = text.replace(directory, replacement.trim_end_matches('/'));
            }
        }
        text
    }

    /// Copies a file with the redactions applied. With `is_json`, only JSON strings are changed, so that each
    /// line still parses.
    pub(super) fn copy(&self, from: File, to: File, is_json: bool) -> io::Result<()> {
        let mut to = BufWriter::new(to);
        for line in BufReader::new(from).lines() {
            let line = line?;
            let mut redacted = self.apply(&line);
            if is_json
                && redacted != line
                && let Ok(value) = serde_json::from_str(&line)
            {
                redacted = self.apply_to_strings(value).to_string();
            }
            writeln!(to, "{redacted}")?;
        }
        to.flush()
    }

    fn apply_to_strings(&self, value: Value) -> Value {
        match value {
            Value::String(text) => self.apply(&text).into(),
            Value::Array(items) => items.into_iter().map(|item| self.apply_to_strings(item)).collect(),
            Value::Object(fields) => fields
                .into_iter()
                .map(|(name, field)| (self.apply(&name), self.apply_to_strings(field)))
                .collect(),
            other => other,
        }
    }
}
