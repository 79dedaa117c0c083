//! The flags of runs in virtual time.

use std::ops::Range;
use std::path::{Path, PathBuf};

use clap::Args;
use engine::Rule;
use frontend::exit::Refusal;
use frontend::flags::quote;
use frontend::formats;
use frontend::series::{self, Part, PartArgs};
use frontend::threads;
use maelstrom_core::{Script, Settings};
use maelstrom_search::Case;
use serde::{Deserialize, Serialize};

/// The flags that select runs, and do not decide what the run of a seed is.
const SELECTING: [&str; 5] = ["--seed", "--seeds", "--part", "--threads", "--test-count"];

#[derive(Args, Clone, Debug)]
pub(crate) struct SeedArgs {
    /// Run these seeds in virtual time, such as 0..200 (end excluded), up to the first that is invalid
    #[arg(long, value_name = "RANGE", conflicts_with = "seed", allow_hyphen_values = true)]
    pub(crate) seeds: Option<String>,

    /// Run the ops and faults of --seed in real time
    #[arg(long, conflicts_with_all = ["seeds", "replay", "part"])]
    real_time: bool,

    /// Run the minimized case that a search has saved as case.json
    #[arg(long, value_name = "FILE", conflicts_with_all = ["seeds", "part"])]
    replay: Option<PathBuf>,

    /// Report an invalid run as it is, without minimizing it
    #[arg(long)]
    no_shrink: bool,

    /// How many seeds run at a time [default: one for each core]
    #[arg(long, value_name = "N")]
    threads: Option<usize>,

    #[command(flatten)]
    part: PartArgs,
}

/// The runs that the flags ask for.
#[derive(Clone, Debug)]
pub(crate) struct Seeds {
    pub(super) range: Range<u64>,
    pub(super) part: Option<Part>,
    pub(crate) rule: Rule,
    pub(super) replay: Option<CaseFile>,
    pub(super) shrinks: bool,
    pub(super) threads: Option<usize>,
}

/// The content of `case.json`: what minimizing has changed. All other settings come from the command line.
#[derive(Clone, Debug, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub(super) struct CaseFile {
    workload: String,
    seed: u64,
    time_limit: u64,
    script: Script,
}

impl SeedArgs {
    /// Whether the flags say which runs to make.
    pub(crate) fn chooses_runs(&self) -> bool {
        self.seeds.is_some() || self.real_time || self.replay.is_some()
    }

    /// None for a test in real time. `seed` and `count` are the flags `--seed` and `--test-count`.
    pub(crate) fn check(
        &self,
        settings: &Settings,
        seed: Option<u64>,
        count: u64,
    ) -> Result<Option<Seeds>, Refusal> {
        let replay = self.replay.as_deref().map(|path| CaseFile::read(path, settings)).transpose()?;
        let range = match (&self.seeds, seed, &replay) {
            (Some(_), ..) if count > 1 => {
                return Err(Refusal::wrong("--seeds takes the place of --test-count"));
            }
            (Some(text), ..) => series::seeds(text)?,
            (None, ..) if self.part.is_given() => return Err(Refusal::wrong("--part needs --seeds")),
            (None, _, Some(file)) => from_seed(seed.unwrap_or(file.seed), 1)?,
            (None, Some(seed), None) if !self.real_time => from_seed(seed, count)?,
            _ => return Ok(None),
        };
        let part = if self.seeds.is_some() { self.part.part(&range)? } else { None };
        let shrinks = !self.no_shrink && replay.is_none();
        // Without --seeds, a test stays Maelstrom's, which does not ask whether its faults took effect.
        let mut rule = Rule::default();
        rule.requires_faults = self.seeds.is_some();
        Ok(Some(Seeds { range, part, rule, replay, shrinks, threads: self.threads }))
    }
}

fn from_seed(seed: u64, count: u64) -> Result<Range<u64>, Refusal> {
    let end = seed.checked_add(count);
    end.map(|end| seed..end)
        .ok_or_else(|| Refusal::wrong(format_args!("--seed must be at most {}", u64::MAX - count)))
}

impl Seeds {
    pub(crate) fn is_part(&self) -> bool {
        self.part.is_some()
    }

    /// Whether `--seeds` names one seed. Unlike with `--seed`, its faults must then take effect.
    pub(crate) fn is_series_of_one(&self) -> bool {
        self.rule.requires_faults && self.range.end - self.range.start == 1
    }

    /// Sets the number of threads, which a process can do only once.
    pub(super) fn use_threads(&self) -> Result<(), Refusal> {
        static IS_SET: std::sync::Once = std::sync::Once::new();
        let mut result = Ok(());
        IS_SET.call_once(|| result = threads::use_threads(self.threads));
        result
    }

    pub(super) fn case(&self, settings: &Settings, seed: u64) -> Case {
        let Some(file) = &self.replay else { return Case::of_seed(settings, seed) };
        let mut case = Case::of_seed(settings, file.seed);
        case.settings.time_limit = file.time_limit;
        case.script.clone_from(&file.script);
        case
    }
}

impl CaseFile {
    pub(super) fn of(Case { settings, script, .. }: &Case) -> CaseFile {
        let workload = settings.workload.to_string();
        CaseFile { workload, seed: settings.seed, time_limit: settings.time_limit, script: script.clone() }
    }

    fn read(path: &Path, settings: &Settings) -> Result<CaseFile, Refusal> {
        let wrong =
            |why: &dyn std::fmt::Display| Refusal::wrong(format_args!("--replay {}: {why}", path.display()));
        let text = history::read_text(path).map_err(|error| wrong(&error))?;
        let file: CaseFile = serde_json::from_str(&text).map_err(|error| wrong(&error))?;
        if file.workload != settings.workload.to_string() {
            return Err(wrong(&format_args!("this is a case of the workload {}", file.workload)));
        }
        if file.time_limit > settings.time_limit {
            return Err(wrong(
                &"the case is longer than --time-limit: give the flags of the search that saved it",
            ));
        }
        Ok(file)
    }
}

/// A command line without the flags that select runs or name reports, and without `others`: the words before `--`, and
/// those from it on. All of these flags take a value.
pub(crate) fn without_flags(argv: &[String], others: &[&str]) -> (Vec<String>, Vec<String>) {
    let (flags, rest) = argv.split_at(argv.iter().position(|word| word == "--").unwrap_or(argv.len()));
    let (mut words, mut kept) = (flags.iter(), Vec::new());
    while let Some(word) = words.next() {
        let (flag, value) =
            word.split_once('=').map_or((word.as_str(), None), |(flag, value)| (flag, Some(value)));
        let is_report = formats::flags().any(|name| flag.strip_prefix("--") == Some(name));
        if !SELECTING.contains(&flag) && !others.contains(&flag) && !is_report {
            kept.push(quote(word));
        } else if value.is_none() {
            words.next();
        }
    }
    (kept, rest.iter().map(|word| quote(word)).collect())
}
