//! Generates the cases of a search.
//!
//! Each case has a few kinds of fault instead of all, since some bugs need the same fault five times in a row, and other
//! faults hide them (Groce et al., "Swarm Testing", 2012). Load, latency and the system's own settings vary as well: on
//! loopback hardly any message is in flight, and only a high rate reaches a snapshot, while a low one keeps a lost write
//! from being overwritten.

use std::collections::BTreeSet;
use std::fmt;
use std::ops::Range;
use std::sync::Arc;
use std::time::Duration;

use engine::Rule;
use faulty_disk::model::Sector;
use frontend::exit::Refusal;
use frontend::flags::{count, quote};
use frontend::series::Definition;
use itertools::Itertools as _;
use nemesis::{Kind, Roles};
use rand::seq::IndexedRandom as _;
use rand::{Rng, RngExt as _, SeedableRng as _};
use rand_chacha::ChaCha8Rng;
use runner::system::System;
use runner::{Plan, Variation};
use workload::registry;

use super::known::KnownFindings;
use super::pace::Pace;
use crate::args::{NodeCount, RunArgs, RunFlags};
use crate::case::Case;
use crate::plan::{Settings, resolve};
use crate::run::series::{checksum_of_files, portable_command, requested_faults};

/// The maximum number of attempts to sample a combination that the system accepts.
const MAX_DRAWS: usize = 50;
/// The maximum number of kinds of fault in one run.
const MAX_KINDS: usize = 4;
/// The faults that the first run of a search gets, because they find the most bugs. On a slow system, there may be
/// time for only a few runs.
const FIRST_FAULTS: [Kind; 3] = [Kind::Power, Kind::Partition, Kind::Kill];
/// The kinds of fault that `--long-fault` applies to.
const LONG_FAULTS: [Kind; 3] = [Kind::Partition, Kind::Kill, Kind::Pause];
/// The operations per second in runs that mostly wait.
const LOW_RATE: f64 = 100.0;

/// The choices from which the cases of a search are sampled.
pub(super) struct Mix {
    /// The user's flags, except `--nemesis` and `--chain`.
    fixed: Case,
    /// The run that these flags alone would make.
    plan: Plan,
    settings: Settings,
    system: Arc<dyn System>,
    /// Entries of `--nemesis`.
    faults: Vec<String>,
    /// The value of `--nemesis`, if it was given.
    named_faults: Option<String>,
    /// The value of `--chain`, if it was given.
    chain: Option<u32>,
    workloads: Vec<&'static str>,
    /// True if a run ends at its first violation, which saves time.
    pub(super) stops_at_violation: bool,
    /// The first seed of the search. A seed's position in the search decides whose turn it is among the faults.
    pub(super) first_seed: u64,
    /// Present once the system has been calibrated.
    pub(super) pace: Option<Pace>,
}

impl Mix {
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
            fixed,
            plan,
            settings,
            system,
            faults: Vec::new(),
            named_faults: named,
            chain,
            workloads: Vec::new(),
            stops_at_violation: true,
            first_seed: 0,
            pace: None,
        };
        mix.faults = match mix.named_faults.as_deref().map(str::trim) {
            Some("none") => Vec::new(),
            Some("all") => mix.possible_faults(),
            Some(list) => list.split(',').map(|entry| entry.trim().to_owned()).collect(),
            None if mix.has_running_nodes() || mix.is_fixed("schedule") => Vec::new(),
            None => mix.possible_faults(),
        };
        let needs_chain = mix.is_fixed("long-fault") || mix.is_fixed("steer-elections");
        if needs_chain && (mix.faults.is_empty() || mix.is_fixed("interval")) {
            return Err(Refusal::wrong(
                "--long-fault and --steer-elections can't be combined with --interval, --schedule or --nemesis none",
            ));
        }
        mix.workloads = mix.possible_workloads();
        mix.check_variations()?;
        Ok(mix)
    }

    /// The faults that the system allows, and that this machine can cause.
    fn possible_faults(&self) -> Vec<String> {
        let fair = self.system.allowed_faults().into_iter().filter(|kind| kind.is_fair());
        let own = self.settings.layout.roles().own_faults().map(str::to_owned);
        let all = fair.map(|kind| kind.to_string()).chain(own);
        all.filter(|name| self.accepts(|flags| flags.common.nemesis = Some(name.clone()))).collect()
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
        for variation in self.system.variations().iter().filter(|variation| self.may_vary(variation)) {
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
        self.fixed.chosen.has(flag)
    }

    /// True if the system file lists the workloads to try, so that each of them must work.
    pub(super) fn lists_workloads(&self) -> bool {
        self.system.variations().iter().flat_map(Variation::settings).any(|(name, _)| name == "workload")
    }

    /// True if runs can get this fault, without a special target.
    pub(super) fn has_fault(&self, kind: Kind) -> bool {
        self.faults.iter().any(|entry| entry == kind.name())
    }

    /// True if the system should replace a leader that has failed, and a run would see that.
    pub(super) fn expects_failover(&self) -> bool {
        let Settings { layout, overrides, .. } = &self.settings;
        let has_timeout = layout.failover_timeout().or(overrides.timeouts.failover).is_some();
        layout.can_show_failover() && (has_timeout || self.system.protocol().elects_leaders())
    }

    /// True if there are several nodes that may have a leader, but no way to find it. The nodes of an application are
    /// usually all alike.
    pub(super) fn is_leader_hidden(&self) -> bool {
        let layout = &self.settings.layout;
        let is_application = self.settings.workload.entry().name() == workload::application::NAME;
        layout.roles().default_role().nodes().len() > 1 && !layout.can_show_failover() && !is_application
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
        let is_listed = self.named_faults.as_deref().is_some_and(|named| named.trim() != "all");
        if is_listed { requested_faults(&self.settings, &self.plan) } else { BTreeSet::new() }
    }

    /// Returns the case of the run with this seed.
    pub(super) fn case(&self, seed: u64) -> Result<Case, Refusal> {
        let mut rng = ChaCha8Rng::seed_from_u64(seed);
        // The run draws its faults from the first stream.
        rng.set_stream(u64::MAX);
        let mut draws = 0;
        loop {
            // If the system keeps rejecting the faults whose turn it is, sample others.
            let position = (draws < MAX_DRAWS / 2).then(|| seed.wrapping_sub(self.first_seed));
            let mut case = self.fixed.clone();
            case.generated = RunFlags {
                seed: Some(seed),
                fail_fast: self.stops_at_violation,
                fail_on_crash: true,
                ..self.draw(&mut rng, position)?
            };
            draws += 1;
            match resolve(&case) {
                Ok(_) => return Ok(case),
                Err(error) if draws == MAX_DRAWS => return Err(error),
                Err(_) => {}
            }
        }
    }

    fn draw(&self, rng: &mut impl Rng, position: Option<u64>) -> Result<RunFlags, Refusal> {
        // Most cases are far from the defaults, where rare paths are common.
        let varied_percent = pick(rng, &[20, 80, 80, 80]);
        let mut of_system = RunFlags::default();
        for variation in self.system.variations().iter().filter(|variation| self.may_vary(variation)) {
            if !rng.random_ratio(varied_percent, 100) {
                continue;
            }
            for (name, values) in variation.settings() {
                let Some(value) = values.choose(rng) else { continue };
                of_system = varied(name, value)?.over(&of_system);
            }
        }

        let mut flags = RunFlags::default();
        self.draw_faults(rng, position, &mut flags);
        self.draw_workload(rng, &mut flags);
        if !self.has_running_nodes() {
            self.draw_load(rng, &mut flags);
            self.draw_nodes(rng, &mut flags);
            self.draw_chain_style(rng, position, &mut flags);
        }
        // The system's variations and the user's flags come first.
        Ok(of_system.over(&flags).without(&self.fixed.chosen))
    }

    /// Returns the faults of the run at this position, if it is one of the first runs. Together, those runs try every
    /// kind once.
    fn opening_faults(&self, position: u64) -> Option<Vec<&String>> {
        let rank = |entry: &&String| {
            FIRST_FAULTS.iter().position(|kind| kind.name() == *entry).unwrap_or(usize::MAX)
        };
        let ordered = self.faults.iter().sorted_by_key(rank).collect_vec();
        ordered.chunks(MAX_KINDS).nth(usize::try_from(position).ok()?).map(<[_]>::to_vec)
    }

    fn sample_faults(&self, rng: &mut impl Rng) -> Vec<&String> {
        // Faults that change the leader find the most.
        let weight = |entry: &String| match entry.split(':').next().unwrap_or_default().parse() {
            Ok(Kind::Partition | Kind::Kill) => 6.0,
            Ok(Kind::Power) => 4.0,
            Ok(Kind::Pause | Kind::Membership) | Err(_) => 2.0,
            Ok(_) => 1.0,
        };
        // Anomalies of transactions need no fault, but more undisturbed time than a chain leaves.
        let is_calm =
            self.system.protocol().isolates() && self.named_faults.is_none() && rng.random_ratio(1, 3);
        let kinds = if is_calm { 0 } else { pick(rng, &[1, 2, 2, 3, 3, MAX_KINDS]) };
        self.faults.sample_weighted(rng, kinds, weight).expect("the weights are positive").collect()
    }

    fn draw_faults(&self, rng: &mut impl Rng, position: Option<u64>, flags: &mut RunFlags) {
        let opening = position.and_then(|position| self.opening_faults(position));
        let mut chosen = opening.unwrap_or_else(|| self.sample_faults(rng));
        let can_last_long = |entry: &&String| LONG_FAULTS.iter().any(|kind| kind.name() == *entry);
        if self.long_fault(position).is_some() && !chosen.iter().any(can_last_long) {
            chosen.extend(self.faults.iter().find(can_last_long));
        }
        let has_roles = self.settings.layout.roles().as_slice().len() > 1;
        let mut entries = Vec::new();
        for entry in chosen {
            let is_for_all_roles = has_roles && entry.parse::<Kind>().is_ok() && rng.random_ratio(1, 3);
            entries.push(if is_for_all_roles { format!("{entry}:{}", Roles::ALL) } else { entry.clone() });
        }

        if entries.is_empty() {
            // A schedule has a length of its own.
            if !self.is_fixed("schedule") {
                flags.common.time_limit = Some(20.0);
            }
            return;
        }
        flags.common.nemesis = Some(entries.join(","));
        // Few small records cross the end of a page, so pages that stay whole hardly ever tear one.
        if entries.iter().any(|entry| entry.split(':').next() == Some("power")) {
            flags.crash_model =
                flags.crash_model.with_sector(pick(rng, &[Sector::Small, Sector::Small, Sector::Page]));
        }
        if !self.is_fixed("interval") {
            let usual = pick(rng, &[4, 8, 8, 16]);
            let fitted = self.pace.map_or(usual, |pace| pace.chain_length(usual));
            let kinds = u32::try_from(entries.len()).unwrap_or(u32::MAX);
            flags.chain = Some(self.chain.unwrap_or(fitted.max(kinds)));
        }
    }

    /// Fits a chain to the speed of the system, and sometimes adds a long fault or steers its elections.
    fn draw_chain_style(&self, rng: &mut impl Rng, position: Option<u64>, flags: &mut RunFlags) {
        if flags.chain.is_none() {
            return;
        }
        let has_partitions = flags.common.nemesis().split(',').any(|name| name == Kind::Partition.name());
        if has_partitions && self.expects_failover() && rng.random_ratio(1, 3) {
            // With three nodes, a partition can't favor one of the two followers.
            if self.plan.nodes == 3 && self.may_vary_nodes() {
                flags.common.node_counts = vec![NodeCount { role: None, count: 5 }];
            }
            flags.steer_elections = self.plan.nodes > 3 || !flags.common.node_counts.is_empty();
        }

        if let Some(pace) = self.pace {
            pace.store_times(flags);
        }
        flags.long_fault = self.long_fault(position).map(|duration| duration.as_secs_f64());
        // A minute at full speed would cost more CPU time than many short runs.
        if flags.long_fault.is_some() && flags.common.rate == Some(0.0) {
            flags.common.rate = Some(LOW_RATE);
        }
    }

    /// Returns the duration of the long fault in the run at this position, if it has one.
    fn long_fault(&self, position: Option<u64>) -> Option<Duration> {
        let has_peers = self.settings.layout.roles().nodes().len() > 1;
        if !has_peers || self.is_fixed("time-limit") || !LONG_FAULTS.iter().any(|kind| self.has_fault(*kind))
        {
            return None;
        }
        self.pace?.long_fault(position?, self.is_leader_hidden())
    }

    /// The usual workload needs no flags.
    fn draw_workload(&self, rng: &mut impl Rng, flags: &mut RunFlags) {
        // In these, no later write hides a lost one.
        let weight = |name: &&str| if ["set", "list-append"].contains(name) { 4 } else { 1 };
        let Ok(name) = self.workloads.choose_weighted(rng, weight) else { return };
        if !rng.random_ratio(3, 4) {
            return;
        }
        flags.common.workload = Some((*name).to_owned());
        // Without fencing, a slow client outlasts its lock in every system.
        if *name == "lock" {
            flags
                .workload_flags
                .0
                .extend(registry::flags().into_iter().find(|flag| flag.name() == "fencing"));
        }
    }

    /// With two more nodes, two faults leave a majority. Fewer than three nodes may not be a cluster at all.
    fn draw_nodes(&self, rng: &mut impl Rng, flags: &mut RunFlags) {
        if self.plan.nodes >= 3 && self.may_vary_nodes() && rng.random_ratio(1, 4) {
            flags.common.node_counts.push(NodeCount { role: None, count: self.plan.nodes + 2 });
        }
    }

    /// True if neither the user nor the system's `vary` chooses the number of nodes.
    fn may_vary_nodes(&self) -> bool {
        let variations = self.system.variations();
        let is_varied = variations.iter().flat_map(Variation::settings).any(|(name, _)| name == "nodes");
        !is_varied && self.fixed.chosen.common.chosen_nodes().is_none()
    }

    fn draw_load(&self, rng: &mut impl Rng, flags: &mut RunFlags) {
        let defaults = self.settings.layout.defaults();

        // A system that names a rate may not take much more.
        let usual_rate = self.plan.rate;
        let rate = if defaults.contains_key("rate") {
            pick(rng, &[usual_rate, 3.0 * usual_rate])
        } else if let Some(slow) = self.settings.place.default_rate() {
            // Each op is expensive in this place.
            pick(rng, &[slow, slow, 2.0 * slow, 4.0 * slow])
        } else if self.system.protocol().isolates() {
            // Anomalies need transactions that overlap.
            pick(rng, &[300.0, 0.0, 0.0])
        } else {
            // Ops use most of the CPU time, so lower rates allow more concurrent runs.
            pick(rng, &[100.0, 100.0, 100.0, 100.0, 200.0, 200.0, 200.0, 400.0, 1000.0, 0.0])
        };
        flags.common.rate = Some(rate);

        // With many clients, several are cut off together with a leader. Programs and transactions cost too much for that.
        let is_costly = self.system.protocol().starts_programs() || self.system.usual_clients().is_some();
        if !is_costly && !defaults.contains_key("concurrency") {
            flags.common.concurrency = Some(pick(rng, &["2n", "4n", "10n"]).to_owned());
        } else if rng.random_ratio(1, 2) {
            flags.common.concurrency = Some((2 * self.plan.concurrency()).to_string());
        }
        if self.settings.layout.roles().nodes().len() > 1 && !defaults.contains_key("link-delay") {
            flags.link_delay = Some(pick(rng, &[0, 0, 5, 15]));
        }
    }

    /// What the parts of this search must have in common.
    pub(super) fn definition(
        &self,
        seeds: Range<u64>,
        budget: Duration,
        ignored: &[String],
        known: &KnownFindings,
        rule: Rule,
    ) -> Definition {
        let mut flags = self.fixed.flags();
        flags.common.nemesis =
            Some(if self.faults.is_empty() { "none".to_owned() } else { self.faults.join(",") });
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
        match self.workloads.len() {
            0 => write!(f, "the workload {}", self.settings.workload)?,
            others => write!(f, "{}", count(others as u64 + 1, "workload"))?,
        }
        match &self.faults[..] {
            [] if self.is_fixed("schedule") => f.write_str(" and the schedule"),
            [] => f.write_str(" and no faults"),
            faults => write!(f, " and the faults {}", faults.join(", ")),
        }
    }
}

/// Returns the flag for an entry of the system file's `vary`.
fn varied(name: &str, value: &str) -> Result<RunFlags, Refusal> {
    let is_flag = Variation::FLAGS.contains(&name);
    let word = if is_flag { format!("--{name}={value}") } else { format!("--set={name}={value}") };
    Ok(RunArgs::parse(&[word])?.flags)
}

fn pick<T: Copy>(rng: &mut impl Rng, choices: &[T]) -> T {
    *choices.choose(rng).expect("there are choices")
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Returns some cases of a search with these flags.
    fn cases(flags: &str) -> Vec<Case> {
        let words = flags.split_whitespace().map(str::to_owned).collect_vec();
        let mix = Mix::new(Case::from_args(&RunArgs::parse(&words).unwrap()).unwrap()).unwrap();
        let cases = (0..60).map(|seed| mix.case(seed).unwrap()).collect_vec();
        assert_eq!(cases[7], mix.case(7).unwrap(), "a seed decides its case");
        cases
    }

    /// Returns the values that a flag has in these cases.
    fn values(cases: &[Case], flag: &str) -> Vec<String> {
        let uses = cases.iter().flat_map(|case| case.words().into_iter().tuple_windows());
        uses.filter(|(name, _)| name == flag).map(|(_, value)| value).sorted().dedup().collect()
    }

    #[test]
    fn cases_vary_what_no_flag_fixes() {
        let cases = cases("--chain 3");
        assert_eq!(values(&cases, "--chain"), ["3"]);
        assert_eq!(values(&cases, "--nodes"), ["5"]);
        for flag in ["--workload", "--nemesis", "--rate", "--link-delay", "--set"] {
            assert!(values(&cases, flag).len() > 1, "{flag}");
        }
    }

    #[test]
    fn first_runs_try_every_fault() {
        let kinds = |cases: &[Case]| {
            values(cases, "--nemesis")
                .iter()
                .flat_map(|list| list.split(','))
                .map(str::to_owned)
                .collect::<BTreeSet<_>>()
        };
        let cases = cases("");
        assert_eq!(kinds(&cases[..3]), kinds(&cases));
        assert!(kinds(&cases[..1]).is_superset(&["kill".to_owned(), "partition".to_owned()].into()));
    }

    #[test]
    fn elections_are_steered_only_with_enough_nodes() {
        let steered =
            |flags| cases(flags).into_iter().filter(|case| case.generated.steer_elections).collect_vec();
        let with_partitions = steered("--nemesis partition");
        assert!(with_partitions.len() > 10);
        assert!(with_partitions.iter().all(|case| resolve(case).unwrap().0.nodes == 5));
        assert_eq!([steered("--nemesis partition --nodes 3").len(), steered("--nemesis kill").len()], [0, 0]);
    }

    #[test]
    fn generated_locks_are_fenced() {
        let mix = Mix::new(Case::default()).unwrap();
        let workloads = (0..100).map(|seed| {
            let mut flags = RunFlags::default();
            mix.draw_workload(&mut ChaCha8Rng::seed_from_u64(seed), &mut flags);
            flags.words().join(" ")
        });
        let locks: BTreeSet<String> = workloads.filter(|flags| flags.contains("lock")).collect();
        assert_eq!(locks, ["--workload lock --fencing".to_owned()].into());
    }

    #[test]
    fn flags_of_the_user_stay_apart_from_the_generated_ones() {
        let cases =
            cases("-w set --clients 7 --nodes 3 --nemesis kill,pause --set n1:snapshot-count=9 --strict");
        for case in &cases {
            let chosen = "--workload set --nodes 3 --concurrency 7 --strict --set n1:snapshot-count=9";
            assert_eq!(case.chosen.words().join(" "), chosen);
            assert!(["workload", "nodes", "concurrency"].iter().all(|flag| !case.generated.has(flag)));
            assert!(case.generated.settings.iter().all(|setting| !setting.name.starts_with("snapshot-")));
        }
        let lists = values(&cases, "--nemesis");
        let kinds: BTreeSet<&str> = lists.iter().flat_map(|list| list.split(',')).collect();
        assert_eq!(kinds, ["kill", "pause"].into());
        assert!(lists.contains(&"kill".to_owned()), "a case takes only some of the named faults");
    }
}
