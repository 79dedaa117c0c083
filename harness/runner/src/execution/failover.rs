//! Makes sure that a fault on the leader lasts long enough to cause a failover.
//!
//! By default, faults last 5 s, but many clusters need 20 s to replace a leader. If the old leader simply
//! comes back, the run doesn't test failover, which is when most writes are lost.
//!
//! So if the system declares a failover timeout, the schedule pauses during the first fault of each kind that
//! takes down the leader. It resumes when another node leads and has accepted a write. After the heal, it
//! pauses again until the old leader serves.

use std::collections::BTreeSet;
use std::time::{Duration, Instant};

use nemesis::{Fault, NodeId};
use tokio::runtime::Handle;
use tokio_util::sync::CancellationToken;

use super::play::{Played, Player};
use crate::error::Error;

/// The polling interval while the schedule is paused.
const POLL: Duration = Duration::from_millis(50);

/// Tracks the failovers that the fault schedule has waited for.
#[derive(Default)]
pub(crate) struct Failovers {
    /// The timeouts for awaiting a failover, or `None` if faults keep their scheduled durations.
    waiting: Option<Waiting>,
    /// The kinds of fault during which the schedule has already waited for a failover.
    done: BTreeSet<String>,
    /// The active fault that was prolonged to wait for a failover, if any.
    awaited: Option<Fault>,
    /// The total time for which the schedule has been paused.
    pub(crate) waited: Duration,
    /// The first fault that took down the leader.
    pub(crate) first_hit: Option<String>,
    /// A message for each expected failover that didn't happen.
    pub(crate) missing: Vec<String>,
    /// True if the run ended while it was still waiting for a failover.
    pub(crate) was_cut_short: bool,
}

/// The timeouts for electing a new leader and for the old leader's recovery.
#[derive(Clone, Copy)]
pub(crate) struct Waiting {
    pub(crate) failover: Duration,
    pub(crate) recovery: Duration,
    /// True if the time spent waiting is added to the run's time limit.
    pub(crate) extends_run: bool,
}

impl Failovers {
    pub(crate) fn new(waiting: Option<Waiting>) -> Failovers {
        Failovers { waiting, ..Failovers::default() }
    }
}

impl Player {
    /// Waits for a failover if the fault that was just injected is the first of its kind to take down
    /// `leader`.
    pub(super) fn await_failover(
        &mut self,
        played: &mut Played,
        stop: &CancellationToken,
        fault: &Fault,
        leader: Option<NodeId>,
    ) -> Result<(), Error> {
        let is_taken_away = |leader: &NodeId| match fault {
            Fault::Custom { name, nodes } => self.cluster.causes_failover(name) && *nodes == [*leader].into(),
            _ => fault.victim() == Some(*leader),
        };
        let Some(old) = leader.filter(is_taken_away) else { return Ok(()) };
        played.failovers.first_hit.get_or_insert_with(|| fault.to_string());
        let Some(waiting) = played.failovers.waiting else { return Ok(()) };
        let is_first_of_kind = played.failovers.done.insert(fault.name().to_owned());
        if !is_first_of_kind {
            return Ok(());
        }
        played.failovers.awaited = Some(fault.clone());

        // Wait for a new leader, and then for another acknowledged write, which shows that the new leader
        // works.
        let mut successor: Option<(NodeId, u64)> = None;
        let waited_before = played.failovers.waited;
        let has_failed_over = self.hold_schedule(played, stop, waiting, waiting.failover, |player| {
            let writes = player.recorder.writes_except_at(old);
            let new = player.leader.borrow().leader.filter(|leader| *leader != old);
            successor = successor.or(new.map(|leader| (leader, writes)));
            successor.is_some_and(|(_, before)| writes > before)
        })?;

        let seconds = played.failovers.waited.saturating_sub(waited_before).as_secs_f64();
        played.failovers.was_cut_short = stop.is_cancelled() && !(has_failed_over && successor.is_some());
        let hint = if stop.is_cancelled() {
            "the run ended first"
        } else {
            "see `timeouts.failover` and the nodes' logs"
        };
        match successor {
            Some((new, _)) if has_failed_over => {
                let new = self.roles().label(&[new].into());
                self.report(&format!("failover: {new} replaced {old}, and accepts writes"));
            }
            Some((new, _)) => played.failovers.missing.push(format!(
                "{new} took over from {old} during `{fault}`, but no write succeeded within {seconds:.0} s; {hint}"
            )),
            None => played.failovers.missing.push(format!(
                "no other node took over from {old} within {seconds:.0} s of `{fault}`, so no failover was tested; {hint}"
            )),
        }
        Ok(())
    }

    /// If this fault was prolonged to wait for a failover, waits until all nodes serve again. The old leader
    /// is then available to take over in the next failover.
    pub(super) fn await_old_leader(
        &mut self,
        played: &mut Played,
        stop: &CancellationToken,
        runtime: &Handle,
        fault: &Fault,
    ) -> Result<(), Error> {
        if played.failovers.awaited.take_if(|awaited| awaited == fault).is_some()
            && let Some(waiting) = played.failovers.waiting
        {
            // Ignore a timeout here. A node that doesn't recover is reported at the end of the run.
            self.hold_schedule(played, stop, waiting, waiting.recovery, |player| {
                player.all_nodes_serve(runtime)
            })?;
        }
        Ok(())
    }

    /// Pauses the schedule until `condition` holds. Returns false on a timeout, or if the run stops.
    fn hold_schedule(
        &mut self,
        played: &mut Played,
        stop: &CancellationToken,
        waiting: Waiting,
        limit: Duration,
        mut condition: impl FnMut(&mut Player) -> bool,
    ) -> Result<bool, Error> {
        // Stop intercepting requests, because a connection that was held during this wait would not be
        // released.
        self.disarm_requests()?;
        let began = Instant::now();
        let mut checked = began;
        while !condition(self) {
            if stop.is_cancelled() || began.elapsed() >= limit {
                return Ok(false);
            }
            std::thread::sleep(POLL);
            self.finish_heals(played)?;
            let step = checked.elapsed();
            checked += step;
            played.failovers.waited += step;
            self.nemesis.postpone(step);
            if waiting.extends_run {
                self.recorder.add_overtime(step);
            }
        }
        Ok(true)
    }
}

#[cfg(test)]
mod tests {
    use nemesis::{Grudge, Sever, cluster};

    use super::*;

    #[test]
    fn failover_needs_a_fault_that_hits_only_the_leader() {
        let takes_away = |fault: &Fault, leader| fault.victim() == Some(leader);
        let cut_off =
            |node| Fault::Partition { grudge: Grudge::apart(NodeId(node), &cluster(3)), sever: Sever::Hold };
        assert!(takes_away(&cut_off(1), NodeId(1)));
        assert!(takes_away(&Fault::Pause { nodes: cluster(1) }, NodeId(1)));
        assert!(!takes_away(&cut_off(2), NodeId(1)));
        assert!(!takes_away(&Fault::Kill { nodes: cluster(3) }, NodeId(1)), "no node is left to take over");
    }
}
