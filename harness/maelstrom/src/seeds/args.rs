//! The flags that select seeds and replays, and the `case.json` file that `--replay` reads.

use std::ops::Range;
use std::path::{Path, PathBuf};

use clap::Args;
use report::exit::CliError;
use report::series::{self, Part, PartArgs};
use report::words::quote;
use report::{Rule, RunDirectory, threads};
use serde::{Deserialize, Serialize};

use crate::case::lossy_path;
use crate::course::MAJORITY_TIME;
use crate::driver::{DriverSettings, MILLISECOND, SECOND, Script, Variation};
use crate::search::Case;
use crate::test::Test;

#[derive(Args, Clone, Debug, Default, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
#[expect(clippy::struct_excessive_bools, reason = "they are flags")]
pub(crate) struct SeedArgs {
    /// Run these seeds in virtual time, such as 0..200 (end excluded), and stop at the first invalid run
    #[arg(long, value_name = "RANGE", conflicts_with = "seed", allow_hyphen_values = true)]
    pub(crate) seeds: Option<String>,

    /// Run the case of --seed or --replay in real time
    #[arg(long, conflicts_with_all = ["seeds", "part"])]
    pub(crate) real_time: bool,

    /// Use the same settings and mix of faults for every seed, instead of sampling them for each seed
    #[arg(long)]
    pub(crate) no_mix: bool,

    /// Run the case.json that an invalid run has saved
    #[arg(long, value_name = "FILE", conflicts_with_all = ["seeds", "part"])]
    #[serde(default, serialize_with = "lossy_path")]
    pub(crate) replay: Option<PathBuf>,

    /// Report an invalid run without reducing it
    #[arg(long)]
    no_shrink: bool,

    /// Also reduce the case that --replay runs
    #[arg(long, requires = "replay", conflicts_with = "no_shrink")]
    shrink: bool,

    /// Number of concurrent runs [default: one per core]
    #[arg(long, value_name = "N")]
    #[serde(skip)]
    threads: Option<usize>,

    #[command(flatten)]
    #[serde(skip)]
    part: PartArgs,
}

/// The validated form of [`SeedArgs`]: which seeds to run, and how.
#[derive(Clone, Debug)]
pub(crate) struct Seeds {
    pub(super) range: Range<u64>,
    pub(super) part: Option<Part>,
    pub(crate) rule: Rule,
    pub(super) replay: Option<CaseFile>,
    /// True for a single `--seed`, whose one run has to test the faults.
    pub(super) is_alone: bool,
    pub(super) shrinks: bool,
    pub(crate) is_real_time: bool,
    pub(super) threads: Option<usize>,
}

/// The contents of `case.json`: the parts of a case that were generated from the seed or changed by
/// reduction. All other settings come from the command line.
#[derive(Clone, Debug, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub(crate) struct CaseFile {
    workload: String,
    seed: u64,
    time_limit: u64,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    drawn: Option<Variation>,
    script: Script,
}

impl SeedArgs {
    /// True if the user selected runs with `--seeds`, `--real-time` or `--replay`.
    pub(crate) fn chooses_runs(&self) -> bool {
        self.seeds.is_some() || self.real_time || self.replay.is_some()
    }

    /// True if the settings and the fault mix vary by seed. Without `--seed` or `--seeds`, they are fixed, as
    /// in Maelstrom.
    pub(crate) fn is_mixed(&self, seed: Option<u64>) -> bool {
        !self.no_mix && (seed.is_some() || self.seeds.is_some())
    }

    /// Validates the flags, and returns the seeds to run, or `None` for a plain real-time test. `seed` and
    /// `count` are the values of `--seed` and `--test-count`.
    pub(crate) fn check(
        &self,
        settings: &DriverSettings,
        seed: Option<u64>,
        count: u64,
    ) -> Result<Option<Seeds>, CliError> {
        let replay = self.replay.as_deref().map(|path| CaseFile::read(path, settings)).transpose()?;
        let range = match (&self.seeds, seed, &replay) {
            (Some(_), ..) if count > 1 => {
                return Err(CliError::usage("--seeds takes the place of --test-count"));
            }
            (Some(text), ..) => series::seeds(text)?,
            (None, ..) if self.part.is_given() => return Err(CliError::usage("--part needs --seeds")),
            (None, _, Some(file)) => from_seed(seed.unwrap_or(file.seed), 1)?,
            (None, Some(seed), None) if !self.real_time => from_seed(seed, count)?,
            _ => return Ok(None),
        };
        let part = if self.seeds.is_some() { self.part.part(&range)? } else { None };
        let shrinks = self.shrink || (!self.no_shrink && replay.is_none());
        // A replay may have no faults left, and a single `--seed` has its own rule (see `is_alone`).
        let rule = Rule { requires_faults: self.seeds.is_some(), ..Rule::default() };
        Ok(Some(Seeds {
            range,
            part,
            rule,
            is_alone: self.seeds.is_none() && replay.is_none() && count == 1,
            replay,
            shrinks,
            is_real_time: self.real_time,
            threads: self.threads,
        }))
    }
}

fn from_seed(seed: u64, count: u64) -> Result<Range<u64>, CliError> {
    let end = seed.checked_add(count);
    end.map(|end| seed..end)
        .ok_or_else(|| CliError::usage(format_args!("--seed must be at most {}", u64::MAX - count)))
}

impl Seeds {
    /// Returns the seed options for one `harness recheck` run: a single seed, with no reduction.
    pub(super) fn of_variation(seed: u64, replay: Option<CaseFile>, is_real_time: bool) -> Seeds {
        let range = seed..seed.saturating_add(1);
        let rule = Rule { requires_faults: false, ..Rule::default() };
        Seeds {
            range,
            part: None,
            rule,
            replay,
            is_alone: false,
            shrinks: false,
            is_real_time,
            threads: None,
        }
    }

    pub(crate) fn is_part(&self) -> bool {
        self.part.is_some()
    }

    /// True if `--seeds` selects exactly one seed. This differs from `--seed`, which doesn't require faults
    /// to take effect.
    pub(crate) fn is_series_of_one(&self) -> bool {
        self.rule.requires_faults && self.range.end - self.range.start == 1
    }

    /// Sets the number of threads, which a process can do only once.
    pub(super) fn use_threads(&self) -> Result<(), CliError> {
        static IS_SET: std::sync::Once = std::sync::Once::new();
        let mut result = Ok(());
        IS_SET.call_once(|| result = threads::use_threads(self.threads));
        result
    }

    /// True if there is more than one seed to run.
    pub(super) fn is_search(&self) -> bool {
        self.range.end - self.range.start > 1
    }

    pub(super) fn case(&self, test: &Test, seed: u64) -> Case {
        let Some(file) = &self.replay else { return test.with_seed(seed).case() };
        let mut settings = test.settings.clone();
        settings.seed = file.seed;
        settings.time_limit = file.time_limit;
        if let Some(drawn) = &file.drawn {
            drawn.apply(&mut settings);
        }
        Case::new(settings, file.script.clone())
    }
}

impl CaseFile {
    /// The file's name in a run directory.
    pub(super) const NAME: &str = "case.json";

    /// Builds the case file for a case of `test`. Stores the case's own seed, because reduction may have
    /// changed it.
    pub(crate) fn new(test: &Test, Case { settings, script, .. }: &Case) -> CaseFile {
        let drawn = match test.seeds.as_ref().and_then(|seeds| seeds.replay.as_ref()) {
            Some(replayed) => replayed.drawn.clone(),
            None => test.draws_settings().then(|| Variation::draw(&test.settings)),
        };
        let workload = settings.workload.to_string();
        let script = script.clone();
        CaseFile { workload, seed: settings.seed, time_limit: settings.time_limit, drawn, script }
    }

    /// Returns a copy that delays the faults by up to a second, and generates new operations from `seed`. The
    /// time limit is extended, but not beyond `max_time`.
    pub(super) fn varied(&self, seed: u64, max_time: u64) -> CaseFile {
        let room = max_time.saturating_sub(self.time_limit);
        // Multiply by 617 so that consecutive seeds get very different delays.
        let delay = (seed.wrapping_mul(617) % 1000 * MILLISECOND).min(room);
        let mut varied = CaseFile { seed, ..self.clone() };
        varied.script.ops = None;
        for fault in &mut varied.script.faults {
            fault.from += delay;
            fault.until += delay;
        }
        // Add two more seconds, because randomly generated operations take longer to trigger the failure than
        // the precisely timed operations of the saved case.
        varied.time_limit += (delay + 2 * SECOND).min(room);
        varied
    }

    /// Writes `case.json` into a run directory, and returns the file's shell-quoted path.
    pub(crate) fn write(&self, directory: &RunDirectory) -> Result<String, CliError> {
        directory.write_json(CaseFile::NAME, self).map_err(CliError::internal)?;
        let here = std::env::current_dir().unwrap_or_default();
        let path = directory.file(CaseFile::NAME);
        Ok(quote(&path.strip_prefix(here).unwrap_or(&path).to_string_lossy()))
    }

    pub(super) fn read(path: &Path, settings: &DriverSettings) -> Result<CaseFile, CliError> {
        let usage_error =
            |why: &dyn std::fmt::Display| CliError::usage(format_args!("--replay {}: {why}", path.display()));
        let text = history::read_text(path).map_err(|error| usage_error(&error))?;
        let file: CaseFile = serde_json::from_str(&text).map_err(|error| usage_error(&error))?;
        if file.workload != settings.workload.to_string() {
            return Err(usage_error(&format_args!("this is a case of the workload {}", file.workload)));
        }
        // Allow an extra `MAJORITY_TIME`, because a run is extended by that much when the majority side of a
        // partition stalls.
        if file.time_limit > settings.time_limit + MAJORITY_TIME {
            return Err(usage_error(
                &"the case is longer than --time-limit: give the flags of the search that saved it",
            ));
        }
        Ok(file)
    }
}
