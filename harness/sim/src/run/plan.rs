//! The parameters of a sweep (one simulated run for each of many seeds), and how they combine with a seed to
//! define a run.

use std::sync::atomic::AtomicBool;
use std::time::Duration;

use nemesis::{Kind, Schedule, Time};
use raft::Bugs;
use rand::Rng;
use workload::Name;

use crate::clients::cache::CacheSettings;
use crate::clients::event_store::EventStoreSettings;
use crate::random::RandomStream;
use crate::run::any_plan::AnyName;
use crate::run::options::RunOptions;
use crate::run::settings::Settings;
use crate::run::{ObservedRun, RunConfig, RunResult};
use crate::system::{OpSource, System, simulate};

/// The configuration that all runs of a sweep share.
#[derive(Clone, Debug)]
pub struct Plan {
    /// The system, or `None` for the workload's default system.
    pub system: Option<System>,
    /// The workload that the clients run.
    pub workload: Name,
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
            system: None,
            workload: Name::Register,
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
    /// The name of the system.
    pub fn system(&self) -> &'static str {
        self.simulated().name()
    }

    /// Returns the system to simulate. Falls back to the workload's default system if `system` is unset or
    /// doesn't support the workload.
    pub fn simulated(&self) -> System {
        let planned = self.system.filter(|system| system.workloads().contains(&self.workload));
        planned.unwrap_or(System::of(self.workload))
    }

    /// The names of the bugs that are switched on.
    pub fn bug_names(&self) -> Vec<&'static str> {
        self.bugs.names(&self.simulated().known_bugs())
    }

    /// Generates the settings and the fault schedule for this seed.
    pub fn config(&self, seed: u64) -> RunConfig {
        let limit = Time::default().after(self.time_limit);
        let settings = Settings::draw(self.nodes, &mut RandomStream::Settings.rng(seed));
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
            let settings = match self.simulated() {
                System::Raft | System::Cache => settings,
                System::EventStore => {
                    settings.with_power_cuts(&self.kinds, &mut RandomStream::PowerCuts.rng(seed))
                }
            };
            (settings, drawn)
        };
        let settings = match self.simulated() {
            System::Raft => settings,
            System::EventStore => {
                let own = EventStoreSettings::draw(self.workload, &mut RandomStream::EventStore.rng(seed));
                Settings { event_store: Some(own), ..settings }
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

    /// Runs this plan's workload with `config`, which is typically an adjusted result of [`Plan::config`].
    pub fn run_with(&self, config: &RunConfig, options: RunOptions<'_>) -> RunResult {
        self.observe(config, options).result
    }

    /// Runs this configuration, and returns the history along with the result.
    pub(crate) fn observe(&self, config: &RunConfig, options: RunOptions<'_>) -> ObservedRun {
        simulate(
            self.simulated().into(),
            AnyName::Listed(self.workload),
            config,
            OpSource::Plan(self),
            options,
        )
    }
}
