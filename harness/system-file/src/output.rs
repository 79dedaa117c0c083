//! The lines of a node's output that a system file wants reported.

use regex_lite::Regex;

/// The key `output` of a role: regular expressions, each of which may match any part of a line.
#[derive(Clone, Debug, Default)]
pub struct OutputPatterns {
    pub(crate) findings: Vec<Regex>,
    pub(crate) notes: Vec<Regex>,
}

impl OutputPatterns {
    /// Whether no line can match.
    pub fn is_empty(&self) -> bool {
        self.findings.is_empty() && self.notes.is_empty()
    }

    /// Whether any line can make a run invalid.
    pub fn has_findings(&self) -> bool {
        !self.findings.is_empty()
    }

    /// The first pattern by which this line makes a run invalid.
    pub fn finding(&self, line: &str) -> Option<&str> {
        first_match(&self.findings, line)
    }

    /// The first pattern by which this line is worth a note.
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
