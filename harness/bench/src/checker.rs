//! `harness bench checker`: measures the time and memory that the checker needs to reach a verdict.
//!
//! Histories are generated from fixed seeds, so that results are reproducible. `--histories` adds recorded
//! histories. Timings exclude parsing and generation. Unless a metric says otherwise, they also exclude the
//! search for evidence that explains the verdict.
//!
//! A *row* is one benchmark case. Except with `--against`, each generated row is measured in a child process,
//! which runs this binary with `--row=NAME`.

mod ablation;
mod child;
mod corpus;
mod measure;
mod output;
mod peer;
mod rows;
mod typed_history;

use std::collections::BTreeSet;
use std::path::PathBuf;

use ablation::{Ablated, Cell, Table};
use checker::{Budget, Setup};
use clap::Args;
use corpus::HistoryDir;
pub use corpus::ReadHistory;
use measure::Options;
use output::RowReport;
use peer::{Compared, Files, Peer};
use report::exit::{CliError, Exit};
use report::flags::{MAX_TIME_LIMIT, in_seconds, seconds, unknown};
use report::{RunVerdict, render};
use rows::{Checks, MAX_COMPARED_OPS, Measurement, Row};
use runner::results::figures::median;
use serde_json::json;
pub use typed_history::TypedHistory;

use super::progress;

/// Benchmark the checker's time and memory use on generated and recorded histories.
///
/// With --against, another checker runs on the same histories, alternating with ours. It is invoked as BINARY
/// MODEL HISTORY.jsonl HISTORY.json; both files hold the same history, as JSON Lines and as Porcupine
/// operations. It must print one JSON object, {"verdict": "valid|invalid|unknown", "ms": 1.25}, where ms is
/// the checking time without parsing, and exit with code 0.
#[derive(Args, Debug)]
#[command(after_help = "Exit code: 0 measured, 2 a row has no results, 254 wrong arguments,
           255 the harness itself failed, or a verdict is certainly wrong.
Example:   harness bench checker --only cas-1m,no-1k-other --ablation")]
pub(super) struct CheckerArgs {
    /// Also measure the recorded histories in this directory, which needs an INDEX.tsv (file, format, model,
    /// ops, expected verdict)
    #[arg(long, value_name = "DIR")]
    histories: Option<PathBuf>,

    /// Measure only these rows, or these directories from the index
    #[arg(long, value_name = "NAME,…", value_delimiter = ',')]
    only: Vec<String>,

    /// Run a smoke test: use much shorter histories, and ignore the targets
    #[arg(long)]
    quick: bool,

    /// Number of times to run each check; the median is reported
    #[arg(long, value_name = "N", default_value_t = 5)]
    runs: usize,

    /// Number of threads
    #[arg(long, value_name = "N", default_value_t = 1)]
    threads: usize,

    /// Time limit for each check, in seconds [default: 60; 10 with --ablation]
    #[arg(long, value_name = "SECONDS", value_parser = in_seconds)]
    time_limit: Option<f64>,

    /// Repeat the measurements with each search optimization disabled in turn, and with all of them disabled
    #[arg(long, conflicts_with = "against")]
    ablation: bool,

    /// Another checker to compare with
    #[arg(long, value_name = "NAME=BINARY")]
    against: Option<Peer>,

    /// Print the result as one JSON object, with no other text on standard output
    #[arg(long)]
    json: bool,

    /// Measure this row in this process, and print the result
    #[arg(long, hide = true)]
    row: Option<String>,

    /// Measure with this variant of the search
    #[arg(long, hide = true)]
    variant: Option<String>,
}

/// The selected benchmark cases, and the options for measuring them.
struct Bench {
    rows: Vec<Row>,
    dirs: Vec<HistoryDir>,
    options: Options,
    threads: usize,
    quick: bool,
}

/// Runs `harness bench checker`.
pub(super) fn bench(args: CheckerArgs, read_history: ReadHistory) -> Result<Exit, CliError> {
    if args.runs == 0 || args.threads == 0 {
        return Err(CliError::usage("--runs and --threads must be at least 1"));
    }
    let pool = rayon::ThreadPoolBuilder::new().num_threads(args.threads);
    pool.build_global().map_err(CliError::internal)?;
    let limit = args.time_limit.unwrap_or(if args.ablation { 10.0 } else { 60.0 });
    let time = seconds("--time-limit", limit, MAX_TIME_LIMIT)?;
    let budget = Budget { time, ..Budget::default() };
    let options = Options { setup: Setup::default(), budget, runs: args.runs, brief: false };
    if let Some(name) = &args.row {
        return one_row(name, args.variant.as_deref(), &options, args.quick);
    }
    let dirs = args.histories.as_deref().map_or(Ok(Vec::new()), |root| corpus::read(root, read_history))?;
    let (rows, dirs) = chosen(rows::rows(args.quick), dirs, &args.only)?;
    let bench = Bench { rows, dirs, options, threads: args.threads, quick: args.quick };
    match args.against {
        _ if args.ablation => bench.ablation(args.json),
        Some(peer) => bench.against(&peer, args.json),
        None => bench.plain(args.json),
    }
}

/// Measures one benchmark case and prints the result as JSON. This runs in the child process that was started
/// with `--row`.
fn one_row(name: &str, variant: Option<&str>, options: &Options, quick: bool) -> Result<Exit, CliError> {
    child::exit_with_parent();
    let row = rows::rows(quick).into_iter().find(|row| row.name == name);
    let row = row.ok_or_else(|| CliError::usage(format_args!("--row {name}: no such row")))?;
    let mut options = *options;
    if let Some(name) = variant {
        let variant = ablation::variants().into_iter().find(|variant| variant.name == name);
        let variant =
            variant.ok_or_else(|| CliError::usage(format_args!("--variant {name}: no such variant")))?;
        options = Options { setup: variant.setup, brief: true, ..options };
    }
    render::json(&measure::row(&row, &options))?;
    Ok(Exit::Valid)
}

/// Keeps the generated cases and history directories that `--only` names, or all of them if `only` is empty.
fn chosen(
    mut rows: Vec<Row>,
    mut dirs: Vec<HistoryDir>,
    only: &[String],
) -> Result<(Vec<Row>, Vec<HistoryDir>), CliError> {
    if only.is_empty() {
        return Ok((rows, dirs));
    }
    let names = rows.iter().map(|row| row.name).chain(dirs.iter().map(|dir| dir.name.as_str()));
    let names: BTreeSet<&str> = names.collect();
    if let Some(unknown_name) = only.iter().find(|name| !names.contains(name.as_str())) {
        let names: Vec<&str> = names.into_iter().collect();
        return Err(unknown("--only", "row", unknown_name, &names));
    }
    rows.retain(|row| only.iter().any(|name| name == row.name));
    dirs.retain(|dir| only.contains(&dir.name));
    Ok((rows, dirs))
}

impl Bench {
    /// Runs the default benchmark on all recorded and generated histories, and prints the results.
    fn plain(&self, as_json: bool) -> Result<Exit, CliError> {
        let mut outcome = BenchResults::default();
        for dir in &self.dirs {
            progress(&format!("{} …", dir.name));
            outcome.push(corpus::measure(dir, &self.options));
        }
        for row in &self.rows {
            progress(&format!("{} …", row.name));
            match child::measure(&self.arguments(row, None)) {
                Ok(report) => outcome.push(report),
                Err(why) => outcome.missing(row.name, row.description, &why),
            }
        }
        self.print(&outcome, None, as_json)
    }

    /// Builds the arguments for the child process that measures `row`.
    fn arguments(&self, row: &Row, variant: Option<&str>) -> Vec<String> {
        let Options { runs, budget, .. } = &self.options;
        let mut arguments = vec![
            format!("--row={}", row.name),
            format!("--runs={runs}"),
            format!("--threads={}", self.threads),
            format!("--time-limit={}", budget.time.as_secs_f64()),
        ];
        arguments.extend(variant.map(|name| format!("--variant={name}")));
        arguments.extend(self.quick.then(|| "--quick".to_owned()));
        arguments
    }

    /// Returns the cases to use for `--against` and `--ablation`: those that time a check of at most
    /// [`MAX_COMPARED_OPS`] ops.
    fn compared(&self) -> impl Iterator<Item = (&Row, &Checks)> {
        self.rows.iter().filter_map(|row| match &row.what {
            Measurement::Checks(checks) if checks.plan.ops <= MAX_COMPARED_OPS => Some((row, checks)),
            _ => None,
        })
    }

    /// Implements `--ablation`: measures each case with each checker configuration, and prints the table.
    fn ablation(&self, as_json: bool) -> Result<Exit, CliError> {
        let variants = ablation::variants();
        let mut outcome = BenchResults::default();
        let mut table = Vec::new();
        for dir in &self.dirs {
            let mut cells = Vec::new();
            for variant in &variants {
                progress(&format!("{}, {} …", dir.name, variant.name));
                let options = Options { setup: variant.setup, brief: true, ..self.options };
                cells.push(outcome.cell(&corpus::measure(dir, &options), "check, sum"));
            }
            table.push(Ablated { name: dir.name.clone(), cells });
        }
        for (row, _) in self.compared() {
            let mut cells = Vec::new();
            for variant in &variants {
                progress(&format!("{}, {} …", row.name, variant.name));
                match child::measure(&self.arguments(row, Some(variant.name))) {
                    Ok(report) => cells.push(outcome.cell(&report, "check")),
                    Err(why) => {
                        outcome.missing.push(format!("{}, {}: {why}", row.name, variant.name));
                        cells.push(None);
                    }
                }
            }
            table.push(Ablated { name: row.name.to_owned(), cells });
        }
        let table = Table { variants: variants.iter().map(|variant| variant.name).collect(), rows: table };
        if as_json {
            render::json(&json!({
                "threads": self.threads,
                "runs": self.options.runs,
                "quick": self.quick,
                "time_limit_seconds": self.options.budget.time.as_secs_f64(),
                "ablation": table,
                "wrong": outcome.wrong,
                "missing": outcome.missing,
            }))?;
        } else {
            let limit = self.options.budget.time.as_secs_f64();
            let (wrong, missing) = (outcome.wrong.join("\n"), outcome.missing.join("\n"));
            let said = [wrong, missing].map(|text| if text.is_empty() { text } else { text + "\n" }).concat();
            let about = self.about();
            render::text(&format!(
                "{table}{said}{about}, stopped after {limit} s, only the first seed of each row\n"
            ))?;
        }
        Ok(outcome.exit())
    }

    /// Implements `--against`: runs our checker and the external checker `peer` on the same histories, and
    /// prints the results.
    fn against(&self, peer: &Peer, as_json: bool) -> Result<Exit, CliError> {
        peer.check_exists()?;
        let place = tempfile::tempdir().map_err(CliError::internal)?;
        let mut outcome = BenchResults::default();
        for dir in &self.dirs {
            progress(&format!("{} …", dir.name));
            let mut report = RowReport::new(&dir.name, "recorded histories with expected verdicts");
            let mut all = Vec::new();
            for known in &dir.files {
                let compared = self.compare(peer, &known.history, place.path())?;
                let compared =
                    compared.inspect_err(|why| outcome.missing.push(format!("{}: {why}", known.file)));
                let Ok(compared) = compared else { continue };
                report.add(known.history.ops(), compared.ours.word());
                note_difference(&mut report, &known.file, &compared);
                if known.contradicts(compared.ours) {
                    report.wrong.push(format!("{}: verdict {}", known.file, compared.ours));
                }
                all.push(compared);
            }
            figures(&mut report, &peer.name, &all);
            outcome.push(report);
        }
        for (row, checks) in self.compared() {
            progress(&format!("{} …", row.name));
            let history = checks.data_type.generate(&checks.plan);
            match self.compare(peer, &history, place.path())? {
                Err(why) => outcome.missing(row.name, row.description, &why),
                Ok(compared) => {
                    let mut report = RowReport::new(row.name, row.description);
                    report.add(history.ops(), compared.ours.word());
                    note_difference(&mut report, "the history", &compared);
                    if !checks.expected.allows(compared.ours) {
                        report.wrong.push(format!("verdict {}", compared.ours));
                    }
                    figures(&mut report, &peer.name, &[compared]);
                    outcome.push(report);
                }
            }
        }
        self.print(&outcome, Some(peer), as_json)
    }

    /// Runs both checkers on one history. The inner error means that the external checker failed, and the
    /// benchmark can continue. The outer error means that the history files couldn't be written.
    fn compare(
        &self,
        peer: &Peer,
        history: &TypedHistory,
        place: &std::path::Path,
    ) -> Result<Result<Compared, String>, CliError> {
        let files = Files::write(history, place)
            .map_err(|error| CliError::internal(format_args!("{}: {error}", place.display())))?;
        Ok(peer.compare(history, &files, &self.options))
    }

    fn print(&self, outcome: &BenchResults, peer: Option<&Peer>, as_json: bool) -> Result<Exit, CliError> {
        if as_json {
            render::json(&json!({
                "threads": self.threads,
                "runs": self.options.runs,
                "quick": self.quick,
                "against": peer.map(|peer| &peer.name),
                "rows": outcome.rows,
                "missing": outcome.missing,
            }))?;
        } else {
            let rows: String = outcome.rows.iter().map(ToString::to_string).collect();
            let missing: Vec<String> =
                outcome.missing.iter().map(|line| format!("no figures: {line}\n")).collect();
            render::text(&format!("{rows}{}{}\n", missing.concat(), self.about()))?;
        }
        Ok(outcome.exit())
    }

    fn about(&self) -> String {
        let threads =
            if self.threads == 1 { "one thread".to_owned() } else { format!("{} threads", self.threads) };
        let quick = if self.quick { ", short histories" } else { "" };
        match self.options.runs {
            1 => format!("{threads}, one run of each{quick}"),
            runs => format!("{threads}, medians of {runs} runs{quick}"),
        }
    }
}

fn note_difference(report: &mut RowReport, which: &str, compared: &Compared) {
    let Compared { ours, theirs, .. } = compared;
    if ours != theirs {
        report.notes.push(format!("{which}: {ours} by us, {theirs} by the peer"));
    }
}

/// Adds each checker's total time to `report`, along with the median ratio of the peer's time to ours.
fn figures(report: &mut RowReport, peer: &str, all: &[Compared]) {
    let ratios: Vec<f64> = all.iter().map(|compared| compared.ratio).collect();
    let Some(ratio) = median(ratios) else { return };
    report.figure("ours", all.iter().map(|compared| compared.our_ms).sum(), "ms", None);
    report.figure(peer, all.iter().map(|compared| compared.peer_ms).sum(), "ms", None);
    report.figure("it takes, median", ratio, "times ours", None);
}

/// The results of all benchmark cases.
#[derive(Debug, Default)]
struct BenchResults {
    rows: Vec<RowReport>,
    /// One message for each verdict that contradicts the history's expected verdict.
    wrong: Vec<String>,
    /// One message for each case that couldn't be measured, with the reason.
    missing: Vec<String>,
}

impl BenchResults {
    fn push(&mut self, report: RowReport) {
        let name = &report.name;
        self.wrong.extend(report.wrong.iter().map(|wrong| format!("{name}: {wrong}")));
        self.rows.push(report);
    }

    fn missing(&mut self, name: &str, description: &str, why: &str) {
        self.missing.push(format!("{name}: {why}"));
        self.rows.push(RowReport::new(name, description));
    }

    /// Builds a cell of the ablation table from the report's metric named `figure`. Also records the report's
    /// wrong verdicts.
    fn cell(&mut self, report: &RowReport, figure: &str) -> Option<Cell> {
        let found = report.value(figure).or_else(|| report.value("check, median seed"));
        let known = report.found(RunVerdict::Valid) + report.found(RunVerdict::Invalid);
        let cell = found.map(|ms| Cell { ms, unknown: report.histories - known });
        self.wrong.extend(report.wrong.iter().map(|wrong| format!("WRONG: {}: {wrong}", report.name)));
        cell
    }

    fn exit(&self) -> Exit {
        match (self.wrong.is_empty(), self.missing.is_empty()) {
            (false, _) => Exit::Internal,
            (true, false) => Exit::Unknown,
            (true, true) => Exit::Valid,
        }
    }
}
