//! Chooses the durations of the Raft core's timers.

use std::time::Duration;

use raft::{Bug, Role, StateMachine};
use wal::Disk;

use crate::interface::Wait;
use crate::replica::Replica;

impl<M: StateMachine, D: Disk> Replica<M, D> {
    /// Returns how long to wait before `timer` fires.
    pub(crate) fn wait_for(&self, timer: raft::Timer) -> Wait {
        match timer {
            raft::Timer::Heartbeat => Wait::Exactly(self.config.heartbeat),
            raft::Timer::Transfer => Wait::Exactly(self.config.election.0),
            raft::Timer::Election if self.raft.role() == Role::Follower && self.leads_alone() => {
                Wait::Exactly(Duration::ZERO)
            }
            raft::Timer::Election if self.config.bugs.has(Bug::FixElectionTimer) => {
                Wait::Exactly(self.config.election.0)
            }
            raft::Timer::Election => Wait::Between(self.config.election.0, self.config.election.1),
        }
    }

    /// True if this node may elect itself immediately because it is the only voter.
    fn leads_alone(&self) -> bool {
        let members = self.raft.membership();
        self.config.leads_alone
            && self.config.lease.is_none()
            && members.nodes().into_iter().filter(|node| members.votes(*node)).eq([self.raft.id()])
    }
}
