//! Injects faults that are triggered by individual requests between nodes.
//!
//! When the network switch intercepts a matching request (a *hit*), it holds the connection. This module
//! records the fault and then releases the connection. A reset releases it immediately, a kill once the
//! process has exited, and a delay or a silent loss when the fault is healed.

use std::collections::BTreeMap;
use std::time::Duration;

use nemesis::{
    Effect, Fault, NodeId, Nodes, RequestCounts, RequestFault, RequestHit, RequestTraps, Sever, Time,
};
use private_net::{Excerpt, Release};
use report::{Coverage, InterceptedRequest, RequestTable};
use serde_json::json;
use tokio::runtime::Handle;

use super::{ActiveFault, Played, Player, ends_nodes};
use crate::cluster::Cluster;
use crate::error::Error;
use crate::execution::doubt::{Doubt, Reason};

/// The minimum interval between saves of `schedule.toml`. Request faults are too frequent to save it after
/// each one.
const SAVE_INTERVAL: Duration = Duration::from_secs(1);
/// The interval between checks for exits of supervised nodes. It is shorter than the supervisor's delay, so
/// an exit is noticed before the next process starts.
const EXIT_POLL: Duration = Duration::from_millis(100);

/// The state of a run's request-triggered faults.
#[derive(Default)]
pub(crate) struct RequestFaults {
    /// True if the run uses request-triggered faults.
    pub(super) is_enabled: bool,
    /// True if a fault has reached a request.
    pub(crate) has_injected: bool,
    /// An excerpt of the intercepted traffic for each fault, by the ID of its `RequestHit`.
    pub(crate) excerpts: BTreeMap<u64, Excerpt>,
    pub(crate) table: RequestTable,
    /// A message for each schedule step that no request matched.
    pub(crate) missed_steps: Vec<String>,
    overflows: Vec<(String, String)>,
    next_save: Time,
    /// How often each supervised node had exited at the last check.
    exits: BTreeMap<NodeId, usize>,
    next_exit_check: Time,
}

impl RequestFaults {
    /// Returns an explanation if request faults were enabled but none was injected.
    pub(crate) fn doubt(&self) -> Option<String> {
        let why = if self.table.rows().iter().all(RequestCounts::is_placeholder) {
            "no role was seen sending a TCP request to another role after its startup"
        } else {
            "no matching request came in time; `requests` in results.json lists those that were seen"
        };
        (self.is_enabled && !self.has_injected).then(|| format!("no fault was injected at a request: {why}"))
    }

    /// Returns a reason for an *unknown* verdict if only some steps matched a request. [`Self::doubt`] covers
    /// the case in which none did.
    pub(crate) fn missed_step_doubt(&self) -> Option<Doubt> {
        if !self.has_injected {
            return None;
        }
        let sentence = match &self.missed_steps[..] {
            [] => return None,
            [only] => only.clone(),
            [first, rest @ ..] => {
                format!("{first} (and {} more under `skipped` in results.json)", rest.len())
            }
        };
        Some(Reason::StepNeverFired.because(sentence))
    }

    /// Collects the table of requests, once the workers have had time to catch up.
    pub(crate) fn collect_table(&mut self, cluster: &Cluster) {
        let mut rows = cluster.with_traps(|traps| traps.counts()).unwrap_or_default();
        // Redact the request names again. A token may have appeared in a request before the harness learned
        // that it is a secret.
        for row in &mut rows {
            row.name = cluster.layout.secrets.concealed_name(&row.name);
        }
        self.table.merge(&rows);
        self.overflows = cluster.with_traps(|traps| traps.overflows()).unwrap_or_default();
    }

    pub(crate) fn add_to(&self, coverage: &mut Coverage) {
        coverage.add_requests(&self.table);
        for (from, to) in &self.overflows {
            coverage.leave_out(&format!("some requests on {from}->{to} (too many distinct names)"));
        }
    }
}

impl Player {
    /// Injects a fault for each newly intercepted request, and tells the switch which requests to intercept
    /// next.
    pub(super) fn follow_requests(&mut self, played: &mut Played, runtime: &Handle) -> Result<(), Error> {
        let Some(hits) = self.cluster.with_traps(RequestTraps::take_hits) else { return Ok(()) };
        for hit in hits {
            if hit.fault == RequestFault::Kill
                && !self.recovery.can_spare_node(played, &self.cluster, runtime)
            {
                self.cluster.release(hit.id, Release::Resume)?;
                continue;
            }
            let seen = self.seen();
            match self.nemesis.begin_at_request(&hit, self.recorder.schedule_time(), &seen) {
                None => self.cluster.release(hit.id, Release::Resume)?,
                Some(fault) => {
                    self.inject(&fault, Some(&hit), played)?;
                    if hit.fault == RequestFault::Kill {
                        self.confirm_kill(&hit, played)?;
                    } else {
                        self.confirm_loss_or_delay(&hit, played)?;
                    }
                }
            }
            played.note_overlaps();
        }
        let stopping = played
            .unhealed_faults()
            .filter(|fault| ends_nodes(fault) || matches!(fault, Fault::Pause { .. }));
        let down: Nodes = stopping.flat_map(Fault::nodes).collect();
        let now = self.recorder.schedule_time();
        self.cluster.with_traps(|traps| traps.arm(now, &self.nemesis, down));
        self.follow_exits(&mut played.requests, now);
        Ok(())
    }

    /// Tells the switch about the supervised nodes that have exited, so that it spares their next startup.
    fn follow_exits(&self, requests: &mut RequestFaults, now: Time) {
        if now < requests.next_exit_check {
            return;
        }
        requests.next_exit_check = now.after(EXIT_POLL);
        for node in self.cluster.layout.supervised.iter().copied() {
            let exits = self.cluster.supervised_exits(node);
            if requests.exits.insert(node, exits).is_some_and(|earlier| exits > earlier) {
                self.cluster.with_traps(|traps| traps.on_exit(node));
            }
        }
    }

    /// Stops intercepting requests until the next call of [`Player::follow_requests`].
    pub(in crate::execution) fn disarm_requests(&self) -> Result<(), Error> {
        self.cluster.with_traps(RequestTraps::disarm);
        for hit in self.cluster.with_traps(RequestTraps::take_hits).unwrap_or_default() {
            self.cluster.release(hit.id, Release::Resume)?;
        }
        Ok(())
    }

    /// Stops intercepting requests for the rest of the run.
    pub(super) fn end_request_faults(&self) -> Result<(), Error> {
        // Other nodes may serve the final ops, whose requests no fault can hit.
        let workers = &self.cluster.layout.without_port;
        self.cluster.with_traps(|traps| traps.count_backlog_of(workers));
        self.disarm_requests()
    }

    /// Resets the connections that an error or an interruption has left held.
    pub(super) fn finish_requests(&self, played: &mut Played) -> Result<(), Error> {
        if !played.requests.is_enabled {
            return Ok(());
        }
        self.disarm_requests()?;
        self.cluster.reset_held_connections()?;
        played.requests.excerpts = self.cluster.take_excerpts();
        self.save_schedule()
    }

    /// Reports the steps whose request never came, so that they don't count as tested.
    pub(super) fn note_missed_requests(&self, played: &mut Played) {
        for (index, step) in self.nemesis.missed_request_steps() {
            let Some(moment) = &step.moment else { continue };
            played.note_missed_moment(&step.aim);
            let line = format!("step {} ({}): not injected, {moment} never came", index + 1, step.aim.name());
            played.requests.missed_steps.push(line.clone());
            played.skip(&step.aim, line);
        }
    }

    /// Counts a kill that was just injected, and releases its connection. The sender has exited by now, so it
    /// can't read the held response.
    fn confirm_kill(&self, hit: &RequestHit, played: &mut Played) -> Result<(), Error> {
        let kill = played.active.last_mut().expect("the kill was just injected");
        if kill.evidence.deaths.iter().any(|exit| exit.killed) {
            kill.details.push(self.sentence(hit));
            kill.has_hit_request = true;
            played.requests.has_injected = true;
            self.cluster.with_traps(|traps| traps.confirm(hit));
            self.report(&self.sentence(hit));
        }
        self.cluster.release(hit.id, Release::Reset)?;
        self.publish(played)
    }

    /// Counts a request fault that was just injected. Its connection stays held unless the fault resets it.
    fn confirm_loss_or_delay(&self, hit: &RequestHit, played: &mut Played) -> Result<(), Error> {
        let active = played.active.last_mut().expect("the fault was just injected");
        let began = active.onset.time;
        self.cluster.note_fault();
        self.cluster.with_traps(|traps| traps.confirm(hit));
        if hit.sever == Some(Sever::Cut) {
            self.cluster.release(hit.id, Release::Reset)?;
        }
        self.report(&self.sentence(hit));

        active.has_hit_request = true;
        played.requests.has_injected = true;
        if began >= played.requests.next_save {
            played.requests.next_save = began.after(SAVE_INTERVAL);
            self.save_schedule()?;
        }
        Ok(())
    }

    /// Heals a lost or delayed message.
    pub(super) fn heal_request(&self, active: &ActiveFault, played: &mut Played) -> Result<(), Error> {
        let hit = active.hit.as_ref().expect("a request fault is injected at a request");
        let (how, evidence) = if hit.fault == RequestFault::DelayRequest {
            (Release::Resume, "the request was forwarded")
        } else {
            (Release::Reset, "the connection was reset")
        };
        self.cluster.release(hit.id, how)?;
        self.recorder.fault_ended();
        let healed = self.record_heal(active, None)?;
        self.record_heal(active, Some(json!(evidence)))?;
        let ops = active.ops_until(self.recorder.client_state(&active.fault.nodes()));
        played.faults.push(active.healed(healed, healed, ops, Effect::Observed(self.sentence(hit))));
        Ok(())
    }

    /// Describes an intercepted request, for history lines and the fault's record.
    pub(super) fn describe_hit(&self, hit: &RequestHit) -> InterceptedRequest {
        InterceptedRequest {
            id: hit.id,
            from: hit.from.clone(),
            to: hit.to.clone(),
            name: hit.name.clone(),
            sever: hit.sever,
            sentence: self.sentence(hit),
        }
    }

    fn sentence(&self, hit: &RequestHit) -> String {
        let sender = self.roles().label(&[hit.link.from].into());
        let peer = &hit.to;
        let name = history::printable(&hit.name);
        match hit.fault {
            RequestFault::LoseResponse => {
                format!("{peer} responded to `{name}`, but {sender} never got the response")
            }
            RequestFault::LoseRequest => {
                format!("{sender} sent `{name}`, but the request was lost on its way to {peer}")
            }
            RequestFault::Kill => {
                format!("{peer} responded to `{name}`, but {sender} was killed before it got the response")
            }
            RequestFault::DelayRequest => {
                format!("the request `{name}` from {sender} was delayed on its way to {peer}")
            }
        }
    }
}
