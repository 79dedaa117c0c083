//! Runs the commands for custom faults and maintenance.
//!
//! Each command runs on the clients' host, once per target node.

use std::collections::BTreeMap;
use std::io;
use std::sync::Arc;

use futures_util::future::join_all;
use itertools::Itertools as _;
use nemesis::{NodeId, Nodes};
use nemesis_net::Launch;
use system_file::FaultCommands;
use tokio_util::task::AbortOnDropHandle;

use super::Cluster;
use crate::cluster::cleanup::{Cleanup, Item};

/// A custom fault that a system file defines.
#[derive(Debug)]
pub(crate) struct CustomFault {
    /// True if the fault takes down a leader that it targets, so that the run waits for a failover.
    pub(crate) causes_failover: bool,
    pub(crate) commands: BTreeMap<NodeId, FaultCommands<Launch>>,
}

/// These calls block, so they must not come from a thread of the async runtime.
impl Cluster {
    /// Starts recording active custom faults in `cleanup`, if they can outlive the nodes.
    pub(crate) fn record_custom_faults_in(&mut self, cleanup: &Cleanup) {
        self.cleanup = self.place.addresses_outlive_run().then(|| cleanup.clone());
    }

    pub(crate) fn records_custom_faults(&self) -> bool {
        self.cleanup.is_some()
    }

    pub(crate) fn causes_failover(&self, name: &str) -> bool {
        self.custom_faults.get(name).is_some_and(|fault| fault.causes_failover)
    }

    /// Injects a custom fault. The caller must heal it even after an error, because it may be partly active.
    pub(crate) fn begin_custom_fault(&self, name: &str, nodes: &Nodes) -> io::Result<()> {
        if let Some(cleanup) = &self.cleanup {
            nodes
                .iter()
                .try_for_each(|node| cleanup.add(self.item(name, *node)))
                .map_err(io::Error::other)?;
        }
        let results = self.run_on_each(name, nodes, |commands| Some(&commands.begin));
        results.into_values().try_for_each(|result| result.map(drop)).map_err(io::Error::other)
    }

    /// Heals a custom fault on as many nodes as possible, and returns the first error.
    pub(crate) fn heal_custom_fault(&self, name: &str, nodes: &Nodes) -> io::Result<()> {
        let mut outcome = Ok(());
        for (node, result) in self.run_on_each(name, nodes, |commands| Some(&commands.heal)) {
            let healed = match (result, &self.cleanup) {
                (Ok(_), Some(cleanup)) => cleanup.remove(&self.item(name, node)).map_err(io::Error::other),
                (result, _) => result.map(drop).map_err(io::Error::other),
            };
            outcome = outcome.and(healed);
        }
        outcome
    }

    /// Runs the fault's `effect` command for these nodes, and returns its output or error. Returns `None` if
    /// there is no such command.
    pub(crate) fn effect_of_custom_fault(&self, name: &str, nodes: &Nodes) -> Option<Result<String, String>> {
        let results = self.run_on_each(name, nodes, |commands| commands.effect.as_ref());
        let lines: Result<Vec<Option<String>>, String> = results.values().cloned().try_collect();
        (!results.is_empty()).then(|| Ok(lines?.into_iter().flatten().unique().join("; ")))
    }

    /// Starts a maintenance command in the background. Dropping the task kills it. The error is a sentence
    /// for the report.
    pub(crate) fn start_maintenance(
        &self,
        name: &str,
        nodes: &Nodes,
        number: usize,
    ) -> AbortOnDropHandle<Result<(), String>> {
        let mut launches =
            nodes.iter().map(|node| self.maintenance[&(*node, name.to_owned())].clone()).collect_vec();
        // Give each invocation its own output file, because an earlier command may still be running.
        for launch in &mut launches {
            launch.stdout.as_mut_os_string().push(format!(".{number}"));
            launch.stderr.clone_from(&launch.stdout);
        }
        let limit = self.layout.timeouts.for_setup();
        let secrets = Arc::clone(&self.layout.secrets);
        let programs = self.programs.clone();
        AbortOnDropHandle::new(self.runtime.spawn(async move {
            let mut runs = Vec::new();
            for launch in &launches {
                runs.push(programs.run_for_user(launch, limit, &secrets));
            }
            join_all(runs).await.into_iter().try_for_each(|result| result.map(drop))
        }))
    }

    fn item(&self, name: &str, node: NodeId) -> Item {
        Item::fault(
            name,
            node,
            &self.custom_faults[name].commands[&node].heal,
            self.layout.timeouts.for_setup(),
        )
    }

    /// Runs one of a fault's commands concurrently for all of these nodes.
    fn run_on_each(
        &self,
        name: &str,
        nodes: &Nodes,
        command: fn(&FaultCommands<Launch>) -> Option<&Launch>,
    ) -> BTreeMap<NodeId, Result<Option<String>, String>> {
        let limit = self.layout.timeouts.for_setup();
        let secrets = &self.layout.secrets;
        let launches =
            nodes.iter().filter_map(|node| Some((*node, command(&self.custom_faults[name].commands[node])?)));
        let runs = launches
            .map(async |(node, launch)| (node, self.programs.run_for_user(launch, limit, secrets).await));
        self.wait_for(join_all(runs)).into_iter().collect()
    }
}
