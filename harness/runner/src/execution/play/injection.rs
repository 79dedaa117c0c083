//! Injects a fault of any kind, and keeps its state until it is healed.
//!
//! Every injection writes a history line, acts, and writes a second line with the evidence. Only the action
//! depends on the kind of fault.

use std::io;

use checker::proof::BY_COMMAND;
use itertools::Itertools as _;
use nemesis::{Effect, Evidence, Fault, Met, RequestHit, Time};
use report::{InjectedFault, InterceptedRequest};
use serde_json::{Value, json};

use super::maintenance::RunningCommand;
use super::{Played, Player, Recovery, ends_nodes};
use crate::error::Error;
use crate::execution::effects::Onset;
use crate::execution::recorder::ClientState;

/// A fault that was injected and is not healed yet.
pub(super) struct ActiveFault {
    pub(super) fault: Fault,
    pub(super) onset: Onset,
    /// The time at which the injection completed.
    confirmed: Time,
    /// The clients' op counts at the time when they could first notice the fault.
    at_effect: ClientState,
    /// The evidence from injecting a generic fault.
    pub(super) evidence: Evidence,
    /// Extra details for the description of the fault's effect.
    pub(super) details: Vec<String>,
    /// The intercepted request that triggered this fault, if any.
    pub(super) hit: Option<RequestHit>,
    /// The description of `hit` for history lines and the fault's record.
    request: Option<InterceptedRequest>,
    /// True if the fault has reached the request of `hit`. A kill doesn't if its node has already exited.
    pub(super) has_hit_request: bool,
    /// The command of a `maintenance` fault.
    pub(super) command: Option<RunningCommand>,
    /// True if a custom fault's `effect` command already succeeded before the fault began.
    pub(super) seemed_active: bool,
}

impl ActiveFault {
    /// Counts the ops from the time when clients could first notice the fault until its heal was requested.
    pub(super) fn met(&self, until: Time, after: ClientState) -> Met {
        Met {
            ops: self.ops_until(after),
            outlived: after.open_here + after.lost_here - self.at_effect.lost_here,
            lasted: until.since(self.confirmed),
        }
    }

    /// Counts the ops that were open when clients could first notice the fault, or that have begun since.
    pub(super) fn ops_until(&self, now: ClientState) -> u64 {
        now.invoked - self.at_effect.invoked + self.at_effect.open
    }

    /// Builds the `value` of one of the fault's history lines.
    pub(super) fn line_value(&self, evidence: Option<Value>) -> Value {
        line_value(&self.fault, self.request.as_ref(), evidence)
    }

    /// Returns the record of this fault once it is healed.
    pub(super) fn healed(
        &self,
        heal_requested: Time,
        heal_effective: Time,
        ops: u64,
        effect: Effect,
    ) -> InjectedFault {
        // A maintenance command or a held request is in effect from the first history line on.
        let is_immediate = matches!(self.fault, Fault::Maintenance { .. } | Fault::Request { .. });
        InjectedFault {
            effective: if is_immediate { self.onset.time } else { self.confirmed },
            heal_effective,
            ops,
            effect: Some(effect),
            request: if self.has_hit_request { self.request.clone() } else { None },
            ..InjectedFault::new(self.fault.clone(), self.onset.time, heal_requested)
        }
    }
}

impl Player {
    /// Injects a fault, and adds it to the end of `played.active`. `hit` is the intercepted request that
    /// triggered the fault, if any.
    pub(super) fn inject(
        &mut self,
        fault: &Fault,
        hit: Option<&RequestHit>,
        played: &mut Played,
    ) -> Result<(), Error> {
        // Note the state that the fault is about to change.
        let nodes = fault.nodes();
        if fault.kind().is_generic() {
            self.recovery = Recovery::default();
        }
        if ends_nodes(fault) {
            self.interrupt_heals(&nodes, played)?;
        }
        let mut recovering = nodes.clone();
        recovering.retain(|node| fault.kind().is_generic() && self.cluster.is_recovering(*node));
        let seemed_active = self.seems_active(fault);
        let first_line = self.recorder.next_index();

        let request = hit.map(|hit| self.describe_hit(hit));
        let began = self.recorder.nemesis(fault.name(), line_value(fault, request.as_ref(), None))?;
        let onset = self.onset(began, played);
        self.recorder.fault_began();
        let mut active = ActiveFault {
            fault: fault.clone(),
            onset,
            confirmed: began,
            at_effect: self.recorder.client_state(&nodes),
            evidence: Evidence::default(),
            details: Vec::new(),
            hit: hit.cloned(),
            request,
            has_hit_request: false,
            command: None,
            seemed_active,
        };

        // Keep the fault even if the injection fails, because a custom fault may be partly active and must
        // be healed.
        let evidence = self.apply(&mut active, played);
        let active = played.active.push_mut(active);
        let evidence = evidence.map_err(|source| Error::Fault { fault: fault.to_string(), source })?;
        active.confirmed = self.recorder.nemesis(fault.name(), active.line_value(Some(evidence)))?;

        // Clients can notice a generic fault once it is in place. The exception is a restart, whose shutdown
        // may take up the whole fault.
        if fault.kind().is_generic() && !matches!(fault, Fault::Restart { .. }) {
            active.at_effect = self.recorder.client_state(&nodes);
        }
        if ends_nodes(fault) && played.exemption.is_none() {
            played.exemption = self.cluster.exemption(&nodes).map(|why| (why, first_line));
        }
        // For a lost or delayed message, the caller reports the request instead.
        if !matches!(fault, Fault::Request { .. }) {
            self.report(&self.roles().describe(fault));
        }
        recovering.retain(|node| active.evidence.deaths.iter().any(|exit| exit.node == *node && exit.killed));
        if !recovering.is_empty() && matches!(fault, Fault::Kill { .. } | Fault::Power { .. }) {
            played.crashes_during_recovery += 1;
            active.details.push(format!("it interrupted the recovery of {}", recovering.iter().join(" ")));
        }
        Ok(())
    }

    /// Acts on the cluster, and returns the evidence for the history.
    fn apply(&mut self, active: &mut ActiveFault, played: &mut Played) -> io::Result<Value> {
        match &active.fault {
            Fault::Maintenance { nodes, command } => {
                let name = command.as_deref().expect("the nemesis has chosen a command");
                active.command = Some(self.start_command(name, nodes, played));
                Ok(json!("the command is starting"))
            }
            Fault::Request { .. } => Ok(json!("the switch holds the connection")),
            Fault::Custom { name, nodes } => {
                self.cluster.begin_custom_fault(name, nodes)?;
                Ok(json!("`begin` succeeded"))
            }
            fault => {
                self.recorder.injects(true);
                let running = played.running_commands();
                active.evidence = fault.inject(&mut self.cluster)?;
                self.recorder.injects(false);
                let stopped = active.evidence.deaths.iter().map(|exit| exit.node).collect();
                played.interrupt_commands(&running, &stopped);
                Ok(json!(active.evidence))
            }
        }
    }
}

/// Builds the `value` of a fault's history line. Each injection or heal writes two lines, and only the second
/// has `evidence`.
fn line_value(fault: &Fault, request: Option<&InterceptedRequest>, evidence: Option<Value>) -> Value {
    let mut value = json!(fault);
    if let Value::Object(fields) = &mut value {
        fields.shift_remove("fault"); // already recorded in the line's `f` field
        if matches!(fault, Fault::Maintenance { .. } | Fault::Custom { .. }) {
            fields.insert("by".to_owned(), json!(BY_COMMAND));
        }
        fields.extend(request.map(|request| ("request".to_owned(), json!(request))));
        fields.extend(evidence.map(|evidence| ("evidence".to_owned(), evidence)));
        fields.extend(fault.command().map(|command| ("command".to_owned(), json!(command))));
    }
    value
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn history_lines_keep_their_format() {
        let line = |fault, request: Option<InterceptedRequest>| {
            line_value(&fault, request.as_ref(), Some(json!("e"))).to_string()
        };
        let nodes = || nemesis::cluster(1);
        assert_eq!(line(Fault::Kill { nodes: nodes() }, None), r#"{"nodes":["n1"],"evidence":"e"}"#);
        assert_eq!(
            line(Fault::Custom { name: "drain".to_owned(), nodes: nodes() }, None),
            r#"{"nodes":["n1"],"by":"command","evidence":"e"}"#
        );
        assert_eq!(
            line(Fault::Maintenance { nodes: nodes(), command: Some("compact".to_owned()) }, None),
            r#"{"nodes":["n1"],"by":"command","evidence":"e","command":"compact"}"#
        );
        let lost = Fault::Request { kind: nemesis::RequestFault::LoseRequest, nodes: nodes(), hit: Some(7) };
        let request = r#"{"id":0,"from":"","to":"","name":"","sever":null,"sentence":""}"#;
        assert_eq!(
            line(lost, Some(InterceptedRequest::default())),
            format!(r#"{{"nodes":["n1"],"request":{request},"evidence":"e"}}"#)
        );
    }

    #[test]
    fn ops_during_a_fault_are_counted_from_effect_to_heal() {
        let active = ActiveFault {
            fault: Fault::Pause { nodes: nemesis::cluster(1) },
            onset: Onset::default(),
            confirmed: Time::seconds(2),
            at_effect: ClientState { invoked: 100, open: 4, open_here: 2, lost_here: 7 },
            evidence: Evidence::default(),
            details: Vec::new(),
            request: None,
            has_hit_request: false,
            hit: None,
            command: None,
            seemed_active: false,
        };
        let after = ClientState { invoked: 110, open: 5, open_here: 1, lost_here: 9 };
        let met = active.met(Time::seconds(6), after);
        assert_eq!(met, Met { ops: 14, outlived: 3, lasted: std::time::Duration::from_secs(4) });
    }
}
