//! The parameters of a sweep (one simulated run for each of many seeds), and how they combine with a seed to
//! define a run.

use std::sync::atomic::AtomicBool;
use std::time::Duration;

use nemesis::{Kind, Schedule, Time};
use raft::Bugs;
use rand::Rng;
use workload::registry::{self, Entry};

use crate::clients::cache::CacheSettings;
use crate::clients::event_store::EventStoreSettings;
use crate::random::RandomStream;
use crate::run::options::RunOptions;
use crate::run::settings::SimSettings;
use crate::run::variant::{OptionError, Placement, Variant};
use crate::run::{CheckedRun, ObservedRun, RunConfig, RunResult};
use crate::system::System;
use crate::workloads::{OpSource, simulate};

/// The configuration that all runs of a sweep share.
#[derive(Clone, Debug)]
pub struct Plan {
    /// The system under test.
    pub system: System,
    /// The way in which the cache distributes its keys. Always the default for other systems.
    pub placement: Placement,
    /// The workload that the clients run. The system must [support](System::supports) it.
    pub workload: &'static Entry,
    /// The number of nodes.
    pub nodes: u16,
    /// The number of concurrent clients.
    pub concurrency: usize,
    /// The total rate in ops per virtual second, or 0 for no limit.
    pub rate: f64,
    /// How long clients and faults are active, in virtual time.
    pub time_limit: Duration,
    /// The kinds of faults that a random schedule may contain.
    pub kinds: Vec<Kind>,
    /// A fixed schedule of faults, instead of a random one.
    pub schedule: Option<Schedule>,
    /// The deliberate bugs to enable in the servers.
    pub bugs: Bugs,
}

impl Default for Plan {
    /// Five nodes, ten clients and 30 ops per second for a minute, without faults.
    fn default() -> Plan {
        Plan {
            system: System::Raft,
            placement: Placement::default(),
            workload: registry::default(),
            nodes: 5,
            concurrency: 10,
            rate: 30.0,
            time_limit: Duration::from_mins(1),
            kinds: Vec::new(),
            schedule: None,
            bugs: Bugs::none(),
        }
    }
}

impl Plan {
    /// Returns the system together with its options.
    pub(crate) fn variant(&self) -> Variant {
        Variant { system: self.system, placement: self.placement }
    }

    /// Sets an option of the system, such as the cache's `placement` to `ring`.
    ///
    /// # Errors
    /// The system has no such option, or the value is invalid.
    pub fn set_option(&mut self, name: &str, value: &str) -> Result<(), OptionError> {
        self.placement = self.variant().with_option(name, value)?.placement;
        Ok(())
    }

    /// Returns the names and values of the options that differ from their defaults.
    pub fn options(&self) -> Vec<(&'static str, &'static str)> {
        self.variant().options()
    }

    /// The names of the bugs that are switched on.
    pub fn bug_names(&self) -> Vec<&'static str> {
        self.bugs.names(&self.system.known_bugs())
    }

    /// Generates the settings and the fault schedule for this seed.
    pub fn config(&self, seed: u64) -> RunConfig {
        let limit = Time::default().after(self.time_limit);
        let settings = SimSettings::draw(self.nodes, &mut RandomStream::Settings.rng(seed));
        let drawn_schedule = || {
            let drawn = RandomStream::Schedule.rng(seed).next_u64();
            Schedule::overlapping(drawn, &self.kinds, usize::from(self.nodes), limit)
        };
        let (settings, schedule) = if let Some(asked) = &self.schedule {
            (settings.for_schedule(asked), asked.clone())
        } else {
            let drawn = settings.within_leases(drawn_schedule());
            let settings = settings.for_faults(&self.kinds);
            // Only the event store gets power cuts outside the schedule. For Raft, they would change the runs
            // of published seeds. For the cache, they could destroy a shard's last copy.
            let settings = match self.system {
                System::Raft | System::Cache => settings,
                System::EventStore => {
                    settings.with_power_cuts(&self.kinds, &mut RandomStream::PowerCuts.rng(seed))
                }
            };
            (settings, drawn)
        };
        let settings = match self.system {
            System::Raft => settings,
            System::EventStore => {
                let own = EventStoreSettings::draw(self.workload, &mut RandomStream::EventStore.rng(seed));
                SimSettings { event_store: Some(own), ..settings }
            }
            System::Cache => {
                settings.for_cache(CacheSettings::draw(self.workload, &mut RandomStream::Cache.rng(seed)))
            }
        };
        RunConfig {
            seed,
            nodes: self.nodes,
            concurrency: self.concurrency,
            time_limit: self.time_limit,
            settings,
            schedule,
            bugs: self.bugs,
            power_cut: None,
        }
    }

    /// Simulates the run for `seed`.
    pub fn run(&self, seed: u64) -> RunResult {
        self.run_with(&self.config(seed), RunOptions::none())
    }

    /// Simulates the run for `seed`, stopping early if `stop` is set.
    pub fn run_until(&self, seed: u64, stop: &AtomicBool) -> RunResult {
        self.run_with(&self.config(seed), RunOptions::none().until(stop))
    }

    /// Runs this seed, stopping early if `stop` is set. Returns the result and all failed checks.
    pub fn check(&self, seed: u64, stop: &AtomicBool) -> CheckedRun {
        self.observe(&self.config(seed), RunOptions::none().until(stop)).into()
    }

    /// Runs this plan's workload with `config`, which is typically an adjusted result of [`Plan::config`].
    pub fn run_with(&self, config: &RunConfig, options: RunOptions<'_>) -> RunResult {
        self.observe(config, options).result
    }

    /// Runs this configuration, and returns the history along with the result.
    pub(crate) fn observe(&self, config: &RunConfig, options: RunOptions<'_>) -> ObservedRun {
        simulate(self.variant(), self.workload, config, OpSource::Plan(self), options)
    }
}
