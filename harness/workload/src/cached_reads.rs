//! Registers with client-side caching. A client caches each value that it reads until the server invalidates
//! it.

use checker::Checker;
use checker::cached::CachedReads as Outdated;
use checker::register::{Op, Ret};
use history::Key;
use rand_chacha::ChaCha8Rng;

use crate::Registers;
use crate::generator::{Generator, Workload};
use crate::keys::{Keys, Share, Spread};
use crate::per_key::{Subject, per_key};
use crate::redis::{Command, Commands, Dialect, Reply};
use crate::registry::{DataType, Definition};
use crate::store::InvalidResponse;

/// A read-heavy workload with unique writes and client-side caching. It requires the Redis protocol.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct CachedReads {
    /// The number of frequently used keys, which together receive half of the ops.
    pub(crate) hot: usize,
    /// The number of rarely used keys, which together receive half of the ops. A partitioned node still sends
    /// invalidations for the writes that it receives itself, so stale reads only show up on rarely written
    /// keys.
    pub(crate) quiet: usize,
    /// How long a cached value may still be read after it was overwritten.
    pub(crate) outdated: Outdated,
}

impl Default for CachedReads {
    fn default() -> CachedReads {
        CachedReads { hot: 2, quiet: 96, outdated: Outdated::default() }
    }
}

pub(crate) fn definition() -> Definition<CachedReads> {
    let description = "like register, with client-side caching and invalidation by the server; checks that no read is \
         stale by more than 0.25 s";
    let data_type = DataType {
        help: "Reads and writes with client-side caching",
        description: "a register whose reads may be stale by up to 0.25 s; every value is written once",
    };
    Definition::new("cached-reads", description, |_| CachedReads::default())
        .for_redis()
        .with_data_type(data_type)
}

impl Workload for CachedReads {
    type Op = Op;
    type Ret = Ret;

    fn generator(&self, seed: u64) -> Box<dyn Generator<Op = Op, Ret = Ret>> {
        let spread = Spread::Halves { hot: self.hot, quiet: self.quiet };
        // Never replace keys, so that clients still read their cached values during and after faults. The
        // longer histories per key barely slow the checker.
        let share = Share { ops: u32::MAX, unanswered: u32::MAX };
        Box::new(per_key(Ops { last: 0 }, Keys::new(spread, share), seed))
    }

    fn checkers(&self) -> Vec<Box<dyn Checker<Op, Ret>>> {
        vec![Box::new(self.outdated)]
    }
}

struct Ops {
    /// The last value that was written.
    last: u64,
}

impl Subject for Ops {
    type Op = Op;
    type Ret = Ret;
    const READS: f64 = 0.9;

    fn change(&mut self, _: &mut ChaCha8Rng) -> Op {
        self.last += 1;
        Op::Write(self.last)
    }

    fn read() -> Op {
        Op::Read
    }
}

impl Commands for CachedReads {
    fn command(&self, op: &Op, key: Option<&Key>, dialect: Dialect) -> Command {
        Registers::register().command(op, key, dialect)
    }

    fn replied(&self, op: &Op, reply: Reply) -> Result<Ret, InvalidResponse> {
        Registers::register().replied(op, reply)
    }

    fn keeps_values(&self) -> bool {
        true
    }
}
