//! Sets in an asynchronously replicated system. The ops are the same as in [`Sets`](crate::Sets), plus a
//! final query for the number of writes that the system has lost.
//!
//! The final reads show which acknowledged adds are missing. The system is asked for its own count after
//! those reads, so that the two numbers are comparable.

use checker::Checker;
use checker::async_set::{AsyncSet, Losses, Op, Ret};
use history::{Key, Observation};
use rand_chacha::ChaCha8Rng;

use crate::Sets;
use crate::final_reads::FinalReads;
use crate::generator::{Generator, Next, Now, Workload};
use crate::keys::Keys;
use crate::per_key::{PerKey, Subject, per_key};
use crate::redis::{Command, Commands, Dialect, Reply};
use crate::registry::{DataType, Definition};
use crate::store::{InvalidResponse, object};

/// The history key for the lost-writes query, which covers all sets.
const ALL: &str = "$losses";

/// A set workload that allows the most recent adds to be lost.
#[derive(Clone, Copy, PartialEq, Debug, Default)]
pub struct AsyncSets(pub Sets);

pub(crate) fn definition() -> Definition<AsyncSets> {
    let description = "like set, on a cache with --replication async; checks that only the most recent acknowledged adds \
         are lost, and that the cache counts them";
    let data_type = DataType {
        help: "Sets that may lose their most recent elements",
        description: "like set, but the most recent elements may be lost, and losses are counted; \
            initially empty",
    };
    Definition::new("async-set", description, |_| AsyncSets::default()).for_redis().with_data_type(data_type)
}

impl Workload for AsyncSets {
    type Op = Op;
    type Ret = Ret;

    fn generator(&self, seed: u64) -> Box<dyn Generator<Op = Op, Ret = Ret>> {
        let keys = Keys::new(self.0.spread, self.0.share);
        Box::new(Counted { sets: per_key(SetOps { last: 0 }, keys, seed), losses: None, has_read_all: false })
    }

    fn checkers(&self) -> Vec<Box<dyn Checker<Op, Ret>>> {
        vec![Box::new(AsyncSet)]
    }
}

struct SetOps {
    /// The last value that was added.
    last: u64,
}

impl Subject for SetOps {
    type Op = Op;
    type Ret = Ret;

    fn change(&mut self, _: &mut ChaCha8Rng) -> Op {
        self.last += 1;
        Op::Add(self.last)
    }

    fn read() -> Op {
        Op::Read
    }
}

/// A generator that queries the number of lost writes after the final reads.
struct Counted {
    sets: PerKey<SetOps>,
    losses: Option<FinalReads<Op>>,
    has_read_all: bool,
}

impl Generator for Counted {
    type Op = Op;
    type Ret = Ret;

    fn next(&mut self, now: Now<'_>) -> Next<Op> {
        match (self.sets.next(now), &mut self.losses) {
            (Next::Done, Some(losses)) => {
                self.has_read_all = true;
                losses.next(now)
            }
            (next, _) => next,
        }
    }

    fn observe(&mut self, seen: &Observation<Op, Ret>) {
        match &mut self.losses {
            Some(losses) if self.has_read_all => losses.observe(seen),
            _ => self.sets.observe(seen),
        }
    }

    fn conclude(&mut self) {
        self.sets.conclude();
        self.losses = Some(FinalReads::new([(Some(Key::new(ALL)), Op::Losses)]));
    }

    fn given_up(&self) -> usize {
        self.sets.given_up() + self.losses.as_ref().map_or(0, FinalReads::given_up)
    }
}

impl Commands for AsyncSets {
    fn command(&self, op: &Op, key: Option<&Key>, _: Dialect) -> Command {
        match op {
            Op::Add(element) => Command::changing(["APPEND", object(key), &format!("{element} ")]),
            Op::Read => Command::reading(["GET", object(key)]),
            Op::Losses => Command::reading(["CACHE", "STATUS"]),
        }
    }

    fn replied(&self, op: &Op, reply: Reply) -> Result<Ret, InvalidResponse> {
        Ok(match op {
            Op::Add(_) => reply.integer().map(|_| Ret::Added)?,
            Op::Read => Ret::Elements(reply.words()?.iter().map(Reply::written).collect::<Result<_, _>>()?),
            Op::Losses => {
                let losses = losses(&reply);
                Ret::Losses(losses.ok_or_else(|| reply.is_not("a status with lost writes"))?)
            }
        })
    }
}

/// Parses the lost-write counters from `CACHE STATUS`. A cluster that isn't in async mode omits
/// `async_window`. The window then defaults to 0, which allows no losses.
fn losses(status: &Reply) -> Option<Losses> {
    let Reply::Text(status) = status else { return None };
    let lines = || str::from_utf8(status).unwrap_or_default().lines().filter_map(|line| line.split_once(':'));
    let number = |wanted| lines().find(|(name, _)| *name == wanted)?.1.parse().ok();
    let window = number("async_window").unwrap_or(0);
    Some(Losses { writes: number("lost_writes")?, unknown: number("unknown_losses")?, window })
}
