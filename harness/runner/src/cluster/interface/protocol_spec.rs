//! The constant properties of a client protocol.

use workload::registry::{self, Entry, Flag};

use crate::settings::layout::Ports;

/// The properties of a [protocol](super::protocol::Protocol) that are known without asking a server.
#[derive(Clone, Copy, Debug)]
pub struct ProtocolSpec {
    /// Decides whether the protocol's clients can execute a workload's ops.
    pub(crate) can_execute: fn(&Entry) -> bool,
    /// The names of the workloads that clients could execute but must not, each with the reason.
    pub(crate) forbidden_workloads: &'static [(&'static str, &'static str)],
    /// The name of the default workload, if it isn't the registry's default.
    pub(crate) preferred_workload: Option<&'static str>,
    /// The defaults for workload flags that follow from how this protocol's clients work.
    pub workload_flags: &'static [Flag],
    /// The requests that a client sends for each op, by the name of the workload. Bug reports include this
    /// text.
    pub(crate) requests: &'static [(&'static str, &'static str)],
    /// The ports on which servers for this protocol usually listen.
    pub(crate) ports: Ports,
    /// True if clients can read a node's local state, which may be stale.
    pub(crate) reads_locally: bool,
    /// True if every cluster that speaks this protocol replaces a failed leader automatically.
    pub elects_leaders: bool,
    /// True if each client is a separate program that takes time to start. If so, the runner waits for the
    /// first response before it injects faults or starts counting down the time limit.
    pub starts_programs: bool,
    /// The Cargo feature that this protocol needs, if the current build lacks it.
    pub(crate) missing_feature: Option<&'static str>,
}

impl ProtocolSpec {
    /// Describes a protocol that has no unusual properties.
    pub(crate) const fn new(ports: Ports, can_execute: fn(&Entry) -> bool) -> ProtocolSpec {
        ProtocolSpec {
            can_execute,
            forbidden_workloads: &[],
            preferred_workload: None,
            workload_flags: &[],
            requests: &[],
            ports,
            reads_locally: true,
            elects_leaders: false,
            starts_programs: false,
            missing_feature: None,
        }
    }

    /// Returns the workload that runs if neither the user nor the system file chooses one.
    pub fn default_workload(&self) -> &'static Entry {
        self.preferred_workload.map_or_else(registry::default, registry::get)
    }

    /// True if this protocol's clients can run the workload, and are allowed to.
    pub(crate) fn serves(&self, workload: &Entry) -> bool {
        (self.can_execute)(workload) && self.objection_to(workload).is_none()
    }

    /// Returns the reason why the workload is forbidden, if it is.
    pub(crate) fn objection_to(&self, workload: &Entry) -> Option<&'static str> {
        text_for(workload, self.forbidden_workloads)
    }

    /// Describes the requests that a client sends for each op of the workload.
    pub fn requests_of(&self, workload: &Entry) -> Option<&'static str> {
        text_for(workload, self.requests)
    }
}

fn text_for(workload: &Entry, table: &[(&str, &'static str)]) -> Option<&'static str> {
    table.iter().find(|(name, _)| *name == workload.name()).map(|(_, text)| *text)
}
