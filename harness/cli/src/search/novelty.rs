//! Tracks whether the runs of a search still reach new behavior.
//!
//! The nodes' logs serve as an approximation of code coverage. After numbers, addresses and paths are
//! removed, a new kind of log line indicates a code path that no earlier run has taken.

use std::collections::BTreeSet;
use std::fmt;
use std::fs::File;
use std::io::{BufRead as _, BufReader};
use std::path::Path;

use history::text::count;
use itertools::Itertools as _;
use report::{Coverage, RequestTable};

/// The number of leading words that identify a kind of log line.
const KIND_WORDS: usize = 12;
/// The limit on tracked kinds of log line. Lines with random words would otherwise grow the set without
/// bound.
const MAX_KINDS: usize = 10_000;

/// The faults, situations, requests and kinds of log line that a search has seen so far.
#[derive(Default)]
pub(super) struct Novelty {
    faults_and_facts: BTreeSet<String>,
    line_kinds: BTreeSet<String>,
    requests: RequestTable,
    pub(super) runs: u64,
    /// The 1-based number of the last run that had a new fault, situation, request fault or kind of log line.
    pub(super) last_new_run: u64,
}

impl Novelty {
    /// Adds a run with this coverage and these [`line_kinds`].
    pub(super) fn add(&mut self, coverage: &Coverage, line_kinds: BTreeSet<String>) {
        let before = self.reached();
        self.requests.merge(coverage.requests().rows());
        let reached = coverage.faults().chain(coverage.facts()).filter(|(_, times)| *times > 0);
        self.faults_and_facts.extend(reached.map(|(name, _)| name.to_owned()));
        if self.line_kinds.len() < MAX_KINDS {
            self.line_kinds.extend(line_kinds);
        }
        self.runs += 1;
        if self.reached() > before {
            self.last_new_run = self.runs;
        }
    }

    fn reached(&self) -> u64 {
        (self.faults_and_facts.len() + self.line_kinds.len()) as u64 + self.requests.totals().tested_faults
    }

    /// Suggests a longer search if a run in the second half of this search still covered something new.
    pub(super) fn hint(&self) -> Option<String> {
        let Novelty { runs, last_new_run, .. } = *self;
        (2 * last_new_run > runs).then(|| {
            format!(
                "run {last_new_run} of {runs} still tested something new, so a longer --for may find more"
            )
        })
    }
}

impl fmt::Display for Novelty {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Novelty { runs, last_new_run, .. } = *self;
        let messages = count(self.line_kinds.len(), "distinct message");
        write!(
            f,
            "the nodes logged {messages}; run {last_new_run} of {runs} was the last with a new message, fault or situation"
        )
    }
}

/// Returns the distinct kinds of log line in the run directory `run`.
pub(super) fn line_kinds(run: &Path) -> BTreeSet<String> {
    // A cluster that did not start has left no log.
    let Ok(log) = File::open(run.join("nodes.log")) else { return BTreeSet::new() };
    let lines = BufReader::new(log).lines().map_while(Result::ok);
    lines.filter_map(|line| kind_of(&line)).unique().take(MAX_KINDS).collect()
}

/// Returns the kind of a `nodes.log` line: its first words, without numbers and paths. Returns `None` for a
/// line that the harness wrote.
fn kind_of(line: &str) -> Option<String> {
    let is_output = matches!(line.split_whitespace().nth(2), Some("|" | "!"));
    let words = line.split(|letter: char| !letter.is_alphanumeric() && !"/_-".contains(letter));
    let mut stable = words.filter(|word| !word.is_empty() && is_stable(word)).take(KIND_WORDS);
    is_output.then(|| stable.join(" "))
}

/// True if a word of a node's output is the same in every run, unlike a number, an address or a path.
fn is_stable(word: &str) -> bool {
    !word.contains(|letter: char| letter.is_ascii_digit() || letter == '/')
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn numbers_and_paths_do_not_make_a_line_new() {
        let mut novelty = Novelty::default();
        for (line, last_new_run) in [
            (r#"1.204 n1  | {"msg":"elected","term":7,"dir":"/tmp/one"}"#, 1),
            (r#"9.116 n2  | {"msg":"elected","term":12,"dir":"/tmp/two"}"#, 1),
            ("9.500 -   * fault: kill n1", 1),
            (r#"9.204 n2  ! {"msg":"diverged","term":12}"#, 4),
        ] {
            novelty.add(&Coverage::default(), kind_of(line).into_iter().collect());
            assert_eq!(novelty.last_new_run, last_new_run, "{line}");
        }
    }
}
