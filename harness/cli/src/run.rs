//! `harness run`: runs clients against a real cluster, and prints the verdict.

mod describe;
pub(crate) mod series;
pub(crate) mod settings;
mod trial;

use std::io::{IsTerminal as _, Write as _};
use std::sync::Arc;
use std::time::{Duration, Instant};

use engine::Folder;
use frontend::Output;
use frontend::exit::{Exit, Refusal};
use frontend::formats::TestCase;
use frontend::render;
use frontend::signals::on_signal;
use runner::{Password, Plan, Progress, Results};
use terminal::live::Screen;
use tokio::runtime::Runtime;
use tokio_util::sync::CancellationToken;

use self::settings::Settings;
use crate::args::RunArgs;
use crate::common::seeds;

/// Runs `harness run`.
pub(crate) fn run(args: RunArgs, argv: Vec<String>, password: Option<Password>) -> Result<Exit, Refusal> {
    args.common.output.reports.check()?;
    let seeds = args.seeds.as_deref().map(seeds).transpose()?;
    if seeds.is_none() && args.part.is_given() {
        return Err(Refusal::wrong("--part needs --seeds, such as 0..100"));
    }
    let part = seeds.as_ref().map(|seeds| args.part.part(seeds)).transpose()?.flatten();
    let check = args.check;
    let (mut runs, mut plan) = Runs::prepare(args, argv, password)?;
    if check && seeds.is_none() {
        plan = trial::plan(plan, &mut runs.settings.overrides);
    }
    match seeds {
        Some(seeds) => series::run(&runs, &plan, seeds, part),
        None if check => runs.trial(&plan),
        None => runs.one(plan),
    }
}

/// What all runs of one command share.
pub(crate) struct Runs {
    runtime: Runtime,
    pub(crate) cancel: CancellationToken,
    output: Output,
    settings: Settings,
}

/// A run that has ended.
struct Finished {
    results: Results,
    took: Duration,
}

impl Runs {
    /// Prepares this process for the runs of these flags, which were parsed from `argv`. It must have no other thread yet.
    pub(crate) fn prepare(
        args: RunArgs,
        argv: Vec<String>,
        password: Option<Password>,
    ) -> Result<(Runs, Plan), Refusal> {
        let output = args.common.output.clone();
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
        Ok((Runs { runtime, cancel, output, settings }, plan))
    }

    /// Carries out one run.
    pub(crate) fn carry_out(
        &self,
        plan: Plan,
        progress: Arc<dyn Progress>,
    ) -> Result<Results, runner::Error> {
        self.runtime.block_on(runner::run_with(
            plan,
            self.settings.overrides.clone(),
            progress,
            self.cancel.clone(),
        ))
    }

    fn one(&self, plan: Plan) -> Result<Exit, Refusal> {
        self.output.print(&describe::announce(&plan, &self.settings))?;
        let title = describe::title(&plan, &self.settings);
        let seed = plan.seed;
        match self.run(plan) {
            Ok(finished) => self.output.report(&title, vec![finished.case()], self.print(&finished.results)),
            Err(error) => {
                // The error of the run matters more than that of a file.
                let _ = self.output.reports.write(&title, &[case_of_error(seed, &error)]);
                Err(error)
            }
        }
    }

    fn print(&self, results: &Results) -> Result<Exit, Refusal> {
        if self.output.json {
            render::json(results)?;
        } else {
            render::text(&describe::results(results))?;
        }
        Ok(left_by(results).map_or_else(Refusal::tell, |()| results.report.typed_verdict().into()))
    }

    fn trial(&self, plan: &Plan) -> Result<Exit, Refusal> {
        let results = self.run(plan.clone())?.results;
        left_by(&results)?;
        if self.cancel.is_cancelled() {
            return render::text("interrupted\n").map(|()| Exit::Unknown);
        }
        let (text, exit) = trial::report(plan, &self.settings.workload, &results);
        render::text(&text)?;
        Ok(exit)
    }

    /// The same with its progress on the screen.
    fn run(&self, plan: Plan) -> Result<Finished, Refusal> {
        let began = Instant::now();
        let screen = Arc::new(Screen::new(plan.time_limit));
        let result = self.carry_out(plan, screen.clone());
        screen.end();
        Ok(Finished { results: result.map_err(|error| refusal(&error))?, took: began.elapsed() })
    }
}

impl Finished {
    fn case(&self) -> TestCase {
        let report = &self.results.report;
        let reason = report.reason.as_deref().unwrap_or_default();
        let mut case = TestCase::new(&format!("seed {}", report.seed), report.typed_verdict(), reason);
        case.took = self.took;
        case.page = Some(report.folder.join(Folder::PAGE));
        case
    }
}

fn case_of_error(seed: u64, error: &Refusal) -> TestCase {
    TestCase::of_error(&format!("seed {seed}"), error)
}

/// What a run has left behind is the last thing that it says, and no other run may follow it.
fn left_by(results: &Results) -> Result<(), Refusal> {
    results.left.as_ref().map_or(Ok(()), |left| Err(Refusal::broken(left)))
}

pub(crate) fn refusal(error: &runner::Error) -> Refusal {
    if error.is_users() { Refusal::wrong(error) } else { Refusal::broken(error) }
}

/// Prints warnings of the crates below on standard error.
pub(crate) fn log_warnings() {
    let lines = tracing_subscriber::fmt().with_max_level(tracing_subscriber::filter::LevelFilter::WARN);
    let lines = lines.with_writer(std::io::stderr).log_internal_errors(false).without_time();
    let lines = lines.with_ansi(std::io::stderr().is_terminal());
    // Fails only if a logger is set already.
    let _ = lines.try_init();
}
