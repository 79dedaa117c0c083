//! Generates the cases of a search.
//!
//! Each case has a few kinds of fault instead of all, since some bugs need the same fault five times in a row, and other
//! faults hide them (Groce et al., "Swarm Testing", 2012). Load, latency and the system's own settings vary as well: on
//! loopback hardly any message is in flight, and only a high rate reaches a snapshot, while a low one keeps a lost write
//! from being overwritten.

use std::time::Duration;

use faulty_disk::model::Sector;
use frontend::exit::Refusal;
use itertools::Itertools as _;
use nemesis::{FaultEntry, Kind, KindSpec, Roles};
use rand::seq::IndexedRandom as _;
use rand::{Rng, RngExt as _, SeedableRng as _};
use rand_chacha::ChaCha8Rng;
use runner::Variation;
use workload::registry;

use super::{LOW_RATE, Mix, varied};
use crate::args::{NodeCount, RunFlags};
use crate::case::Case;
use crate::plan::resolve;

/// The maximum number of attempts to sample a combination that the system accepts.
const MAX_DRAWS: usize = 50;
/// The maximum number of kinds of fault in one run.
const MAX_KINDS: usize = 4;
/// The [search weight](KindSpec::search_weight) of a user-defined fault.
const USER_FAULT_WEIGHT: u32 = 2;
/// The faults that the first run of a search gets, because they find the most bugs. On a slow system, there may be
/// time for only a few runs.
const FIRST_FAULTS: [Kind; 3] = [Kind::Power, Kind::Partition, Kind::Kill];
/// The kinds of fault that `--long-fault` applies to.
const LONG_FAULTS: [Kind; 3] = [Kind::Partition, Kind::Kill, Kind::Pause];
/// The pairs of faults that steering combines. A deposed leader returns with stale state in the first pair, and loses
/// power while it catches up in the second. A run with such a pair always steers its elections.
const STEERED_PAIRS: [[Kind; 2]; 2] = [[Kind::Partition, Kind::Pause], [Kind::Partition, Kind::Power]];

impl Mix {
    /// Returns the case of the run with this seed.
    pub(in crate::search) fn case(&self, seed: u64) -> Result<Case, Refusal> {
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
        // Most cases are far from the defaults, where rare paths are common. On average, each variation
        // applies in about two thirds of the runs.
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
    fn opening_faults(&self, position: u64) -> Option<Vec<&FaultEntry>> {
        let rank = |entry: &&FaultEntry| {
            FIRST_FAULTS.iter().position(|kind| entry.is(kind.name())).unwrap_or(usize::MAX)
        };
        let ordered = self.faults.iter().sorted_by_key(rank).collect_vec();
        ordered.chunks(MAX_KINDS).nth(usize::try_from(position).ok()?).map(<[_]>::to_vec)
    }

    fn sample_faults(&self, rng: &mut impl Rng) -> Vec<&FaultEntry> {
        // Many bugs need one of these combinations several times, and other faults would get in between.
        let pair = pick(rng, &STEERED_PAIRS);
        let is_in_pair = |entry: &&FaultEntry| pair.iter().any(|kind| entry.is(kind.name()));
        let paired = self.faults.iter().filter(is_in_pair).collect_vec();
        if paired.len() == pair.len() && self.expects_failover() && rng.random_ratio(2, 5) {
            return paired;
        }

        let weight = |entry: &FaultEntry| {
            let spec = KindSpec::find(&entry.name.to_ascii_lowercase());
            spec.map_or(USER_FAULT_WEIGHT, |spec| spec.search_weight)
        };
        // Anomalies of transactions need no fault, but more undisturbed time than a chain leaves.
        // So a third of the runs on SQL databases have no faults.
        let is_calm =
            self.system.protocol().isolates() && self.named_faults.is_none() && rng.random_ratio(1, 3);
        let kinds = if is_calm { 0 } else { pick(rng, &[1, 2, 2, 3, 3, MAX_KINDS]) };
        self.faults.sample_weighted(rng, kinds, weight).expect("the weights are positive").collect()
    }

    fn draw_faults(&self, rng: &mut impl Rng, position: Option<u64>, flags: &mut RunFlags) {
        let opening = position.and_then(|position| self.opening_faults(position));
        let mut chosen = opening.unwrap_or_else(|| self.sample_faults(rng));
        let can_last_long =
            |entry: &&FaultEntry| LONG_FAULTS.iter().any(|kind| self.is_on_default_role(entry, *kind));
        let has_long_fault = self.long_fault(position).is_some();
        if has_long_fault {
            // The chain lengthens its first fault of these kinds, which must not be one that hits another role.
            let is_long_kind =
                |entry: &FaultEntry| entry.kind().is_some_and(|kind| LONG_FAULTS.contains(&kind));
            chosen.retain(|entry| can_last_long(entry) || !is_long_kind(entry));
            if !chosen.iter().any(can_last_long) {
                chosen.extend(self.faults.iter().find(can_last_long));
            }
        }
        let may_hit_all_roles = !has_long_fault && self.settings.layout.roles().as_slice().len() > 1;
        let mut entries = Vec::new();
        for entry in chosen {
            let is_for_all_roles = may_hit_all_roles
                && entry.kind().is_some()
                && entry.target.is_none()
                && rng.random_ratio(1, 3);
            let target = if is_for_all_roles { Some(Roles::ALL) } else { entry.target.as_deref() };
            entries.push(FaultEntry::new(&entry.name, target));
        }

        if entries.is_empty() {
            // A schedule has a length of its own.
            if !self.is_fixed("schedule") {
                flags.common.time_limit = Some(20.0);
            }
            return;
        }
        flags.common.nemesis = Some(entries.clone().into());
        // Few small records cross the end of a page, so pages that stay whole hardly ever tear one.
        if entries.iter().any(|entry| entry.kind() == Some(Kind::Power)) {
            flags.crash_model =
                flags.crash_model.with_sector(pick(rng, &[Sector::Small, Sector::Small, Sector::Page]));
        }
        if !self.is_fixed("interval") {
            // A chain has 4 to 16 faults before it is fitted to the system's speed.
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
        let has = |kind: Kind| flags.common.nemesis().contains(kind.name());
        if has(Kind::Partition) && self.expects_failover() {
            // Always steer the pairs that depend on it, and half of the other runs with partitions.
            let has_pair = STEERED_PAIRS.iter().any(|pair| pair.iter().copied().all(has));
            flags.steer_elections = has_pair || rng.random_ratio(1, 2);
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
        // Favor `set` and `list-append`, in which no later write hides a lost one. A quarter of the runs
        // keep the default workload.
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

    /// Adds two nodes in a quarter of the runs, so that two faults still leave a majority. A system with
    /// fewer than three nodes keeps its size, because it may not be a cluster at all.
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
}

fn pick<T: Copy>(rng: &mut impl Rng, choices: &[T]) -> T {
    *choices.choose(rng).expect("there are choices")
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use super::*;
    use crate::args::RunArgs;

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
    fn elections_are_steered_only_with_partitions() {
        let steered =
            |flags| cases(flags).into_iter().filter(|case| case.generated.steer_elections).collect_vec();
        let with_partitions = steered("--nemesis partition");
        assert!(with_partitions.len() > 10);
        let sizes: BTreeSet<_> = with_partitions.iter().map(|case| resolve(case).unwrap().0.nodes).collect();
        assert_eq!(sizes, [3, 5].into());
        assert_eq!(steered("--nemesis kill,pause").len(), 0);
    }

    #[test]
    fn targeted_fault_counts_if_it_can_hit_the_default_role() {
        let has_partitions = |faults: &str| {
            let mut case = Case::default();
            case.chosen.common.nemesis = faults.parse().ok();
            Mix::new(case).unwrap().has_fault(Kind::Partition)
        };
        for faults in ["partition", "kill, partition:node", "partition:node.leader"] {
            assert!(has_partitions(faults), "{faults}");
        }
        for faults in ["kill", "partition:n1->n2"] {
            assert!(!has_partitions(faults), "{faults}");
        }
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
