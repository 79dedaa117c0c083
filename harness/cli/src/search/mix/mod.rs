//! Decides which faults, workloads and settings a search may vary, given the user's flags and the system.
//!
//! - [`sampling`] and [`faults`] list the possible choices for each run.
//! - [`planner`] picks among them, and prefers untried combinations.
//! - [`opening`] defines the *goals* of the first runs, which try each basic choice once.
//! - [`pace`] adjusts the timing of each case to the system's speed.
//! - [`sweeps`] schedules the runs that inject faults at each request between roles.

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
use std::sync::Mutex;
use std::time::Duration;

use faulty_disk::model::NameModel;
use history::text::count;
use itertools::Itertools as _;
use nemesis::{FaultEntry, FaultList, Kind, Link};
use report::exit::CliError;
use report::series::Definition;
use report::words::quote;
use report::{Fact, Rule, RunOutcome, RunVerdict};
use runner::{Plan, Variation};
use workload::registry;

use self::pace::Pace;
use self::sampling::Batch;
pub(super) use self::sweeps::SweepProgress;
use super::calibration::{Calibration, Failover};
use super::known::KnownFindings;
use crate::args::{NodeCount, RunArgs, RunFlags};
use crate::case::Case;
use crate::plan::resolve;
use crate::run::series::{checksum_of_files, portable_command, requested_faults};

/// A light load in operations per second, for runs that mostly wait, such as calibration runs and runs with a
/// long fault.
const LOW_RATE: f64 = 100.0;

/// The names of the dimensions in which the planner makes choices. The keys of the system file's `vary` are
/// dimensions too, so `NODES` and `WORKLOAD` must match those keys.
mod dimension {
    pub(super) const NODES: &str = "nodes";
    pub(super) const WORKLOAD: &str = "workload";
    pub(super) const PATTERN: &str = "fault pattern";
    pub(super) const FAULT: &str = "fault entry";
    pub(super) const LINKS: &str = "cut links";
    pub(super) const LONG_FAULT: &str = "long fault";
    pub(super) const POSIX: &str = "posix model";

    /// Returns the name of the planner's yes-or-no choice of whether a run uses this group of settings from
    /// the system file's `vary` key.
    pub(super) fn variation(group: usize) -> String {
        format!("variation {group}")
    }
}

/// The choices from which the cases of a search are sampled.
pub(super) struct Mix {
    /// The user's flags, except `--nemesis`, `--chain`, `--seed` and `--fail-fast`.
    fixed: Case,
    /// The user's flags as a JSON object, cached for the frequent lookups in `is_fixed`.
    fixed_flags: serde_json::Value,
    /// The plan that results from the user's flags alone, without sampled values.
    plan: Plan,
    /// The entries of `--nemesis` that inject faults at every request. They get their own runs.
    sweeps: Vec<FaultEntry>,
    /// The other entries of `--nemesis`.
    faults: Vec<FaultEntry>,
    /// The entries of `faults`, plus a variant such as `kill:db` for each non-default role that supports the
    /// fault.
    aimed_faults: Vec<FaultEntry>,
    /// The `--nemesis` entries for runs that shrink the cluster to one node. Empty if the search has no such
    /// runs.
    single_node_faults: Vec<FaultEntry>,
    /// The groups in the system file's `vary` that the user's flags don't override.
    variations: Vec<Variation>,
    /// The value of `--nemesis`, if it was given.
    named_faults: Option<FaultList>,
    /// The value of `--chain`, if it was given.
    chain: Option<u32>,
    workloads: Vec<&'static str>,
    /// True if a run ends at its first violation, which saves time.
    pub(super) stops_at_violation: bool,
    /// The first seed of the search. Each case depends on its seed's offset from this seed.
    pub(super) first_seed: u64,
    /// The timing parameters for generated runs. `None` if the user has set the timing, or if the cluster is
    /// external.
    pace: Option<Pace>,
    /// The links on which one node called another during the calibration run.
    pub(super) calls: Vec<Link>,
    batch: Mutex<Batch>,
}

impl Mix {
    pub(super) fn has_containers(&self) -> bool {
        self.plan.layout.has_containers()
    }

    /// Returns the mix for the flags of `harness search`. Rejects flags that no run would accept.
    pub(super) fn new(mut fixed: Case) -> Result<Mix, CliError> {
        // Don't pass these flags directly to each run. `--seed` and `--fail-fast` apply to the search as a
        // whole, and `--chain` is added once the faults are chosen.
        fixed.chosen.seed = None;
        fixed.chosen.fail_fast = false;
        let chain = fixed.chosen.chain.take();
        // Validate the flags without `--long-fault` and `--steer-elections`, because they require the
        // `--chain` that is only added to generated cases.
        let mut without_chain = fixed.clone();
        without_chain.chosen.long_fault = None;
        without_chain.chosen.steer_elections = false;
        let plan = resolve(&without_chain)?;
        let named = fixed.chosen.common.nemesis.take();

        let mut mix = Mix {
            fixed_flags: fixed.chosen.to_object(),
            fixed,
            plan,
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
            return Err(CliError::usage(
                "--long-fault and --steer-elections can't be combined with --interval, --schedule or --nemesis none",
            ));
        }
        mix.select_sweeps();
        if (needs_chain || chain.is_some()) && mix.faults.is_empty() && !mix.sweeps.is_empty() {
            return Err(CliError::usage(
                "--chain, --long-fault and --steer-elections don't apply to faults at requests",
            ));
        }
        mix.workloads = mix.possible_workloads();
        mix.variations =
            mix.plan.system.spec().variations.iter().filter(|group| mix.may_vary(group)).cloned().collect();
        mix.check_variations()?;
        mix.aimed_faults = mix.faults_on_each_role();
        mix.single_node_faults = mix.faults_on_single_node();
        if mix.is_fixed("long-fault") && !mix.single_node_faults.iter().any(faults::can_last_long) {
            mix.single_node_faults.clear();
        }
        Ok(mix)
    }

    /// Sets the timing of generated runs from the system's `measured` speed and the search's time `budget`.
    /// Does nothing if the user has set the timing, or if the cluster is external.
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

    /// Adds the workload, crash model and one-way partition that a run tested to its coverage. All other
    /// choices get a count of 0, so that the summary can list those that were never tested.
    pub(super) fn add_coverage(&self, case: &Case, outcome: &mut RunOutcome) {
        sweeps::count_faults(outcome);
        let is_conclusive =
            outcome.finding.as_ref().is_none_or(|finding| finding.verdict() == RunVerdict::Invalid);
        for workload in self.all_workloads() {
            let is_tested = is_conclusive && workload == self.workload_of(case);
            outcome.coverage.add_workload(&workload, is_tested.into());
        }
        let has_power = self.aimed_faults.iter().any(|entry| entry.kind() == Some(Kind::Power));
        if has_power && !self.is_fixed("crash-model") {
            let is_posix = case.generated.crash_model.rules().names == NameModel::Posix;
            let is_tested = is_conclusive && is_posix && outcome.coverage.effective(Kind::Power.name()) > 0;
            outcome.coverage.add(Fact::POSIX_RUN, is_tested.into());
        }
        let has_cut = is_conclusive && outcome.coverage.effective(Kind::Partition.name()) > 0;
        for (cuts, _) in self.link_cuts() {
            // Skip the combined list of links without traffic, which would only clutter the summary.
            if let [cut] = &cuts.entries[..] {
                let is_tested = has_cut && case.generated.common.nemesis().entries.contains(cut);
                outcome.coverage.add_link_cut(&cut.to_string(), is_tested.into());
            }
        }
    }

    /// The faults that the system allows, and that this machine can cause. `wipe` is left out, because a
    /// correct system need not survive it.
    fn possible_faults(&self) -> Vec<FaultEntry> {
        let fair = self.plan.system.spec().allowed_faults().into_iter().filter(|kind| kind.is_fair());
        let built_in = fair.map(|kind| FaultEntry::new(kind.name(), None));
        let own = self.plan.layout.roles().custom_faults().map(|name| FaultEntry::new(name, None));
        // Maintenance affects the other users of an external cluster, so it must be requested by name.
        let own = own.filter(|entry| !(self.has_running_nodes() && entry.is(faults::MAINTENANCE)));
        built_in.chain(own).filter(|entry| self.accepts_fault(entry, None)).collect()
    }

    fn faults_on_each_role(&self) -> Vec<FaultEntry> {
        let roles = self.plan.layout.roles();
        let mut entries = self.faults.clone();
        for role in roles.as_slice().iter().filter(|role| *role != roles.default_role()) {
            // Add a role only to built-in faults without a target. User-defined faults and maintenance
            // commands define their own targets.
            let open = self.faults.iter().filter(|entry| entry.target.is_none() && entry.kind().is_some());
            let aimed = open.map(|entry| FaultEntry::new(&entry.name, Some(role.name())));
            entries.extend(
                aimed.filter(|entry| !self.faults.contains(entry) && self.accepts_fault(entry, None)),
            );
        }
        entries
    }

    fn faults_on_single_node(&self) -> Vec<FaultEntry> {
        let is_cluster = self.plan.node_count() > 1 && self.plan.layout.roles().as_slice().len() == 1;
        let is_listed = self.varied_values(dimension::NODES).any(|(_, count)| count == "1");
        // Never shrink an in-memory system to one node, because it needs a replica to survive a crash.
        if !is_cluster || self.plan.layout.loses_data || !(self.may_vary_nodes() || is_listed) {
            return Vec::new();
        }
        // Exclude faults that a single node can't be expected to survive: disk damage that replicas would
        // repair, and targeted or user-defined faults, which may assume other nodes.
        let is_fair = |entry: &&FaultEntry| {
            let kind = faults::kind_of(entry);
            entry.target.is_none() && kind != Kind::Custom && !kind.may_need_repair()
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
        let groups = &self.plan.system.spec().variations;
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
        let mut names = vec![self.plan.workload.name().to_owned()];
        names.extend(self.varied_values(dimension::WORKLOAD).map(|(_, name)| name.clone()));
        names.extend(self.workloads.iter().map(ToString::to_string));
        names.into_iter().unique().collect()
    }

    pub(super) fn workload_of<'a>(&self, case: &'a Case) -> &'a str {
        case.generated.common.workload.as_deref().unwrap_or(self.plan.workload.name())
    }

    /// Returns the supported workloads other than the default.
    ///
    /// The result is empty if the user chose a workload, or if the system file defines its own ops. It is
    /// also empty with a client program, which may implement only the default workload.
    fn possible_workloads(&self) -> Vec<&'static str> {
        let is_settled = self.is_fixed("workload") || self.plan.system.protocol().spec().starts_programs;
        let usual = self.plan.workload.name();
        if is_settled || usual == workload::application::NAME {
            return Vec::new();
        }
        let others = registry::entries().iter().map(registry::Entry::name).filter(|name| *name != usual);
        others.filter(|name| self.accepts(|flags| flags.common.workload = Some((*name).to_owned()))).collect()
    }

    /// Rejects invalid values in the system file's `vary`, which the search would otherwise skip silently.
    fn check_variations(&self) -> Result<(), CliError> {
        for variation in &self.variations {
            for (name, values) in variation.settings().filter(|(name, _)| !name.contains(':')) {
                for value in values {
                    let usage_error = |error: CliError| {
                        CliError::usage(format_args!("{}: `vary`: {}", self.plan.source(), error.why()))
                    };
                    let mut alone =
                        Case { generated: varied(name, value).map_err(usage_error)?, ..Case::default() };
                    alone.chosen.common.system = Some(self.plan.source().to_owned());
                    alone.chosen.bin.clone_from(&self.fixed.chosen.bin);
                    resolve(&alone).map_err(usage_error)?;
                }
            }
        }
        Ok(())
    }

    /// True if the flags that `generate` sets are valid in combination with the user's flags.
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

    /// True if the system file's `vary` lists this workload, so that it must work.
    pub(super) fn lists_workload(&self, workload: &str) -> bool {
        self.varied_values(dimension::WORKLOAD).any(|(_, listed)| listed == workload)
    }

    /// True if runs can get this fault on the nodes of the default role, whose leader the harness observes.
    pub(super) fn has_fault(&self, kind: Kind) -> bool {
        self.faults.iter().any(|entry| self.is_on_default_role(entry, kind))
    }

    /// True if a `--nemesis` entry, such as `kill` or `kill:db.leader`, is of this `kind` and targets nodes
    /// of the default role.
    fn is_on_default_role(&self, entry: &FaultEntry, kind: Kind) -> bool {
        let roles = self.plan.layout.roles();
        let role = entry.role().and_then(|name| roles.get(name)).unwrap_or(roles.default_role());
        entry.kind() == Some(kind) && !entry.targets_links() && role == roles.default_role()
    }

    /// True if the system should replace a leader that has failed, and a run would see that.
    pub(super) fn expects_failover(&self) -> bool {
        let layout = &self.plan.layout;
        let has_timeout = layout.failover_timeout().is_some();
        layout.can_show_failover() && (has_timeout || self.plan.system.protocol().spec().elects_leaders)
    }

    /// True if the cluster may have a leader, but the harness can't identify it. Applications are excluded,
    /// because they usually have no leader.
    pub(super) fn is_leader_hidden(&self) -> bool {
        let layout = &self.plan.layout;
        layout.roles().default_role().nodes().len() > 1
            && !layout.can_show_failover()
            && !self.is_application()
    }

    fn is_application(&self) -> bool {
        self.plan.workload.name() == workload::application::NAME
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
        if self.plan.load.rate == 0.0 {
            case.generated.common.rate = Some(LOW_RATE);
        }
        case
    }

    pub(super) fn plan(&self) -> &Plan {
        &self.plan
    }

    /// True if the user has set none of the settings in this `vary` group, not even for a single node or
    /// role.
    fn may_vary(&self, variation: &Variation) -> bool {
        let without_owner = |name: &str| name.rsplit(':').next().unwrap_or(name).to_owned();
        let is_set =
            |name| self.plan.nodes.settings.keys().any(|set| without_owner(set) == without_owner(name));
        variation.settings().all(|(name, _)| {
            if Variation::FLAGS.contains(&name) { !self.is_fixed(name) } else { !is_set(name) }
        })
    }

    pub(super) fn has_running_nodes(&self) -> bool {
        self.plan.layout.has_running_nodes()
    }

    /// The kinds of fault that the user has asked for by their names.
    pub(super) fn listed_faults(&self) -> BTreeSet<String> {
        let is_listed = self.named_faults.as_ref().is_some_and(|list| !list.is_all());
        if !is_listed {
            return BTreeSet::new();
        }
        requested_faults(&self.plan).into_iter().chain(self.required_sweep_faults()).collect()
    }

    /// Returns the files that must be unchanged for a part to resume.
    pub(super) fn inputs(&self) -> Result<report::series::Inputs, CliError> {
        crate::run::series::inputs(&self.plan)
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
        Definition::new(command, checksum_of_files(&self.plan), seeds, rule)
    }
}

impl fmt::Display for Mix {
    /// Describes the search, as in `raft, 12 workloads and the faults kill, pause`.
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}, ", self.plan.system.spec().name)?;
        match self.all_workloads().len() {
            1 => write!(f, "the workload {}", self.plan.workload)?,
            all => write!(f, "{}", count(all, "workload"))?,
        }
        match &self.all_faults()[..] {
            [] if self.is_fixed("schedule") => f.write_str(" and the schedule"),
            [] => f.write_str(" and no faults"),
            faults => write!(f, " and the faults {}", faults.iter().join(", ")),
        }
    }
}

/// Returns the flag for an entry of the system file's `vary`.
fn varied(name: &str, value: &str) -> Result<RunFlags, CliError> {
    let is_flag = Variation::FLAGS.contains(&name);
    let word = if is_flag { format!("--{name}={value}") } else { format!("--set={name}={value}") };
    Ok(RunArgs::parse(&[word])?.flags)
}
