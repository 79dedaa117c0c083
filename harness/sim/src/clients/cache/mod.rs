//! Simulated clients of `cache-server`.
//!
//! A client sends a Redis command to a node, which executes it, rejects it, or redirects the client to the
//! node that serves the key. The data lives outside Raft, in each [cache process](process). The Raft log
//! contains only the cluster map.

mod caching_client;
mod collections;
mod databases;
mod machine;
mod observer;
mod process;
mod random_proposals;
mod settings;
mod situations;
mod streams;

use bytes::Bytes;
use history::{Key, Outcome};
use replica::Call;
use workload::redis::{Commands, Dialect, REDIRECTIONS, RedisResponse, is_definite, moved};
use workload::store::{InvalidResponse, unanswered};
use workload::{Generator, Workload};

use crate::system::{Next, Responder, Simulated};

pub(crate) use machine::Cluster;
use machine::{Query, Reply};
pub use settings::CacheSettings;

/// The number of shards in a simulated cache cluster. An unsharded cluster has one instead.
const SHARDS: usize = 8;

/// A client command.
#[derive(Clone, PartialEq, Eq, Hash, Debug)]
pub(crate) struct ClientCommand {
    /// The command name and arguments.
    words: Vec<Bytes>,
    /// True if the command may modify data.
    changes: bool,
}

/// A workload on the cache. `DRAINS` is true for a queue, which must be emptied at the end.
#[derive(Clone)]
pub(crate) struct CacheWorkload<W, const DRAINS: bool = false>(pub(crate) W);

impl<W: Commands, const DRAINS: bool> Workload for CacheWorkload<W, DRAINS> {
    type Op = W::Op;
    type Ret = W::Ret;

    fn generator(&self, seed: u64) -> Box<dyn Generator<Op = W::Op, Ret = W::Ret>> {
        self.0.generator(seed)
    }

    fn checkers(&self) -> Vec<Box<dyn checker::Checker<W::Op, W::Ret>>> {
        self.0.checkers()
    }
}

impl<W: Commands + Clone, const DRAINS: bool> CacheWorkload<W, DRAINS> {
    fn call(&self, op: &W::Op, key: Option<&Key>) -> Call<Query> {
        let command = self.0.command(op, key, Dialect::Cache);
        if command.words.first().is_some_and(|name| *name == "CACHE") {
            return Call::Read(Query::Status);
        }
        Call::Read(Query::Command(ClientCommand { words: command.words, changes: command.changes }))
    }
}

impl<W: Commands + Clone, const DRAINS: bool> Simulated for CacheWorkload<W, DRAINS> {
    type Machine = Cluster;
    /// The number of nodes that the client has tried.
    type Open = usize;
    const ENDS_WITH_DRAIN: bool = DRAINS;

    fn begin(&self, op: &W::Op, key: Option<&Key>, _: raft::Bugs) -> (Call<Query>, usize) {
        (self.call(op, key), 1)
    }

    fn answered(
        &self,
        op: &W::Op,
        key: Option<&Key>,
        asked: usize,
        changes: bool,
        outcome: replica::CallOutcome<Reply>,
        _: Option<Responder<'_, Cluster>>,
    ) -> Result<Next<Self>, InvalidResponse> {
        let response = match outcome {
            replica::CallOutcome::Done(Reply::Answer(response)) => response,
            replica::CallOutcome::Done(Reply::Closed) => {
                return Ok(Next::Over(unanswered(changes, "the connection was closed".to_owned())));
            }
            replica::CallOutcome::Done(Reply::Relay(primary)) if asked == 1 => {
                return Ok(Next::Elsewhere(primary, self.call(op, key), asked + 1));
            }
            replica::CallOutcome::Done(Reply::Relay(_)) => {
                return Ok(Next::Over(Outcome::Fail("relayed to a node that is not the primary".to_owned())));
            }
            replica::CallOutcome::Failed(why) => return Ok(Next::Over(Outcome::Fail(why.to_string()))),
            replica::CallOutcome::Unknown(why) => {
                return Ok(Next::Over(unanswered(changes, why.to_string())));
            }
            other => return Err(InvalidResponse(format!("{other:?}"))),
        };
        let bad = |why: &dyn std::fmt::Display| InvalidResponse(why.to_string());
        let Some((response, _)) = RedisResponse::parse(&response).map_err(|why| bad(&why))? else {
            return Err(bad(&"an incomplete answer"));
        };
        Ok(match response {
            RedisResponse::Reply(reply) => Next::Over(Outcome::Ok(self.0.replied(op, reply)?)),
            RedisResponse::Error(said) => match moved(&said).and_then(|to| to.parse().ok()) {
                Some(node) if asked < REDIRECTIONS => {
                    Next::Elsewhere(raft::NodeId(node), self.call(op, key), asked + 1)
                }
                _ if is_definite(&said) => Next::Over(Outcome::Fail(said)),
                _ => Next::Over(unanswered(changes, said)),
            },
        })
    }
}
