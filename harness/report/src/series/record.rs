//! `part.json`, the file in which a part saves its progress.

use std::fs::{self, File};
use std::io::{self, Read as _, Write as _};
use std::ops::Range;
use std::path::Path;
use std::time::Duration;

use itertools::Itertools as _;
use serde::{Deserialize, Serialize};

use super::part::{Part, length};
use super::run_list::ListedRun;
use crate::{Rule, Totals};

pub(crate) const FILE: &str = "part.json";
const FORMAT: u32 = 1;
/// With a time budget, a range of at least this many seeds is treated as unbounded, and shown as
/// `--seed START`.
const UNLIMITED_SEEDS: u64 = 1_000_000_000;

/// The settings that all parts of a series share.
#[derive(Clone, PartialEq, Eq, Hash, Debug, Serialize, Deserialize)]
#[expect(clippy::struct_excessive_bools, reason = "the requirements are independent")]
pub struct Definition {
    pub(crate) command: String,
    files: u32,
    /// The checksum of the system's scripts, if it has any. Earlier releases wrote none.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(super) scripts: Option<u32>,
    pub(crate) seeds: Range<u64>,
    // The parameters of the verdict `Rule`. Earlier releases wrote only `enough_runs`.
    enough_runs: u64,
    #[serde(default)]
    faults_are_optional: bool,
    #[serde(default)]
    requires_every_run: bool,
    #[serde(default)]
    min_valid_runs: u64,
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    requires_failover: bool,
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    requires_requests: bool,
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    requires_kills: bool,
    /// After this many milliseconds, a part is finished even if seeds are left.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) budget_millis: Option<u64>,
}

impl Definition {
    /// Defines a series. `command` contains the subcommand and every flag that affects a seed's run. `files`
    /// is a checksum of the input files that affect the run.
    pub fn new(command: String, files: u32, seeds: Range<u64>, rule: Rule) -> Definition {
        let Rule {
            enough_runs,
            requires_faults,
            requires_every_run,
            min_valid_runs,
            requires_failover,
            requires_requests,
            requires_kills,
        } = rule;
        Definition {
            command,
            files,
            scripts: None,
            seeds,
            enough_runs,
            faults_are_optional: !requires_faults,
            requires_every_run,
            min_valid_runs,
            requires_failover,
            requires_requests,
            requires_kills,
            budget_millis: None,
        }
    }

    /// Sets a time budget for each part.
    #[must_use]
    pub fn within(self, budget: Duration) -> Definition {
        Definition { budget_millis: u64::try_from(budget.as_millis()).ok(), ..self }
    }

    /// True if both definitions produce the same runs. Their rules may differ, because earlier releases
    /// stored fewer parameters.
    pub(crate) fn has_same_runs(&self, other: &Definition) -> bool {
        self.command == other.command && self.files == other.files && self.seeds == other.seeds
    }

    /// The command without its flags, such as `maelstrom test`.
    pub(super) fn subcommand(&self) -> &str {
        self.command.split_once(" -").map_or(&self.command, |(subcommand, _)| subcommand)
    }

    /// The flag that selects the seeds, as a user would write it.
    pub(super) fn seeds_flag(&self) -> String {
        if self.budget_millis.is_some() && length(&self.seeds) >= UNLIMITED_SEEDS {
            format!("--seed {}", self.seeds.start)
        } else {
            format!("--seeds {:?}", self.seeds)
        }
    }

    pub(crate) fn rule(&self) -> Rule {
        Rule {
            enough_runs: self.enough_runs,
            requires_faults: !self.faults_are_optional,
            requires_every_run: self.requires_every_run,
            min_valid_runs: self.min_valid_runs,
            requires_failover: self.requires_failover,
            requires_requests: self.requires_requests,
            requires_kills: self.requires_kills,
        }
    }
}

/// The contents of `part.json`.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(crate) struct Record {
    format: u32,
    pub(crate) version: String,
    #[serde(rename = "search")]
    pub(crate) definition: Definition,
    pub(crate) part: Part,
    /// The part's running time so far.
    pub(crate) millis: u64,
    /// The totals of the finished seeds, which are always a prefix of the part's range.
    #[serde(rename = "results")]
    pub(crate) totals: Totals,
    /// The command that repeats the whole series. Earlier releases wrote none.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(super) repeat: Option<String>,
    /// The runs that the HTML report lists. Earlier releases wrote none.
    #[serde(default)]
    pub(super) listed_runs: Vec<ListedRun>,
    /// The checksum of everything that the runs depend on, on the part's own machine. A part without one is
    /// never resumed.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(super) inputs: Option<u32>,
    /// True once the part has run all its seeds, reduced its failures and reported its results.
    #[serde(default)]
    pub(super) is_concluded: bool,
}

impl Record {
    pub(crate) fn new(definition: Definition, part: Part) -> Record {
        Record {
            format: FORMAT,
            version: version(),
            definition,
            part,
            millis: 0,
            totals: Totals::default(),
            repeat: None,
            listed_runs: Vec::new(),
            inputs: None,
            is_concluded: false,
        }
    }

    pub(crate) fn read(directory: &Path) -> io::Result<Record> {
        #[derive(Deserialize)]
        struct Header {
            format: u32,
            version: String,
        }
        let json = fs::read(directory.join(FILE))?;
        let Header { format, version } = serde_json::from_slice(&json)?;
        if format != FORMAT {
            return Err(io::Error::other(format!(
                "it was written by version {version} in a different format"
            )));
        }
        let record: Record = serde_json::from_slice(&json)?;
        if record.totals.runs > length(&record.seeds()) {
            return Err(io::Error::other("it counts more runs than the part has seeds"));
        }
        Ok(record)
    }

    /// Replaces the file atomically, so that a kill or a power failure leaves either the old or the new
    /// content.
    pub(crate) fn write(&self, directory: &Path) -> io::Result<()> {
        let next = directory.join(FILE).with_added_extension("new");
        let mut file = File::create(&next)?;
        file.write_all(&serde_json::to_vec(self)?)?;
        file.sync_data()?;
        fs::rename(next, directory.join(FILE))
    }

    pub(crate) fn seeds(&self) -> Range<u64> {
        self.part.seeds(&self.definition.seeds)
    }

    pub(crate) fn unfinished(&self) -> Range<u64> {
        let seeds = self.seeds();
        if self.time_left() == Some(Duration::ZERO) {
            return seeds.end..seeds.end;
        }
        seeds.start + self.totals.runs..seeds.end
    }

    pub(crate) fn time_left(&self) -> Option<Duration> {
        self.definition.budget_millis.map(|budget| Duration::from_millis(budget.saturating_sub(self.millis)))
    }

    /// True if the part has no seed left to run and no failure left to reduce.
    pub(super) fn is_finished(&self) -> bool {
        self.is_concluded || (self.unfinished().is_empty() && self.totals.failures.is_empty())
    }

    /// Why two records can't be merged, such as `a different version (2, not 1)`.
    pub(crate) fn mismatch(&self, other: &Record) -> Option<String> {
        if self.version != other.version {
            return Some(format!("a different version ({}, not {})", self.version, other.version));
        }
        self.mismatch_of_flags(other).or_else(|| {
            (self.definition != other.definition)
                .then(|| "a different series (its schedule, system file or program differs)".to_owned())
        })
    }

    /// Describes how the commands of two records differ, if they do.
    pub(super) fn mismatch_of_flags(&self, other: &Record) -> Option<String> {
        let flags = |record: &Record| {
            let Definition { command, seeds, .. } = &record.definition;
            let all = format!("{command} --seeds {seeds:?} --part N/{}", record.part.count);
            all.replace(" --", "\n--").lines().map(str::to_owned).collect::<Vec<_>>()
        };
        let own = flags(self);
        let others = flags(other);
        let only = |these: &[String], those: &[String], word: &str| {
            let flags = these.iter().filter(|flag| !those.contains(flag)).join(" ");
            (!flags.is_empty()).then(|| format!("{word} `{flags}`"))
        };
        let both = [only(&own, &others, "with"), only(&others, &own, "without")];
        (own != others).then(|| format!("a different series ({})", both.iter().flatten().join(", ")))
    }
}

/// Returns this program's version and the start of its build ID. The ID matters because any code change may
/// change what a seed does.
pub(crate) fn version() -> String {
    const NOTE: &[u8] = b"\x03\0\0\0GNU\0";
    let mut start = [0; 4096];
    let read = File::open("/proc/self/exe").and_then(|mut program| program.read_exact(&mut start));
    let id =
        read.ok().and_then(|()| start.windows(NOTE.len() + 4).find_map(|bytes| bytes.strip_prefix(NOTE)));
    let id = id.map_or_default(|id| format!("+{:02x}", id.iter().format("")));
    format!("{}{id}", env!("CARGO_PKG_VERSION"))
}
