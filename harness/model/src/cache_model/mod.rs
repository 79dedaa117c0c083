//! A model of the cache that runs the production [`cache::replication::Node`] and [`cache::map::Map`].
//!
//! A state is a whole cluster: three processes, the messages in flight, every version of the shard map, the
//! client history and the remaining budget. Raft has its own model, so this model only assumes its
//! guarantees. Proposals may commit in any order, late, twice or never. A node may learn a new map at any
//! time, and may skip versions. Copies, removals and handovers may start at any time, which covers every
//! decision that the cache's policy could make.
//!
//! The model checks these properties:
//!
//! - The client history is linearizable for a register whose value may expire.
//! - No process halts with an error.
//! - No shard loses its last copy, unless the profile lets processes crash at any time.
//! - After a random walk, the cluster returns to full replication and serves requests (`liveness.rs`). This
//!   phase has no faults, and uses the real policy.

mod liveness;
pub(crate) mod milestone;
pub(crate) mod profile;
mod state;
pub(crate) mod step;
mod transitions;
mod walk;

use std::fmt;
use std::sync::Arc;

use bytes::Bytes;
use cache::map::{Incarnation, Map, Proposal};
use cache::replication::{CommandOutcome, Fault, Node, Progress};
use cache::{Command, Millis};
use raft::{Bugs, Index, NodeId};

use crate::check::Checked;
use crate::ops::{Ops, Value};
use crate::panics;
pub use milestone::Milestone;
use milestone::Reached;
pub use profile::{Budget, CI, DEEP, Profile};
pub use state::State;
use state::{HeldResponse, Process, Shared};
pub use step::{Ask, Step};
pub use walk::{Finding, Walks, replay, walk};

/// A property violation.
#[derive(Clone, PartialEq, Eq, Hash, Debug)]
pub enum CacheViolation {
    /// A shard's client history is not linearizable. The fields are the shard and the formatted history.
    NotLinearizable(usize, String),
    /// A process halted with a fatal error.
    Fault(NodeId, Fault),
    /// An assertion failed.
    Asserted(NodeId, String),
    /// A shard lost its last copy.
    Lost(usize),
    /// The cluster didn't recover after the faults stopped. The string describes how it is stuck.
    Stuck(String),
}

impl CacheViolation {
    /// The name of the property that does not hold.
    pub fn property(&self) -> &'static str {
        match self {
            CacheViolation::NotLinearizable(..) => "linearizable",
            CacheViolation::Fault(..) => "no process ends by itself",
            CacheViolation::Asserted(..) => "assertions hold",
            CacheViolation::Lost(_) => "no shard is lost",
            CacheViolation::Stuck(_) => "liveness",
        }
    }
}

impl fmt::Display for CacheViolation {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            CacheViolation::NotLinearizable(shard, ops) => {
                write!(f, "the results of shard {shard} are not linearizable: {ops}")
            }
            CacheViolation::Fault(node, why) => write!(f, "{node} halted: {why}"),
            CacheViolation::Asserted(node, panic_message) => {
                write!(f, "an assertion failed on {node}: {panic_message}")
            }
            CacheViolation::Lost(shard) => write!(f, "shard {shard} lost its last copy"),
            CacheViolation::Stuck(how) => {
                write!(f, "the cluster made no progress after all faults were healed: {how}")
            }
        }
    }
}

/// The expiry time of all keys, if the profile sets `expires`.
const EXPIRY: Millis = Millis(500);
/// A key that hashes to each shard, indexed as `KEYS[shard_count - 1][shard]`.
const KEYS: [[&str; 2]; 2] = [["a", ""], ["b", "a"]];

/// The cache model for one profile.
pub struct CacheModel {
    profile: Profile,
    bugs: Bugs,
    reached: Reached,
}

impl Checked for CacheModel {
    type Failure = CacheViolation;
    type Milestone = Milestone;

    fn failure(&self, state: &State) -> Option<Arc<CacheViolation>> {
        state.failure.clone()
    }

    fn unreached(&self) -> Vec<Milestone> {
        self.profile.must_reach.iter().copied().filter(|milestone| !self.reached.has(*milestone)).collect()
    }
}

impl CacheModel {
    /// Creates a model of `profile` with these bugs enabled.
    pub fn new(profile: Profile, bugs: Bugs) -> CacheModel {
        CacheModel { profile, bugs, reached: Reached::default() }
    }

    /// A new cluster of three nodes, with nothing in flight.
    fn new_cluster(&self) -> State {
        let mut map = Map::new(self.profile.shards);
        for node in 1..=3 {
            let incarnation = Incarnation(u64::from(node));
            let founders = 3;
            let address = String::new();
            let proposal =
                Proposal::Register { node: NodeId(node), incarnation, replaces: None, address, founders };
            map.apply(Index(node.into()), &proposal, Bugs::none());
        }
        let map = Shared::new(map);
        let process = |id: u16| {
            let (id, incarnation) = (NodeId(id), Incarnation(id.into()));
            // Transfer shard copies in chunks of one key each. The last chunk is empty.
            let node = Node::new(id, incarnation, self.profile.shards, self.bugs).with_pieces_of(1);
            Shared::new(Process { node, version: 0, time: Millis(0), answers: Vec::new() })
        };
        let mut state = State {
            maps: vec![map],
            nodes: [1, 2, 3].map(process),
            streams: Vec::new(),
            proposals: Vec::new(),
            ops: [Ops::default(), Ops::default()],
            budget: Budget::default(),
            incarnations: 3,
            failure: None,
        };
        for id in [1, 2, 3].map(NodeId) {
            let map = state.map().shared();
            self.with(&mut state, id, |process| process.node.learn(&map));
        }
        self.settle(&mut state, None);
        state
    }

    /// Delivers messages, commits proposals and distributes maps until nothing is pending. Messages on the
    /// directed link `cut` stay undelivered.
    fn settle(&self, state: &mut State, cut: Option<(NodeId, NodeId)>) {
        loop {
            let nodes = [1, 2, 3].map(NodeId);
            let pairs = nodes.into_iter().flat_map(|from| nodes.into_iter().map(move |to| (from, to)));
            let arrival = pairs
                .into_iter()
                .find(|(from, to)| cut != Some((*from, *to)) && state.stream(*from, *to).is_some());
            if let Some((from, to)) = arrival {
                self.apply(state, Step::Arrive(from, to));
            } else if !state.proposals.is_empty() {
                self.apply(state, Step::Commit(0));
            } else if let Some(late) =
                nodes.into_iter().find(|id| state.process(*id).version + 1 < state.maps.len())
            {
                self.apply(state, Step::Learn(late));
            } else {
                return;
            }
        }
    }

    /// Applies `what` to a process, and then finishes its event loop pass by sending its messages and any
    /// responses that are ready.
    fn with(&self, state: &mut State, id: NodeId, what: impl FnOnce(&mut Process) -> Result<(), Fault>) {
        self.pass(state, id, false, what);
    }

    fn pass(
        &self,
        state: &mut State,
        id: NodeId,
        beats: bool,
        what: impl FnOnce(&mut Process) -> Result<(), Fault>,
    ) {
        let place = usize::from(id.0) - 1;
        let mut process = Process::clone(&state.nodes[place]);
        let mut messages = Vec::new();
        let done = panics::caught(|| {
            let done = what(&mut process);
            process.node.flush_frames(std::time::Duration::ZERO, beats, &mut messages);
            (done, &mut process)
        });
        match done {
            Ok((Ok(()), _)) => {}
            Ok((Err(fault), _)) => state.failure = Some(Arc::new(CacheViolation::Fault(id, fault))),
            Err(panic_message) => {
                state.failure = Some(Arc::new(CacheViolation::Asserted(id, panic_message)));
                return;
            }
        }
        let from = (id, process.node.incarnation());
        for (to, message) in messages {
            if let Some(incarnation) = process.node.map().incarnation(to) {
                state.send(from, (to, incarnation), message);
            }
        }
        self.answer(state, &mut process);
        state.nodes[place] = Shared::new(process);
    }

    /// Sends the held responses that are now ready.
    fn answer(&self, state: &mut State, process: &mut Process) {
        let responses = std::mem::take(&mut process.answers);
        for response in responses {
            match process.node.progress(&response.wait) {
                Progress::Free => self.answered(state, response.shard, response.op, response.found),
                Progress::Waiting => process.answers.push(response),
                Progress::Void => self.reached.note(Milestone::Void),
            }
        }
    }

    fn answered(&self, state: &mut State, shard: usize, op: u8, found: Value) {
        self.reached.note(Milestone::Answered);
        let is_possible = state.ops[shard].answered(op.into(), found);
        // Don't require linearizability once the map reports the shard as lost (a new generation), because
        // data loss is then expected.
        let first = &state.maps[0].shards[shard];
        let is_lost = state.map().shards[shard].generation != first.generation;
        if !is_possible && !is_lost {
            let ops = state.ops[shard].to_string();
            state.failure.get_or_insert_with(|| Arc::new(CacheViolation::NotLinearizable(shard, ops)));
        }
    }

    /// Executes the client op `asks[shard]` for each shard on node `id`, all in one event loop pass.
    fn ask(&self, state: &mut State, id: NodeId, asks: [Ask; 2]) {
        let mut commands = Vec::new();
        for (shard, ask) in asks.into_iter().enumerate() {
            let ops = &mut state.ops[shard];
            let key = KEYS[self.profile.shards - 1][shard];
            let command = match ask {
                Ask::Nothing => continue,
                Ask::Read => {
                    ops.read();
                    format!("GET {key}")
                }
                Ask::Write if self.profile.expires => {
                    format!("SET {key} {} PXAT {}", ops.write_expiring(), EXPIRY.0)
                }
                Ask::Write => format!("SET {key} {}", ops.write()),
            };
            commands.push((shard, ops.len(), ask == Ask::Write, command));
        }
        let mut immediate = Vec::new();
        self.with(state, id, |process| {
            for (shard, op, writes, command) in commands {
                let words: Vec<Bytes> = command.split(' ').map(|word| Bytes::from(word.to_owned())).collect();
                let command = Command::parse(&words, process.time).expect("a command of the model");
                let mut reply = Vec::new();
                let outcome = process.node.execute(command, process.time, &mut reply);
                let found = if writes { op } else { value(&reply) };
                if !writes && found == 0 && process.time >= EXPIRY {
                    self.reached.note(Milestone::Expired);
                }
                match outcome {
                    CommandOutcome::Replied(Some(wait)) => {
                        process.answers.push(HeldResponse { shard, op, found, wait });
                    }
                    CommandOutcome::Replied(None) => immediate.push((shard, op, found)),
                    CommandOutcome::Later(_) => {}
                }
            }
            Ok(())
        });
        for (shard, op, found) in immediate {
            self.answered(state, shard, op, found);
        }
    }
}

/// Parses the number in a RESP bulk string reply. Returns 0 for a nil reply.
fn value(reply: &[u8]) -> Value {
    let text = String::from_utf8_lossy(reply);
    text.lines().nth(1).and_then(|line| line.parse().ok()).unwrap_or(0)
}
