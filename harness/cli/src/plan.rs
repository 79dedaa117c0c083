//! Turns a case into the plan for a run.
//!
//! A case holds only the flags that the user chose or the harness generated. This module fills in the rest,
//! first from the system's defaults and then from the harness's defaults. It also validates the resulting
//! flags, so that a mistake such as an unsupported fault is reported before any node starts.

mod faults;
mod job;

use std::collections::BTreeMap;
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use itertools::Itertools as _;
use nemesis::Faults;
use report::exit::CliError;
use report::flags::{MAX_TIME_LIMIT, did_you_mean, seconds};
use runner::systems::{Layout, Lookup, System, catalog};
use runner::{
    Capabilities, CheckOptions, Disk, DiskOptions, LoadOptions, MAX_CLIENTS, MAX_NODES, NetworkKind,
    NetworkOptions, NodeOptions, OutputOptions, Plan, Timeouts,
};
use workload::Isolation;
use workload::registry::{Choice, Flag};

pub(crate) use self::job::Job;
use crate::args::{DiskArg, KeepArg, RunArgs, RunFlags, role_and_program};
use crate::case::{Case, resolved_value};

const SYNC_DELAY_MS: u64 = 1;
const DISK_SIZE_MIB: u64 = 2048;
/// The duration of a smoke test (`--check`), which has no faults.
const TRIAL_TIME_LIMIT: Duration = Duration::from_secs(4);

fn find_system(name: &str, lookup: &Lookup) -> Result<Arc<dyn System>, CliError> {
    runner::systems::find(name, lookup).map_err(|error| {
        let names = catalog::names();
        let is_known = names.iter().any(|known| known == name);
        let is_misspelt = !runner::systems::is_file(name) && !name.contains("://") && !is_known;
        let near = if is_misspelt { did_you_mean(name, &names) } else { String::new() };
        if near.is_empty() {
            return CliError::usage(format_args!("--system: {error}"));
        }
        CliError::usage(format_args!("--system: unknown system `{name}`{near}"))
    })
}

/// Resolves a case into the plan for a run with the default output directory. Returns an error if the flags
/// are invalid or don't fit the system.
pub(crate) fn resolve(case: &Case) -> Result<Plan, CliError> {
    Job::new(case.clone(), OutputOptions::DEFAULT_DIRECTORY.into(), KeepArg::UnlessValid).plan()
}

impl Job {
    /// Resolves the plan for a run with the case's own seed.
    pub(crate) fn plan(&self) -> Result<Plan, CliError> {
        self.plan_for(self.case.flags().seed.unwrap_or_default(), &self.out)
    }

    /// Resolves the plan for a run with this seed, whose run directory is created under `directory`.
    pub(crate) fn plan_for(&self, seed: u64, directory: &Path) -> Result<Plan, CliError> {
        // Find the system and its layout first, because most defaults depend on them.
        let case = &self.case;
        let mut args = case.flags();
        if let Some(unpacked) = &case.unpacked {
            args.common.system = Some(unpacked.system.clone());
        }
        let timeouts = timeouts(&args)?;
        let lookup = self.lookup(&args);
        let capabilities = lookup.capabilities;
        let system = find_system(args.common.system(), &lookup)?;
        let mut settings = BTreeMap::new();
        for setting in &args.settings {
            settings.insert(setting.name.clone(), resolved_value(setting, &*system)?);
        }
        args.common.nodes(MAX_NODES)?;
        let layout = system.layout(args.common.chosen_nodes(), &settings).map_err(CliError::usage)?;
        if timeouts.failover.is_some() && !layout.can_show_failover() {
            return Err(CliError::usage(
                "--failover-timeout needs several nodes, and a way to find the leader",
            ));
        }
        let layout = layout.with_timeouts(timeouts);

        // Fill in the system's defaults. Flags set in the case take precedence.
        let default_flags = apply_defaults(&mut args, &layout)?;
        args.common.usual_nodes = Some(layout.client_node_count());
        if let Some(clients) = system.protocol().default_clients() {
            args.common.default_concurrency(clients);
        }
        let level = args.expect.iter().filter_map(|expected| expected.level()).at_most_one();
        let level =
            level.map_err(|_| CliError::usage("--expect: only one isolation level can be checked"))?;

        // Decide which faults to inject, and how long that takes.
        let (mut faults, injection) = faults::resolve(case, &args, &*system, &layout, capabilities)?;
        let mut time_limit = faults::time_limit(&args, &faults, injection.rhythm, &*system, &layout)?;
        if self.is_trial {
            faults = Faults::default();
            time_limit = TRIAL_TIME_LIMIT;
        }

        let workload = workload(&args, default_flags, &*system)?;
        let load = load_options(case, &args, time_limit, capabilities)?;
        let plan = Plan {
            nodes: node_options(&args, settings)?,
            checks: check_options(case, &args, level, &*system, &workload),
            network: network_options(&args, lookup.network),
            disks: disk_options(case, &args),
            output: self.output_options(&self.saved_case(seed, &load, capabilities), directory),
            system,
            layout,
            capabilities,
            workload,
            faults,
            seed,
            load,
            injection,
        };
        plan.check().map_err(CliError::usage)?;
        // A build without the `full` feature omits some servers. If the plan needs one of them, build the
        // full program and rerun the command with it. This is safe because no command has written a file or
        // started a node yet.
        #[cfg(not(feature = "full"))]
        if let Some(server) = crate::partial_build::server(&plan) {
            return Err(crate::partial_build::build_and_continue(server));
        }
        Ok(plan)
    }

    fn lookup(&self, args: &RunFlags) -> Lookup {
        let mut role_programs = BTreeMap::new();
        for path in &args.bin {
            if let (Some(role), program) = role_and_program(path) {
                role_programs.insert(role.to_owned(), program.to_owned());
            }
        }
        Lookup {
            role_nodes: args.common.role_nodes(),
            role_programs,
            password: self.password.clone(),
            images: self.images.clone(),
            network: self.network.or(args.network.map(|network| network.0)),
            capabilities: if args.virtual_time { Capabilities::VIRTUAL_TIME } else { Capabilities::ORDINARY },
        }
    }
}

fn timeouts(args: &RunFlags) -> Result<Timeouts, CliError> {
    let timeout =
        |flag, value: Option<f64>| value.map(|value| seconds(flag, value, MAX_TIME_LIMIT)).transpose();
    Ok(Timeouts {
        start: timeout("--start-timeout", args.start_timeout)?,
        setup: timeout("--setup-timeout", args.setup_timeout)?,
        op: timeout("--op-timeout", args.op_timeout)?,
        command: timeout("--op-timeout", args.op_timeout)?,
        failover: timeout("--failover-timeout", args.failover_timeout)?,
        client: None,
    })
}

/// Returns the workload with its flags. `default_flags` come from the system file.
fn workload(args: &RunFlags, default_flags: Vec<Flag>, system: &dyn System) -> Result<Choice, CliError> {
    let protocol = system.protocol().spec();
    let entry = match args.common.workload {
        Some(_) => args.common.registered_workload()?,
        None => protocol.default_workload(),
    };

    // Drop any of the system's default flags that the workload doesn't accept. Flags from the case are never
    // dropped, because the user should get an error for passing an unsupported flag.
    let guarantees = args.expect.iter().filter_map(|expected| expected.guarantee());
    let flags = default_flags
        .into_iter()
        .filter(|flag| entry.takes(*flag))
        .chain(args.workload_flags.0.iter().copied())
        .chain(guarantees)
        .chain(protocol.workload_flags.iter().copied().filter(|flag| entry.takes(*flag)));
    Ok(Choice::new(entry).with_flags(flags.unique_by(|flag| flag.name())))
}

fn node_options(args: &RunFlags, settings: BTreeMap<String, String>) -> Result<NodeOptions, CliError> {
    // A `--bin` without a role is for the nodes that clients connect to.
    let bin = args.bin.iter().rfind(|path| role_and_program(path).0.is_none()).cloned();
    Ok(NodeOptions {
        bin,
        upgrade_to: args.upgrade_to.clone(),
        bugs: args.common.bugs()?,
        settings,
        cores: None,
    })
}

fn load_options(
    case: &Case,
    args: &RunFlags,
    time_limit: Duration,
    capabilities: Capabilities,
) -> Result<LoadOptions, CliError> {
    let default = LoadOptions::default();
    Ok(LoadOptions {
        concurrency: Some(args.common.concurrency(MAX_CLIENTS)?),
        rate: args.common.rate(capabilities.default_rate().unwrap_or(default.rate))?,
        time_limit,
        reads: args.reads.map_or(default.reads, Into::into),
        isolation: args.isolation.map_or(default.isolation, |level| level.0),
        stay_open: args.stay_open.unwrap_or(default.stay_open),
        script: case.ops.clone(),
    })
}

/// `level` is the isolation level that `--expect` names.
fn check_options(
    case: &Case,
    args: &RunFlags,
    level: Option<Isolation>,
    system: &dyn System,
    workload: &Choice,
) -> CheckOptions {
    // If clients can't request an isolation level from this system, `--isolation` only selects the level to
    // check. It also selects that level in the cases of some earlier releases.
    let checks_requested_level =
        !system.protocol().isolates() || (case.has_old_level && workload.entry().has_levels());
    let requested = args.isolation.map(|level| level.0);
    CheckOptions {
        expect: if checks_requested_level { level.or(requested) } else { level },
        fail_fast: args.fail_fast,
        fails_on_crash: args.fail_on_crash,
        strict: args.common.strict,
        catch_up_time: Duration::from_secs(case.catch_up_s.unwrap_or_default().into()),
    }
}

fn network_options(args: &RunFlags, kind: Option<NetworkKind>) -> NetworkOptions {
    NetworkOptions {
        kind,
        link_delay: Duration::from_millis(args.link_delay.unwrap_or_default()),
        toxiproxy: args.toxiproxy.clone(),
        capture: args.capture,
        direct: false,
    }
}

fn disk_options(case: &Case, args: &RunFlags) -> DiskOptions {
    DiskOptions {
        kind: if args.disk == Some(DiskArg::Lossy) { Disk::Lossy } else { Disk::Real },
        faulty: faulty_disk::DiskSettings {
            rules: args.crash_model.rules(),
            sync_delay: Duration::from_millis(args.sync_delay.unwrap_or(SYNC_DELAY_MS)),
            capacity: args.disk_size.unwrap_or(DISK_SIZE_MIB) << 20,
            ..faulty_disk::DiskSettings::default()
        },
        always_mounts: args.disk == Some(DiskArg::Faulty),
        loses_startup_writes: args.lose_startup_writes,
        loses_synced_writes: case.loses_synced_writes,
    }
}

/// Fills in unset flags from the system's defaults. Defaults for workload flags are returned instead of
/// applied, because the caller must first check that the workload accepts them.
fn apply_defaults(args: &mut RunFlags, layout: &Layout) -> Result<Vec<Flag>, CliError> {
    let mut workload_flags = Vec::new();
    for (name, value) in layout.defaults() {
        // An explicit flag overrides the default. The exception is `--expect`, which adds to the guarantees
        // that the system declares.
        if name != "expect" && args.has(name) {
            continue;
        }
        let system = args.common.system();
        let usage_error = |why: &str| CliError::usage(format_args!("{system}: `defaults`: {why}"));

        // Parse the default as a command-line flag, so that it gets the same validation.
        let mut default =
            RunArgs::parse(&[format!("--{name}={value}")]).map_err(|error| usage_error(error.why()))?.flags;
        default.check_limits().map_err(|error| usage_error(error.why()))?;
        for expected in default.expect.drain(..) {
            workload_flags.push(
                expected.guarantee().ok_or_else(|| usage_error("for an isolation level, use `isolation`"))?,
            );
        }
        workload_flags.append(&mut default.workload_flags.0);
        *args = args.over(&default);
    }
    Ok(workload_flags)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn planned(flags: &str) -> Plan {
        let words = flags.split_whitespace().map(str::to_owned).collect_vec();
        resolve(&Case::from_args(&RunArgs::parse(&words).unwrap()).unwrap()).unwrap()
    }

    #[test]
    fn default_time_limit_covers_every_fault() {
        let limit = |flags: &str| planned(flags).load.time_limit.as_secs();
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
        assert_eq!(plan.load.rate.to_string(), "7");
    }
}
