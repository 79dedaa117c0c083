//! `harness run`: runs clients against a real cluster, and prints the verdict.

mod describe;
mod part;
mod settings;
mod trial;

use std::io::{IsTerminal as _, Write as _};
use std::ops::Range;
use std::sync::Arc;
use std::time::Instant;

use runner::{Password, Plan, Results};
use serde_json::json;
use terminal::build_server::{BuildServer, Case, Outcome};
use terminal::exit::{Exit, Refusal};
use terminal::live::Screen;
use terminal::render;
use terminal::signals::on_signal;
use tokio::runtime::Runtime;
use tokio_util::sync::CancellationToken;

use self::settings::Settings;
use crate::args::RunArgs;
use crate::common::seeds;

/// Runs `harness run`.
pub(crate) fn run(args: RunArgs, argv: Vec<String>, password: Option<Password>) -> Result<Exit, Refusal> {
    let json = args.common.json;
    let build_server = args.build_server.clone();
    build_server.check()?;
    let seeds = args.seeds.as_deref().map(seeds).transpose()?;
    if seeds.is_none() && args.part.is_given() {
        return Err(Refusal::wrong("--part needs --seeds, such as 0..100"));
    }
    let part = seeds.as_ref().map(|seeds| args.part.part(seeds)).transpose()?.flatten();
    let check = args.check;
    let (mut plan, mut settings) = settings::of_flags(args, argv)?;
    settings.overrides.password = password;
    #[cfg(not(feature = "full"))]
    if let Some(server) = crate::partial_build::server(&plan) {
        return Err(crate::partial_build::build_and_continue(server));
    }
    #[cfg(not(feature = "full"))]
    if plan.mounts_disks(&settings.overrides) {
        return Err(crate::partial_build::build_and_continue("a faulty disk"));
    }
    // Before the first thread.
    if let Some(note) = plan.enter_network_with(&settings.overrides).map_err(|error| refusal(&error))? {
        let _ = writeln!(std::io::stderr(), "note: {note}");
    }
    let runtime = tokio::runtime::Builder::new_multi_thread()
        .worker_threads(2)
        .enable_all()
        .build()
        .map_err(Refusal::broken)?;
    log_warnings();
    let cancel = CancellationToken::new();
    let stop = cancel.clone();
    runtime.spawn(on_signal(move || stop.cancel()));
    let runs = Runs { runtime, cancel, json, build_server, settings };
    match (seeds, part) {
        (None, _) if check => runs.trial(&trial::plan(plan)),
        (None, _) => runs.one(plan),
        (Some(seeds), None) => runs.many(&plan, seeds),
        (Some(seeds), Some(part)) => runs.part(&plan, &seeds, part),
    }
}

/// What all runs of one command share.
struct Runs {
    runtime: Runtime,
    cancel: CancellationToken,
    json: bool,
    build_server: BuildServer,
    settings: Settings,
}

impl Runs {
    /// Prints a text, unless the output is JSON.
    fn print(&self, text: &str) -> Result<(), Refusal> {
        if self.json { Ok(()) } else { render::text(text) }
    }

    fn one(&self, plan: Plan) -> Result<Exit, Refusal> {
        self.print(&describe::announce(&plan, &self.settings))?;
        let suite = describe::title(&plan, &self.settings);
        let (results, case) = self.run(plan);
        let written = self.build_server.write(&suite, &[case]);
        let results = results?;
        if self.json {
            render::json(&results)?;
        } else {
            render::text(&describe::report(
                &results.report,
                &results.fault_lines(),
                results.leader,
                &results.writes,
            ))?;
        }
        // The verdict was printed even if a file could not be written.
        let refusals = written.err().into_iter().chain(left_by(&results).err());
        Ok(refusals.map(Refusal::tell).fold(Exit::of_verdict(results.report.verdict), Exit::worse))
    }

    fn trial(&self, plan: &Plan) -> Result<Exit, Refusal> {
        let results = self.run(plan.clone()).0?;
        left_by(&results)?;
        if self.cancel.is_cancelled() {
            return render::text("interrupted\n").map(|()| Exit::Unknown);
        }
        let (text, exit) = trial::report(plan, &self.settings.workload, &results);
        render::text(&text)?;
        Ok(exit)
    }

    /// One run for each seed. An error ends the series, since it would most likely repeat.
    fn many(&self, plan: &Plan, seeds: Range<u64>) -> Result<Exit, Refusal> {
        let (mut reports, mut cases) = (Vec::new(), Vec::new());
        let wanted = usize::try_from(seeds.end - seeds.start).unwrap_or(usize::MAX);
        let mut failure = None;
        self.print(&describe::announce_many(plan, &self.settings, &seeds))?;
        for seed in seeds {
            let (results, case) = self.run(with_seed(plan, seed));
            cases.push(case);
            match results {
                Ok(results) => {
                    self.print(&describe::summary_line(&results.report))?;
                    failure = left_by(&results).err();
                    reports.push(results);
                }
                Err(refusal) => failure = Some(refusal),
            }
            if failure.is_some() || self.cancel.is_cancelled() {
                break;
            }
        }
        let written = self.build_server.write(&describe::title(plan, &self.settings), &cases);
        let exits = reports.iter().map(|results| Exit::of_verdict(results.report.verdict));
        let mut worst = exits.fold(Exit::Valid, Exit::worse);
        if reports.len() < wanted {
            worst = worst.worse(Exit::Unknown);
        }
        let verdict = worst.verdict();
        if self.json {
            let error = failure.as_ref().map(Refusal::why);
            render::json(&json!({ "verdict": verdict, "runs": reports, "error": error }))?;
        } else {
            render::text(&describe::summary(&reports, wanted, verdict))?;
        }
        let refusals = written.err().into_iter().chain(failure);
        Ok(refusals.map(Refusal::tell).fold(worst, Exit::worse))
    }

    /// Carries out one run. The build server gets a result in any case.
    fn run(&self, plan: Plan) -> (Result<Results, Refusal>, Case) {
        let (name, began) = (format!("seed {}", plan.seed), Instant::now());
        let screen = Arc::new(Screen::new(plan.time_limit));
        let run =
            runner::run_with(plan, self.settings.overrides.clone(), screen.clone(), self.cancel.clone());
        let result = self.runtime.block_on(run);
        screen.end();
        let result = result.map_err(|error| refusal(&error));
        let outcome = match &result {
            Ok(Results { report, .. }) => Outcome::of(report.verdict, report.reason.as_deref()),
            Err(refusal) => Outcome::Unknown(refusal.why().to_owned()),
        };
        let page = result.as_ref().ok().map(|results| results.report.folder.join("report.html"));
        (result, Case { name, took: began.elapsed(), outcome, page })
    }
}

/// What a run has left behind is the last thing that it says, and no other run may follow it.
fn left_by(results: &Results) -> Result<(), Refusal> {
    results.left.as_ref().map_or(Ok(()), |left| Err(Refusal::broken(left)))
}

pub(crate) fn refusal(error: &runner::Error) -> Refusal {
    if error.is_users() { Refusal::wrong(error) } else { Refusal::broken(error) }
}

/// The plan for one seed of a series, with a command line that repeats this run.
fn with_seed(plan: &Plan, seed: u64) -> Plan {
    let mut argv = Vec::new();
    let mut words = plan.argv.iter();
    while let Some(word) = words.next() {
        if word == "--seeds" || word == "--part" {
            words.next();
        } else if !word.starts_with("--seeds=") && !word.starts_with("--part=") {
            argv.push(word.clone());
        }
    }
    Plan { seed, argv, ..plan.clone() }
}

/// Prints warnings of the crates below on standard error.
pub(crate) fn log_warnings() {
    let lines = tracing_subscriber::fmt().with_max_level(tracing_subscriber::filter::LevelFilter::WARN);
    let lines = lines.with_writer(std::io::stderr).log_internal_errors(false).without_time();
    let lines = lines.with_ansi(std::io::stderr().is_terminal());
    // Fails only if a logger is set already.
    let _ = lines.try_init();
}
