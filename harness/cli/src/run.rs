//! `harness run`: runs clients against a real cluster, and prints the verdict.

mod describe;
mod part;
mod trial;

use std::io::{IsTerminal as _, Write as _};
use std::ops::Range;
use std::sync::Arc;
use std::time::{Duration, Instant};

use nemesis::{Kinds, Rhythm};
use runner::plan::{MOST_CLIENTS, MOST_NODES};
use runner::{Disk, Plan, Report};
use serde_json::json;
use terminal::build_server::{BuildServer, Case, Outcome};
use terminal::exit::{Exit, Refusal};
use terminal::flags::{LONGEST, did_you_mean, in_seconds, seconds};
use terminal::live::Screen;
use terminal::render;
use terminal::signals::on_signal;
use tokio::runtime::Runtime;
use tokio_util::sync::CancellationToken;
use transactions::Isolation;

use crate::args::{DiskArg, RunArgs};
use crate::common::seeds;

/// Runs `harness run`.
pub(crate) fn run(args: RunArgs, argv: Vec<String>) -> Result<Exit, Refusal> {
    let json = args.common.json;
    let build_server = args.build_server.clone();
    build_server.check()?;
    let seeds = args.seeds.as_deref().map(seeds).transpose()?;
    if seeds.is_none() && args.part.is_given() {
        return Err(Refusal::wrong("--part needs --seeds, such as 0..100"));
    }
    let part = seeds.as_ref().map(|seeds| args.part.part(seeds)).transpose()?.flatten();
    let check = args.check;
    let (mut plan, left_out) = plan(args, argv)?;
    #[cfg(not(feature = "full"))]
    if let Some(server) = crate::partial_build::server(&plan) {
        return Err(crate::partial_build::build_and_continue(server));
    }
    // Before the first thread.
    if let Some(note) = plan.enter_network().map_err(|error| refusal(&error))? {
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
    let runs = Runs { runtime, cancel, json, build_server };
    match (seeds, part) {
        (None, _) if check => runs.trial(&trial::plan(plan)),
        (None, _) => runs.one(plan, &left_out),
        (Some(seeds), None) => runs.many(&plan, &left_out, seeds),
        (Some(seeds), Some(part)) => runs.part(&plan, &left_out, &seeds, part),
    }
}

/// What all runs of one command share.
struct Runs {
    runtime: Runtime,
    cancel: CancellationToken,
    json: bool,
    build_server: BuildServer,
}

impl Runs {
    /// Prints a text, unless the output is JSON.
    fn print(&self, text: &str) -> Result<(), Refusal> {
        if self.json { Ok(()) } else { render::text(text) }
    }

    fn one(&self, plan: Plan, left_out: &Kinds) -> Result<Exit, Refusal> {
        self.print(&describe::announce(&plan, left_out))?;
        let suite = describe::title(&plan);
        let (report, case) = self.run(plan);
        let written = self.build_server.write(&suite, &[case]);
        let report = report?;
        if self.json {
            render::json(&report)?;
        } else {
            render::text(&describe::report(&report))?;
        }
        // The verdict was printed even if a file could not be written.
        Ok(written.err().map_or(Exit::of_verdict(report.verdict), Refusal::tell))
    }

    fn trial(&self, plan: &Plan) -> Result<Exit, Refusal> {
        let report = self.run(plan.clone()).0?;
        if self.cancel.is_cancelled() {
            return render::text("interrupted\n").map(|()| Exit::Unknown);
        }
        let (text, exit) = trial::report(plan, &report);
        render::text(&text)?;
        Ok(exit)
    }

    /// One run for each seed. An error ends the series, since it would most likely repeat.
    fn many(&self, plan: &Plan, left_out: &Kinds, seeds: Range<u64>) -> Result<Exit, Refusal> {
        let (mut reports, mut cases) = (Vec::new(), Vec::new());
        let wanted = usize::try_from(seeds.end - seeds.start).unwrap_or(usize::MAX);
        let mut failure = None;
        self.print(&describe::announce_many(plan, left_out, &seeds))?;
        for seed in seeds {
            let (report, case) = self.run(with_seed(plan, seed));
            cases.push(case);
            match report {
                Ok(report) => {
                    self.print(&describe::summary_line(&report))?;
                    reports.push(report);
                }
                Err(refusal) => failure = Some(refusal),
            }
            if failure.is_some() || self.cancel.is_cancelled() {
                break;
            }
        }
        let written = self.build_server.write(&describe::title(plan), &cases);
        let exits = reports.iter().map(|report| Exit::of_verdict(report.verdict));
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
        let refusals = failure.into_iter().chain(written.err());
        Ok(refusals.map(Refusal::tell).fold(worst, Exit::worse))
    }

    /// Carries out one run. The build server gets a result in any case.
    fn run(&self, plan: Plan) -> (Result<Report, Refusal>, Case) {
        let (name, began) = (format!("seed {}", plan.seed), Instant::now());
        let screen = Arc::new(Screen::new(plan.time_limit));
        let result = self.runtime.block_on(runner::run(plan, screen.clone(), self.cancel.clone()));
        screen.end();
        let result = result.map_err(|error| refusal(&error));
        let outcome = match &result {
            Ok(report) => Outcome::of(report.verdict, report.reason.as_deref()),
            Err(refusal) => Outcome::Unknown(refusal.why().to_owned()),
        };
        let page = result.as_ref().ok().map(|report| report.folder.join("report.html"));
        (result, Case { name, took: began.elapsed(), outcome, page })
    }
}

fn refusal(error: &runner::Error) -> Refusal {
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

// --- From flags to a plan ---------------------------------------------------------------------------

/// The plan, and the faults of `all` that need more nodes.
fn plan(mut args: RunArgs, argv: Vec<String>) -> Result<(Plan, Kinds), Refusal> {
    let system = runner::system::find(&args.common.system).map_err(|error| {
        let known = runner::system::systems();
        let known: Vec<&str> = known.iter().map(|system| system.name()).collect();
        Refusal::wrong(format_args!("--system: {error}{}", did_you_mean(&args.common.system, &known)))
    })?;
    args.common.nodes.get_or_insert(system.usual_nodes());
    if let Some(clients) = system.usual_clients() {
        args.common.default_concurrency(clients);
    }
    // Where clients cannot ask for a level, it is only what is checked.
    let expect = args.expect.or(args.isolation.filter(|_| !system.protocol().isolates()));
    let common = &args.common;
    let nodes = common.nodes(MOST_NODES)?;
    let schedule = common.schedule()?;
    if let Some((kind, why)) = common.named_kinds().find_map(|kind| Some((kind, system.obstacle(kind)?))) {
        return Err(Refusal::wrong(format_args!("--nemesis: fault `{kind}` is not supported: {why}")));
    }
    let (nemesis, left_out) = common.kinds(system.faults())?;
    let rhythm = rhythm(&args.interval)?;
    let mut time_limit = common.time_limit(schedule.as_ref(), LONGEST)?;
    if !common.is_limited() {
        time_limit = time_limit.max(runner::time_for_all(&*system, &nemesis, rhythm).min(LONGEST));
    }
    let plan = Plan {
        workload: common.workload()?,
        time_limit,
        schedule,
        rhythm,
        concurrency: Some(common.concurrency(MOST_CLIENTS)?),
        rate: common.rate(0.0)?,
        fail_fast: args.fail_fast,
        seed: args.seed.unwrap_or_else(|| u64::from(rand::random::<u32>())),
        bugs: common.bugs()?,
        disk: match args.disk {
            DiskArg::Real => Disk::Real,
            DiskArg::Lossy => Disk::Lossy,
        },
        reads: args.reads.into(),
        fencing: args.fencing,
        requests_progress: !args.no_progress_requests,
        isolation: args.isolation.unwrap_or(Isolation::Serializable),
        expect,
        stay_open: args.stay_open,
        nemesis,
        nodes,
        bin: args.bin,
        settings: args.settings.into_iter().collect(),
        link_delay: Duration::from_millis(args.link_delay),
        toxiproxy: args.toxiproxy,
        network: args.network.map(Into::into),
        capture: args.capture,
        direct: false,
        cores: None,
        strict: common.strict,
        keep: args.keep.into(),
        system: args.common.system,
        out: args.common.out,
        argv,
    };
    plan.check().map_err(Refusal::wrong)?;
    Ok((plan, left_out))
}

fn rhythm(text: &str) -> Result<Rhythm, Refusal> {
    let parse =
        |part: &str| in_seconds(part).ok().and_then(|value| seconds("--interval", value, LONGEST).ok());
    let both = text.split_once(',').and_then(|(on, off)| Some((parse(on)?, parse(off)?)));
    match both {
        Some((on, off)) => Ok(Rhythm { on, off, ..Rhythm::default() }),
        None => Err(Refusal::wrong(format_args!(
            "--interval {text}: expected the seconds with and without a fault, such as 5,5"
        ))),
    }
}

#[cfg(test)]
mod tests {
    use std::path::Path;
    use std::process::Command;

    use clap::Parser as _;

    use super::*;
    use crate::args::{Command as Asked, Harness};

    fn planned(words: &[String]) -> Plan {
        match Harness::try_parse_from(words).unwrap().command {
            Asked::Run(args) => plan(args, words.to_vec()).unwrap().0,
            other => panic!("{other:?}"),
        }
    }

    /// Splits a command into words, as a shell does.
    fn words(command: &str) -> Vec<String> {
        let output = Command::new("sh").args(["-c", &format!("printf '%s\\0' {command}")]).output().unwrap();
        let text = String::from_utf8(output.stdout).unwrap();
        text.split_terminator('\0').map(str::to_owned).collect()
    }

    /// Everything that defines a run, except the faults.
    fn without_faults(plan: &Plan) -> String {
        let same = Plan {
            nemesis: Kinds::default(),
            schedule: None,
            rhythm: Rhythm::default(),
            argv: Vec::new(),
            out: "out".into(),
            ..plan.clone()
        };
        format!("{same:?}")
    }

    #[test]
    fn printed_commands_run_the_same_plan() {
        let folder = tempfile::tempdir().unwrap();
        let folder = folder.path().join("a run's folder");
        std::fs::create_dir(&folder).unwrap();
        std::fs::write(folder.join("schedule.toml"), "").unwrap();
        for flags in [
            "--nemesis kill",
            "--nemesis packets --network private --capture",
            "--system etcd --bin /bin/true --nemesis kill,pause --interval 1,1s --concurrency 60 --time-limit 40s",
            "--nemesis all --nodes 5 --workload bank --rate 12.5 --bug skip-read-quorum --disk lossy --link-delay 7",
            "--system postgres --isolation repeatable-read --expect serializable --stay-open 9 --bin /bin/true --nemesis kill",
            "--nemesis kill --set 'n1:sync-delay=80' --set 'note=a b' --fail-fast --strict --seed 9 --reads serializable",
        ] {
            let plan = planned(&words(&format!("harness run {flags}")));
            let commands = runner::Commands::of(&plan, &folder);
            // `cargo harness` is an alias of this program.
            let parse = |command: &str| planned(&words(&command.replacen("cargo harness", "harness", 1)));
            let same = parse(&commands.same_faults.unwrap());
            assert_eq!(without_faults(&same), without_faults(&plan));
            assert!(same.schedule.is_some());
            let repeat = parse(&commands.repeat);
            assert_eq!((without_faults(&repeat), repeat.nemesis), (without_faults(&plan), plan.nemesis));
        }
    }

    #[test]
    fn run_of_a_series_is_repeated_by_its_own_seed() {
        for seeds in ["--seeds 3..5", "--seeds=3..5", "--part 2/2 --seeds 3..5"] {
            let plan = with_seed(&planned(&words(&format!("harness run {seeds} --nemesis kill"))), 4);
            let commands = runner::Commands::of(&plan, Path::new("/runs/1"));
            assert!(commands.repeat.ends_with("run --nemesis kill --seed 4"), "{}", commands.repeat);
        }
    }

    #[test]
    fn default_time_limit_covers_every_fault() {
        let limit = |flags: &str| planned(&words(&format!("harness run {flags}"))).time_limit.as_secs();
        assert_eq!(limit(""), 30);
        assert_eq!(limit("--nemesis partition"), 30);
        assert_eq!(limit("--nemesis clock"), 30);
        assert_eq!(limit("--nemesis all"), 2 + 9 * 10);
        assert_eq!(limit("--nemesis all --interval 1,1"), 30);
        assert_eq!(limit("--nemesis all --time-limit 10"), 10, "what was asked for");
    }
}
