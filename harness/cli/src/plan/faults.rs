//! Resolves the flags that select a run's faults, and finds a time limit that has room for these faults.

use std::time::Duration;

use itertools::Itertools as _;
use nemesis::{BadFaults, ChainStyle, FaultEntry, FaultList, Faults, Kind, Rhythm, Schedule, UnknownFault};
use report::exit::CliError;
use report::flags::{MAX_TIME_LIMIT, in_seconds, of, seconds};
use runner::systems::{Layout, System};
use runner::{Capabilities, InjectionOptions};

use crate::args::{RunFlags, parse_schedule};
use crate::case::Case;

/// The default time limit for `--nemesis requests`. It is long enough to inject each kind of request fault
/// once into about 25 distinct requests.
const REQUESTS_TIME_LIMIT: Duration = Duration::from_mins(2);

/// Returns the faults of a case, and the options for injecting them. `args` are the case's flags.
pub(super) fn resolve(
    case: &Case,
    args: &RunFlags,
    system: &dyn System,
    layout: &Layout,
    capabilities: Capabilities,
) -> Result<(Faults, InjectionOptions), CliError> {
    let nemesis = with_upgrade(args, case.schedule.is_some())?;
    let (generated, left_out) = faults(&nemesis, system, layout, capabilities)?;
    let generated = generated.in_chain(args.chain);
    if args.chain.is_some() && generated.chain().is_none() {
        return Err(CliError::usage("--chain needs faults, such as --nemesis partition,kill"));
    }

    // An explicit schedule replaces the randomly generated faults.
    let style = chain_style(case, args)?;
    let faults = match &case.schedule {
        Some(text) => parse_schedule(text, args.common.schedule.as_deref(), layout.roles())?.into(),
        None => generated,
    };

    let is_sampled = case.chosen.common.nemesis.is_none() && case.generated.common.nemesis.is_some();
    let options = InjectionOptions {
        rhythm: args.interval.as_deref().map_or(Ok(Rhythm::default()), rhythm)?,
        keeps_durations: args.interval.is_some(),
        may_extend_run: !args.common.is_limited(),
        has_optional_kinds: nemesis.is_all() || is_sampled,
        entries: nemesis.entries,
        left_out,
        retries: case.retries.clone(),
        earlier_requests: case.earlier_requests.clone(),
        shares_requests: case.shares_requests,
    };
    Ok((faults.with_style(style), options))
}

/// Returns the value of `--nemesis`, adjusted for `--upgrade-to`. An upgrade is implemented by the `restart`
/// fault.
fn with_upgrade(args: &RunFlags, has_schedule: bool) -> Result<FaultList, CliError> {
    let mut list = args.common.nemesis();
    if args.upgrade_to.is_none() && list.contains("upgrade") {
        return Err(CliError::usage("--nemesis: the fault `upgrade` needs --upgrade-to PATH"));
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
    capabilities: Capabilities,
) -> Result<(Faults, Vec<Kind>), CliError> {
    // Check for unsupported faults first. The system can explain why it doesn't support a fault, whereas the
    // parser would only give a generic error.
    let mut kinds = list.entries.iter().filter_map(FaultEntry::kind);
    if let Some((kind, why)) =
        kinds.find_map(|kind| Some((kind, system.spec().unsupported_faults.get(&kind)?)))
    {
        return Err(CliError::usage(format_args!("--nemesis: fault `{kind}` is not supported: {why}")));
    }

    // `all` selects the system's default faults, minus any that the nodes' environment doesn't support. The
    // user must request other faults by name.
    let is_all = list.contains("all");
    let mut supported = if is_all { system.spec().faults.clone() } else { system.spec().allowed_faults() };
    if is_all {
        supported.retain(|kind| capabilities.supports(*kind));
    }
    let mut faults = Faults::resolve(list, layout.roles(), &supported).map_err(|error| {
        let own = layout.roles().custom_faults().join(", ");
        let lists_names = matches!(error, BadFaults::Fault(_)) && !own.is_empty();
        let own = if lists_names { format!(" (the system file adds {own})") } else { String::new() };
        CliError::usage(format_args!("--nemesis: {error}{own}"))
    })?;

    // Some faults need a minimum number of hosts. `all` skips such a fault, but naming it explicitly is an
    // error.
    let has_client_links = faults.names_clients() || layout.has_running_nodes();
    let hosts = layout.roles().nodes().len() + usize::from(has_client_links);
    if is_all {
        let left_out = faults.leave_out_for(hosts);
        if let Some(why) = system.spec().unsupported_faults.get(&Kind::Kill)
            && faults.is_empty()
            && layout.has_running_nodes()
        {
            return Err(CliError::usage(format_args!(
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

fn chain_style(case: &Case, args: &RunFlags) -> Result<ChainStyle, CliError> {
    if args.chain.is_none() && (args.long_fault.is_some() || args.steer_elections) {
        return Err(CliError::usage("--long-fault and --steer-elections need --chain"));
    }
    let duration =
        |flag, value: Option<f64>| value.map(|value| seconds(flag, value, MAX_TIME_LIMIT)).transpose();
    Ok(ChainStyle {
        failover: duration("--failover-time", args.failover_time)?,
        recovery: duration("--recovery-time", args.recovery_time)?,
        long_fault: duration("--long-fault", args.long_fault)?,
        steers_elections: args.steer_elections,
        omits_recovery_crashes: case.has_old_chain,
    })
}

fn rhythm(text: &str) -> Result<Rhythm, CliError> {
    let parse = |part: &str| {
        in_seconds(part).ok().and_then(|value| seconds("--interval", value, MAX_TIME_LIMIT).ok())
    };
    let (on, off) = text.split_once(',').unwrap_or((text, text));
    match parse(on).zip(parse(off)) {
        Some((on, off)) => Ok(Rhythm { on, off, ..Rhythm::default() }),
        None => Err(CliError::usage(format_args!(
            "--interval {text}: expected the seconds with a fault and the seconds without one, such as 5,5"
        ))),
    }
}

/// Returns the time limit. By default, the run is long enough to inject each fault at each of its targets.
pub(super) fn time_limit(
    args: &RunFlags,
    faults: &Faults,
    rhythm: Rhythm,
    system: &dyn System,
    layout: &Layout,
) -> Result<Duration, CliError> {
    let common = &args.common;
    let schedule = faults.schedule();
    let mut limit = common.time_limit_for(schedule.and_then(Schedule::last), MAX_TIME_LIMIT)?;
    if common.is_limited() {
        return Ok(limit);
    }

    // A fault that waits for a trigger or for the system to react may end later than scheduled, so allow
    // extra time.
    let has_end = schedule.is_some_and(|schedule| schedule.until.is_some());
    if faults.moments().next().is_some() && !has_end {
        limit = limit.max(common.time_limit(None, MAX_TIME_LIMIT)?);
    }
    if faults.sweeps_requests() {
        limit = limit.max(REQUESTS_TIME_LIMIT);
    }
    if faults.follow_system() && !has_end {
        let failover = layout.failover_timeout().unwrap_or_default();
        let for_chain = faults.style().time_for(faults.chain().unwrap_or_default());
        limit = limit.max(MAX_TIME_LIMIT.min(for_chain.max(2 * failover)));
    }

    // Leave time for every fault to reach every target. A rolling upgrade needs one round per node.
    let upgrades = if args.upgrade_to.is_some() { layout.client_node_count().into() } else { 0 };
    let rounds = faults.rounds().max(upgrades);
    let for_all = runner::time_for_faults(system, faults, rhythm).saturating_mul(rounds);
    Ok(limit.max(for_all.min(MAX_TIME_LIMIT)))
}
