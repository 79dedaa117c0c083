//! What a run does beyond its own processes: it uses nodes that already run, creates data there, and runs the
//! faults of the user.
//!
//! The course of a run calls these methods on every cluster, and never asks whether its nodes already ran.

use std::path::Path;
use std::time::Instant;

use engine::run_log::RunKind;
use nemesis::Nodes;
use nemesis_net::Launch;

use super::{Cluster, POLL};
use crate::cluster::cleanup::Cleanup;
use crate::error::Error;
use crate::settings::layout::Layout;

/// What the user is told before a run changes anything outside.
#[derive(Default)]
pub(crate) struct Changes {
    pub(crate) warnings: Vec<String>,
    pub(crate) announcements: Vec<String>,
}

/// Warnings about what other runs have left outside, which may be why this one cannot start.
pub(crate) fn left_by_other_runs(layout: &Layout, cleanup: &Cleanup) -> Vec<String> {
    let reaches_outside = layout.has_running_nodes()
        || layout.has_containers()
        || layout.roles.own_faults().any(|name| nemesis::KindSpec::find(name).is_none());
    if reaches_outside { cleanup.of_other_runs() } else { Vec::new() }
}

impl Cluster {
    /// Whether the harness starts and ends the processes of all these nodes.
    pub(super) fn controls_all(&self, nodes: &Nodes) -> bool {
        nodes.iter().all(|node| self.place.controls(*node))
    }

    /// How a run on this cluster counts in the log of runs.
    pub(super) fn run_kind(&self) -> RunKind {
        if self.layout.has_containers() {
            return RunKind::Container;
        }
        let starts_nodes = self.members.keys().any(|node| self.place.controls(*node));
        if starts_nodes { RunKind::Real } else { RunKind::Attached }
    }

    /// Whether all nodes can be killed at once, and come back with their data.
    pub(crate) fn can_restart_all(&self) -> bool {
        !self.loses_data() && self.controls_all(&self.layout.roles.nodes())
    }

    /// The command that started the first node under test, if that is known.
    pub(crate) fn tested_launch(&self) -> Option<&Launch> {
        let first = self.layout.roles.default_role().nodes().first()?;
        let launch = &self.members[first].launch;
        (launch.program != Path::new("")).then_some(launch)
    }

    /// Nodes that the harness does not start must serve at once, unless there is a time limit for the start.
    pub(super) async fn await_uncontrolled(&self, nodes: &Nodes) -> Result<(), Error> {
        let deadline = Instant::now() + self.layout.timeouts.start.unwrap_or_default();
        while let Some(&node) = self.probes.only(nodes).missing().await.first() {
            if Instant::now() < deadline {
                tokio::time::sleep(self.poll_interval(nodes, POLL)).await;
                continue;
            }
            let host = self.place.name(node);
            let why = match self.probes.of(node).refusal().await {
                Some(why) => self.place.explain(node, &why),
                None => format!("it is not ready{}", self.last_answer(node, "ready")),
            };
            return Err(Error::Plan(format!("cannot use {host}: {}", history::printable(&why))));
        }
        Ok(())
    }

    /// Makes sure that what the run changes outside is harmless and can be undone.
    pub(crate) async fn record_changes(
        &self,
        cleanup: &Cleanup,
        has_own_faults: bool,
    ) -> Result<Changes, Error> {
        let mut changes = Changes { announcements: self.place.announcements(), ..Changes::default() };
        if let Some(data) = &self.foreign_data {
            let addresses: Vec<_> = self.addresses().into_values().collect();
            changes.warnings = data.survey(&addresses).await?;
            cleanup.add_data(data).await?;
            changes.announcements.push(format!("this run creates {data}, and removes them when it ends"));
        }
        if self.foreign_data.is_some() || (has_own_faults && self.records_own_faults()) {
            changes.announcements.push(format!("if it is killed, clean up with: {}", cleanup.command()));
        }
        Ok(changes)
    }

    /// Lets the clients remove what they have created, before the nodes stop. The error says what is left.
    pub(crate) async fn clean_up(&self, run_folder: &Path) -> Result<(), String> {
        // Data in a system of others is removed later, when no proxy holds a connection any more.
        if self.foreign_data.is_some() {
            return Ok(());
        }
        self.system.protocol().clean_up(&self.addresses(), run_folder).await
    }
}
