//! Generates the case for each seed, by offering its choices to the [planner](super::planner).
//!
//! Besides the faults, a case varies the load, the latency and the system's own settings. Latency keeps more
//! messages in flight when a fault hits. A high rate triggers snapshots, while a low rate keeps lost writes
//! from being overwritten before they are noticed.

use std::sync::PoisonError;
use std::time::Duration;

use itertools::Itertools as _;
use rand::SeedableRng as _;
use rand_chacha::ChaCha8Rng;
use report::exit::CliError;
use workload::registry;

use super::dimension::{NODES, WORKLOAD, variation};
use super::faults::Pattern;
use super::planner::{Draft, Planner};
use super::{LOW_RATE, Mix, varied};
use crate::args::{NodeCount, RunFlags};
use crate::case::Case;
use crate::plan::resolve;
use crate::search::overtime::ExtraRun;

/// The maximum number of attempts to sample a combination that the system accepts.
const MAX_ATTEMPTS: usize = 100;
/// The number of seeds after which the planner resets. Each case depends on the earlier cases of its batch,
/// so this bounds the work for a `--part` that starts at a late seed.
const BATCH_SIZE: u64 = 64;
/// The workloads that are best at detecting lost writes, because they never overwrite a value.
pub(super) const LOSS_REVEALING_WORKLOADS: [&str; 2] = ["set", "list-append"];
/// The length in seconds of a fault-free run at the start of a search. Later runs use `FAULT_FREE_SECONDS`.
const SHORT_FAULT_FREE_SECONDS: f64 = 4.0;
const FAULT_FREE_SECONDS: f64 = 20.0;
/// The number of operations that a short fault-free run should have. At a low rate, the run is extended to
/// reach it, up to `FAULT_FREE_SECONDS`.
const MIN_FAULT_FREE_OPS: f64 = 100.0;

/// A cache of the cases for up to `BATCH_SIZE` consecutive seeds, and the planner that generated them.
#[derive(Default)]
pub(super) struct Batch {
    /// The first seed of this batch, or `None` before any case is generated.
    first_seed: Option<u64>,
    planner: Planner,
    cases: Vec<Case>,
}

impl Mix {
    /// Returns the case of the run with this seed. It doesn't depend on the results of other runs.
    pub(in crate::search) fn case(&self, seed: u64) -> Result<Case, CliError> {
        let offset = seed.wrapping_sub(self.first_seed) % BATCH_SIZE;
        let first_seed = seed.wrapping_sub(offset);
        let mut batch = self.batch.lock().unwrap_or_else(PoisonError::into_inner);
        if batch.first_seed != Some(first_seed) {
            // Continue with the goals that earlier batches didn't reach. A system with many roles can have
            // more goals than a batch has seeds.
            let position = first_seed.wrapping_sub(self.first_seed);
            let used_goals = usize::try_from(position - self.sweeps_among(position)).unwrap_or(usize::MAX);
            let planner = Planner::new(&self.opening(), used_goals);
            *batch = Batch { first_seed: Some(first_seed), planner, cases: Vec::new() };
        }
        for next in batch.cases.len() as u64..=offset {
            let seed = first_seed.wrapping_add(next);
            let case = self.generate(seed, self.sweep_index(seed), &mut batch.planner)?;
            batch.cases.push(case);
        }
        Ok(batch.cases[usize::try_from(offset).expect("a batch is small")].clone())
    }

    /// Generates a replacement case for a seed whose sweep (a run that injects faults at every request) is
    /// [skipped](Mix::skips_sweep).
    pub(in crate::search) fn case_without_sweep(&self, seed: u64) -> Result<Case, CliError> {
        self.generate(seed, None, &mut Planner::default())
    }

    /// Generates the case of a run that aims at the gaps of a search.
    pub(in crate::search) fn extra_case(&self, seed: u64, run: &ExtraRun) -> Result<Case, CliError> {
        match run {
            ExtraRun::Sweep { length, .. } => {
                let mut case = self.generate(seed, Some(0), &mut Planner::default())?;
                case.generated.common.time_limit = Some(length.as_secs_f64());
                Ok(case)
            }
            ExtraRun::Kills(roles) => {
                // An entry without a role kills the default role.
                let default = self.plan.layout.roles().default_role().name();
                let mut kills = self.required_kills();
                kills.retain(|entry| roles.iter().any(|role| role == entry.role().unwrap_or(default)));
                self.generate(seed, None, &mut Planner::new(&[self.kill_goals(&kills)], 0))
            }
        }
    }

    /// If `case` is a short fault-free run, returns a copy with a longer time limit of up to
    /// `FAULT_FREE_SECONDS`. Returns `None` for any other case.
    pub(in crate::search) fn lengthened(&self, case: &Case) -> Option<Case> {
        let mut longer = case.clone();
        let seconds = longer.generated.common.time_limit.replace(FAULT_FREE_SECONDS)?;
        self.shorten(&mut longer.generated, Duration::from_secs_f64(FAULT_FREE_SECONDS));
        let is_longer = longer.generated.common.time_limit > Some(seconds);
        (is_longer && case.generated.common.nemesis.is_none()).then_some(longer)
    }

    fn generate(&self, seed: u64, sweep_index: Option<u64>, planner: &mut Planner) -> Result<Case, CliError> {
        let mut rng = ChaCha8Rng::seed_from_u64(seed);
        // Use a separate random stream, because the run generates its faults from stream 0 of the same seed.
        rng.set_stream(u64::MAX);
        let mut goal =
            if sweep_index.is_some() { self.goal(Pattern::Sweep, None) } else { planner.next_goal() };
        let mut attempts = 0;
        loop {
            let mut draft = planner.draft(&goal, &mut rng);
            let mut case = self.fixed.clone();
            case.generated = RunFlags { seed: Some(seed), fail_on_crash: true, ..self.choose(&mut draft)? };
            if let Some(index) = sweep_index {
                self.make_sweep(index, &mut case);
            }
            let choices = draft.into_choices();
            attempts += 1;
            match resolve(&case) {
                Ok(plan) => {
                    planner.record(&choices);
                    self.shorten(&mut case.generated, plan.load.time_limit);
                    return Ok(case);
                }
                Err(error) if attempts == MAX_ATTEMPTS => return Err(error),
                // Drop the goal after half of the attempts, because the goal itself may be what the system
                // rejects.
                Err(_) if attempts == MAX_ATTEMPTS / 2 && sweep_index.is_none() => goal.clear(),
                Err(_) => {}
            }
        }
    }

    /// Caps a run's time limit at its share of the search. Limiting the number of faults isn't enough,
    /// because each may wait longer than expected for the system to react.
    fn shorten(&self, flags: &mut RunFlags, time_limit: Duration) {
        let Some(pace) = self.pace else { return };
        let has_fixed_length =
            self.chain.is_some() || self.is_fixed("time-limit") || self.is_fixed("long-fault");
        // Don't shorten the run if:
        //
        // - the user chose its length;
        // - an upgrade must reach every node;
        // - it runs in virtual time, where the time limit isn't wall-clock time.
        if has_fixed_length || self.is_fixed("upgrade-to") || self.plan.capabilities.has_own_clock() {
            return;
        }
        let share = pace.time_limit(flags);
        if share < time_limit {
            flags.common.time_limit = Some(share.as_secs_f64());
        }
    }

    fn choose(&self, draft: &mut Draft<'_>) -> Result<RunFlags, CliError> {
        let pattern = self.choose_pattern(draft);
        let mut flags = self.choose_variations(draft)?;
        self.choose_nodes(draft, pattern, &mut flags);
        let is_single = flags.common.chosen_nodes() == Some(1) && !self.single_node_faults.is_empty();
        let pool = if is_single { &self.single_node_faults } else { &self.aimed_faults };
        self.choose_faults(draft, pattern, pool, &mut flags);
        self.choose_workload(draft, &mut flags);
        // Don't vary the load on an external cluster, or with request faults (`Sweep`). Those wait for each
        // request, so more load would only cost CPU time and build up a backlog.
        if !self.has_running_nodes() && pattern != Pattern::Sweep {
            self.choose_load(draft, pattern, &mut flags);
        }

        flags.fail_fast = self.stops_at_violation;
        // Set the length of a fault-free run, unless the user's `--schedule` determines it.
        if pattern == Pattern::NoFaults && !self.is_fixed("schedule") {
            flags.common.time_limit = Some(self.fault_free_seconds(draft, &flags));
            // Let fault-free runs continue after a violation. Otherwise, a bug that needs no fault would end
            // every run of its workload early, and could hide a second bug.
            flags.fail_fast &= self.is_fixed("time-limit");
        }
        Ok(flags.without(&self.fixed.chosen))
    }

    fn fault_free_seconds(&self, draft: &Draft<'_>, flags: &RunFlags) -> f64 {
        // Always use the full length for the default workload of a transactional system, because isolation
        // anomalies are rare.
        let tests_isolation = self.plan.system.protocol().isolates() && flags.common.workload.is_none();
        // Applications get the full length too. A background worker may still be starting when a short run
        // ends, so its jobs would appear to be lost.
        if !draft.has_goal() || tests_isolation || self.is_application() {
            return FAULT_FREE_SECONDS;
        }
        let for_ops =
            if self.plan.load.rate > 0.0 { (MIN_FAULT_FREE_OPS / self.plan.load.rate).ceil() } else { 0.0 };
        for_ops.clamp(SHORT_FAULT_FREE_SECONDS, FAULT_FREE_SECONDS)
    }

    /// Samples settings from the system file's `vary`. Each group is used in most runs, because non-default
    /// settings exercise rare code paths.
    fn choose_variations(&self, draft: &mut Draft<'_>) -> Result<RunFlags, CliError> {
        let mut flags = RunFlags::default();
        for (index, group) in self.variations.iter().enumerate() {
            let contradicts_goal = group.settings().any(|(name, values)| {
                draft.required_count(name) > 0 && !values.iter().any(|value| draft.requires(name, value))
            });
            if contradicts_goal || !draft.decide(&variation(index), 3, 1) {
                continue;
            }
            for (name, values) in group.settings() {
                let options = values.iter().map(|value| (value, 1)).collect_vec();
                if let Some(value) = draft.choose(name, &options) {
                    flags = varied(name, value)?.over(&flags);
                }
            }
        }
        Ok(flags)
    }

    fn choose_nodes(&self, draft: &mut Draft<'_>, pattern: Pattern, flags: &mut RunFlags) {
        if !self.may_vary_nodes() {
            return;
        }
        let usual = self.plan.node_count();
        let mut options = vec![(usual, 6)];
        // Sometimes add two nodes, so that a majority survives two faults. Skip this below three nodes, where
        // the system may not be a cluster at all.
        if usual >= 3 {
            options.push((usual + 2, 2));
        }
        if !self.single_node_faults.is_empty() && matches!(pattern, Pattern::NoFaults | Pattern::Mixed) {
            options.push((1, 3));
        }
        if let Some(count) = draft.choose(NODES, &options).filter(|count| *count != usual) {
            flags.common.node_counts.push(NodeCount { role: None, count });
        }
    }

    /// Chooses a workload, unless `vary` has set one. The default workload needs no flags.
    fn choose_workload(&self, draft: &mut Draft<'_>, flags: &mut RunFlags) {
        if flags.common.workload.is_some() {
            return;
        }
        let usual = self.plan.workload.name();
        let weight = |name| if LOSS_REVEALING_WORKLOADS.contains(&name) { 4 } else { 1 };
        let mut options = vec![(usual, 5)];
        options.extend(self.workloads.iter().map(|name| (*name, weight(*name))));
        let Some(name) = draft.choose(WORKLOAD, &options).filter(|name| *name != usual) else { return };
        flags.common.workload = Some(name.to_owned());
        // Always use fencing tokens. Without them, a slow client can outlive its lock even in a correct
        // system.
        if name == "lock" {
            let fencing = registry::flags().into_iter().find(|flag| flag.name() == "fencing");
            flags.workload_flags.0.extend(fencing);
        }
    }

    fn choose_load(&self, draft: &mut Draft<'_>, pattern: Pattern, flags: &mut RunFlags) {
        let defaults = self.plan.layout.defaults();
        // The weight of options that only help with faults. Many clients and slow links keep more operations
        // in flight when a fault hits, but otherwise just lower the throughput.
        let with_faults = u32::from(pattern != Pattern::NoFaults);
        // Keep the user's rate and latency if an invariant has a deadline. Under more load, even a correct
        // worker would fall behind and miss it.
        let has_deadlines = self.plan.layout.has_deadlines();
        let rates = if has_deadlines {
            vec![(self.plan.load.rate, 1)]
        } else if defaults.contains_key("rate") {
            // Stay close to the system file's default rate, because the system may not handle much more.
            vec![(self.plan.load.rate, 1), (3.0 * self.plan.load.rate, 1)]
        } else if let Some(slow) = self.plan.capabilities.default_rate() {
            // Stay close to the environment's default rate. For example, ops are expensive in virtual time.
            vec![(slow, 2), (2.0 * slow, 1), (4.0 * slow, 1)]
        } else if self.plan.system.protocol().isolates() {
            // Prefer an unlimited rate (0), because isolation anomalies need overlapping transactions.
            vec![(0.0, 2), (300.0, with_faults)]
        } else if pattern == Pattern::NoFaults {
            // Use high rates, because without faults only races between operations can show a bug.
            vec![(400.0, 3), (1000.0, 1)]
        } else {
            // Prefer low rates. Ops use most of the CPU time, so this allows more concurrent runs.
            vec![(100.0, 4), (200.0, 3), (400.0, 1), (1000.0, 1), (0.0, u32::from(!draft.has_goal()))]
        };
        flags.common.rate = draft.choose("rate", &rates);
        // Limit the rate during a long fault, because a minute at full speed costs more CPU time than many
        // short runs.
        if pattern == Pattern::Long && flags.common.rate == Some(0.0) {
            flags.common.rate = Some(LOW_RATE);
        }

        // Try many clients, so that several are connected to the leader when it is isolated. Client programs
        // and SQL connections are expensive, so at most double their number.
        let is_costly = self.plan.system.protocol().spec().starts_programs
            || self.plan.system.protocol().default_clients().is_some();
        if self.plan.layout.repeats_commands() {
            // Keep the user's number of clients, because a test suite may be unable to run concurrently with
            // itself.
        } else if !is_costly && !defaults.contains_key("concurrency") {
            flags.common.concurrency =
                draft.choose("clients", &[("2n", 1), ("4n", 1), ("10n", with_faults)]).map(str::to_owned);
        } else if draft.decide("more clients", 1, 1) {
            flags.common.concurrency = Some((2 * self.plan.concurrency()).to_string());
        }
        let roles = self.plan.layout.roles();
        let is_single = roles.as_slice().len() == 1 && flags.common.chosen_nodes() == Some(1);
        if roles.nodes().len() > 1 && !is_single && !has_deadlines && !defaults.contains_key("link-delay") {
            flags.link_delay = draft.choose("link delay", &[(0, 2), (5, 1), (15, with_faults)]);
        }
    }
}
