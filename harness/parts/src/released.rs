//! The API that earlier releases offered for one part of a seed search (`part.json`), implemented on top of
//! [`Totals`] and [`Series`].

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;
use std::path::{Path, PathBuf};

use engine::{Example, Group, Rule, Totals};
use frontend::Output;
use frontend::exit::{Exit, Refusal};
use frontend::series::{Definition, Part, Series};
use itertools::Itertools as _;
use serde::{Deserialize, Serialize};
use terminal::build_server::BuildServer;

/// The key in [`Results::situations`] for an inconclusive run, in which the faults kept some kind of op from
/// ever succeeding.
pub const OVERWHELMED: &str = "some kind of op never succeeded under the faults, but does without them";

/// The aggregated results of a set of runs.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub struct Results {
    /// The number of runs.
    pub runs: u64,
    /// The number of runs that exercised the system enough to be able to reveal a violation.
    pub conclusive: u64,
    /// The total number of client ops.
    pub ops: u64,
    /// The sum of the simulated runs' digests. It doesn't depend on how the seeds were split into parts.
    pub checksum: u32,
    /// The faults that had an effect, by kind. Requested kinds are listed even if they had none.
    pub faults: BTreeMap<String, Tally>,
    /// Counts of notable events, by name. An event that never occurred may be listed with a count of zero.
    pub situations: BTreeMap<String, Tally>,
    /// The invalid runs, by reason.
    pub failures: BTreeMap<String, Finding>,
    /// The runs without a verdict, by reason.
    pub unknown: BTreeMap<String, Finding>,
}

/// How often a kind of fault or event occurred in a set of runs.
#[derive(Clone, Copy, Debug, Default, Serialize, Deserialize)]
pub struct Tally {
    /// The number of runs with at least one occurrence.
    pub runs: u64,
    /// The total number of occurrences.
    pub times: u64,
}

/// A group of runs that were invalid or unknown for the same reason.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct Finding {
    /// The seeds of the runs in this group.
    pub seeds: BTreeSet<u64>,
    /// The run with the fewest ops and faults.
    pub smallest: Case,
}

/// A run that was not valid.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub struct Case {
    /// The run's seed.
    pub seed: u64,
    /// A description of the problem.
    pub sentence: String,
    /// The number of ops in the run.
    pub ops: u64,
    /// The number of faults in the run.
    pub faults: u64,
    /// Whether the case was reduced.
    pub minimized: bool,
    /// The ops and faults that demonstrate the problem, as text.
    pub evidence: String,
    /// The command that repeats the run.
    pub repeat: String,
    /// The run's directory. In `part.json`, the path is relative to that file.
    pub folder: Option<PathBuf>,
}

impl Tally {
    /// Creates the tally for a single run with `times` occurrences.
    pub fn of_run(times: u64) -> Tally {
        Tally { runs: (times > 0).into(), times }
    }
}

impl Results {
    /// Adds the results of other runs.
    #[expect(clippy::needless_pass_by_value, reason = "it is released")]
    pub fn add(&mut self, other: Results) {
        let mut totals = self.totals();
        totals.add(other.totals());
        *self = Results::of(&totals);
    }

    /// Records an invalid run. Runs are grouped by `reason`, so it must not contain details of this run.
    pub fn failed(&mut self, reason: String, case: Case) {
        self.add(Results { failures: [(reason, case.into())].into(), ..Results::default() });
    }

    /// Records a run with an unknown verdict. Such runs are grouped by the first clause of `case.sentence`,
    /// with numbers masked.
    pub fn undecided(&mut self, case: Case) {
        let words = case.sentence.split([';', '(']).next().unwrap_or_default().split_whitespace();
        let reason =
            words.map(|word| if word.contains(char::is_numeric) { "…" } else { word }).dedup().join(" ");
        self.add(Results { unknown: [(reason, case.into())].into(), ..Results::default() });
    }

    /// The number of invalid runs.
    pub fn invalid(&self) -> u64 {
        self.totals().invalid_runs()
    }

    /// The number of runs in which the faults kept some kind of op from ever succeeding ([`OVERWHELMED`]).
    /// They don't count as valid.
    pub fn overwhelmed(&self) -> u64 {
        self.situations.get(OVERWHELMED).map_or(0, |tally| tally.runs)
    }

    /// True if more than half of the runs were [`OVERWHELMED`], which rules out the verdict *valid*.
    pub fn is_mostly_overwhelmed(&self) -> bool {
        self.overwhelmed() > self.runs / 2
    }

    fn of(totals: &Totals) -> Results {
        let tally = |tally: &engine::Tally| Tally { runs: tally.runs, times: tally.times };
        Results {
            runs: totals.runs,
            conclusive: totals.conclusive,
            ops: totals.ops,
            checksum: totals.checksum,
            faults: map_values(&totals.faults, tally),
            situations: map_values(&totals.situations, tally),
            failures: map_values(&totals.failures, finding_of),
            unknown: map_values(&totals.unknown, finding_of),
        }
    }

    fn totals(&self) -> Totals {
        let tally = |released: &Tally| {
            let mut tally = engine::Tally::of_run(released.times);
            tally.runs = released.runs;
            tally
        };
        let mut totals = Totals::default();
        totals.runs = self.runs;
        totals.conclusive = self.conclusive;
        totals.ops = self.ops;
        totals.checksum = self.checksum;
        totals.faults = map_values(&self.faults, tally);
        totals.situations = map_values(&self.situations, tally);
        totals.failures = map_values(&self.failures, group_of);
        totals.unknown = map_values(&self.unknown, group_of);
        totals
    }
}

impl From<Case> for Finding {
    fn from(case: Case) -> Finding {
        Finding { seeds: [case.seed].into(), smallest: case }
    }
}

fn map_values<A, B>(map: &BTreeMap<String, A>, convert: impl Fn(&A) -> B) -> BTreeMap<String, B> {
    map.iter().map(|(name, value)| (name.clone(), convert(value))).collect()
}

fn finding_of(group: &Group) -> Finding {
    let Example { seed, sentence, ops, faults, minimized, evidence, repeat, folder, .. } =
        group.smallest.clone();
    let smallest = Case { seed, sentence, ops, faults, minimized, evidence, repeat, folder };
    Finding { seeds: group.seeds.clone(), smallest }
}

fn group_of(finding: &Finding) -> Group {
    let Finding { seeds, smallest: case } = finding.clone();
    let mut group = Group::default();
    group.seeds = seeds;
    let example = &mut group.smallest;
    example.seed = case.seed;
    example.sentence = case.sentence;
    example.ops = case.ops;
    example.faults = case.faults;
    example.minimized = case.minimized;
    example.evidence = case.evidence;
    example.repeat = case.repeat;
    example.folder = case.folder;
    group
}

/// The settings shared by all parts of a search.
#[derive(Clone, PartialEq, Eq, Hash, Debug, Serialize, Deserialize)]
pub struct Search {
    /// The subcommand, and all flags that affect a seed's run.
    pub command: String,
    /// A checksum of the files that affect a seed's run.
    pub files: u32,
    /// The seeds of all parts.
    pub seeds: Range<u64>,
    /// The number of runs after which each requested kind of fault must have had an effect.
    pub enough_runs: u64,
}

/// The saved progress of one part (a subrange of the seeds) of a search. Only one process can open it at a
/// time.
pub struct Progress {
    series: Series,
    results: Results,
}

impl Progress {
    /// Opens the part's directory in `out`, with the results that an earlier process has left there.
    pub fn open(out: &Path, search: Search, part: Part) -> Result<Progress, Refusal> {
        let mut rule = Rule::default();
        rule.enough_runs = search.enough_runs;
        let definition = Definition::new(search.command, search.files, search.seeds, rule);
        let series = Series::open(out, definition, Some(part))?;
        Ok(Progress { results: Results::of(series.totals()), series })
    }

    /// Returns the output directory for this part's runs.
    pub fn folder(&self) -> &Path {
        self.series.out()
    }

    /// Converts a run's directory to the form that a [`Case`] stores.
    pub fn relative(&self, folder: &Path) -> PathBuf {
        self.series.recorded_path(folder)
    }

    /// Returns the seeds that have yet to run. Their results must be added in seed order.
    pub fn unfinished(&self) -> Range<u64> {
        self.series.unfinished()
    }

    /// The results so far.
    pub fn results(&self) -> &Results {
        &self.results
    }

    /// Returns a line that describes the remaining work.
    pub fn announce(&self) -> String {
        self.series.announcement()
    }

    /// Changes the results, and saves them.
    pub fn update(&mut self, change: impl FnOnce(&mut Results)) -> Result<(), Refusal> {
        change(&mut self.results);
        self.series.update(|totals| *totals = self.results.totals())
    }

    /// Prints the results of this part, and returns its verdict.
    pub fn conclude(self, json: bool, build_server: &BuildServer) -> Result<Exit, Refusal> {
        let mut output = Output::default();
        output.json = json;
        output.reports = build_server.into();
        self.series.conclude_part(Ok(()), &output)
    }
}
