//! Faults: what is broken, where, when, and the evidence that it had an effect.
//!
//! A nemesis injects faults into a cluster while clients use it: it cuts links, and kills or stops nodes.
//! This crate only decides. The same faults are carried out on real processes by `nemesis-net` and on
//! simulated ones by the simulator, since all they need is a [`Target`].
//!
//! * **Chosen by role, recorded by name.** "Cut off the leader" is an [`Aim`]. *Before* it is carried out it
//!   is resolved to a [`Fault`], which names nodes and links. The fault is what the history and
//!   `schedule.toml` record, so a replay repeats what happened.
//! * **Every fault needs evidence.** Injecting and healing return [`Evidence`]: bytes held on a cut link, a
//!   wait status, a new process id. [`effect_of()`] derives from it whether the fault had an effect. A run in
//!   which no fault had one proves nothing.
//! * **Deterministic.** A [`Schedule`] is a function of a seed. [`Nemesis`], which plays it, is a function of
//!   the seed, the time and the observed state of the cluster.
//! * **Concurrent faults do not interfere.** A fault [claims](fault::Claim) what it works on, so no heal
//!   undoes another fault.
//!
//! A node is a fixed slot in the cluster: a name, an address and a disk. One fault replaces the member in a
//! slot by a new one; the evidence has the ids that the system gives to both.
//!
//! Not here: clusters that grow or shrink permanently. Every slot that a fault empties is filled again, so
//! schedules, roles and proxies know all nodes from the start.
#![forbid(unsafe_code)]

pub mod aim;
pub mod fault;
pub mod ids;
mod released;
mod request;
mod roles;
pub mod schedule;
pub mod span;

pub use aim::route::Route;
pub use aim::shape::{Impossible, Shape};
pub use aim::{Aim, Unresolved, Who};
pub use fault::conditions::LinkConditions;
pub use fault::effect::{Effect, Met, effect_of};
pub use fault::evidence::{
    ClockReading, ConnectionCounts, DiskCounts, Evidence, Joining, LinkCounts, Loss, Offsets, PacketCounts,
    ProcessExit, ProcessStart, ProcessState, Refusal, Removal, Rot,
};
pub use fault::kind::{Kind, Kinds, UnknownFault};
pub use fault::{
    Claim, Fault, Grudge, Harm, Pace, Sever, Skew, Target, Trouble, leave_quorum, leave_quorums,
};
pub use ids::{Link, NodeId, Nodes, Time, cluster};
pub use request::{BadFaults, Faults};
pub use roles::{BadTarget, Role, Roles};
pub use schedule::any::{AnySchedule, AnyStep};
pub use schedule::cue::{HealCue, Reaction, StartCue, Trigger};
pub use schedule::file::BadSchedule;
pub use schedule::moment::{Activity, Moment};
pub use schedule::player::{Action, GivenUp, Nemesis, Seen};
pub use schedule::random::{RandomFaults, Weights};
pub use schedule::turn::{AnyAim, AnyFault, Turn};
pub use schedule::{AppliedFault, End, Happening, Rhythm, Schedule, Start, Step};
pub use span::{Shift, Span, Wait};

/// Names and paths of earlier releases.
#[doc(hidden)]
pub use {
    aim::{route, shape},
    fault::conditions::LinkConditions as Weather,
    fault::evidence::{self, ProcessExit as Death, ProcessStart as Birth},
    fault::kind,
    released::{Bite, bite, targets::Targets},
    schedule::random::RandomFaults as Storm,
    schedule::{AppliedFault as Deed, file, player as play, random as storm},
};
