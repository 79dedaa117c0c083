//! From the flags of `harness run` and the defaults of its system to the settings of a run.

use std::collections::BTreeMap;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use frontend::exit::Refusal;
use frontend::flags::{LONGEST, did_you_mean, in_seconds, of, seconds};
use itertools::Itertools as _;
use nemesis::{AnySchedule, BadFaults, Faults, Kind, Kinds, Rhythm, UnknownFault};
use runner::plan::{MOST_CLIENTS, MOST_NODES};
use runner::system::{Layout, System, catalogue};
use runner::{Disk, Overrides, Plan};
use transactions::Isolation;
use workload::registry::{Choice, Flag};

use super::case::{CaseFile, given_flags};
use crate::args::{Command, DiskArg, Harness, RunArgs};

/// Without a limit, clients would keep the tracer busy, and hardly any virtual time would pass.
const VIRTUAL_RATE: f64 = 50.0;

/// All that the runs of one command have in common, beside their plan.
pub(crate) struct Settings {
    pub(crate) workload: Choice,
    pub(crate) overrides: Overrides,
    pub(crate) layout: Layout,
    /// The faults of `all` that need more nodes.
    pub(super) left_out: Kinds,
    /// The same run as a file, if it is in virtual time.
    pub(super) case: CaseFile,
}

/// The plan and the settings for these flags, which were parsed from `argv`.
pub(crate) fn of_flags(args: RunArgs, argv: Vec<String>) -> Result<(Plan, Settings), Refusal> {
    let schedule = args.common.schedule.as_deref().and_then(|path| history::read_text(path).ok());
    let Some(path) = &args.replay else {
        let case = if args.virtual_time { CaseFile::of(&argv)? } else { CaseFile::default() };
        return of_case(args, argv, CaseFile { schedule, ..case });
    };
    let mut case = CaseFile::read(path)?;
    let is_other_fault = |flag: &String| flag.starts_with("--nemesis=") || flag.starts_with("--schedule=");
    if given_flags(&argv, &[])?.iter().any(is_other_fault) {
        case.schedule = schedule;
    }
    let (args, merged) = case.merged_with(&argv)?;
    let case = CaseFile { flags: CaseFile::of(&merged)?.flags, ..case };
    let (plan, settings) = of_case(args, merged, case)?;
    Ok((Plan { argv, ..plan }, settings))
}

fn find_system(name: &str, overrides: &Overrides) -> Result<Arc<dyn System>, Refusal> {
    runner::system::find_with(name, overrides).map_err(|error| {
        let names = catalogue::names();
        let is_known = names.iter().any(|known| known == name);
        let is_misspelt = !runner::system::is_file(name) && !name.contains("://") && !is_known;
        let near = if is_misspelt { did_you_mean(name, &names) } else { String::new() };
        Refusal::wrong(format_args!("--system: {error}{near}"))
    })
}

fn of_case(mut args: RunArgs, argv: Vec<String>, case: CaseFile) -> Result<(Plan, Settings), Refusal> {
    let (bin, mut overrides) = overrides(&args)?;
    overrides.script.clone_from(&case.ops);
    let system = find_system(&args.common.system, &overrides)?;
    let settings: BTreeMap<String, String> = args.settings.iter().cloned().collect();
    args.common.nodes(MOST_NODES)?;
    let layout = system.layout(args.common.chosen_nodes(), &settings).map_err(Refusal::wrong)?;
    if overrides.timeouts.failover.is_some() && !layout.can_show_failover() {
        return Err(Refusal::wrong(
            "--failover-timeout needs several nodes, and a way to see which one leads",
        ));
    }

    let default_flags = apply_defaults(&mut args, &argv, &layout)?;
    args.common.usual_nodes = u16::try_from(layout.client_nodes().len()).ok();
    if let Some(clients) = system.usual_clients() {
        args.common.default_concurrency(clients);
    }
    // Where clients cannot ask for a level, it is only what is checked.
    let level = args.expect.iter().filter_map(|expected| expected.level()).at_most_one();
    let level = level.map_err(|_| Refusal::wrong("--expect: only one isolation level can be checked"))?;
    let expect = level.or(args.isolation.filter(|_| !system.protocol().isolates()));

    args.common.nemesis = with_upgrade(&args)?;
    let common = &args.common;
    let nodes = common.nodes(MOST_NODES)?;
    let (drawn, left_out) = faults(&common.nemesis, &*system, &layout, args.virtual_time)?;
    if args.chain.is_some() && drawn.is_empty() {
        return Err(Refusal::wrong("--chain needs faults, such as --nemesis partition,kill"));
    }
    let drawn = drawn.in_chain(args.chain);
    let nemesis = drawn.kinds();
    let of_case = |text: &String| AnySchedule::parse(text, layout.roles()).map_err(of("--replay"));
    let schedule =
        common.schedule_for(layout.roles())?.map(Ok).or_else(|| case.schedule.as_ref().map(of_case));
    let faults = schedule.transpose()?.map_or(drawn, Faults::from);
    let schedule = faults.schedule();

    // Without a limit, the run is long enough for each fault at each of its targets.
    let rhythm = args.interval.as_deref().map_or(Ok(Rhythm::default()), rhythm)?;
    let mut time_limit = common.time_limit_for(schedule.and_then(AnySchedule::last), LONGEST)?;
    if !common.is_limited() {
        // A step that waits for a moment may end later than its times say.
        let has_end = schedule.is_some_and(|schedule| schedule.until.is_some());
        if faults.moments().next().is_some() && !has_end {
            time_limit = time_limit.max(common.time_limit(None, LONGEST)?);
        }
        if faults.follow_system() && !has_end {
            time_limit = time_limit.max(
                LONGEST
                    .min(2 * overrides.timeouts.failover.or(layout.failover_timeout()).unwrap_or_default()),
            );
        }
        let upgrades = if overrides.upgrade_to.is_some() { nodes.into() } else { 0 };
        let rounds = faults.rounds().max(upgrades);
        let for_all = runner::time_for_faults(&*system, &faults, rhythm).saturating_mul(rounds);
        time_limit = time_limit.max(for_all.min(LONGEST));
    }

    let entry = common.registered_workload()?;
    let guarantees = args.expect.iter().filter_map(|expected| expected.guarantee());
    let flags = default_flags
        .into_iter()
        .filter(|flag| entry.takes(*flag))
        .chain(args.workload_flags.0)
        .chain(guarantees);
    let workload = Choice::new(entry).with_flags(flags.unique_by(|flag| flag.name()));
    overrides.workload = Some(workload.clone());
    let plan = Plan {
        // Systems and clients read this name and the built-in faults here.
        workload: workload.entry().name().parse().unwrap_or(Plan::default().workload),
        nemesis,
        schedule: schedule.map(AnySchedule::built_in),
        time_limit,
        rhythm,
        concurrency: Some(common.concurrency(MOST_CLIENTS)?),
        rate: common.rate(if args.virtual_time { VIRTUAL_RATE } else { 0.0 })?,
        fail_fast: args.fail_fast,
        seed: args.seed.unwrap_or_else(|| u64::from(rand::random::<u32>())),
        bugs: common.bugs()?,
        disk: match args.disk {
            DiskArg::Real | DiskArg::Faulty => Disk::Real,
            DiskArg::Lossy => Disk::Lossy,
        },
        reads: args.reads.into(),
        isolation: args.isolation.unwrap_or(Isolation::Serializable),
        expect,
        stay_open: args.stay_open,
        nodes,
        bin,
        settings,
        link_delay: Duration::from_millis(args.link_delay),
        toxiproxy: args.toxiproxy,
        network: args.network,
        capture: args.capture,
        strict: common.strict,
        keep: args.keep.into(),
        system: args.common.system,
        out: args.common.out,
        argv,
        ..Plan::default()
    };
    overrides.faults = Some(faults);
    plan.check_with(&overrides).map_err(Refusal::wrong)?;
    // Every command that starts runs gets here before it has written or started anything, so it can start over.
    #[cfg(not(feature = "full"))]
    if let Some(server) = crate::partial_build::server(&plan) {
        return Err(crate::partial_build::build_and_continue(server));
    }
    Ok((plan, Settings { workload, overrides, layout, left_out, case }))
}

/// The program of the role that clients use, and what the flags say about other roles, time and disks.
fn overrides(args: &RunArgs) -> Result<(Option<PathBuf>, Overrides), Refusal> {
    let mut overrides = Overrides::default();
    overrides.role_nodes = args.common.role_nodes();
    overrides.upgrade_to.clone_from(&args.upgrade_to);
    overrides.keeps_fault_durations = args.interval.is_some();
    overrides.is_virtual = args.virtual_time;
    overrides.keeps_time_limit = args.common.is_limited();

    overrides.mounts_disks = args.disk == DiskArg::Faulty;
    overrides.disks.rules = args.crash_model.rules();
    overrides.disks.sync_delay = Duration::from_millis(args.sync_delay);
    overrides.disks.capacity = args.disk_size << 20;

    let timeout = |flag, value: Option<f64>| value.map(|value| seconds(flag, value, LONGEST)).transpose();
    overrides.timeouts.start = timeout("--start-timeout", args.start_timeout)?;
    overrides.timeouts.setup = timeout("--setup-timeout", args.setup_timeout)?;
    overrides.timeouts.op = timeout("--op-timeout", args.op_timeout)?;
    overrides.timeouts.failover = timeout("--failover-timeout", args.failover_timeout)?;

    let mut bin = None;
    for path in &args.bin {
        // The name of a file can contain `=`, too.
        let of_role =
            path.to_str().and_then(|text| text.split_once('=')).filter(|(role, _)| !role.contains('/'));
        match of_role.filter(|_| !path.exists()) {
            Some((role, program)) => drop(overrides.role_programs.insert(role.to_owned(), program.into())),
            None => bin = Some(path.clone()),
        }
    }
    Ok((bin, overrides))
}

/// Takes the system's defaults for the flags that the user has not given. Returns those that belong to workloads.
fn apply_defaults(args: &mut RunArgs, argv: &[String], layout: &Layout) -> Result<Vec<Flag>, Refusal> {
    let mut of_workloads = Vec::new();
    for (name, value) in layout.defaults() {
        let flag = format!("--{name}");
        // A guarantee of the system holds whatever else the user expects.
        if name != "expect" && argv.iter().any(|word| word.split('=').next() == Some(&flag)) {
            continue;
        }
        let words = ["harness", "run", &format!("{flag}={value}")].map(Into::into);
        let default = match Harness::parse_from_words(words.into()) {
            Ok(Harness { command: Command::Run(default) }) => default,
            Ok(_) => unreachable!("the command is `run`"),
            Err(error) => {
                let message = error.to_string();
                let why = message.lines().next().unwrap_or_default().trim_start_matches("error: ");
                return Err(Refusal::wrong(format_args!("{}: `defaults`: {why}", args.common.system)));
            }
        };
        match name.as_str() {
            "concurrency" => args.common.concurrency = default.common.concurrency,
            "isolation" => args.isolation = default.isolation,
            "link-delay" => args.link_delay = default.link_delay,
            "rate" => args.common.rate = default.common.rate,
            "stay-open" => args.stay_open = default.stay_open,
            "workload" => args.common.workload = default.common.workload,
            "expect" if default.expect.iter().any(|expected| expected.level().is_some()) => {
                let system = &args.common.system;
                return Err(Refusal::wrong(format_args!(
                    "{system}: `defaults`: for a level, use `isolation`"
                )));
            }
            "expect" => {
                of_workloads.extend(default.expect.iter().filter_map(|expected| expected.guarantee()));
            }
            _ => of_workloads.extend(default.workload_flags.0),
        }
    }
    Ok(of_workloads)
}

/// The value of `--nemesis`, with the restarts that an upgrade consists of.
fn with_upgrade(args: &RunArgs) -> Result<String, Refusal> {
    let mut names: Vec<&str> = args.common.nemesis.split(',').map(str::trim).collect();
    if args.upgrade_to.is_none() && names.contains(&"upgrade") {
        return Err(Refusal::wrong("--nemesis: the fault `upgrade` needs --upgrade-to PATH"));
    }
    if args.upgrade_to.is_none() || args.common.schedule.is_some() || names == ["all"] {
        return Ok(args.common.nemesis.clone());
    }
    names.retain(|name| !["none", "upgrade", "restart"].contains(name));
    names.push("restart");
    Ok(names.join(","))
}

/// The faults of `--nemesis`, and those of `all` that need more nodes.
fn faults(
    text: &str,
    system: &dyn System,
    layout: &Layout,
    is_virtual: bool,
) -> Result<(Faults, Kinds), Refusal> {
    let mut names = text.split(',').filter_map(|entry| entry.split(':').next()?.trim().parse::<Kind>().ok());
    if let Some((kind, why)) = names.find_map(|kind| Some((kind, system.obstacle(kind)?))) {
        return Err(Refusal::wrong(format_args!("--nemesis: fault `{kind}` is not supported: {why}")));
    }
    let is_all = text.split(',').any(|name| name.trim() == "all");
    let mut supported = if is_all { system.faults().to_vec() } else { system.allowed_faults() };
    if is_all && is_virtual {
        supported.retain(|kind| runner::VIRTUAL_FAULTS.contains(kind));
    }
    let mut faults = Faults::parse(text, layout.roles(), &supported).map_err(|error| {
        let own = layout.roles().own_faults().join(", ");
        let lists_names = matches!(error, BadFaults::Fault(_)) && !own.is_empty();
        let own = if lists_names { format!("; the system file adds {own}") } else { String::new() };
        Refusal::wrong(format_args!("--nemesis: {error}{own}"))
    })?;

    let has_client_links = faults.names_clients() || layout.has_running_nodes();
    let hosts = layout.roles().nodes().len() + usize::from(has_client_links);
    if is_all {
        let left_out = faults.leave_out_for(hosts);
        if let Some(why) =
            system.obstacle(Kind::Kill).filter(|_| faults.is_empty() && layout.has_running_nodes())
        {
            return Err(Refusal::wrong(format_args!(
                "--nemesis all: there is no fault to inject, except on the links of clients by name, since {why}"
            )));
        }
        return Ok((faults, left_out));
    }
    // Only a simulated node stays down after a flipped bit, so that the others must form a majority.
    match faults.kinds().as_slice().iter().find(|kind| **kind != Kind::BitFlip && kind.needs_nodes() > hosts)
    {
        Some(&kind) => Err(of("--nemesis")(UnknownFault::TooFewNodes { kind, nodes: hosts })),
        None => Ok((faults, Kinds::default())),
    }
}

fn rhythm(text: &str) -> Result<Rhythm, Refusal> {
    let parse =
        |part: &str| in_seconds(part).ok().and_then(|value| seconds("--interval", value, LONGEST).ok());
    let (on, off) = text.split_once(',').unwrap_or((text, text));
    match parse(on).zip(parse(off)) {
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
    use crate::args::Command as Asked;
    use crate::run::series::with_seed;

    fn planned(words: &[String]) -> Plan {
        match Harness::try_parse_from(words).unwrap().command {
            Asked::Run(args) => of_flags(*args, words.to_vec()).unwrap().0,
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
