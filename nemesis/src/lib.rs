//! Decides which faults to inject, where and when, and checks that they had an effect.
//!
//! A nemesis injects faults into a cluster while clients use it, for example by cutting links or killing
//! nodes. This crate only makes the decisions, and a [`Target`] executes them. The same faults therefore work
//! on both simulated nodes and real processes (through `nemesis-net`).
//!
//! * **Faults are chosen by role and recorded by name.** An [`Aim`] such as "isolate the leader" is resolved
//!   to a [`Fault`] with specific nodes and links before it is injected. The history and `schedule.toml`
//!   record the resolved fault, so a replay targets the same nodes.
//! * **Every fault needs evidence.** Injecting and healing return [`Evidence`], such as the bytes blocked on
//!   a cut link or a process's exit status. [`effect_of()`] uses the evidence to decide whether the fault had
//!   an effect. A run in which no fault had an effect proves nothing.
//! * **Decisions are deterministic.** A [`Schedule`] depends only on its seed. The [`Nemesis`] that executes
//!   it depends only on the seed, the time and the observed state of the cluster.
//! * **Concurrent faults don't interfere.** Each fault [claims](fault::Claim) the resources that it affects,
//!   so healing one fault never undoes another.
//!
//! The set of nodes is fixed for the whole run. Each node has a name, an address and a disk. The `membership`
//! fault removes a node from the cluster, and then adds the same node back as a new member. Permanently
//! resizing a cluster is out of scope.
#![forbid(unsafe_code)]

mod aim;
mod duration;
pub mod fault;
pub mod ids;
mod request;
mod roles;
mod schedule;
mod span;
mod traps;

pub use aim::route::Route;
pub use aim::shape::Shape;
pub use aim::{Aim, Who};
pub use duration::{DurationError, parse_duration};
pub use fault::at_request::RequestFault;
pub use fault::conditions::LinkConditions;
pub use fault::effect::{Effect, Met, effect_of};
pub use fault::evidence::{
    ClockReading, ConnectionCounts, DiskCounts, Evidence, FlippedBit, Joining, LinkCounts, Loss, Offsets,
    PacketCounts, ProcessExit, ProcessStart, ProcessState, Removal, StartupError,
};
pub use fault::kind::Kind;
pub use fault::names::UnknownFault;
pub use fault::properties::Capability;
pub use fault::{DiskFault, Fault, Grudge, NodeFault, Pace, Sever, Skew, Target};
pub use ids::{Link, NodeId, Nodes, Time, cluster};
pub use request::{BadFaults, FaultEntry, FaultList, Faults};
pub use roles::{BadTarget, CallGraph, LinkTraffic, Role, Roles};
pub use schedule::chain_style::ChainStyle;
pub use schedule::cue::{HealCue, Reaction, StartCue, Trigger};
pub use schedule::file::BadSchedule;
pub use schedule::moment::{Activity, Moment};
pub use schedule::nemesis::{Nemesis, Seen, Turn};
pub use schedule::random::{RandomFaults, Weights};
pub use schedule::steering::Favorite;
pub use schedule::{AppliedFault, End, Happening, Rhythm, Schedule, Start, Step};
pub use span::{Shift, Span, Wait};
pub use traps::{Access, Gap, Occasions, RequestCounts, RequestHit, RequestTraps, ResponseKind};
