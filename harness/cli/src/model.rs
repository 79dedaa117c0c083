//! `harness model`: runs the model checker, and prints a table and the shortest counterexample.

mod cache;
mod raft;
mod table;

use std::fmt::Write as _;
use std::time::{Duration, Instant};

use history::text::count;
use model::{Figures, Limit, Limits, SearchVerdict, Unknown};
use report::exit::{CliError, Exit};
use report::flags::{MAX_TIME_LIMIT, did_you_mean, seconds};
use report::formats::TestCase;
use report::signals::stop_on_signal;
use report::words::{program, quote};
use report::{Board, Output, Synopsis, TerminalSummary, memory, render, threads};
use serde_json::{Value, json};

use crate::args::{DEFAULT_SYSTEM, ModelArgs};

/// A protocol to model-check, with its profiles and bugs.
trait Core {
    /// The name of the system.
    fn name(&self) -> &'static str;

    /// The enabled bugs.
    fn bugs(&self) -> Vec<&'static str>;

    /// Returns the names of the profiles to model-check. A profile is a scenario with bounds on the state
    /// space.
    fn profiles(&self) -> Vec<&'static str>;

    /// Explores the state space of the profile at `index` in `profiles()`.
    fn search(&self, index: usize, limits: Limits<'_>, progress: &(dyn Fn(Figures) + Sync)) -> Searched;
}

/// The result of model-checking one profile.
struct Searched {
    profile: &'static str,
    description: &'static str,
    result: SearchResult,
    figures: Figures,
    took: Duration,
    /// True if the search dropped outdated in-flight messages to reduce the state space.
    stale_removed: bool,
    /// True if outdated in-flight messages could not be dropped, because the nodes react to them.
    stale_kept: bool,
    /// The growth in memory use during the search, in bytes, if it could be measured.
    bytes: Option<u64>,
    counterexample: Option<table::Counterexample>,
}

/// A verdict with its reason.
struct SearchResult {
    verdict: report::RunVerdict,
    /// The reason why a search without a violation is inconclusive.
    reason: Option<String>,
    /// Whether to skip the remaining profiles.
    is_last: bool,
}

impl SearchResult {
    fn new<E, A, M>(verdict: &SearchVerdict<E, A, M>, name: impl Fn(&M) -> &'static str) -> SearchResult {
        let unknown = |why: &str, is_last| SearchResult {
            verdict: report::RunVerdict::Unknown,
            reason: Some(why.to_owned()),
            is_last,
        };
        match verdict {
            SearchVerdict::Valid => {
                SearchResult { verdict: report::RunVerdict::Valid, reason: None, is_last: false }
            }
            SearchVerdict::Invalid { .. } => {
                SearchResult { verdict: report::RunVerdict::Invalid, reason: None, is_last: true }
            }
            SearchVerdict::Unknown(Unknown::Stopped(Limit::Time)) => {
                unknown("the time limit was reached", true)
            }
            SearchVerdict::Unknown(Unknown::Stopped(Limit::Interrupted)) => {
                unknown("the search was interrupted", true)
            }
            SearchVerdict::Unknown(Unknown::Stopped(Limit::States)) => {
                unknown("the state limit was reached", false)
            }
            SearchVerdict::Unknown(Unknown::Unreached(unreached)) => {
                let unreached: Vec<&str> = unreached.iter().map(name).collect();
                unknown(&format!("it never reached these states: {}", unreached.join(", ")), false)
            }
        }
    }
}

/// Runs `harness model`.
pub(crate) fn model(args: &ModelArgs) -> Result<Exit, CliError> {
    args.output.reports.check()?;
    let time_limit =
        args.time_limit.map(|limit| seconds("--time-limit", limit, MAX_TIME_LIMIT)).transpose()?;
    let core: Box<dyn Core> = match args.system.as_str() {
        "raft" => Box::new(raft::Request::from(args)?),
        "cache" => Box::new(cache::Request::from(args)?),
        system => {
            let why = format_args!(
                "--system {system}: only raft and cache have a model{}",
                did_you_mean(system, &["raft", "cache"])
            );
            return Err(CliError::usage(why));
        }
    };
    threads::use_threads(args.threads)?;
    if let Some(address) = args.explore {
        return raft::Request::from(args)?.explore(address);
    }
    let search = Search { core: &*core, bounds: &args.bounds, chosen: &args.profile, time_limit };
    let searched = search.run(&args.output);
    let cases = searched.as_ref().map_or_default(|searched| search.cases(searched));
    let printed = searched.and_then(|searched| search.print(&searched, &args.output));
    args.output.report(&format!("model of {}", core.name()), cases, printed)
}

/// A request to model-check some profiles of one protocol.
struct Search<'a> {
    core: &'a dyn Core,
    bounds: &'a str,
    /// The profiles that the user selected. If empty, all profiles of `bounds` are searched.
    chosen: &'a [String],
    time_limit: Option<Duration>,
}

impl Search<'_> {
    /// Searches one profile after the other. Stops at the first violation, at the time limit, or if
    /// interrupted.
    fn run(&self, output: &Output) -> Result<Vec<Searched>, CliError> {
        let started = Instant::now();
        let board = Board::new();
        let mut searched = Vec::new();
        output.print(&self.announce())?;
        if output.verbose {
            output.print(table::HEADING)?;
        }
        for (index, profile) in self.core.profiles().into_iter().enumerate() {
            let memory = memory::Mark::set();
            let limits = Limits {
                threads: threads::count(),
                time: self.time_limit.map(|time| time.saturating_sub(started.elapsed())),
                states: None,
                stop: stop_on_signal(),
            };
            let begun = Instant::now();
            let progress = |figures| board.state(|| table::progress(profile, figures, begun.elapsed()));
            let found = self.core.search(index, limits, &progress);
            let row = Searched { bytes: memory.and_then(|memory| memory.growth()), ..found };
            if output.verbose {
                output.print(&table::row(&row))?;
            }
            let is_last = row.result.is_last;
            searched.push(row);
            if is_last {
                break;
            }
        }
        board.end();
        Ok(searched)
    }

    /// Prints the totals, the counterexample and the verdict.
    fn print(&self, searched: &[Searched], output: &Output) -> Result<Exit, CliError> {
        let counterexample = searched.last().and_then(|row| row.counterexample.as_ref());
        let verdict = self.verdict(searched);
        if output.json {
            let mut object = self.object(searched);
            object["counterexample"] = json!(counterexample.map(table::Counterexample::object));
            object["repeat"] = json!(self.command(self.chosen));
            object["verdict"] = json!(verdict);
            render::json(&object)?;
        } else {
            if output.verbose {
                output.print(&table::total(searched))?;
            }
            // Print the counterexample even without `--verbose`, because a search can take a long time and
            // doesn't save it.
            output.print(&counterexample.map_or_default(table::Counterexample::path))?;
            let script = counterexample.map_or_default(table::Counterexample::script_text);
            output.print_summary(&script, &self.summary(searched))?;
        }
        Ok(verdict.into())
    }

    fn summary(&self, searched: &[Searched]) -> TerminalSummary {
        let verdict = self.verdict(searched);
        let mut summary = TerminalSummary::new(verdict);
        if let Some(row) = searched.last()
            && let Some(counterexample) = &row.counterexample
        {
            let mut synopsis = Synopsis::new(format!("violation of \"{}\"", counterexample.property));
            synopsis.add_sentence(&counterexample.message);
            let steps = count(counterexample.steps.len(), "step");
            synopsis.add_sentence(&format!("The shortest path to it has {steps}, which are listed above"));
            summary.finding(verdict, &synopsis);
            summary.field("scenario", row.description);
            summary.command("repeat", &self.command(&[row.profile]));
            return summary;
        }

        let states = table::grouped(searched.iter().map(|row| row.figures.unique).sum());
        if verdict == report::RunVerdict::Valid {
            summary.section(verdict, format_args!("no violation in {states} states"));
            summary.field(
                "tested",
                format_args!("every order of events in {}", self.core.profiles().join(", ")),
            );
            summary
                .field("not tested", "longer scenarios, larger clusters, and the code around the protocol");
            return summary;
        }
        summary.section(verdict, format_args!("the search is incomplete after {states} states"));
        for row in searched {
            row.result.reason.iter().for_each(|reason| summary.field(row.profile, reason));
        }
        let skipped = &self.core.profiles()[searched.len()..];
        if !skipped.is_empty() {
            summary.field("not tested", skipped.join(", "));
        }
        let was_stopped = searched.last().is_some_and(|row| row.result.is_last);
        let hint = if was_stopped {
            "allow more time, or select fewer scenarios with --profile"
        } else {
            "the protocol can't reach what these profiles test; check the enabled bugs, or widen their bounds"
        };
        summary.field("hint", hint);
        summary
    }

    /// Returns a CI test case for each profile that was searched. Skipped profiles need none, because they
    /// only follow a profile that is already invalid or unknown.
    fn cases(&self, searched: &[Searched]) -> Vec<TestCase> {
        let case = |row: &Searched| {
            let violation = row.counterexample.as_ref().map(table::Counterexample::summary);
            let reason = violation.or_else(|| row.result.reason.clone());
            let reason = reason.map(|reason| format!("{reason}\nrepeat: {}", self.command(self.chosen)));
            TestCase {
                took: row.took,
                ..TestCase::new(row.profile, row.result.verdict, &reason.unwrap_or_default())
            }
        };
        searched.iter().map(case).collect()
    }

    fn announce(&self) -> String {
        let bugs = self.core.bugs();
        let bugs = if bugs.is_empty() { String::new() } else { format!(", with {}", bugs.join(", ")) };
        format!(
            "{}{bugs}; {} of --bounds {}; {}\n",
            self.core.name(),
            count(self.core.profiles().len(), "profile"),
            self.bounds,
            count(threads::count(), "thread"),
        )
    }

    /// Returns the worst verdict of the requested profiles. A skipped profile counts as unknown.
    fn verdict(&self, searched: &[Searched]) -> report::RunVerdict {
        let is_complete = searched.len() == self.core.profiles().len();
        let at_best = if is_complete { report::RunVerdict::Valid } else { report::RunVerdict::Unknown };
        searched.iter().map(|row| row.result.verdict).fold(at_best, Ord::max)
    }

    /// Returns the shell command that searches `profiles`. An empty list selects all profiles of `--bounds`.
    fn command(&self, profiles: &[impl AsRef<str>]) -> String {
        let name = self.core.name();
        let system = if name == DEFAULT_SYSTEM { String::new() } else { format!(" --system {name}") };
        let mut words = format!("{} model{system} --bounds {}", program(), self.bounds);
        for profile in profiles {
            let _ = write!(words, " --profile {}", quote(profile.as_ref()));
        }
        for bug in self.core.bugs() {
            let _ = write!(words, " --bug {bug}");
        }
        if let Some(limit) = self.time_limit {
            let _ = write!(words, " --time-limit {}", limit.as_secs_f64());
        }
        words
    }

    fn object(&self, searched: &[Searched]) -> Value {
        json!({
            "system": self.core.name(),
            "bounds": self.bounds,
            "bugs": self.core.bugs(),
            "threads": threads::count(),
            "profiles": searched.iter().map(table::object).collect::<Vec<_>>(),
            "states": searched.iter().map(|row| row.figures.unique).sum::<u64>(),
        })
    }
}

fn per_second(figures: Figures, took: Duration) -> f64 {
    let seconds = took.as_secs_f64();
    if seconds > 0.0 { to_f64(figures.unique) / seconds } else { 0.0 }
}

/// Converts a count to `f64`. Counts above 2^53 are rounded.
#[expect(clippy::cast_precision_loss, reason = "only used for display")]
fn to_f64(number: u64) -> f64 {
    number as f64
}
