//! Decides which runs are *sweeps*, which inject faults at every request between roles.
//!
//! Sweeps are assigned to fixed seeds, and are interleaved with the other runs from the start. Each sweep
//! prefers the requests that earlier sweeps haven't tested. Once sweeps stop making progress, most of their
//! seeds go to other runs.

use nemesis::{FaultEntry, Faults, RequestCounts, RequestFault};
use report::{RequestTable, RunOutcome};

use super::faults::FAULT_FLAGS;
use super::{LOW_RATE, Mix};
use crate::case::Case;

/// The entry of `--nemesis` for all faults at requests.
const REQUESTS: &str = "requests";
/// When sweeps (runs that inject faults at every request) are frequent, one in this many runs is a sweep.
/// They then take about half of the search's time, because a sweep lasts three times as long as other runs.
const FREQUENT_PERIOD: u64 = 4;
/// With occasional sweeps, one in this many runs is a sweep. The first comes halfway through the period, when
/// the search already has enough runs for a verdict.
const OCCASIONAL_PERIOD: u64 = 16;
/// The time limit of a sweep on a database. It is short, because database nodes exchange few distinct
/// requests.
const DATABASE_SECONDS: f64 = 30.0;
/// The time limit of the first sweep on an application. It tests the most important writes first, and a short
/// run reports their bugs sooner.
const FIRST_SECONDS: f64 = 90.0;
/// How many times the search tries to inject each kind of fault into each request. Further injections don't
/// count as progress. Repeats are useful because they vary, for example in the length of a delay.
const WANTED_TRIES: u64 = 3;
/// The number of consecutive sweeps without progress after which the requests count as covered. Full coverage
/// may be impossible, because some requests never recur.
const MAX_STALE_SWEEPS: u32 = 2;

/// The results of the finished sweeps of a search.
#[derive(Default)]
pub(in crate::search) struct SweepProgress {
    pub(in crate::search) table: RequestTable,
    stale_sweeps: u32,
}

impl SweepProgress {
    pub(in crate::search) fn new(table: RequestTable) -> SweepProgress {
        SweepProgress { table, stale_sweeps: 0 }
    }

    pub(in crate::search) fn add(&mut self, sweep: &RequestTable) {
        let before = self.useful_tries();
        self.table.merge(sweep.rows());
        self.stale_sweeps = if self.useful_tries() > before { 0 } else { self.stale_sweeps + 1 };
    }

    /// True if sweeps have run, but none could inject a fault.
    pub(in crate::search) fn is_futile(&self) -> bool {
        self.stale_sweeps > 0 && self.useful_tries() == 0 && self.table.required_gaps().is_empty()
    }

    fn useful_tries(&self) -> u64 {
        let mut total = 0;
        for row in self.table.rows() {
            // Count every fault on unrecognized traffic as progress, because that row may cover any number of
            // distinct requests.
            let limit = if row.name == RequestCounts::UNNAMED { u64::MAX } else { WANTED_TRIES };
            total += row.faults.values().map(|tries| limit.min(*tries)).sum::<u64>();
        }
        total
    }
}

impl Mix {
    /// Moves the `--nemesis` entries that inject faults at requests from `faults` to `sweeps`. Without
    /// `--nemesis`, adds `requests` if the system supports it.
    pub(super) fn select_sweeps(&mut self) {
        (self.sweeps, self.faults) =
            self.faults.iter().cloned().partition(|entry| self.is_sweep_entry(entry));

        // Don't add sweeps if the user gave a flag such as `--chain`, which should apply to every run but
        // which a sweep would ignore.
        let has_fault_flag = self.chain.is_some() || FAULT_FLAGS.iter().any(|flag| self.is_fixed(flag));
        let is_open = self.named_faults.is_none() && !has_fault_flag && !self.faults.is_empty();
        let entry = FaultEntry::new(REQUESTS, None);
        if is_open && self.is_sweep_entry(&entry) && self.accepts_fault(&entry, None) {
            self.sweeps.push(entry);
        }
    }

    /// True if the entry injects faults at every request. Resolves the entry instead of comparing names,
    /// because a user-defined fault may have the same name.
    fn is_sweep_entry(&self, entry: &FaultEntry) -> bool {
        let faults = Faults::resolve(&vec![entry.clone()].into(), self.plan.layout.roles(), &[]);
        faults.is_ok_and(|faults| faults.sweeps_requests())
    }

    pub(in crate::search) fn is_sweep(&self, case: &Case) -> bool {
        case.generated.common.nemesis().entries.iter().any(|entry| self.is_sweep_entry(entry))
    }

    /// Returns how many of the first `runs` runs are sweeps.
    pub(super) fn sweeps_among(&self, runs: u64) -> u64 {
        let roles = self.plan.layout.roles().as_slice();
        let has_calls = self.calls.iter().any(|link| {
            roles.iter().any(|role| role.nodes().contains(&link.from) && !role.nodes().contains(&link.to))
        });
        // An application gets occasional sweeps even if the calibration run saw no calls between its roles,
        // because that short run can miss rare calls. The first comes before there are enough runs for a
        // verdict.
        let may_have_calls = self.is_application() && self.plan.system.spec().needs_private_network();
        if self.sweeps.is_empty() {
            0
        } else if self.faults.is_empty() {
            runs
        } else if self.named_faults.is_some() || (has_calls && self.is_application()) {
            runs.div_ceil(FREQUENT_PERIOD)
        } else if may_have_calls {
            runs.saturating_sub(FREQUENT_PERIOD - 1).div_ceil(OCCASIONAL_PERIOD)
        } else if has_calls {
            runs.saturating_sub(OCCASIONAL_PERIOD / 2).div_ceil(OCCASIONAL_PERIOD)
        } else {
            0
        }
    }

    /// Returns the number of earlier sweeps, if a sweep is planned for this seed.
    pub(super) fn sweep_index(&self, seed: u64) -> Option<u64> {
        let position = seed.wrapping_sub(self.first_seed);
        let earlier = self.sweeps_among(position);
        (self.sweeps_among(position.saturating_add(1)) > earlier).then_some(earlier)
    }

    /// True if the sweep that is planned for this seed should be replaced by an ordinary run, because earlier
    /// sweeps have stopped making progress.
    pub(in crate::search) fn skips_sweep(&self, seed: u64, progress: &SweepProgress) -> bool {
        let is_occasional = seed.wrapping_sub(self.first_seed) % OCCASIONAL_PERIOD == OCCASIONAL_PERIOD / 2;
        let is_covered = progress.stale_sweeps >= MAX_STALE_SWEEPS;
        let is_replaceable = self.sweep_index(seed).is_some() && !self.faults.is_empty();
        is_replaceable && (progress.is_futile() || (is_covered && !is_occasional))
    }

    /// Sets the faults, the load and the length of the sweep with this index.
    pub(super) fn make_sweep(&self, index: u64, case: &mut Case) {
        // Alternate between two sets of faults, because a restart can hide the damage of a network fault. The
        // set with kills also drops responses, which makes error handlers send their requests.
        let faults: &[RequestFault] = if index % 2 == 1 {
            &[RequestFault::Kill, RequestFault::LoseResponse]
        } else {
            &[RequestFault::LoseResponse, RequestFault::LoseRequest, RequestFault::DelayRequest]
        };
        let half: Vec<_> = faults.iter().map(|fault| FaultEntry::new(fault.sweep_name(), None)).collect();
        // Give the first sweep all faults instead of only `half`, because a short search may have no second
        // sweep.
        let may_split = index > 0
            && self.sweeps.iter().any(|entry| entry.is(REQUESTS))
            && half.iter().all(|entry| self.is_sweep_entry(entry));
        let entries = if may_split { half } else { self.sweeps.clone() };
        case.generated.common.nemesis = Some(entries.into());

        // Continue after a violation, because the remaining requests may reveal more bugs.
        case.generated.fail_fast = false;
        if self.plan.load.rate == 0.0 {
            case.generated.common.rate = Some(LOW_RATE);
        }
        if !self.is_application() {
            case.generated.common.time_limit = Some(DATABASE_SECONDS);
        } else if index == 0 {
            case.generated.common.time_limit = Some(FIRST_SECONDS);
        }
        case.shares_requests = true;
        case.generated = case.generated.without(&case.chosen);

        // Clear the flags that require `--chain`, which a sweep doesn't use.
        case.chosen.long_fault = None;
        case.chosen.steer_elections = false;
    }

    /// Gives a sweep all requested faults, instead of half of them.
    pub(in crate::search) fn use_all_request_faults(&self, case: &mut Case) {
        case.generated.common.nemesis = Some(self.sweeps.clone().into());
    }

    /// Marks all faults that the search injects at requests as requested in a run's table, even if that run
    /// had only some of them.
    pub(in crate::search) fn request_all_faults(&self, table: &mut RequestTable) {
        let roles = self.plan.layout.roles();
        if let Ok(faults) = Faults::resolve(&self.sweeps.clone().into(), roles, &[]) {
            table.request(|name| roles.get(name).map_or_default(|role| faults.at_requests_from(role)));
        }
    }

    /// True if a *valid* verdict requires each fault at each write. The occasional sweeps on a database are a
    /// bonus, unless the user has asked for them.
    pub(in crate::search) fn requires_requests(&self) -> bool {
        !self.sweeps.is_empty() && (self.is_application() || self.named_faults.is_some())
    }

    /// Returns one fault name for each entry of `sweeps`. The entry counts as tested only if that fault had
    /// an effect.
    pub(super) fn required_sweep_faults(&self) -> impl Iterator<Item = String> {
        self.sweeps.iter().map(|entry| match entry.name.as_str() {
            REQUESTS => RequestFault::LoseRequest.name().to_owned(),
            name if name == RequestFault::Kill.sweep_name() => RequestFault::Kill.name().to_owned(),
            name => name.to_owned(),
        })
    }
}

/// Adds the request faults that had an effect to `requested_faults`. Otherwise, the run would count as
/// fault-free.
pub(super) fn count_faults(outcome: &mut RunOutcome) {
    let coverage = &outcome.coverage;
    let faults = coverage.requests().rows().iter().flat_map(|row| row.faults.keys());
    outcome.requested_faults.extend(faults.filter(|fault| coverage.effective(fault) > 0).cloned());
}
