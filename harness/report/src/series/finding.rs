//! Presents a finding that one or more runs of a series share, and locates the files of its example run.

use std::collections::BTreeSet;
use std::path::PathBuf;

use history::text::count;
use itertools::Itertools as _;

use crate::{Example, Finding, Group, Kind, RunDirectory, RunVerdict, Synopsis};

/// The maximum number of seeds to list for one finding.
const MAX_SEEDS_SHOWN: usize = 10;
/// The file name of the bug report that `harness search` writes for a finding.
const BUG_REPORT: &str = "README.md";

pub(super) struct GroupedFinding<'a> {
    pub(super) verdict: RunVerdict,
    pub(super) signature: &'a str,
    pub(super) group: &'a Group,
}

impl GroupedFinding<'_> {
    pub(super) fn example(&self) -> &Example {
        &self.group.smallest
    }

    pub(super) fn synopsis(&self) -> Synopsis {
        let Example { kind, sentence, evidence, synopsis, .. } = self.example();
        let mut finding = Finding::new(kind.unwrap_or(Kind::History), self.signature, sentence);
        // The evidence may start with the finding's sentence. Strip that, so that it isn't shown twice.
        let figure = evidence.strip_prefix(sentence.as_str()).unwrap_or(evidence);
        figure.trim_start_matches('\n').clone_into(&mut finding.evidence);
        finding.synopsis.clone_from(synopsis);
        finding.synopsis()
    }

    /// Returns a sentence about the result of reducing. For files from earlier releases, it only gives the
    /// final size.
    pub(super) fn reduction(&self) -> Option<String> {
        let Example { reduction, is_reduced, ops, faults, .. } = self.example();
        let size =
            || format!("The reduced run has {} and {}.", count(*ops, "operation"), count(*faults, "fault"));
        reduction.clone().or_else(|| is_reduced.then(size))
    }

    /// The HTML report of the example, which shows the reduced run if there is one.
    pub(super) fn run_report(&self) -> Option<PathBuf> {
        let of_reduced_run = self.example().reduced_run.as_ref().map(|run| run.join(RunDirectory::PAGE));
        of_reduced_run
            .filter(|report| report.is_file())
            .or_else(|| file_of(self.example(), RunDirectory::PAGE))
    }

    pub(super) fn bug_report(&self) -> Option<PathBuf> {
        file_of(self.example(), BUG_REPORT)
    }
}

/// Formats a set of seeds as `2 runs (seeds 4, 17)`.
pub(super) fn runs_of(seeds: &BTreeSet<u64>) -> String {
    let first = seeds.iter().take(MAX_SEEDS_SHOWN).join(", ");
    match seeds.len() {
        1 => format!("1 run (seed {first})"),
        runs => format!("{runs} runs (seeds {first}{})", if runs > MAX_SEEDS_SHOWN { ", …" } else { "" }),
    }
}

/// Returns the path of the file `name` in the example run's directory, if the file exists.
pub(super) fn file_of(example: &Example, name: &str) -> Option<PathBuf> {
    Some(example.directory.as_ref()?.join(name)).filter(|path| path.is_file())
}
