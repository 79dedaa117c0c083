//! One node: a replica with its disk, clocks and timers.

use std::sync::Arc;

use raft::{Membership, Mono, NodeId};
use rand::RngExt;
use rand_chacha::ChaCha8Rng;
use replica::{Event, Replica, Timer, Wait};

use crate::cluster::clock::Clock;
use crate::cluster::disk::SimDisk;
use crate::cluster::second_core::SecondLoop;
use crate::system::Machine;

/// The state of a node's process.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(crate) enum NodeState {
    /// The process is running.
    Running,
    /// The process is paused, as if by SIGSTOP.
    Paused,
    /// The process was stopped or killed, or the machine lost power.
    Down,
    /// The process halted itself for the given reason.
    Halted(String),
    /// The process failed to start with this error, because its disk is corrupt.
    FailedToStart(String),
    /// The member was removed and its machine switched off. A new member may take over its address.
    Vacant,
}

#[expect(clippy::struct_excessive_bools, reason = "each flag tracks a different fault")]
pub(crate) struct Node<M: Machine> {
    pub(crate) id: NodeId,
    /// The Raft replica, or `None` while the node is down.
    pub(crate) replica: Option<Replica<M, SimDisk>>,
    /// The state of the process's background work, if the workload needs any.
    pub(crate) background: Option<M::Background>,
    /// The event loop of the data plane that runs beside the Raft replica. Only the cache has one.
    pub(crate) second: Option<SecondLoop<M>>,
    /// The Raft membership that the node had when its process last exited.
    pub(crate) members: Option<Arc<Membership>>,
    pub(crate) disk: SimDisk,
    pub(crate) clock: Clock,
    pub(crate) state: NodeState,
    /// True if a fault corrupted the disk, in which case the node is allowed to fail on startup.
    pub(crate) damaged: bool,
    /// True if the node was asked to stop, and is still handing over its data.
    pub(crate) is_leaving: bool,
    /// True while a disk fault that can crash the process is active.
    pub(crate) has_disk_fault: bool,
    /// The counts of slow syncs and failed disk requests when the current disk fault began.
    pub(crate) disk_counts: (u64, u64),
    /// Incremented whenever a clock strobe fault begins or ends, so that leftover strobe events can be
    /// ignored.
    pub(crate) strobe_count: u64,
    /// The number of log entries that this node has timestamped with its wall clock as leader.
    pub(crate) stamped_entries: u64,
    /// The number of timers that have fired on this node.
    pub(crate) expired_timers: u64,
    /// The values of `stamped_entries` and `expired_timers` when the current clock fault began.
    pub(crate) clock_use: (u64, u64),
    /// True if a power cut ended the node's last process.
    pub(crate) lost_power: bool,
    /// The order of messages and timers in the next event loop iteration. Only set right after the node is
    /// resumed.
    pub(crate) wake_order: Option<WakeOrder>,
    /// The number of times that the node has been started. Scheduled events carry this number, so that events
    /// from before a restart can be ignored.
    pub(crate) boot: u32,
    /// Events that the node hasn't handled yet.
    pub(crate) inbox: Vec<Event<M::Query>>,
    pub(crate) timers: Timers,
    /// The duration of one event loop iteration, in nanoseconds.
    pub(crate) turn: u64,
    /// The count of failed disk requests when the current process started.
    pub(crate) rejected_at_start: u64,
    /// The time at which the latest event loop iteration ends.
    pub(crate) busy_until: u64,
    /// The time of the next scheduled event loop iteration.
    pub(crate) turn_at: Option<u64>,
}

impl<M: Machine> Node<M> {
    /// A node that has not been started yet.
    pub(crate) fn new(id: NodeId, disk: SimDisk, rng: ChaCha8Rng) -> Node<M> {
        Node {
            id,
            replica: None,
            background: None,
            second: None,
            members: None,
            disk,
            clock: Clock::starting(0, 0),
            state: NodeState::Down,
            damaged: false,
            is_leaving: false,
            has_disk_fault: false,
            disk_counts: (0, 0),
            strobe_count: 0,
            stamped_entries: 0,
            expired_timers: 0,
            clock_use: (0, 0),
            lost_power: false,
            wake_order: None,
            boot: 0,
            inbox: Vec::new(),
            timers: Timers { deadlines: Vec::new(), rng },
            turn: 0,
            rejected_at_start: 0,
            busy_until: 0,
            turn_at: None,
        }
    }

    /// True if the node has a running or paused process.
    pub(crate) fn is_alive(&self) -> bool {
        matches!(self.state, NodeState::Running | NodeState::Paused)
    }

    /// True if the node is down and may be restarted.
    pub(crate) fn can_start(&self) -> bool {
        matches!(self.state, NodeState::Down | NodeState::Halted(_))
    }

    /// Identifies the node's current or last process, by member ID and boot count.
    pub(crate) fn process(&self) -> (NodeId, u32) {
        (self.id, self.boot)
    }

    /// Ends the node's process, and clears its in-memory state.
    pub(crate) fn end(&mut self, state: NodeState) {
        if let Some(replica) = self.replica.take() {
            self.members = Some(Arc::clone(replica.raft().membership()));
        }
        self.background = None;
        self.second = None;
        self.is_leaving = false;
        self.inbox.clear();
        self.timers.deadlines.clear();
        self.turn_at = None;
        self.wake_order = None;
        self.state = state;
    }
}

/// The order in which a resumed process handles the messages and timers that became due while it was paused.
/// In a real process, this depends on thread scheduling.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum WakeOrder {
    /// All messages, then the timers.
    MessagesFirst,
    /// The timers, then all messages.
    TimersFirst,
    /// This fraction (out of 256) of the messages, then the timers, then the remaining messages.
    Interleaved(u8),
}

impl WakeOrder {
    /// Picks a variant uniformly at random.
    pub(crate) fn draw(rng: &mut ChaCha8Rng) -> WakeOrder {
        match rng.random_range(0..3) {
            0 => WakeOrder::MessagesFirst,
            1 => WakeOrder::TimersFirst,
            _ => WakeOrder::Interleaved(rng.random()),
        }
    }

    /// How many of the waiting events are handled before the timers.
    pub(crate) fn events_before_timers(self, events: usize) -> usize {
        match self {
            WakeOrder::MessagesFirst => events,
            WakeOrder::TimersFirst => 0,
            WakeOrder::Interleaved(share) => events * usize::from(share) / 256,
        }
    }
}

/// A node's timers, on its monotonic clock. There are so few that a linear search is fastest.
pub(crate) struct Timers {
    deadlines: Vec<(Timer, Mono)>,
    rng: ChaCha8Rng,
}

impl Timers {
    /// Starts or restarts a timer.
    pub(crate) fn arm(&mut self, timer: Timer, wait: Wait, now: Mono) {
        let wait = match wait {
            Wait::Exactly(wait) => wait,
            Wait::Between(min, max) if min < max => self.rng.random_range(min..max),
            Wait::Between(min, _) => min,
        };
        let deadline = now.after(wait);
        match self.deadlines.iter_mut().find(|(known, _)| *known == timer) {
            Some(known) => known.1 = deadline,
            None => self.deadlines.push((timer, deadline)),
        }
    }

    /// When the next timer expires.
    pub(crate) fn next(&self) -> Option<Mono> {
        self.deadlines.iter().map(|(_, deadline)| *deadline).min()
    }

    /// Removes and returns an expired timer. If several have expired, picks the first in [`Timer`]'s sort
    /// order.
    pub(crate) fn due(&mut self, now: Mono) -> Option<Timer> {
        let due = self.deadlines.iter().enumerate().filter(|(_, (_, deadline))| *deadline <= now);
        let (place, _) = due.min_by_key(|(_, (timer, _))| *timer)?;
        Some(self.deadlines.swap_remove(place).0)
    }
}
