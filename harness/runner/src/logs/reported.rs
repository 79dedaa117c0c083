//! Collects the lines of node output that a run reports: fatal messages, and lines that match the system
//! file's patterns.

use std::collections::BTreeMap;
use std::fmt;
use std::time::Duration;

use nemesis::NodeId;
use report::{Finding, Kind, Source};
use serde::{Deserialize, Serialize};
use system_file::OutputPatterns;

use super::format::shortened;
use super::levels::is_fatal;

/// The maximum number of distinct fatal messages to report. Further messages are added to the last one's
/// count.
const MAX_FATAL_KINDS: usize = 4;
/// How many bytes of a line are quoted.
const MAX_QUOTE: usize = 400;

/// The results of searching the nodes' output for fatal messages and for the system file's patterns.
#[derive(Clone, PartialEq, Debug, Default, Serialize, Deserialize)]
#[serde(default)]
pub struct LogReport {
    /// Lines that make the run invalid.
    findings: Vec<ReportedLine>,
    notes: Vec<ReportedLine>,
    /// The number of output bytes that were not searched, by node. Output is skipped if a node prints too
    /// much, or deletes its output file.
    unsearched_bytes: BTreeMap<NodeId, u64>,
}

/// A reported line of node output, with the number of similar lines.
#[derive(Clone, PartialEq, Debug, Serialize, Deserialize)]
pub(crate) struct ReportedLine {
    node: NodeId,
    #[serde(rename = "at_s")]
    seconds: f64,
    line: String,
    /// The system file's pattern that matched, or `None` if the line is reported for its fatal or critical
    /// log level.
    pattern: Option<String>,
    count: u64,
}

impl LogReport {
    /// The lines that make the run invalid, in the order of time.
    pub(crate) fn findings(&self) -> &[ReportedLine] {
        &self.findings
    }

    /// Returns a message for each reported line, and for each node whose output was not searched completely.
    pub fn lines(&self) -> Vec<String> {
        let reported = self.findings.iter().chain(&self.notes).map(ToString::to_string);
        reported.chain(self.unsearched().map(|(_, sentence)| sentence)).collect()
    }

    /// Each node whose output was not searched completely, with a sentence that says so.
    pub(crate) fn unsearched(&self) -> impl Iterator<Item = (NodeId, String)> {
        self.unsearched_bytes.iter().map(|(node, bytes)| {
            let amount = match bytes {
                ..0x10_0000 => format!("{bytes} bytes"),
                _ => format!("{} MiB", bytes.div_ceil(1 << 20)),
            };
            let why = "it printed too much, or its output file was deleted";
            (*node, format!("{amount} of the output of {node} were not searched: {why}"))
        })
    }

    pub(super) fn add_unsearched(&mut self, node: NodeId, bytes: u64) {
        if bytes > 0 {
            *self.unsearched_bytes.entry(node).or_default() += bytes;
        }
    }

    /// Records a line if it matches `patterns`, or if there are no patterns and it is fatal. Returns the
    /// number of similar lines so far, or 0 if the line isn't reported. Matching uses the unredacted line, so
    /// that redaction can't hide a finding.
    pub(super) fn search(
        &mut self,
        node: NodeId,
        seconds: f64,
        line: &str,
        patterns: Option<&OutputPatterns>,
        conceal: &dyn Fn(&str) -> String,
    ) -> u64 {
        let (reported, pattern) = match patterns.map(|patterns| (patterns, patterns.finding(line))) {
            Some((_, Some(pattern))) => (&mut self.findings, Some(pattern)),
            Some((patterns, None)) => match patterns.note(line) {
                Some(pattern) => (&mut self.notes, Some(pattern)),
                None => return 0,
            },
            None if is_fatal(line) => (&mut self.notes, None),
            None => return 0,
        };
        let quote = shortened(&conceal(line.trim()), MAX_QUOTE);
        let mut candidates: Vec<_> =
            reported.iter_mut().filter(|known| known.pattern.as_deref() == pattern).collect();
        let same =
            candidates.iter().position(|known| pattern.is_some() || has_same_words(&known.line, &quote));
        let overflow = (candidates.len() == MAX_FATAL_KINDS).then_some(MAX_FATAL_KINDS - 1);
        if let Some(place) = same.or(overflow) {
            candidates[place].count += 1;
            return candidates[place].count;
        }
        reported.push(ReportedLine {
            node,
            seconds,
            line: quote,
            pattern: pattern.map(str::to_owned),
            count: 1,
        });
        1
    }
}

impl ReportedLine {
    /// Returns the system file's pattern that matched, or `None` if the line is reported for its log level.
    pub(crate) fn pattern(&self) -> Option<&str> {
        self.pattern.as_deref()
    }

    /// Returns the finding for a line that matches one of the system file's `findings`.
    pub(crate) fn finding(&self) -> Finding {
        let signature = format!("log: {}", self.pattern().unwrap_or_default());
        let mut finding = Finding::new(Kind::Invariant, signature, self.to_string());
        finding.source = Source::Log;
        finding.nodes.push(self.node.to_string());
        finding
    }

    /// Returns the time of the line. A line from before the first operation counts as time 0.
    pub(crate) fn time(&self) -> Duration {
        Duration::try_from_secs_f64(self.seconds).unwrap_or_default()
    }
}

impl fmt::Display for ReportedLine {
    /// Formats the line like `n2 logged at 9.204 s: CRITICAL diverged (the first of 8 such lines)`.
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let ReportedLine { node, seconds, line, pattern, count } = self;
        write!(f, "{node} logged at {seconds:.3} s: {line}")?;
        match (pattern, count) {
            (None, 1) => Ok(()),
            (None, _) => write!(f, " (the first of {count} such lines)"),
            (Some(pattern), 1) => write!(f, " (it matches `{pattern}`)"),
            (Some(pattern), _) => write!(f, " (the first of {count} lines that match `{pattern}`)"),
        }
    }
}

/// True if two lines are equal when all words that contain a digit, such as timestamps and IDs, are ignored.
fn has_same_words(one: &str, other: &str) -> bool {
    let is_word = |word: &&str| !word.contains(|letter: char| letter.is_ascii_digit());
    one.split_whitespace().filter(is_word).eq(other.split_whitespace().filter(is_word))
}
