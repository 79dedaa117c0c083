//! The plan of a run: everything that is decided before the first node starts.
//!
//! The CLI resolves a plan from a case, and the rest of the run only reads it. Tests and benchmarks have no
//! case, so they start from [`Plan::new`].

use std::collections::BTreeMap;
use std::path::Path;
use std::sync::Arc;
use std::time::SystemTime;

use nemesis::Faults;
use workload::Isolation;
use workload::registry::Choice;

use super::interface::system::System;
use super::places::Capabilities;
use crate::directory::RealRunDirectory;
use crate::error::Error;
use crate::settings::layout::Layout;
use crate::settings::options::{
    CheckOptions, DiskOptions, InjectionOptions, LoadOptions, MAX_NODES, NetworkOptions, NodeOptions,
    OutputOptions,
};

/// The system, workload, faults and options of one run.
///
/// Execute a plan only once. Its system and layout hold state that belongs to the run, such as the names of
/// its tables and the secrets that it has seen. A clone shares that state.
#[derive(Clone)]
pub struct Plan {
    /// The system under test.
    pub system: Arc<dyn System>,
    /// The system's roles, nodes and timeouts with the settings of this run.
    pub layout: Layout,
    /// The capabilities of the environment that the nodes run in, such as which faults it supports.
    pub capabilities: Capabilities,
    /// The workload that the clients run.
    pub workload: Choice,
    /// The faults to inject, and their targets.
    pub faults: Faults,
    /// The seed, which determines the ops and the faults, but not the timing of the processes.
    pub seed: u64,
    /// The nodes' programs and settings.
    pub nodes: NodeOptions,
    /// The number, rate and duration of the clients.
    pub load: LoadOptions,
    /// The timing of the faults.
    pub injection: InjectionOptions,
    /// The rules for the verdict.
    pub checks: CheckOptions,
    /// The connections between the nodes.
    pub network: NetworkOptions,
    /// The nodes' disks.
    pub disks: DiskOptions,
    /// The run's files.
    pub output: OutputOptions,
}

impl Plan {
    /// Plans a run of the system's default workload, without faults and with default options. `nodes` and
    /// `settings` are the values of `--nodes` and `--set`, which determine the layout.
    pub fn new(
        system: Arc<dyn System>,
        nodes: Option<u16>,
        settings: BTreeMap<String, String>,
    ) -> Result<Plan, Error> {
        if let Some(count) = nodes
            && !(1..=MAX_NODES).contains(&count)
        {
            return Err(Error::Plan(format!(
                "{count} nodes: the cluster size must be between 1 and {MAX_NODES}"
            )));
        }
        Ok(Plan {
            layout: system.layout(nodes, &settings)?,
            capabilities: Capabilities::ORDINARY,
            workload: Choice::new(system.protocol().spec().default_workload()),
            faults: Faults::default(),
            seed: 0,
            nodes: NodeOptions { settings, ..NodeOptions::default() },
            load: LoadOptions::default(),
            injection: InjectionOptions::default(),
            checks: CheckOptions::default(),
            network: NetworkOptions::default(),
            disks: DiskOptions::default(),
            output: OutputOptions::default(),
            system,
        })
    }

    /// Returns the name, file or URL with which the user has chosen the system.
    pub fn source(&self) -> &str {
        &self.system.spec().source
    }

    /// Returns the number of nodes that clients connect to.
    pub fn node_count(&self) -> u16 {
        self.layout.client_node_count()
    }

    /// Returns the number of concurrent clients.
    pub fn concurrency(&self) -> usize {
        self.load.concurrency.unwrap_or(2 * usize::from(self.node_count()))
    }

    /// Returns the executables that the user has given with `--bin` and `--upgrade-to`.
    pub fn chosen_programs(&self) -> impl Iterator<Item = &Path> {
        let of_roles = self.layout.role_programs.values();
        self.nodes.bin.iter().chain(of_roles).chain(&self.nodes.upgrade_to).map(AsRef::as_ref)
    }

    /// Returns the system's settings for tests, overridden by the user's settings.
    pub(crate) fn all_settings(&self) -> BTreeMap<String, String> {
        let mut settings = self.system.spec().settings.clone();
        settings.extend(self.nodes.settings.clone());
        settings
    }

    /// Returns the isolation level to check, or `None` if the workload has no levels. It defaults to the
    /// requested level for SQL databases, and to the strictest level for other systems.
    pub(crate) fn checked_level(&self) -> Option<Isolation> {
        if !self.workload.entry().has_levels() {
            return None;
        }
        let is_requested = self.system.protocol().isolates();
        let default = if is_requested { self.load.isolation } else { Isolation::StrictSerializable };
        Some(self.checks.expect.unwrap_or(default))
    }

    /// Returns the display names of the clients and nodes, for use in reports.
    pub(crate) fn names(&self) -> checker::Names {
        self.layout.names(self.concurrency() as u64)
    }

    /// Builds or pulls the container images, if there are any, and returns the ID of each service's image.
    /// This needs the host's network, so call it before the process enters a private network. Later calls
    /// reuse the images.
    pub fn prepare_images(&self) -> Result<BTreeMap<String, String>, Error> {
        let Some(deployment) = &self.layout.containers else { return Ok(BTreeMap::new()) };
        let prepared =
            deployment.project.prepare(&self.output.run_directories(), &deployment.known_images)?;
        Ok(prepared.images.iter().map(|(service, image)| (service.clone(), image.id.clone())).collect())
    }

    /// Creates a new run directory, and points the `latest` symlink at it. Similar runs are grouped in a
    /// directory such as `raft-register-partition+kill`.
    pub fn create_directory(&self, started: SystemTime) -> Result<RealRunDirectory, Error> {
        let faults = self.faults.to_string().replace(',', "+");
        let group = format!("{}-{}-{faults}", self.system.spec().name, self.workload.entry());
        RealRunDirectory::create(&self.output.directory, &group, started, self.seed)
    }
}
