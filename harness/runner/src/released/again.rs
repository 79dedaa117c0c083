//! Builds the command lines that repeat a run from its [`Plan`], for library callers that have no case file.
//!
//! The CLI never uses this module, so don't add new flags here.

use std::fmt::Write as _;
use std::path::Path;

pub use engine::words::{program, quote};
use system_file::Timeouts;
use workload::registry::Choice;

use crate::paths::is_file;
pub use crate::report::commands::Commands;
use crate::report::commands::DefaultCommands;
use crate::settings::Settings;
use crate::settings::layout::Layout;
use crate::settings::overrides::Overrides;
use crate::settings::plan::{Disk, Plan, Reads};

#[doc(hidden)]
impl Commands {
    /// Returns the commands for a run of this plan in this directory.
    pub fn of(plan: &Plan, folder: &Path) -> Commands {
        Commands::new(plan.repeat_command(), !plan.faults().is_empty(), &flags(plan), folder)
    }
}

impl DefaultCommands for Plan {
    fn repeat_command(&self) -> String {
        let mut words = vec![program().to_owned()];
        words.extend(self.argv.iter().skip(1).map(|word| quote(word)));
        if !self.argv.iter().any(|word| word == "--seed" || word.starts_with("--seed=")) {
            words.extend(["--seed".to_owned(), self.seed.to_string()]);
        }
        words.join(" ")
    }

    fn flags_without_faults(&self, settings: &Settings) -> String {
        flags_with(self, &settings.overrides, &settings.layout)
    }
}

/// The flags that repeat a plan, except those that choose its faults.
pub fn flags(plan: &Plan) -> String {
    flags_of_plan(plan, &Overrides::default().workload_of(plan))
}

/// Like [`flags`], but also takes the overrides and the system's layout into account.
pub fn flags_with(plan: &Plan, overrides: &Overrides, layout: &Layout) -> String {
    flags_of_plan(plan, &overrides.workload_of(plan)) + &more_flags(plan, overrides, layout)
}

fn flags_of_plan(plan: &Plan, workload: &Choice) -> String {
    let system =
        if is_file(&plan.system) { quote(&absolute(Path::new(&plan.system))) } else { quote(&plan.system) };
    let mut flags = format!(
        "--system {system} --workload {workload} --nodes {} --concurrency {} --time-limit {} --seed {}",
        plan.nodes,
        plan.concurrency(),
        plan.time_limit.as_secs_f64(),
        plan.seed
    );
    if let Some(bin) = &plan.bin {
        let _ = write!(flags, " --bin {}", quote(&absolute(bin)));
    }
    if plan.rate > 0.0 {
        let _ = write!(flags, " --rate {}", plan.rate);
    }
    for bug in &plan.bugs {
        let _ = write!(flags, " --bug {bug}");
    }
    if plan.disk == Disk::Lossy {
        flags.push_str(" --disk lossy");
    }
    if plan.reads != Reads::default() {
        let _ = write!(flags, " --reads {}", plan.reads.as_str());
    }
    if !plan.link_delay.is_zero() {
        let _ = write!(flags, " --link-delay {}", plan.link_delay.as_millis());
    }
    if let Some(network) = plan.network {
        let _ = write!(flags, " --network {}", network.as_str());
    }
    if plan.capture {
        flags.push_str(" --capture");
    }
    if let Some(url) = &plan.toxiproxy {
        let _ = write!(flags, " --toxiproxy {}", quote(url));
    }
    for (flag, value) in &plan.settings {
        let _ = write!(flags, " --set {}", quote(&format!("{flag}={value}")));
    }
    if plan.out != Plan::default().out {
        let _ = write!(flags, " --out {}", quote(&absolute(&plan.out)));
    }
    let usual = Plan::default();
    if plan.isolation != usual.isolation {
        let _ = write!(flags, " --isolation {}", plan.isolation);
    }
    if let Some(level) = plan.expect {
        let _ = write!(flags, " --expect {level}");
    }
    if plan.stay_open != usual.stay_open {
        let _ = write!(flags, " --stay-open {}", plan.stay_open);
    }
    for flag in workload.flags() {
        let _ = write!(flags, " {flag}");
    }
    if plan.fail_fast {
        flags.push_str(" --fail-fast");
    }
    if plan.strict {
        flags.push_str(" --strict");
    }
    flags
}

/// Returns the flags for the overrides, each with a leading space.
///
/// Also includes flags that have their built-in default, such as `--rate 0`, if the system file defines
/// another default that would otherwise apply.
fn more_flags(plan: &Plan, overrides: &Overrides, layout: &Layout) -> String {
    let mut more = String::new();
    for (role, count) in &overrides.role_nodes {
        let _ = write!(more, " --nodes {role}={count}");
    }
    for (role, program) in &overrides.role_programs {
        let _ = write!(more, " --bin {}", quote(&format!("{role}={}", absolute(program))));
    }
    if let Some(program) = &overrides.upgrade_to {
        let _ = write!(more, " --upgrade-to {}", quote(&absolute(program)));
    }
    if overrides.is_virtual {
        more.push_str(" --virtual-time");
    }
    if overrides.fails_on_crash {
        more.push_str(" --fail-on-crash");
    }
    let Timeouts { start, setup, op, failover, .. } = overrides.timeouts;
    for (name, limit) in [("start", start), ("setup", setup), ("op", op), ("failover", failover)] {
        if let Some(limit) = limit {
            let _ = write!(more, " --{name}-timeout {}", limit.as_secs_f64());
        }
    }

    let disks = overrides.disks;
    let usual = faulty_disk::Settings::default();
    let of_disks = [
        (overrides.mounts_disks, "--disk faulty".to_owned()),
        (overrides.loses_startup_writes, "--lose-startup-writes".to_owned()),
        (disks.rules.names != usual.rules.names, format!("--crash-model {}", disks.rules.names.name())),
        (disks.rules.sector != usual.rules.sector, format!("--sector {}", disks.rules.sector.bytes())),
        (disks.sync_delay != usual.sync_delay, format!("--sync-delay {}", disks.sync_delay.as_millis())),
        (disks.capacity != usual.capacity, format!("--disk-size {}", disks.capacity >> 20)),
    ];
    for (_, flag) in of_disks.iter().filter(|(is_given, _)| *is_given) {
        let _ = write!(more, " {flag}");
    }

    let usual = Plan::default();
    let omitted = [
        ("isolation", (plan.isolation == usual.isolation).then(|| usual.isolation.to_string())),
        ("stay-open", (plan.stay_open == usual.stay_open).then(|| usual.stay_open.to_string())),
        ("rate", (plan.rate <= 0.0).then(|| "0".to_owned())),
        ("link-delay", plan.link_delay.is_zero().then(|| "0".to_owned())),
    ];
    for (flag, value) in omitted {
        if let Some(value) = value.filter(|_| layout.defaults.contains_key(flag)) {
            let _ = write!(more, " --{flag} {value}");
        }
    }
    more
}

/// Makes a path absolute, because the command may be run from a different directory.
fn absolute(path: &Path) -> String {
    std::path::absolute(path).unwrap_or_else(|_| path.to_owned()).to_string_lossy().into_owned()
}

#[cfg(test)]
mod tests {
    use std::path::PathBuf;

    use super::*;

    #[test]
    fn commands_name_the_program_and_every_setting() {
        let argv = ["/opt/harness", "run", "--set", "a=b c"].map(str::to_owned).into();
        let settings = [("a".to_owned(), "b c".to_owned())].into();
        let bin = Some(PathBuf::from("/opt/my etcd"));
        let plan = Plan { seed: 7, argv, settings, bin, ..Plan::default() };
        let commands = Commands::of(&plan, Path::new("/runs/1"));
        assert!(commands.repeat.ends_with("run --set 'a=b c' --seed 7"), "{}", commands.repeat);
        assert!(commands.check.ends_with("check /runs/1"));
        assert_eq!(commands.same_faults, None, "there were no faults");
        assert!(flags(&plan).ends_with("--seed 7 --bin '/opt/my etcd' --set 'a=b c'"), "{}", flags(&plan));
        let plan = Plan { out: PathBuf::from("/my runs"), ..plan };
        assert!(flags(&plan).ends_with("--set 'a=b c' --out '/my runs'"), "{}", flags(&plan));
    }
}
