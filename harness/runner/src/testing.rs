//! Helpers for tests: plans, faults, and a clock for tests of clients that use real sockets and processes.
//!
//! An op times out after a second, and a busy machine can stall a server for longer. Tests therefore stop the
//! clock, and advance it explicitly to test a timeout.

use std::collections::BTreeMap;
use std::sync::mpsc;
use std::time::Duration;

use nemesis::{Effect, Fault, Time};
use report::InjectedFault;
use workload::OP_TIMEOUT;

use crate::cluster::plan::Plan;
use crate::systems::{Lookup, find};

/// The time after which a test is considered hung.
pub(crate) const DEADLINE: Duration = Duration::from_mins(2);

/// Plans a run of this system without faults.
pub(crate) fn plan(system: &str, nodes: u16) -> Plan {
    Plan::new(find(system, &Lookup::default()).unwrap(), Some(nodes), BTreeMap::new()).unwrap()
}

/// Plans a run of three `raft` nodes without faults.
pub(crate) fn raft_plan() -> Plan {
    plan("raft", 3)
}

/// A guard that keeps Tokio's paused clock from auto-advancing, until it is dropped or `DEADLINE` has passed.
pub(crate) struct StoppedClock {
    _release: mpsc::Sender<()>,
}

/// Stops the clock of a single-threaded runtime.
pub(crate) fn stop_clock() -> StoppedClock {
    tokio::time::pause();
    // Keep a blocking task running. Without it, Tokio advances a paused clock to the next timer whenever all
    // tasks are idle.
    let (release, released) = mpsc::channel();
    tokio::task::spawn_blocking(move || released.recv_timeout(DEADLINE));
    StoppedClock { _release: release }
}

/// Advances a stopped clock beyond the timeout of the ops that have begun.
pub(crate) async fn let_ops_time_out() {
    tokio::time::advance(2 * OP_TIMEOUT).await;
}

/// Returns the record of a fault that lasted from 1 s to 2 s, and overlapped with one op.
pub(crate) fn injected(fault: Fault, took_effect: bool, reason: &str) -> InjectedFault {
    let effect = if took_effect { Effect::Observed } else { Effect::NotObserved };
    InjectedFault {
        ops: 1,
        effect: Some(effect(reason.to_owned())),
        ..InjectedFault::new(fault, Time::seconds(1), Time::seconds(2))
    }
}
