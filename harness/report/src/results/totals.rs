//! Aggregates the outcomes of many runs into counts and groups of findings.
//!
//! Totals can be added in any order and grouping, so they don't depend on how the seeds were divided among
//! threads and machines. They are saved in `part.json`, where the field names are the JSON keys.

use std::collections::{BTreeMap, BTreeSet};
use std::path::PathBuf;

use checker::Synopsis;
use itertools::Itertools as _;
use serde::{Deserialize, Serialize};

use crate::results::coverage::Coverage;
use crate::results::finding::{Kind, Known};

/// The aggregated results of several runs. [`Rule::count`](crate::Rule::count) returns the totals of one run.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub struct Totals {
    /// The number of runs.
    pub runs: u64,
    /// The number of runs that were valid, invalid, or failed only with findings listed with `--known`.
    pub conclusive: u64,
    /// The number of client ops.
    pub ops: u64,
    /// The sum of the checksums of the runs.
    pub checksum: u32,
    /// How often each requested kind of fault took effect. A kind that never did has a count of 0.
    pub(crate) faults: BTreeMap<String, Tally>,
    /// Counts of internal events, such as leader changes, by name. Possible events that never occurred have a
    /// count of 0.
    pub situations: BTreeMap<String, Tally>,
    /// The combined coverage of all runs. Absent in files from earlier releases.
    #[serde(default)]
    pub coverage: Coverage,
    /// Notes to show even if the series is valid, by signature.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub(crate) notes: BTreeMap<String, Note>,
    /// The invalid runs, by the signature of their finding.
    pub failures: BTreeMap<String, Group>,
    /// The saved findings listed with `--known`, keyed by their directory.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub known: BTreeMap<String, Known>,
    /// The number of runs that failed only with findings that the user listed with `--known`.
    #[serde(default, skip_serializing_if = "is_zero")]
    pub(crate) known_runs: u64,
    /// The number of valid runs that requested no faults. Only counted if the rule sets `min_valid_runs`.
    #[serde(default, skip_serializing_if = "is_zero")]
    pub(crate) fault_free_runs: u64,
    /// The runs whose unknown verdict makes the whole series unknown, grouped by the signature of their
    /// finding.
    pub unknown: BTreeMap<String, Group>,
    /// The inconclusive run with the lowest seed. `None` if there is none, or if the rule counts such runs as
    /// unknown.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub first_inconclusive: Option<Inconclusive>,
}

/// A run that passed its checks, but tested too little to have revealed a bug.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Debug, Serialize, Deserialize)]
pub struct Inconclusive {
    /// Its seed.
    pub seed: u64,
    /// The reason why the run is inconclusive.
    pub sentence: String,
    /// The command that repeats the run. Empty if the engine or an earlier release didn't record one.
    #[serde(default, skip_serializing_if = "String::is_empty")]
    pub(crate) repeat: String,
    /// What the user should change, if the engine knows.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) hint: Option<String>,
}

/// How often a kind of fault or event occurred in a series of runs.
#[derive(Clone, Copy, Debug, Default, Serialize, Deserialize)]
pub struct Tally {
    /// The number of runs in which it occurred.
    pub runs: u64,
    /// The total number of occurrences.
    pub times: u64,
}

/// A note that one or more runs reported under the same signature.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(crate) struct Note {
    /// The number of runs that reported this note.
    pub(crate) runs: u64,
    /// The lowest seed of a run that reported this note.
    pub(crate) seed: u64,
    /// The text of the note, as reported by the run with `seed`.
    pub(crate) sentence: String,
}

/// The runs whose findings have the same signature.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub struct Group {
    /// The seeds of the runs in this group.
    pub seeds: BTreeSet<u64>,
    /// The run with the fewest ops and faults.
    pub smallest: Example,
}

/// The run that reports show as the example of a finding.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub struct Example {
    /// Its seed.
    pub seed: u64,
    /// The kind of the run's finding. `None` in files from earlier releases.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub kind: Option<Kind>,
    /// Damage that preceded the finding, such as a flipped bit. See
    /// [precondition](crate::Finding::precondition).
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub precondition: Option<String>,
    /// A description of the failure.
    pub sentence: String,
    /// Its number of ops.
    pub ops: u64,
    /// Its number of faults.
    pub faults: u64,
    /// True if the run was reduced.
    #[serde(rename = "minimized")]
    pub is_reduced: bool,
    /// The ops and faults that demonstrate the finding, as text.
    pub evidence: String,
    /// The command that repeats the run.
    pub repeat: String,
    /// The directory with its files. After a search has reduced the run, this is the directory of the bug
    /// report.
    #[serde(rename = "folder", serialize_with = "crate::run_directory::lossy_path")]
    pub directory: Option<PathBuf>,
    /// The run directory from executing the reduced case, if it differs from `directory`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[serde(serialize_with = "crate::run_directory::lossy_path")]
    pub reduced_run: Option<PathBuf>,
    /// The short description used in summaries. Absent in files from earlier releases.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub synopsis: Option<Synopsis>,
    /// A sentence that says what reducing has achieved, or why it failed.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub reduction: Option<String>,
    /// Descriptions of the reduced case's faults. Its operations are included too if there are only a few.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub steps: Vec<String>,
}

impl Tally {
    /// Returns the tally of a single run in which the event occurred `times` times.
    pub(crate) fn of_run(times: u64) -> Tally {
        Tally { runs: (times > 0).into(), times }
    }
}

impl Totals {
    /// The key in `situations` that counts leader changes during a fault.
    pub const TAKEOVER: &str = "leader change during a fault";
    /// The key in `situations` that counts faults that stopped or isolated the leader.
    pub const LEADER_FAULT: &str = "fault at the leader";

    /// True if a fault hit the leader in some run, and yet no node ever took over during a fault.
    pub fn lacks_failover(&self) -> bool {
        let has_occurred = |name| self.situations.get(name).is_some_and(|tally| tally.runs > 0);
        has_occurred(Totals::LEADER_FAULT) && !has_occurred(Totals::TAKEOVER)
    }

    /// Adds the totals of other runs.
    pub fn add(&mut self, other: Totals) {
        self.runs += other.runs;
        self.conclusive += other.conclusive;
        self.ops += other.ops;
        self.checksum = self.checksum.wrapping_add(other.checksum);
        add_tallies(&mut self.faults, other.faults);
        add_tallies(&mut self.situations, other.situations);
        self.coverage.merge(&other.coverage);
        add_notes(&mut self.notes, other.notes);
        add_groups(&mut self.failures, other.failures);
        add_groups(&mut self.unknown, other.unknown);
        for (directory, Known { name, seeds }) in other.known {
            self.known.entry(directory).or_insert(Known { name, ..Known::default() }).seeds.extend(seeds);
        }
        self.known_runs += other.known_runs;
        self.fault_free_runs += other.fault_free_runs;
        let candidates = [self.first_inconclusive.take(), other.first_inconclusive];
        self.first_inconclusive = candidates.into_iter().flatten().min();
    }

    /// Returns the failures in report order. Those that needed prior damage, such as a flipped bit, come
    /// last.
    pub fn ordered_failures(&self) -> impl Iterator<Item = (&String, &Group)> {
        self.failures.iter().sorted_by_key(|(_, group)| group.smallest.precondition.is_some())
    }

    /// The number of invalid runs.
    pub(crate) fn invalid_runs(&self) -> u64 {
        count_seeds(&self.failures)
    }

    /// The number of runs that make their series unknown.
    pub(crate) fn unknown_runs(&self) -> u64 {
        count_seeds(&self.unknown)
    }

    /// The number of inconclusive runs, which are tolerated as long as they are few.
    pub fn inconclusive_runs(&self) -> u64 {
        self.runs.saturating_sub(self.conclusive).saturating_sub(self.unknown_runs())
    }

    /// The number of valid runs.
    pub fn valid_runs(&self) -> u64 {
        let others = self.invalid_runs() + self.known_runs + self.unknown_runs() + self.inconclusive_runs();
        self.runs.saturating_sub(others)
    }
}

#[expect(clippy::trivially_copy_pass_by_ref, reason = "serde passes a reference")]
fn is_zero(number: &u64) -> bool {
    *number == 0
}

/// Counts the distinct seeds in these groups. A seed can be in several groups, for example if its run has
/// several findings.
fn count_seeds(groups: &BTreeMap<String, Group>) -> u64 {
    groups.values().flat_map(|group| &group.seeds).unique().count() as u64
}

fn add_tallies(sums: &mut BTreeMap<String, Tally>, more: BTreeMap<String, Tally>) {
    for (name, tally) in more {
        let sum = sums.entry(name).or_default();
        sum.runs += tally.runs;
        sum.times += tally.times;
    }
}

fn add_notes(notes: &mut BTreeMap<String, Note>, more: BTreeMap<String, Note>) {
    for (signature, note) in more {
        let Some(known) = notes.get_mut(&signature) else {
            notes.insert(signature, note);
            continue;
        };
        let runs = known.runs + note.runs;
        if note.seed < known.seed {
            *known = note;
        }
        known.runs = runs;
    }
}

fn add_groups(groups: &mut BTreeMap<String, Group>, more: BTreeMap<String, Group>) {
    // On a tie the smaller seed wins, so that the order of the runs does not matter.
    let size = |example: &Example| (example.ops + example.faults, example.seed);
    for (signature, group) in more {
        let Some(known) = groups.get_mut(&signature) else {
            groups.insert(signature, group);
            continue;
        };
        known.seeds.extend(group.seeds);
        if size(&group.smallest) < size(&known.smallest) {
            known.smallest = group.smallest;
        }
    }
}
