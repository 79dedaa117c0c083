//! Defines [`AnyPlan`], which extends [`Plan`] with system options and with the queue workloads, which have
//! no variant in [`Name`].

use std::sync::atomic::AtomicBool;

use workload::Name;

use crate::clients::event_store::EventStoreSettings;
use crate::run::options::RunOptions;
use crate::run::plan::Plan;
use crate::run::variant::{OptionError, Variant};
use crate::run::{CheckedRun, ObservedRun, RunConfig, RunResult};
use crate::system::{OpSource, System, simulate};

/// The name of a simulated workload.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum AnyName {
    Listed(Name),
    Queue,
    PopQueue { is_ordered: bool },
}

impl AnyName {
    pub(crate) fn as_str(self) -> &'static str {
        match self {
            AnyName::Listed(name) => name.as_str(),
            AnyName::Queue => "queue",
            AnyName::PopQueue { is_ordered: true } => "list-queue",
            AnyName::PopQueue { is_ordered: false } => "set-queue",
        }
    }

    /// The workloads that a system can be simulated with.
    pub(crate) fn of(system: System) -> impl Iterator<Item = AnyName> {
        let queues: &[AnyName] = match system {
            System::Raft => &[],
            System::EventStore => &[AnyName::Queue],
            System::Cache => {
                &[AnyName::PopQueue { is_ordered: true }, AnyName::PopQueue { is_ordered: false }]
            }
        };
        system.workloads().iter().copied().map(AnyName::Listed).chain(queues.iter().copied())
    }

    /// The workload of this name, if the system can be simulated with it.
    pub(crate) fn find(system: System, name: &str) -> Option<AnyName> {
        AnyName::of(system).find(|known| known.as_str() == name)
    }
}

impl System {
    /// Returns the names of all workloads that this system can be simulated with.
    pub fn workload_names(self) -> Vec<&'static str> {
        AnyName::of(self).map(AnyName::as_str).collect()
    }
}

/// The configuration that all seeds of a sweep share. Unlike `Plan`, it supports the queue workloads and
/// system options.
#[derive(Clone, Debug)]
pub struct AnyPlan {
    base: Plan,
    pub(crate) workload: AnyName,
    pub(crate) variant: Variant,
}

impl From<Plan> for AnyPlan {
    fn from(base: Plan) -> AnyPlan {
        AnyPlan { workload: AnyName::Listed(base.workload), variant: base.simulated().into(), base }
    }
}

impl AnyPlan {
    /// Creates a plan that overrides the system and workload of `plan`. Returns `None` if the system doesn't
    /// support the workload.
    pub fn new(system: System, workload: &str, plan: Plan) -> Option<AnyPlan> {
        let workload = AnyName::find(system, workload)?;
        let listed = if let AnyName::Listed(name) = workload { name } else { system.workloads()[0] };
        Some(AnyPlan {
            base: Plan { system: Some(system), workload: listed, ..plan },
            workload,
            variant: system.into(),
        })
    }

    /// Sets an option of the system, such as the cache's `placement` to `ring`.
    ///
    /// # Errors
    /// The system has no such option, or the value is invalid.
    pub fn set_option(&mut self, name: &str, value: &str) -> Result<(), OptionError> {
        self.variant.set(name, value)
    }

    /// Returns the names and values of the options that differ from their defaults.
    pub fn options(&self) -> Vec<(&'static str, &'static str)> {
        self.variant.options()
    }

    /// Returns the underlying plan, which defines everything except the workload and the options.
    pub fn base(&self) -> &Plan {
        &self.base
    }

    /// The name of the workload.
    pub fn workload(&self) -> &'static str {
        self.workload.as_str()
    }

    /// Simulates the run for `seed`, stopping early if `stop` is set.
    pub fn run_until(&self, seed: u64, stop: &AtomicBool) -> RunResult {
        self.check(seed, stop).result
    }

    /// Runs this seed, stopping early if `stop` is set. Returns the result and all failed checks.
    pub fn check(&self, seed: u64, stop: &AtomicBool) -> CheckedRun {
        self.observe(&self.config(seed), RunOptions::none().until(stop)).into()
    }

    pub(crate) fn config(&self, seed: u64) -> RunConfig {
        let mut config = self.base.config(seed);
        if self.workload == AnyName::Queue {
            config.settings.event_store = Some(EventStoreSettings::default());
        }
        config
    }

    pub(crate) fn observe(&self, config: &RunConfig, options: RunOptions<'_>) -> ObservedRun {
        simulate(self.variant, self.workload, config, OpSource::Plan(&self.base), options)
    }
}
