//! The interfaces of a simulated system: its replicated state machine, and the calls that a workload makes to
//! it.
//!
//! The clients of `raft-node` are in [`key_value`](crate::clients::key_value), those of `event-store` in
//! [`event_store`](crate::clients::event_store), and those of `cache-server` in
//! [`cache`](crate::clients::cache).

use std::fmt::Debug;
use std::hash::Hash;

use strum::{IntoStaticStr, VariantArray};

use checker::Checker;
use history::{Key, Line, Outcome, Process};
use nemesis::Kind;
use raft::{Bugs, KnownBug, Now, StateMachine, UnknownBug};
use replica::{Call, Replica, Sessions};
use workload::store::InvalidResponse;
use workload::{Generator, Workload};

use crate::checks::audit::Audit;
use crate::checks::digest::Digest;
use crate::clients::key_value::served;
use crate::clients::key_value::{self, StoreOps};
use crate::cluster::disk::SimDisk;
use crate::cluster::second_core::SecondCore;
use crate::run::settings::SimSettings;

/// A state machine that the simulated nodes replicate.
pub(crate) trait Machine:
    StateMachine<Query: Clone + Debug, Reply: Clone + Debug + Eq + Hash> + Sized + 'static
{
    /// True if published results cite seeds of this system. Those seeds must keep producing the same runs.
    const HAS_PUBLISHED_SEEDS: bool;

    /// The server's background work, such as projections or lease expiry.
    type Background: Background<Self>;

    /// The data plane that runs beside the Raft replica, with its own clients and messages. `()` if there is
    /// none.
    type Second: SecondCore<Self>;

    /// Returns the names of the system-specific scenarios that the coverage report counts with these
    /// settings.
    fn situations(_: &SimSettings) -> &'static [&'static str] {
        &[]
    }

    /// The initial state, with these bugs switched on.
    fn initial(settings: &SimSettings, bugs: Bugs) -> Self;

    /// Returns a hash of the state machine and the client sessions, for comparing nodes.
    fn state(&self, sessions: &Sessions<Self::Reply>) -> u64;

    /// Returns a write of about `length` bytes that doesn't affect any workload's data.
    fn probe_write(length: usize) -> Call<Self::Query>;

    /// Returns a background write that isn't part of the workload. The caller picks a random `length`, in
    /// bytes.
    fn other_write(length: usize) -> Call<Self::Query> {
        Self::probe_write(length)
    }

    /// Returns the precondition for removing a member. `is_lost` is true if its node will never run again.
    fn removal(&self, _member: raft::NodeId, _is_lost: bool) -> Removal<Self::Query> {
        Removal::Free
    }

    /// Returns a call that brings the state machine in line with the Raft membership, if one is needed.
    fn follow_members(&self, _members: &raft::Membership) -> Option<Call<Self::Query>> {
        None
    }

    /// Describes what a call does besides executing the client's op, such as creating a projection. Used for
    /// the trace.
    fn side_effect(_: &Call<Self::Query>) -> Option<String> {
        None
    }

    /// True if a call may modify state, so that a missing response leaves its outcome unknown.
    fn changes(call: &Call<Self::Query>) -> bool {
        !matches!(call, Call::Read(_) | Call::Stale(_))
    }
}

/// The precondition for removing a member.
pub(crate) enum Removal<Q> {
    /// The member may be removed now.
    Free,
    /// The state machine no longer uses the member, so it must now be removed from the Raft cluster.
    Due,
    /// The given call must be made before the member can be removed.
    First(Call<Q>),
    /// The member can't be removed yet, for example because it is still handing over data.
    Wait,
}

/// Background work that a server derives from its state machine, such as projections. Its state is lost when
/// the process exits, except for what it stores on a second disk. The default methods do nothing.
pub(crate) trait Background<M: Machine>: Sized {
    /// Creates the state when a process starts.
    fn begin(second_disk: SimDisk, node: raft::NodeId, boot: u32, settings: &SimSettings) -> Self;

    /// Does one step of work, and returns the calls to submit to the replica.
    fn work(&mut self, _replica: &Replica<M, SimDisk>, _disk: &SimDisk, _now: Now) -> Vec<Call<M::Query>> {
        Vec::new()
    }

    /// True if the background work has caught up with the replica.
    fn is_settled(&self, _replica: &Replica<M, SimDisk>) -> bool {
        true
    }

    /// Describes any work that must still finish without client activity once the faults are healed.
    fn outstanding(&self, _replica: &Replica<M, SimDisk>) -> Option<String> {
        None
    }

    /// Returns the error if any part of the work has failed permanently.
    fn failure(&self) -> Option<String> {
        None
    }

    /// Checks all results at the end of a run. Returns the [situations](Machine::situations) that occurred.
    ///
    /// # Errors
    /// Describes the incorrect result.
    fn check(&self, _replica: &Replica<M, SimDisk>, _disk: &SimDisk) -> Result<Vec<&'static str>, String> {
        Ok(Vec::new())
    }
}

/// The implementation for servers without background work.
impl<M: Machine> Background<M> for () {
    fn begin(_: SimDisk, _: raft::NodeId, _: u32, _: &SimSettings) {}
}

/// Access to the server process that replied to a call, for the work that a real server does outside its
/// replica.
pub(crate) struct Responder<'a, M: Machine> {
    /// The client that made the call.
    pub(crate) process: Process,
    pub(crate) disk: &'a SimDisk,
    pub(crate) background: Option<&'a mut M::Background>,
}

/// The queries and replies of a workload's state machine.
pub(crate) type QueryOf<W> = <<W as Simulated>::Machine as StateMachine>::Query;
pub(crate) type ReplyOf<W> = <<W as Simulated>::Machine as StateMachine>::Reply;

/// A workload whose ops can be translated into calls to simulated nodes.
pub(crate) trait Simulated: Workload + Clone {
    /// The state machine that the clients call.
    type Machine: Machine;
    /// The client's state while a call is in flight.
    type Open: Clone;
    /// True if the workload needs the servers' background work.
    const HAS_BACKGROUND: bool = false;
    /// True if the workload ends by draining a queue. Those ops depend on the responses, so a replay must
    /// generate them again.
    const ENDS_WITH_DRAIN: bool = false;
    /// The names of the [coverage scenarios](Machine::situations) that only this workload has.
    const SITUATIONS: &[&str] = &[];
    /// An optional workload-specific check of the Raft log at the end of a run.
    const AUDIT: Option<Audit> = None;

    /// Returns an op's first call to the replica, and the client's initial state. `bugs` can enable server
    /// bugs that change this call.
    fn begin(&self, op: &Self::Op, key: Option<&Key>, bugs: Bugs) -> (Call<QueryOf<Self>>, Self::Open);

    /// Returns the names of the [coverage scenarios](Machine::situations) that occur in this history.
    fn situations(_: &[Line<Self::Op, Self::Ret>]) -> Vec<&'static str> {
        Vec::new()
    }

    /// Interprets the outcome of a call, and returns the op's next step. `changes` is true if the call [could
    /// have changed state](Machine::changes). `responder` is `None` if the server process has since exited.
    fn answered(
        &self,
        op: &Self::Op,
        key: Option<&Key>,
        open: Self::Open,
        changes: bool,
        outcome: replica::CallOutcome<ReplyOf<Self>>,
        responder: Option<Responder<'_, Self::Machine>>,
    ) -> Result<Next<Self>, InvalidResponse>;
}

/// The next step of an op after a call completes.
pub(crate) enum Next<W: Simulated> {
    /// The op ends with this outcome.
    Over(Outcome<W::Ret>),
    /// The op needs another call to the same node.
    Again(Call<QueryOf<W>>, W::Open),
    /// The op needs another call, to the node with the given ID.
    Elsewhere(raft::NodeId, Call<QueryOf<W>>, W::Open),
}

/// A system that can be simulated.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug, IntoStaticStr, VariantArray)]
#[strum(serialize_all = "kebab-case")]
pub enum System {
    /// The key-value store of `raft-node`.
    Raft,
    /// The replicated event store of the `event-store` binary.
    EventStore,
    /// The Redis-compatible cache of the `cache-server` binary.
    Cache,
}

impl System {
    /// All simulated systems.
    pub const ALL: [System; 3] = *System::VARIANTS.as_array().unwrap();

    /// The name on the command line.
    pub fn name(self) -> &'static str {
        self.into()
    }

    /// Looks up a system by its command-line name.
    pub fn named(name: &str) -> Option<System> {
        System::ALL.into_iter().find(|system| system.name() == name)
    }

    /// Returns the fault kinds that `--nemesis all` selects.
    pub fn faults(self) -> &'static [Kind] {
        &Kind::SIMULATED
    }

    /// Looks up this system's bugs by name. The set is empty in builds without switchable bugs.
    ///
    /// # Errors
    /// Fails if the system has no bug with one of these names.
    pub fn bugs(self, names: &[String]) -> Result<Bugs, UnknownBug> {
        Bugs::from_names(&self.known_bugs(), names)
    }

    /// Returns the bugs that this system can enable.
    pub(crate) fn known_bugs(self) -> Vec<KnownBug> {
        match self {
            System::Raft => kv::bug::supported(),
            System::EventStore => events::bug::supported(),
            System::Cache => cache::bug::supported(),
        }
    }
}

impl Machine for kv::Store {
    const HAS_PUBLISHED_SEEDS: bool = true;
    type Background = key_value::server::Server;
    type Second = ();

    fn initial(_: &SimSettings, bugs: Bugs) -> kv::Store {
        kv::Store::new().with_bugs(bugs)
    }

    fn state(&self, sessions: &Sessions<kv::Reply>) -> u64 {
        let mut digest = Digest::default();
        sessions.hash(&mut digest);
        digest.mix(&[self.digest()]);
        digest.value()
    }

    fn probe_write(length: usize) -> key_value::Call {
        key_value::probe_write(length)
    }
}

/// A workload on the key-value store of `raft-node`.
#[derive(Clone)]
pub(crate) struct StoreWorkload<W>(pub(crate) W);

impl<W: StoreOps> Workload for StoreWorkload<W> {
    type Op = W::Op;
    type Ret = W::Ret;

    fn generator(&self, seed: u64) -> Box<dyn Generator<Op = W::Op, Ret = W::Ret>> {
        self.0.generator(seed)
    }

    fn checkers(&self) -> Vec<Box<dyn Checker<W::Op, W::Ret>>> {
        self.0.checkers()
    }
}

impl<W: StoreOps> Simulated for StoreWorkload<W> {
    type Machine = kv::Store;
    type Open = W::Open;

    fn begin(&self, op: &W::Op, key: Option<&Key>, _: Bugs) -> (key_value::Call, W::Open) {
        let (request, open) = self.0.begin(op, key);
        (key_value::call(request), open)
    }

    fn answered(
        &self,
        op: &W::Op,
        key: Option<&Key>,
        open: W::Open,
        changes: bool,
        outcome: replica::CallOutcome<kv::Reply>,
        _: Option<Responder<'_, kv::Store>>,
    ) -> Result<Next<Self>, InvalidResponse> {
        key_value::answered(&self.0, op, key, open, changes, outcome).map(served::next)
    }
}
