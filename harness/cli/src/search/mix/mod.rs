//! Decides which faults, workloads and settings a search may vary, given the user's flags and the system.
//!
//! [`sampling`] and [`faults`] offer these choices to the [`planner`], which first covers the goals of the
//! [`opening`] and then prefers untried pairs. [`pace`] fits the timing of each case to the system. Some runs
//! are [`sweeps`] instead, which inject faults at requests.

mod faults;
mod opening;
mod pace;
mod planner;
mod sampling;
mod sweeps;
#[cfg(test)]
mod tests;

use std::collections::BTreeSet;
use std::fmt;
use std::ops::Range;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use engine::{Outcome, Rule, Verdict};
use frontend::exit::Refusal;
use frontend::flags::{count, quote};
use frontend::series::Definition;
use itertools::Itertools as _;
use nemesis::{FaultEntry, FaultList, Kind, Link};
use runner::system::System;
use runner::{Plan, Variation};
use workload::registry;

use self::pace::Pace;
use self::sampling::Batch;
pub(super) use self::sweeps::SweepProgress;
use super::calibration::{Calibration, Failover};
use super::known::KnownFindings;
use crate::args::{NodeCount, RunArgs, RunFlags};
use crate::case::Case;
use crate::plan::{Settings, resolve};
use crate::run::series::{checksum_of_files, portable_command, requested_faults};

/// The operations per second in runs that mostly wait.
const LOW_RATE: f64 = 100.0;

/// The dimensions that goals refer to. Each key of `vary` is a dimension too, including the first two here.
mod dimension {
    pub(super) const NODES: &str = "nodes";
    pub(super) const WORKLOAD: &str = "workload";
    pub(super) const PATTERN: &str = "fault pattern";
    pub(super) const FAULT: &str = "fault entry";
    pub(super) const LINKS: &str = "cut links";
    pub(super) const LONG_FAULT: &str = "long fault";
    pub(super) const POSIX: &str = "posix model";

    /// Returns the dimension that says whether a run uses this group of `vary`.
    pub(super) fn variation(group: usize) -> String {
        format!("variation {group}")
    }
}

/// The choices from which the cases of a search are sampled.
pub(super) struct Mix {
    /// The user's flags, except `--nemesis` and `--chain`.
    fixed: Case,
    /// The user's flags as a JSON object, because each generated case looks up many of them.
    fixed_flags: serde_json::Value,
    /// The run that these flags alone would make.
    plan: Plan,
    settings: Settings,
    system: Arc<dyn System>,
    /// The entries of `--nemesis` that inject faults at every request. They get their own runs.
    sweeps: Vec<FaultEntry>,
    /// The other entries of `--nemesis`.
    faults: Vec<FaultEntry>,
    /// The same entries, followed by a copy for each further role that they can hit.
    aimed_faults: Vec<FaultEntry>,
    /// The entries for runs that shrink the cluster to one node. Empty if there are no such runs.
    single_node_faults: Vec<FaultEntry>,
    /// The groups of `vary` that the user's flags leave open.
    variations: Vec<Variation>,
    /// The value of `--nemesis`, if it was given.
    named_faults: Option<FaultList>,
    /// The value of `--chain`, if it was given.
    chain: Option<u32>,
    workloads: Vec<&'static str>,
    /// True if a run ends at its first violation, which saves time.
    pub(super) stops_at_violation: bool,
    /// The first seed of the search, where the opening begins.
    pub(super) first_seed: u64,
    /// Present if the search chooses the timing of its runs.
    pace: Option<Pace>,
    /// The calls between nodes that calibration has seen.
    pub(super) calls: Vec<Link>,
    batch: Mutex<Batch>,
}

impl Mix {
    pub(super) fn has_containers(&self) -> bool {
        self.settings.layout.has_containers()
    }

    /// Returns the mix for the flags of `harness search`. Rejects flags that no run would accept.
    pub(super) fn new(mut fixed: Case) -> Result<Mix, Refusal> {
        // For a search, these flags mean something else than for its runs.
        fixed.chosen.seed = None;
        fixed.chosen.fail_fast = false;
        let chain = fixed.chosen.chain.take();
        // These two flags need a chain, which only the generated cases have.
        let mut without_chain = fixed.clone();
        without_chain.chosen.long_fault = None;
        without_chain.chosen.steer_elections = false;
        let (plan, settings) = resolve(&without_chain)?;
        let system = plan.check_with(&settings.overrides).map_err(Refusal::wrong)?;
        let named = fixed.chosen.common.nemesis.take();

        let mut mix = Mix {
            fixed_flags: fixed.chosen.to_object(),
            fixed,
            plan,
            settings,
            system,
            sweeps: Vec::new(),
            faults: Vec::new(),
            aimed_faults: Vec::new(),
            single_node_faults: Vec::new(),
            variations: Vec::new(),
            named_faults: named,
            chain,
            workloads: Vec::new(),
            stops_at_violation: true,
            first_seed: 0,
            pace: None,
            calls: Vec::new(),
            batch: Mutex::default(),
        };
        mix.faults = match &mix.named_faults {
            Some(list) if list.is_all() => mix.possible_faults(),
            Some(list) => list.entries.clone(),
            None if mix.has_running_nodes() || mix.is_fixed("schedule") => Vec::new(),
            None => mix.possible_faults(),
        };
        let needs_chain = mix.is_fixed("long-fault") || mix.is_fixed("steer-elections");
        if needs_chain && (mix.faults.is_empty() || mix.is_fixed("interval")) {
            return Err(Refusal::wrong(
                "--long-fault and --steer-elections can't be combined with --interval, --schedule or --nemesis none",
            ));
        }
        mix.select_sweeps();
        if (needs_chain || chain.is_some()) && mix.faults.is_empty() && !mix.sweeps.is_empty() {
            return Err(Refusal::wrong(
                "--chain, --long-fault and --steer-elections don't apply to faults at requests",
            ));
        }
        mix.workloads = mix.possible_workloads();
        mix.variations = mix.system.variations().into_iter().filter(|group| mix.may_vary(group)).collect();
        mix.check_variations()?;
        mix.aimed_faults = mix.faults_on_each_role();
        mix.single_node_faults = mix.faults_on_single_node();
        if mix.is_fixed("long-fault") && !mix.single_node_faults.iter().any(faults::can_last_long) {
            mix.single_node_faults.clear();
        }
        Ok(mix)
    }

    /// Fits the runs to the `budget` of the search, unless the user decides their timing.
    pub(super) fn set_pace(&mut self, measured: Option<Calibration>, budget: Duration) {
        if self.is_fixed("interval") || self.is_fixed("schedule") || self.has_running_nodes() {
            return;
        }
        // Without a measurement, assume that the system is fast unless a flag says otherwise.
        let mut calibration = measured.unwrap_or_default();
        let duration = |seconds: Option<f64>| Duration::try_from_secs_f64(seconds?).ok();
        if let Some(time) = duration(self.fixed.chosen.failover_time) {
            calibration.failover = Failover::After(time);
        }
        calibration.recovery = duration(self.fixed.chosen.recovery_time).or(calibration.recovery);
        self.pace = Some(Pace { calibration, budget });
    }

    /// Counts the workload and the one-way cut that a run tested. It lists the others too, so that the
    /// summary can name those that no run got to.
    pub(super) fn add_coverage(&self, case: &Case, outcome: &mut Outcome) {
        sweeps::count_faults(outcome);
        let is_conclusive =
            outcome.finding.as_ref().is_none_or(|finding| finding.verdict() == Verdict::Invalid);
        for workload in self.all_workloads() {
            let is_tested = is_conclusive && workload == self.workload_of(case);
            outcome.coverage.add_workload(&workload, is_tested.into());
        }
        let has_cut = is_conclusive && outcome.coverage.effective(Kind::Partition.name()) > 0;
        for (cuts, _) in self.link_cuts() {
            // Links without traffic share a list, and would only clutter the summary.
            if let [cut] = &cuts.entries[..] {
                let is_tested = has_cut && case.generated.common.nemesis().entries.contains(cut);
                outcome.coverage.add_link_cut(&cut.to_string(), is_tested.into());
            }
        }
    }

    /// The faults that the system allows, and that this machine can cause.
    fn possible_faults(&self) -> Vec<FaultEntry> {
        let fair = self.system.allowed_faults().into_iter().filter(|kind| kind.is_fair());
        let built_in = fair.map(|kind| FaultEntry::new(kind.name(), None));
        let own = self.settings.layout.roles().own_faults().map(|name| FaultEntry::new(name, None));
        // Maintenance affects the other users of an external cluster, so it must be requested by name.
        let own = own.filter(|entry| !(self.has_running_nodes() && entry.is(faults::MAINTENANCE)));
        built_in.chain(own).filter(|entry| self.accepts_fault(entry, None)).collect()
    }

    fn faults_on_each_role(&self) -> Vec<FaultEntry> {
        let roles = self.settings.layout.roles();
        let mut entries = self.faults.clone();
        for role in roles.as_slice().iter().filter(|role| *role != roles.default_role()) {
            // User-defined faults and maintenance commands already know their roles.
            let open = self.faults.iter().filter(|entry| entry.target.is_none() && entry.kind().is_some());
            let aimed = open.map(|entry| FaultEntry::new(&entry.name, Some(role.name())));
            entries.extend(
                aimed.filter(|entry| !self.faults.contains(entry) && self.accepts_fault(entry, None)),
            );
        }
        entries
    }

    fn faults_on_single_node(&self) -> Vec<FaultEntry> {
        let is_cluster = self.plan.nodes > 1 && self.settings.layout.roles().as_slice().len() == 1;
        let is_listed = self.varied_values(dimension::NODES).any(|(_, count)| count == "1");
        // A system that keeps its data in memory needs a replica to survive any crash.
        if !is_cluster || self.system.loses_data() || !(self.may_vary_nodes() || is_listed) {
            return Vec::new();
        }
        // A cluster may rely on replicas to repair a disk, and a target or a user-defined fault may expect
        // other nodes.
        let is_fair = |entry: &&FaultEntry| {
            entry.target.is_none() && faults::spec(entry).is_some_and(|spec| !spec.may_need_repair)
        };
        self.faults
            .iter()
            .filter(is_fair)
            .filter(|entry| self.accepts_fault(entry, Some(1)))
            .cloned()
            .collect()
    }

    fn accepts_fault(&self, entry: &FaultEntry, nodes: Option<u16>) -> bool {
        self.accepts(|flags| {
            flags.common.nemesis = Some(vec![entry.clone()].into());
            flags.common.node_counts.extend(nodes.map(|count| NodeCount { role: None, count }));
        })
    }

    /// True if the search chooses the number of nodes, rather than the user or the system's `vary`.
    pub(super) fn may_vary_nodes(&self) -> bool {
        let groups = self.system.variations();
        let is_varied = groups.iter().flat_map(Variation::settings).any(|(name, _)| name == dimension::NODES);
        !is_varied && !self.is_fixed("nodes") && !self.has_running_nodes()
    }

    /// Returns the values that `vary` lists for a key, each with the index of its group.
    fn varied_values(&self, key: &'static str) -> impl Iterator<Item = (usize, &String)> {
        self.variations.iter().enumerate().flat_map(move |(index, group)| {
            let values =
                group.settings().filter(move |(name, _)| *name == key).flat_map(|(_, values)| values);
            values.map(move |value| (index, value))
        })
    }

    /// Returns the workloads that runs can have, the default first.
    pub(super) fn all_workloads(&self) -> Vec<String> {
        let mut names = vec![self.settings.workload.entry().name().to_owned()];
        names.extend(self.varied_values(dimension::WORKLOAD).map(|(_, name)| name.clone()));
        names.extend(self.workloads.iter().map(ToString::to_string));
        names.into_iter().unique().collect()
    }

    pub(super) fn workload_of<'a>(&self, case: &'a Case) -> &'a str {
        case.generated.common.workload.as_deref().unwrap_or(self.settings.workload.entry().name())
    }

    /// The other workloads that the system serves. A client program may know only its usual one.
    fn possible_workloads(&self) -> Vec<&'static str> {
        let is_settled = self.is_fixed("workload") || self.system.protocol().starts_programs();
        let usual = self.settings.workload.entry().name();
        if is_settled || usual == workload::application::NAME {
            return Vec::new();
        }
        let others = registry::entries().iter().map(registry::Entry::name).filter(|name| *name != usual);
        others.filter(|name| self.accepts(|flags| flags.common.workload = Some((*name).to_owned()))).collect()
    }

    /// Refuses a value of the system file that no case could have, since it would never be tested.
    fn check_variations(&self) -> Result<(), Refusal> {
        for variation in &self.variations {
            for (name, values) in variation.settings().filter(|(name, _)| !name.contains(':')) {
                for value in values {
                    let wrong = |error: Refusal| {
                        Refusal::wrong(format_args!("{}: `vary`: {}", self.plan.system, error.why()))
                    };
                    let mut alone =
                        Case { generated: varied(name, value).map_err(wrong)?, ..Case::default() };
                    alone.chosen.common.system = Some(self.plan.system.clone());
                    alone.chosen.bin.clone_from(&self.fixed.chosen.bin);
                    resolve(&alone).map_err(wrong)?;
                }
            }
        }
        Ok(())
    }

    /// True if a run with the user's flags would accept this generated one.
    fn accepts(&self, generate: impl FnOnce(&mut RunFlags)) -> bool {
        let mut case = self.fixed.clone();
        case.chosen.long_fault = None;
        case.chosen.steer_elections = false;
        generate(&mut case.generated);
        resolve(&case).is_ok()
    }

    /// True if the user has given this flag.
    pub(super) fn is_fixed(&self, flag: &str) -> bool {
        self.fixed_flags.get(flag).is_some()
    }

    /// True if the system file lists the workloads to try, so that each of them must work.
    pub(super) fn lists_workloads(&self) -> bool {
        self.system.variations().iter().flat_map(Variation::settings).any(|(name, _)| name == "workload")
    }

    /// True if runs can get this fault on the nodes of the default role, whose leader the harness observes.
    pub(super) fn has_fault(&self, kind: Kind) -> bool {
        self.faults.iter().any(|entry| self.is_on_default_role(entry, kind))
    }

    /// True if an entry of `--nemesis`, such as `kill` or `kill:db.leader`, can take nodes of the default
    /// role away with this fault.
    fn is_on_default_role(&self, entry: &FaultEntry, kind: Kind) -> bool {
        let roles = self.settings.layout.roles();
        let role = entry.role().and_then(|name| roles.get(name)).unwrap_or(roles.default_role());
        entry.kind() == Some(kind) && !entry.targets_links() && role == roles.default_role()
    }

    /// True if the system should replace a leader that has failed, and a run would see that.
    pub(super) fn expects_failover(&self) -> bool {
        let Settings { layout, overrides, .. } = &self.settings;
        let has_timeout = layout.failover_timeout().or(overrides.timeouts.failover).is_some();
        layout.can_show_failover() && (has_timeout || self.system.protocol().elects_leaders())
    }

    /// True if there are several nodes that may have a leader, but no way to find it. The nodes of an
    /// application are usually all alike.
    pub(super) fn is_leader_hidden(&self) -> bool {
        let layout = &self.settings.layout;
        layout.roles().default_role().nodes().len() > 1
            && !layout.can_show_failover()
            && !self.is_application()
    }

    fn is_application(&self) -> bool {
        self.settings.workload.entry().name() == workload::application::NAME
    }

    fn all_faults(&self) -> Vec<FaultEntry> {
        self.faults.iter().chain(&self.sweeps).cloned().collect()
    }

    /// Returns a case with only the user's flags, a light load and no faults.
    pub(super) fn plain_case(&self) -> Case {
        let mut case = self.fixed.clone();
        case.clear_faults();
        case.chosen.upgrade_to = None;
        case.generated.seed = Some(0);
        if self.plan.rate == 0.0 {
            case.generated.common.rate = Some(LOW_RATE);
        }
        case
    }

    pub(super) fn settings(&self) -> &Settings {
        &self.settings
    }

    /// Whether the user has left all settings of a variation open, for all nodes.
    fn may_vary(&self, variation: &Variation) -> bool {
        let without_owner = |name: &str| name.rsplit(':').next().unwrap_or(name).to_owned();
        let is_set = |name| self.plan.settings.keys().any(|set| without_owner(set) == without_owner(name));
        variation.settings().all(|(name, _)| {
            if Variation::FLAGS.contains(&name) { !self.is_fixed(name) } else { !is_set(name) }
        })
    }

    pub(super) fn has_running_nodes(&self) -> bool {
        self.settings.layout.has_running_nodes()
    }

    /// The kinds of fault that the user has asked for by their names.
    pub(super) fn listed_faults(&self) -> BTreeSet<String> {
        let is_listed = self.named_faults.as_ref().is_some_and(|list| !list.is_all());
        if !is_listed {
            return BTreeSet::new();
        }
        requested_faults(&self.settings, &self.plan).into_iter().chain(self.required_sweep_faults()).collect()
    }

    /// Returns the settings that all parts of a split search must share.
    pub(super) fn definition(
        &self,
        seeds: Range<u64>,
        budget: Duration,
        ignored: &[String],
        known: &KnownFindings,
        rule: Rule,
    ) -> Definition {
        let mut flags = self.fixed.flags();
        flags.common.nemesis = Some(self.all_faults().into());
        flags.chain = self.chain;
        let ignored = ignored.iter().map(|pattern| format!(" --ignore {}", quote(pattern))).join("");
        let command = portable_command("search", &self.plan, flags);
        let command = format!("{command}{ignored}{} --for {}", known.fingerprint(), budget.as_secs_f64());
        Definition::new(command, checksum_of_files(&self.plan, &self.settings.overrides), seeds, rule)
    }
}

impl fmt::Display for Mix {
    /// Such as `raft, 12 workloads and the faults kill, pause`.
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}, ", self.system.name())?;
        match self.all_workloads().len() {
            1 => write!(f, "the workload {}", self.settings.workload)?,
            all => write!(f, "{}", count(all as u64, "workload"))?,
        }
        match &self.all_faults()[..] {
            [] if self.is_fixed("schedule") => f.write_str(" and the schedule"),
            [] => f.write_str(" and no faults"),
            faults => write!(f, " and the faults {}", faults.iter().join(", ")),
        }
    }
}

/// Returns the flag for an entry of the system file's `vary`.
fn varied(name: &str, value: &str) -> Result<RunFlags, Refusal> {
    let is_flag = Variation::FLAGS.contains(&name);
    let word = if is_flag { format!("--{name}={value}") } else { format!("--set={name}={value}") };
    Ok(RunArgs::parse(&[word])?.flags)
}
