//! The runs that the HTML report of a series lists.
//!
//! A series can have a million simulated runs, so only the first `MAX_LISTED` are recorded, plus every run
//! that kept a directory. Later failures are recovered from the totals, which have the seeds of all failed
//! runs. Earlier releases saved no list, so their runs are also reconstructed from the totals.

use std::collections::BTreeMap;
use std::path::PathBuf;

use serde::{Deserialize, Serialize};

use super::record::Record;
use crate::words::truncate;
use crate::{Rule, RunOutcome, RunVerdict, Severity, Totals};

/// The maximum number of runs to record and list, apart from runs that kept a directory.
const MAX_LISTED: usize = 1000;
/// A row has room for about this many characters of a finding.
const MAX_FINDING_LENGTH: usize = 200;

#[derive(Clone, Debug, Serialize, Deserialize)]
pub(super) struct ListedRun {
    pub(super) seed: u64,
    pub(super) status: Status,
    /// The run's workload. Only set by `harness search`, which varies the workload.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(super) workload: Option<String>,
    /// The headlines of its findings, or the reason why it is inconclusive.
    #[serde(default, skip_serializing_if = "String::is_empty")]
    pub(super) findings: String,
    /// The number of faults that took effect, by kind. `None` if this entry was reconstructed from the
    /// series' totals.
    #[serde(default)]
    pub(super) faults: Option<BTreeMap<String, u64>>,
    #[serde(rename = "folder", default, skip_serializing_if = "Option::is_none")]
    pub(super) directory: Option<PathBuf>,
}

/// The result of one run, as the series' HTML report lists it. Worse results sort first.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub(super) enum Status {
    Invalid,
    Unknown,
    /// The run failed, but only with findings listed with `--known`.
    Known,
    Inconclusive,
    Valid,
    /// Either valid or inconclusive. Earlier releases didn't record which.
    Passed,
}

impl Status {
    pub(super) fn word(self) -> &'static str {
        match self {
            Status::Invalid => "invalid",
            Status::Unknown => "unknown",
            Status::Known => "known",
            Status::Inconclusive => "inconclusive",
            Status::Valid => "valid",
            Status::Passed => "valid or inconclusive",
        }
    }
}

impl ListedRun {
    pub(super) fn new(outcome: &RunOutcome, rule: Rule) -> ListedRun {
        let (status, findings) = match &outcome.finding {
            None if outcome.has_only_known_findings() => {
                let seen = outcome.known.values().filter(|known| !known.seeds.is_empty());
                (Status::Known, itertools::join(seen.map(|known| &known.name), "; "))
            }
            None => (Status::Valid, String::new()),
            Some(first) if first.severity() == Severity::Inconclusive && !rule.requires_every_run => {
                (Status::Inconclusive, first.sentence.clone())
            }
            Some(first) => {
                let deciding = outcome.findings().filter(|finding| finding.verdict() == first.verdict());
                let headlines = itertools::join(deciding.map(|finding| finding.synopsis().headline), "; ");
                (
                    if first.verdict() == RunVerdict::Invalid { Status::Invalid } else { Status::Unknown },
                    headlines,
                )
            }
        };
        let effective = outcome.coverage.faults().filter(|(_, times)| *times > 0);
        ListedRun {
            seed: outcome.seed,
            status,
            workload: outcome
                .coverage
                .workloads()
                .find(|(_, runs)| *runs > 0)
                .map(|(name, _)| name.to_owned()),
            findings: truncate(&findings, MAX_FINDING_LENGTH),
            faults: Some(effective.map(|(kind, times)| (kind.to_owned(), times)).collect()),
            // JSON can't hold a path that isn't UTF-8.
            directory: outcome.directory.as_ref().map(|path| path.to_string_lossy().into_owned().into()),
        }
    }

    fn from_totals(seed: u64, status: Status, findings: &str) -> ListedRun {
        ListedRun {
            seed,
            status,
            workload: None,
            findings: truncate(findings, MAX_FINDING_LENGTH),
            faults: None,
            directory: None,
        }
    }
}

/// True if this run should be recorded: the list isn't full, or the run kept a directory.
pub(super) fn has_room(listed: &[ListedRun], outcome: &RunOutcome) -> bool {
    listed.len() < MAX_LISTED || outcome.directory.is_some()
}

/// Returns the runs that a record lists, plus runs reconstructed from its totals.
pub(super) fn of_record(record: &Record) -> Vec<ListedRun> {
    let Totals { runs, failures, unknown, first_inconclusive, .. } = &record.totals;
    let mut by_seed: BTreeMap<u64, ListedRun> =
        record.listed_runs.iter().map(|run| (run.seed, run.clone())).collect();
    let mut add = |seed, status, findings: &str| {
        by_seed.entry(seed).or_insert_with(|| ListedRun::from_totals(seed, status, findings));
    };
    for (status, groups) in [(Status::Invalid, failures), (Status::Unknown, unknown)] {
        for (signature, group) in groups {
            // Always include the group's example, even beyond the limit, because it may have a report.
            let seeds = group.seeds.iter().take(MAX_LISTED).chain([&group.smallest.seed]);
            seeds.for_each(|seed| add(*seed, status, signature));
        }
    }
    if let Some(first) = first_inconclusive {
        add(first.seed, Status::Inconclusive, &first.sentence);
    }

    // A part runs its seeds in order, so its first `runs` seeds have finished. Treat those that aren't listed
    // yet as valid or inconclusive.
    let status = if record.totals.inconclusive_runs() > 1 { Status::Passed } else { Status::Valid };
    let first = record.seeds().start;
    (first..first + runs).take(MAX_LISTED).for_each(|seed| add(seed, status, ""));
    by_seed.into_values().collect()
}

/// Selects the runs to list, sorted by seed: all that have a report, plus the [`MAX_LISTED`] others with the
/// worst status.
pub(super) fn select(runs: &[ListedRun], has_report: impl Fn(&ListedRun) -> bool) -> Vec<&ListedRun> {
    let (mut selected, mut others): (Vec<&ListedRun>, Vec<&ListedRun>) =
        runs.iter().partition(|run| has_report(run));
    others.sort_by_key(|run| (run.status, run.seed));
    selected.extend(others.into_iter().take(MAX_LISTED));
    selected.sort_by_key(|run| run.seed);
    selected
}
