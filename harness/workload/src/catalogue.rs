//! All workloads, by name.

use std::str::FromStr;

use strum::{Display, IntoStaticStr, VariantArray};

use crate::sql::Table;
use crate::{
    AsyncSets, Banks, CachedReads, Counters, Events, ListAppend, Locks, Registers, Sets, Transfers,
    UniqueIds, Watches, redis, store,
};

/// A workload, by name.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Debug, Display, IntoStaticStr, VariantArray)]
#[strum(serialize_all = "kebab-case")]
pub enum Name {
    /// [`Registers`]: reads and writes; every value is written once.
    Register,
    /// [`Registers`]: reads, writes and compare-and-sets over few values.
    CasRegister,
    /// [`Sets`].
    Set,
    /// [`Counters`].
    Counter,
    /// [`UniqueIds`].
    UniqueIds,
    /// [`Banks`].
    Bank,
    /// [`ListAppend`].
    ListAppend,
    /// [`Locks`]. For all stores but the simulated cache.
    Lock,
    /// [`Events`]. Only for event stores.
    Events,
    /// [`Events::subscription`]. Only for event stores.
    Subscription,
    /// [`Transfers`]. Only for `event-store`.
    Projection,
    /// [`CachedReads`]. Only for the protocol of Redis.
    CachedReads,
    /// [`AsyncSets`]. Only for `cache-server`.
    AsyncSet,
    /// [`Banks`] with a key for each account. Only for the protocol of Redis.
    CacheTransactions,
    /// [`Watches`]. Only for the protocol of etcd.
    Watch,
}

/// A workload with an implementation for every protocol.
pub trait Askable: store::Asking + redis::Commands {}

impl<W: store::Asking + redis::Commands> Askable for W {}

/// Code that is generic over the workload. Each workload has its own types of ops and results, so a name cannot
/// become a value; it selects the type for which the visitor runs.
pub trait Visitor {
    /// What the visitor returns.
    type Out;

    /// Runs for this workload.
    fn visit<W: Askable>(self, workload: W) -> Self::Out;
}

impl Name {
    /// The workloads for all stores of keys and values: the first ones of the enum.
    pub const ALL: [Name; 7] = *Name::VARIANTS.first_chunk().unwrap();

    /// The workloads for all real stores.
    pub const STORED: [Name; 8] = *Name::VARIANTS.first_chunk().unwrap();

    /// The workloads for the protocol of etcd.
    pub const ETCD: [Name; 9] = {
        let [a, b, c, d, e, f, g, h] = Name::STORED;
        [a, b, c, d, e, f, g, h, Name::Watch]
    };

    /// All workloads.
    pub const EVERY: [Name; 15] = *Name::VARIANTS.as_array().unwrap();

    /// The name used on command lines.
    pub fn as_str(self) -> &'static str {
        self.into()
    }

    /// What its clients do and which guarantee is checked, in one line.
    pub fn description(self) -> &'static str {
        match self {
            Name::Register => {
                "reads and writes of unique values on rotating keys; checked: linearizability per key"
            }
            Name::CasRegister => {
                "reads, writes and compare-and-sets of a few values on rotating keys; checked: \
                 linearizability per key"
            }
            Name::Set => {
                "additions of unique values to rotating sets, and reads of whole sets; checked: \
                 linearizability per set"
            }
            Name::Counter => {
                "additions of small numbers to rotating counters, and reads of the sum; checked: \
                 linearizability per counter"
            }
            Name::UniqueIds => "requests for new ids; checked: no id is issued twice",
            Name::Bank => {
                "transfers between accounts in rotating banks, and reads of all balances; checked: \
                 linearizability per bank"
            }
            Name::ListAppend => {
                "transactions that append to lists and read them, on rotating keys; checked: their isolation level"
            }
            Name::Lock => {
                "clients acquire and release a few locks, and the pause fault pauses clients too; checked: \
                 no two clients hold a lock at the same time"
            }
            Name::Events => {
                "conditional appends with retries, and reads, on rotating streams of an event store; checked: linearizability of the whole store, and one order of all events"
            }
            Name::Subscription => {
                "like events, plus subscriptions that resume where they stopped; checked: no event is \
                 skipped or repeated"
            }
            Name::Projection => {
                "appends of transfers, and queries of balances that event-store computes from them; checked: each balance is the sum of the transfers up to its position"
            }
            Name::CachedReads => {
                "like register, with client-side caching and invalidation by the server; checked: no read \
                 is stale by more than 0.25 s"
            }
            Name::AsyncSet => {
                "like set, on a cache with --replication async; checked: only the most recent acknowledged \
                 adds are lost, and the cache counts them"
            }
            Name::CacheTransactions => {
                "like bank, with one key per account, using WATCH and MULTI or a script; checked: \
                 linearizability per bank"
            }
            Name::Watch => {
                "puts, deletes, and watches that resume on other nodes; checked: each watch receives every \
                 change once and in order, and no progress notification arrives early"
            }
        }
    }

    /// The table of its data in a SQL database, if it has one.
    pub fn table(self, fencing: bool) -> Option<Table> {
        Some(match self {
            Name::Register | Name::CasRegister => Table::Registers,
            Name::Set => Table::Sets,
            Name::Counter => Table::Counters,
            Name::UniqueIds => Table::Ids,
            Name::Bank => Table::Accounts(Banks::default().bank),
            Name::ListAppend => Table::Lists,
            Name::Lock => Table::Locks { expiry_ms: Locks::default().expiry_ms, fencing },
            Name::Events
            | Name::Subscription
            | Name::Projection
            | Name::CachedReads
            | Name::AsyncSet
            | Name::CacheTransactions
            | Name::Watch => {
                return None;
            }
        })
    }

    /// Runs the visitor for the workload of that name, with its default settings. The only place where a name
    /// becomes a type.
    pub fn visit<V: Visitor>(self, visitor: V) -> V::Out {
        match self {
            Name::Register => visitor.visit(Registers::register()),
            Name::CasRegister => visitor.visit(Registers::cas_register()),
            Name::Set => visitor.visit(Sets::default()),
            Name::Counter => visitor.visit(Counters::default()),
            Name::UniqueIds => visitor.visit(UniqueIds),
            Name::Bank => visitor.visit(Banks::default()),
            Name::ListAppend => visitor.visit(ListAppend::default()),
            Name::Lock => visitor.visit(Locks::default()),
            Name::Events => visitor.visit(Events::default()),
            Name::Subscription => visitor.visit(Events::subscription()),
            Name::Projection => visitor.visit(Transfers::default()),
            Name::CachedReads => visitor.visit(CachedReads::default()),
            Name::AsyncSet => visitor.visit(AsyncSets::default()),
            Name::CacheTransactions => visitor.visit(Banks { as_strings: true, ..Banks::default() }),
            Name::Watch => visitor.visit(Watches::default()),
        }
    }
}

/// There is no workload of that name.
#[derive(Clone, PartialEq, Eq, Debug, thiserror::Error)]
#[error("unknown workload `{asked}`; known: {known}", known = Name::EVERY.map(Name::as_str).join(", "))]
pub struct UnknownWorkload {
    /// The name that was given.
    pub asked: String,
}

impl FromStr for Name {
    type Err = UnknownWorkload;

    fn from_str(text: &str) -> Result<Name, UnknownWorkload> {
        let found = Name::EVERY.into_iter().find(|name| name.as_str() == text);
        found.ok_or_else(|| UnknownWorkload { asked: text.to_owned() })
    }
}
