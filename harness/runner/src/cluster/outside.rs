//! Handles a run's effects outside its own processes: using external nodes, creating data on them, and
//! injecting custom faults.
//!
//! These methods work on any cluster, so callers don't need to check whether its nodes are external.

use std::path::Path;
use std::time::Instant;

use nemesis::Nodes;
use nemesis_net::Launch;
use report::run_log::RunKind;

use super::{Cluster, POLL};
use crate::cluster::cleanup::Cleanup;
use crate::error::Error;
use crate::settings::layout::Layout;

/// The messages to show the user before a run changes an external system.
#[derive(Default)]
pub(crate) struct Changes {
    pub(crate) warnings: Vec<String>,
    pub(crate) announcements: Vec<String>,
}

/// Returns warnings about earlier runs that weren't cleaned up, because their leftovers may keep this run
/// from starting. Empty unless this run uses external nodes, containers or custom faults.
pub(crate) fn left_by_other_runs(layout: &Layout, cleanup: &Cleanup) -> Vec<String> {
    let reaches_outside =
        layout.has_running_nodes() || layout.has_containers() || layout.roles.has_custom_faults();
    if reaches_outside { cleanup.of_other_runs() } else { Vec::new() }
}

impl Cluster {
    /// True if the harness manages the processes of all these nodes, so none of them is external.
    pub(super) fn controls_all(&self, nodes: &Nodes) -> bool {
        nodes.iter().all(|node| self.place.controls(*node))
    }

    /// Classifies this run for the run log, by whether it uses containers, local processes or only external
    /// nodes.
    pub(super) fn run_kind(&self) -> RunKind {
        if self.layout.has_containers() {
            return RunKind::Container;
        }
        let starts_nodes = self.members.keys().any(|node| self.place.controls(*node));
        if starts_nodes { RunKind::Real } else { RunKind::Attached }
    }

    /// True if the harness can kill all nodes together and restart them with their data.
    pub(crate) fn can_restart_all(&self) -> bool {
        !self.loses_data() && self.controls_all(&self.layout.roles.nodes())
    }

    /// The command that started the first node under test, if that is known.
    pub(crate) fn tested_launch(&self) -> Option<&Launch> {
        let first = self.layout.roles.default_role().nodes().first()?;
        let launch = &self.members[first].launch;
        (launch.program != Path::new("")).then_some(launch)
    }

    /// Waits for external nodes to serve clients. They are checked only once, unless a start timeout is set.
    pub(super) async fn await_uncontrolled(&self, nodes: &Nodes) -> Result<(), Error> {
        let deadline = Instant::now() + self.layout.timeouts.start.unwrap_or_default();
        while let Some(&node) = self.probes.only(nodes).missing().await.first() {
            if Instant::now() < deadline {
                tokio::time::sleep(self.poll_interval(nodes, POLL)).await;
                continue;
            }
            let host = self.place.name(node);
            let why = match self.probes.of(node).rejection().await {
                Some(why) => self.place.explain(node, &why),
                None => format!("it is not ready{}", self.last_answer(node, "ready")),
            };
            return Err(Error::Plan(format!("cannot use {host}: {}", history::printable(&why))));
        }
        Ok(())
    }

    /// Checks that it is safe to create test data in an external cluster, and adds that data to the cleanup
    /// list. Returns the messages to show the user.
    pub(crate) async fn record_changes(
        &self,
        cleanup: &Cleanup,
        has_custom_faults: bool,
    ) -> Result<Changes, Error> {
        let mut changes = Changes { announcements: self.place.announcements(), ..Changes::default() };
        if let Some(data) = &self.foreign_data {
            let addresses: Vec<_> = self.addresses().into_values().collect();
            changes.warnings = data.survey(&addresses).await?;
            cleanup.add_data(data).await?;
            changes.announcements.push(format!("this run creates {data}, and removes them when it ends"));
        }
        if self.foreign_data.is_some() || (has_custom_faults && self.records_custom_faults()) {
            changes.announcements.push(format!("if it is killed, clean up with: {}", cleanup.command()));
        }
        Ok(changes)
    }

    /// Removes the tables or other objects that clients created, before the nodes stop. The error describes
    /// what could not be removed.
    pub(crate) async fn clean_up(&self, run_directory: &Path) -> Result<(), String> {
        // Leave data in an external cluster to `Cleanup`. It runs after the proxies have closed, so a
        // connection that they hold can't block it.
        if self.foreign_data.is_some() {
            return Ok(());
        }
        self.system.protocol().clean_up(&self.addresses(), run_directory).await
    }
}
