//! Patterns for the lines of a node's output that the harness should report.

use regex_lite::Regex;

/// The key `output` of a role: regular expressions, each of which may match any part of a line.
#[derive(Clone, Debug, Default)]
pub struct OutputPatterns {
    pub(crate) findings: Vec<Regex>,
    pub(crate) notes: Vec<Regex>,
}

impl OutputPatterns {
    /// True if there are no patterns.
    pub fn is_empty(&self) -> bool {
        self.findings.is_empty() && self.notes.is_empty()
    }

    /// True if there are any `findings` patterns, whose matches make a run invalid.
    pub fn has_findings(&self) -> bool {
        !self.findings.is_empty()
    }

    /// Returns the first `findings` pattern that matches this line. A match makes the run invalid.
    pub fn finding(&self, line: &str) -> Option<&str> {
        first_match(&self.findings, line)
    }

    /// Returns the first `notes` pattern that matches this line. A match is reported, but doesn't affect the
    /// verdict.
    pub fn note(&self, line: &str) -> Option<&str> {
        first_match(&self.notes, line)
    }

    /// Adds the patterns of `other`.
    pub fn extend(&mut self, other: OutputPatterns) {
        self.findings.extend(other.findings);
        self.notes.extend(other.notes);
    }
}

fn first_match<'a>(patterns: &'a [Regex], line: &str) -> Option<&'a str> {
    patterns.iter().find(|pattern| pattern.is_match(line)).map(Regex::as_str)
}
