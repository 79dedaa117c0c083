//! Turns a case into the plan for a run.
//!
//! A case holds only the flags that the user chose or the harness generated. This module fills in the rest,
//! first from the system's defaults and then from the harness's defaults. It also validates the resulting
//! flags, so that a mistake such as an unsupported fault is reported before any node starts.

use std::collections::BTreeMap;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use itertools::Itertools as _;
use nemesis::{BadFaults, ChainStyle, FaultEntry, FaultList, Faults, Kind, Rhythm, Schedule, UnknownFault};
use report::exit::Refusal;
use report::flags::{LONGEST, did_you_mean, in_seconds, of, seconds};
use runner::systems::{Layout, System, catalogue};
use runner::{Capabilities, Disk, MOST_CLIENTS, MOST_NODES, Overrides, Plan, Timeouts};
use workload::registry::{Choice, Flag};

use crate::args::{DiskArg, RunArgs, RunFlags, parse_schedule, role_and_program};
use crate::case::{Case, resolved_value};

const SYNC_DELAY_MS: u64 = 1;
const DISK_SIZE_MIB: u64 = 2048;
/// The default time limit for `--nemesis requests`. It is long enough to inject each kind of request fault
/// once into about 25 distinct requests.
const REQUESTS_TIME_LIMIT: Duration = Duration::from_mins(2);

/// The settings that a case resolves to, in addition to its [`Plan`].
pub(crate) struct Settings {
    pub(crate) workload: Choice,
    pub(crate) overrides: Overrides,
    pub(crate) layout: Layout,
    /// The capabilities of the environment that the nodes run in, such as which faults it supports.
    pub(crate) place: Capabilities,
    /// The faults that `--nemesis all` skips because the cluster has too few nodes for them.
    pub(crate) left_out: Vec<Kind>,
}

fn find_system(name: &str, overrides: &Overrides) -> Result<Arc<dyn System>, Refusal> {
    runner::systems::find(name, overrides).map_err(|error| {
        let names = catalogue::names();
        let is_known = names.iter().any(|known| known == name);
        let is_misspelt = !runner::systems::is_file(name) && !name.contains("://") && !is_known;
        let near = if is_misspelt { did_you_mean(name, &names) } else { String::new() };
        if near.is_empty() {
            return Refusal::wrong(format_args!("--system: {error}"));
        }
        Refusal::wrong(format_args!("--system: unknown system `{name}`{near}"))
    })
}

/// Resolves a case into a plan and its settings. Returns an error if the flags are invalid or don't fit the
/// system.
pub(crate) fn resolve(case: &Case) -> Result<(Plan, Settings), Refusal> {
    // Find the system and its layout first, because most defaults depend on them.
    let mut args = case.flags();
    if let Some(unpacked) = &case.unpacked {
        args.common.system = Some(unpacked.system.clone());
    }
    let (bin, mut overrides) = overrides(case, &args)?;
    let place = Capabilities::of(&overrides);
    let system = find_system(args.common.system(), &overrides)?;
    let mut settings = BTreeMap::new();
    for setting in &args.settings {
        settings.insert(setting.name.clone(), resolved_value(setting, &*system)?);
    }
    args.common.nodes(MOST_NODES)?;
    let layout = system.layout(args.common.chosen_nodes(), &settings).map_err(Refusal::wrong)?;
    if overrides.timeouts.failover.is_some() && !layout.can_show_failover() {
        return Err(Refusal::wrong("--failover-timeout needs several nodes, and a way to find the leader"));
    }

    // Fill in the system's defaults. Flags set in the case take precedence.
    let default_flags = apply_defaults(&mut args, &layout)?;
    args.common.usual_nodes = u16::try_from(layout.client_nodes().len()).ok();
    if let Some(clients) = system.usual_clients() {
        args.common.default_concurrency(clients);
    }
    // If clients can't request an isolation level from this system, `--isolation` only selects the level to
    // check.
    let level = args.expect.iter().filter_map(|expected| expected.level()).at_most_one();
    let level = level.map_err(|_| Refusal::wrong("--expect: only one isolation level can be checked"))?;
    let isolation = args.isolation.map(|level| level.0);
    let expect = if system.protocol().isolates() { level } else { level.or(isolation) };

    // Decide which faults to inject. An explicit schedule replaces the randomly generated faults.
    let nemesis = with_upgrade(&args, case.schedule.is_some())?;
    let is_sampled = case.chosen.common.nemesis.is_none() && case.generated.common.nemesis.is_some();
    overrides.has_optional_kinds = nemesis.is_all() || is_sampled;
    overrides.fault_entries.clone_from(&nemesis.entries);
    let common = &args.common;
    let nodes = common.nodes(MOST_NODES)?;
    let (generated, left_out) = faults(&nemesis, &*system, &layout, place)?;
    let generated = generated.in_chain(args.chain);
    if args.chain.is_some() && generated.chain().is_none() {
        return Err(Refusal::wrong("--chain needs faults, such as --nemesis partition,kill"));
    }
    let nemesis = generated.kinds().into_iter().filter(|kind| kind.is_generic()).collect();
    let schedule =
        case.schedule.as_deref().map(|text| parse_schedule(text, common.schedule.as_deref(), layout.roles()));
    let style = chain_style(case, &args)?;
    let faults = schedule.transpose()?.map_or(generated, Faults::from).with_style(style);
    let schedule = faults.schedule();

    let rhythm = args.interval.as_deref().map_or(Ok(Rhythm::default()), rhythm)?;
    let time_limit = time_limit(&args, &faults, rhythm, &*system, &layout, &overrides)?;

    // Drop any of the system's default flags that the workload doesn't accept. Flags from the case are never
    // dropped, because the user should get an error for passing an unsupported flag.
    let entry = common.registered_workload()?;
    let guarantees = args.expect.iter().filter_map(|expected| expected.guarantee());
    let flags = default_flags
        .into_iter()
        .filter(|flag| entry.takes(*flag))
        .chain(args.workload_flags.0.iter().copied())
        .chain(guarantees)
        .chain(system.protocol().workload_flags().iter().copied().filter(|flag| entry.takes(*flag)));
    let workload = Choice::new(entry).with_flags(flags.unique_by(|flag| flag.name()));

    // Anything that is still unset gets the harness's own default.
    let default = Plan::default();
    let plan = Plan {
        workload: workload.clone(),
        // The next two fields are informational copies for systems and clients. The run itself takes its
        // faults from `overrides`.
        nemesis,
        schedule: schedule.cloned(),
        time_limit,
        rhythm,
        concurrency: Some(common.concurrency(MOST_CLIENTS)?),
        rate: common.rate(place.default_rate().unwrap_or(default.rate))?,
        fail_fast: args.fail_fast,
        seed: args.seed.unwrap_or_default(),
        bugs: common.bugs()?,
        disk: if args.disk == Some(DiskArg::Lossy) { Disk::Lossy } else { Disk::Real },
        reads: args.reads.map_or(default.reads, Into::into),
        isolation: isolation.unwrap_or(default.isolation),
        expect: if case.has_old_level && entry.has_levels() { expect.or(isolation) } else { expect },
        stay_open: args.stay_open.unwrap_or(default.stay_open),
        nodes,
        bin,
        settings,
        link_delay: args.link_delay.map_or(default.link_delay, Duration::from_millis),
        toxiproxy: args.toxiproxy.clone(),
        network: args.network.map(|network| network.0),
        capture: args.capture,
        strict: common.strict,
        system: common.system().to_owned(),
        ..default
    };
    overrides.faults = Some(faults);
    plan.check(&overrides).map_err(Refusal::wrong)?;
    // A build without the `full` feature omits some servers. If the plan needs one of them, build the full
    // program and rerun the command with it. This is safe because no command has written a file or started a
    // node yet.
    #[cfg(not(feature = "full"))]
    if let Some(server) = crate::partial_build::server(&plan) {
        return Err(crate::partial_build::build_and_continue(server));
    }
    Ok((plan, Settings { workload, overrides, layout, place, left_out }))
}

fn chain_style(case: &Case, args: &RunFlags) -> Result<ChainStyle, Refusal> {
    if args.chain.is_none() && (args.long_fault.is_some() || args.steer_elections) {
        return Err(Refusal::wrong("--long-fault and --steer-elections need --chain"));
    }
    let duration = |flag, value: Option<f64>| value.map(|value| seconds(flag, value, LONGEST)).transpose();
    Ok(ChainStyle {
        failover: duration("--failover-time", args.failover_time)?,
        recovery: duration("--recovery-time", args.recovery_time)?,
        long_fault: duration("--long-fault", args.long_fault)?,
        steers_elections: args.steer_elections,
        omits_recovery_crashes: case.has_old_chain,
    })
}

/// Returns the time limit. By default, the run is long enough to inject each fault at each of its targets.
fn time_limit(
    args: &RunFlags,
    faults: &Faults,
    rhythm: Rhythm,
    system: &dyn System,
    layout: &Layout,
    overrides: &Overrides,
) -> Result<Duration, Refusal> {
    let common = &args.common;
    let schedule = faults.schedule();
    let mut limit = common.time_limit_for(schedule.and_then(Schedule::last), LONGEST)?;
    if common.is_limited() {
        return Ok(limit);
    }

    // A fault that waits for a trigger or for the system to react may end later than scheduled, so allow
    // extra time.
    let has_end = schedule.is_some_and(|schedule| schedule.until.is_some());
    if faults.moments().next().is_some() && !has_end {
        limit = limit.max(common.time_limit(None, LONGEST)?);
    }
    if faults.sweeps_requests() {
        limit = limit.max(REQUESTS_TIME_LIMIT);
    }
    if faults.follow_system() && !has_end {
        let failover = overrides.timeouts.failover.or(layout.failover_timeout()).unwrap_or_default();
        let for_chain = faults.style().time_for(faults.chain().unwrap_or_default());
        limit = limit.max(LONGEST.min(for_chain.max(2 * failover)));
    }

    // Leave time for every fault to reach every target. A rolling upgrade needs one round per node.
    let upgrades = if overrides.upgrade_to.is_some() { common.nodes(MOST_NODES)?.into() } else { 0 };
    let rounds = faults.rounds().max(upgrades);
    let for_all = runner::time_for_faults(system, faults, rhythm).saturating_mul(rounds);
    Ok(limit.max(for_all.min(LONGEST)))
}

/// Converts a case and its flags into [`Overrides`]. If `--bin` was given without a role, also returns its
/// path. That program runs on the nodes that clients connect to.
fn overrides(case: &Case, args: &RunFlags) -> Result<(Option<PathBuf>, Overrides), Refusal> {
    let timeout = |flag, value: Option<f64>| value.map(|value| seconds(flag, value, LONGEST)).transpose();
    let timeouts = Timeouts {
        start: timeout("--start-timeout", args.start_timeout)?,
        setup: timeout("--setup-timeout", args.setup_timeout)?,
        op: timeout("--op-timeout", args.op_timeout)?,
        failover: timeout("--failover-timeout", args.failover_timeout)?,
        client: None,
    };
    let disks = faulty_disk::Settings {
        rules: args.crash_model.rules(),
        sync_delay: Duration::from_millis(args.sync_delay.unwrap_or(SYNC_DELAY_MS)),
        capacity: args.disk_size.unwrap_or(DISK_SIZE_MIB) << 20,
        ..faulty_disk::Settings::default()
    };

    let mut bin = None;
    let mut role_programs = BTreeMap::new();
    for path in &args.bin {
        match role_and_program(path) {
            (Some(role), program) => {
                role_programs.insert(role.to_owned(), program.to_owned());
            }
            (None, program) => bin = Some(program.to_owned()),
        }
    }

    let overrides = Overrides {
        role_nodes: args.common.role_nodes(),
        role_programs,
        upgrade_to: args.upgrade_to.clone(),
        timeouts,
        disks,
        mounts_disks: args.disk == Some(DiskArg::Faulty),
        loses_startup_writes: args.lose_startup_writes,
        loses_synced_writes: case.loses_synced_writes,
        keeps_fault_durations: args.interval.is_some(),
        keeps_time_limit: args.common.is_limited(),
        may_retry_faults: !args.common.is_limited(),
        is_virtual: args.virtual_time,
        fails_on_crash: args.fail_on_crash,
        script: case.ops.clone(),
        retries: case.retries.clone(),
        earlier_requests: case.earlier_requests.clone(),
        catch_up_time: Duration::from_secs(case.catch_up_s.unwrap_or_default().into()),
        ..Overrides::default()
    };
    Ok((bin, overrides))
}

/// Fills in unset flags from the system's defaults. Defaults for workload flags are returned instead of
/// applied, because the caller must first check that the workload accepts them.
fn apply_defaults(args: &mut RunFlags, layout: &Layout) -> Result<Vec<Flag>, Refusal> {
    let mut workload_flags = Vec::new();
    for (name, value) in layout.defaults() {
        // An explicit flag overrides the default. The exception is `--expect`, which adds to the guarantees
        // that the system declares.
        if name != "expect" && args.has(name) {
            continue;
        }
        let system = args.common.system();
        let wrong = |why: &str| Refusal::wrong(format_args!("{system}: `defaults`: {why}"));

        // Parse the default as a command-line flag, so that it gets the same validation.
        let mut default =
            RunArgs::parse(&[format!("--{name}={value}")]).map_err(|error| wrong(error.why()))?.flags;
        default.check_limits().map_err(|error| wrong(error.why()))?;
        for expected in default.expect.drain(..) {
            workload_flags
                .push(expected.guarantee().ok_or_else(|| wrong("for an isolation level, use `isolation`"))?);
        }
        workload_flags.append(&mut default.workload_flags.0);
        *args = args.over(&default);
    }
    Ok(workload_flags)
}

/// Returns the value of `--nemesis`, adjusted for `--upgrade-to`. An upgrade is implemented by the `restart`
/// fault.
fn with_upgrade(args: &RunFlags, has_schedule: bool) -> Result<FaultList, Refusal> {
    let mut list = args.common.nemesis();
    if args.upgrade_to.is_none() && list.contains("upgrade") {
        return Err(Refusal::wrong("--nemesis: the fault `upgrade` needs --upgrade-to PATH"));
    }
    if args.upgrade_to.is_none() || has_schedule || list.is_all() {
        return Ok(list);
    }
    list.entries.retain(|entry| !["none", "upgrade", "restart"].iter().any(|name| entry.is(name)));
    list.entries.push(FaultEntry::new("restart", None));
    Ok(list)
}

/// Resolves `--nemesis`. Also returns the faults that `all` skips because the cluster has too few nodes.
fn faults(
    list: &FaultList,
    system: &dyn System,
    layout: &Layout,
    place: Capabilities,
) -> Result<(Faults, Vec<Kind>), Refusal> {
    // Check for unsupported faults first. The system can explain why it doesn't support a fault, whereas the
    // parser would only give a generic error.
    let mut kinds = list.entries.iter().filter_map(FaultEntry::kind);
    if let Some((kind, why)) = kinds.find_map(|kind| Some((kind, system.obstacle(kind)?))) {
        return Err(Refusal::wrong(format_args!("--nemesis: fault `{kind}` is not supported: {why}")));
    }

    // `all` selects the system's default faults, minus any that the nodes' environment doesn't support. The
    // user must request other faults by name.
    let is_all = list.contains("all");
    let mut supported = if is_all { system.faults().to_vec() } else { system.allowed_faults() };
    if is_all {
        supported.retain(|kind| place.supports(*kind));
    }
    let mut faults = Faults::resolve(list, layout.roles(), &supported).map_err(|error| {
        let own = layout.roles().own_faults().join(", ");
        let lists_names = matches!(error, BadFaults::Fault(_)) && !own.is_empty();
        let own = if lists_names { format!(" (the system file adds {own})") } else { String::new() };
        Refusal::wrong(format_args!("--nemesis: {error}{own}"))
    })?;

    // Some faults need a minimum number of hosts. `all` skips such a fault, but naming it explicitly is an
    // error.
    let has_client_links = faults.names_clients() || layout.has_running_nodes();
    let hosts = layout.roles().nodes().len() + usize::from(has_client_links);
    if is_all {
        let left_out = faults.leave_out_for(hosts);
        if let Some(why) = system.obstacle(Kind::Kill)
            && faults.is_empty()
            && layout.has_running_nodes()
        {
            return Err(Refusal::wrong(format_args!(
                "--nemesis all: there is no fault to inject, because {why}; you can still name a fault on \
                 the clients' links"
            )));
        }
        return Ok((faults, left_out));
    }
    // Bit flips are exempt from the minimum number of hosts. They only need extra hosts in the simulator,
    // where the corrupted node stays down and the remaining nodes must form a majority.
    match faults.kinds().iter().find(|kind| **kind != Kind::BitFlip && kind.needs_nodes() > hosts) {
        Some(&kind) => Err(of("--nemesis")(UnknownFault::TooFewNodes { kind, nodes: hosts })),
        None => Ok((faults, Vec::new())),
    }
}

fn rhythm(text: &str) -> Result<Rhythm, Refusal> {
    let parse =
        |part: &str| in_seconds(part).ok().and_then(|value| seconds("--interval", value, LONGEST).ok());
    let (on, off) = text.split_once(',').unwrap_or((text, text));
    match parse(on).zip(parse(off)) {
        Some((on, off)) => Ok(Rhythm { on, off, ..Rhythm::default() }),
        None => Err(Refusal::wrong(format_args!(
            "--interval {text}: expected the seconds with a fault and the seconds without one, such as 5,5"
        ))),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn planned(flags: &str) -> Plan {
        let words = flags.split_whitespace().map(str::to_owned).collect_vec();
        resolve(&Case::from_args(&RunArgs::parse(&words).unwrap()).unwrap()).unwrap().0
    }

    #[test]
    fn default_time_limit_covers_every_fault() {
        let limit = |flags: &str| planned(flags).time_limit.as_secs();
        assert_eq!(limit(""), 30);
        assert_eq!(limit("--nemesis partition"), 30);
        assert_eq!(limit("--nemesis clock"), 30);
        assert_eq!(limit("--nemesis all"), 2 + 9 * 10);
        assert_eq!(limit("--nemesis all --interval 1,1"), 30);
        assert_eq!(limit("--nemesis all --time-limit 10"), 10, "what was asked for");
    }

    #[test]
    fn flag_replaces_the_default_of_the_system_in_any_spelling() {
        let file = tempfile::Builder::new().suffix(".toml").tempfile().unwrap();
        let system =
            "protocol = 'redis'\nstart = ['sh']\ndefaults = { workload = 'set', concurrency = 4, rate = 7 }";
        std::fs::write(file.path(), system).unwrap();
        let plan = planned(&format!("--system {} -w register --clients 9", file.path().display()));
        assert_eq!((plan.workload.name(), plan.concurrency()), ("register", 9));
        assert_eq!(plan.rate.to_string(), "7");
    }
}
