//! `harness run`: runs clients against a real cluster, and prints the verdict.

pub(crate) mod case;
mod describe;
pub(crate) mod finished;
pub(crate) mod series;
pub(crate) mod settings;
mod trial;
pub(crate) mod virtual_time;

use std::io::{self, IsTerminal as _, Write as _};
use std::sync::Arc;
use std::time::Instant;

use frontend::Output;
use frontend::exit::{Exit, Refusal};
use frontend::formats::TestCase;
use frontend::render;
use frontend::signals::on_signal;
use runner::{Password, Plan, Progress};
use terminal::live::Screen;
use tokio::runtime::Runtime;
use tokio_util::sync::CancellationToken;

use self::finished::{Failure, Finished};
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
    let (runs, plan) = Runs::prepare(args, argv, password)?;
    match seeds {
        Some(seeds) => series::run(&runs, &plan, seeds, part),
        None if runs.is_trial => runs.trial(&plan),
        None => runs.one(&plan),
    }
}

/// What all runs of one command share.
pub(crate) struct Runs {
    runtime: Runtime,
    pub(crate) cancel: CancellationToken,
    output: Output,
    settings: Settings,
    /// Whether it is `--check`.
    is_trial: bool,
    /// Whether a run in virtual time that fails is made a second time.
    pub(crate) repeats_failures: bool,
}

fn runtime() -> io::Result<Runtime> {
    tokio::runtime::Builder::new_multi_thread().worker_threads(2).enable_all().build()
}

impl Runs {
    /// Prepares this process for the runs of these flags, which were parsed from `argv`. It must have no other thread yet.
    pub(crate) fn prepare(
        args: RunArgs,
        argv: Vec<String>,
        password: Option<Password>,
    ) -> Result<(Runs, Plan), Refusal> {
        let output = args.common.output.clone();
        let is_trial = args.check && args.seeds.is_none();
        let (mut plan, mut settings) = settings::of_flags(args, argv)?;
        settings.overrides.password = password;
        if let Some(note) = plan.enter_network_with(&settings.overrides).map_err(|error| refusal(&error))? {
            let _ = writeln!(io::stderr(), "note: {note}");
        }
        let runtime = runtime().map_err(Refusal::broken)?;
        log_warnings();
        let cancel = CancellationToken::new();
        let stop = cancel.clone();
        runtime.spawn(on_signal(move || stop.cancel()));
        if is_trial {
            plan = trial::plan(plan, &mut settings.overrides);
        }
        let runs = Runs { runtime, cancel, output, settings, is_trial, repeats_failures: true };
        Ok((runs, plan))
    }

    pub(crate) fn is_virtual(&self) -> bool {
        self.settings.overrides.is_virtual
    }

    /// Carries out one run.
    pub(crate) fn carry_out(&self, plan: &Plan, progress: Arc<dyn Progress>) -> Result<Finished, Failure> {
        if self.is_virtual() {
            return virtual_time::carry_out(self, plan);
        }
        self.carry_out_here(plan, progress)
    }

    fn carry_out_here(&self, plan: &Plan, progress: Arc<dyn Progress>) -> Result<Finished, Failure> {
        let run =
            runner::run_with(plan.clone(), self.settings.overrides.clone(), progress, self.cancel.clone());
        let results = self.runtime.block_on(run).map_err(|error| Failure::of(&error))?;
        Ok(Finished::of(self, plan, &results))
    }

    fn one(&self, plan: &Plan) -> Result<Exit, Refusal> {
        self.output.print(&describe::announce(plan, &self.settings))?;
        let title = describe::title(plan, &self.settings);
        match self.run(plan) {
            Ok(finished) => self.output.report(&title, vec![finished.case()], self.print(&finished)),
            Err(error) => {
                // The error of the run matters more than that of a file.
                let _ = self.output.reports.write(&title, &[case_of_error(plan.seed, &error)]);
                Err(error)
            }
        }
    }

    fn print(&self, finished: &Finished) -> Result<Exit, Refusal> {
        if self.output.json {
            render::json(&finished.object)?;
        } else {
            render::text(&finished.text)?;
        }
        Ok(finished.check_cleanup().map_or_else(Refusal::tell, |()| finished.verdict().into()))
    }

    fn trial(&self, plan: &Plan) -> Result<Exit, Refusal> {
        let finished = self.run(plan)?;
        finished.check_cleanup()?;
        if self.cancel.is_cancelled() {
            return render::text("interrupted\n").map(|()| Exit::Unknown);
        }
        render::text(&finished.text)?;
        Ok(if finished.can_be_tested { Exit::Valid } else { Exit::Wrong })
    }

    /// The same with its progress on the screen.
    fn run(&self, plan: &Plan) -> Result<Finished, Refusal> {
        let began = Instant::now();
        let screen = Arc::new(Screen::new(plan.time_limit));
        let result = self.carry_out(plan, screen.clone());
        screen.end();
        let mut finished = result.map_err(|failure| failure.refusal())?;
        finished.took = began.elapsed();
        Ok(finished)
    }
}

fn case_of_error(seed: u64, error: &Refusal) -> TestCase {
    TestCase::of_error(&format!("seed {seed}"), error)
}

pub(crate) fn refusal(error: &runner::Error) -> Refusal {
    if error.is_users() { Refusal::wrong(error) } else { Refusal::broken(error) }
}

/// Prints warnings of the crates below on standard error.
pub(crate) fn log_warnings() {
    let lines = tracing_subscriber::fmt().with_max_level(tracing_subscriber::filter::LevelFilter::WARN);
    let lines = lines.with_writer(io::stderr).log_internal_errors(false).without_time();
    let lines = lines.with_ansi(io::stderr().is_terminal());
    // Fails only if a logger is set already.
    let _ = lines.try_init();
}
