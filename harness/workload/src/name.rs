//! Defines `Name`, the enum of workloads that run plans and the simulator use. The enum is frozen for
//! compatibility, so newer workloads are only in the [registry].

use std::str::FromStr;

use strum::{Display, IntoStaticStr, VariantArray};

use crate::registry::{self, Entry};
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
    /// [`Sets`]: adds of unique elements, and reads of the whole set.
    Set,
    /// [`Counters`]: adds of small numbers, and reads of the sum.
    Counter,
    /// [`UniqueIds`]: requests for new IDs.
    UniqueIds,
    /// [`Banks`]: transfers between accounts, and reads of all balances.
    Bank,
    /// [`ListAppend`]: transactions that append to lists and read them.
    ListAppend,
    /// [`Locks`]: acquires and releases of a few locks. Not supported by the simulated cache.
    Lock,
    /// [`Events`]: appends to event streams, and reads of them. Only for event stores.
    Events,
    /// [`Events::subscription`]: like `Events`, plus subscriptions to streams. Only for event stores.
    Subscription,
    /// [`Transfers`]: transfer events, and queries of the balances computed from them. Only for
    /// `event-store`.
    Projection,
    /// [`CachedReads`]: registers with client-side caching. Only for the Redis protocol.
    CachedReads,
    /// [`AsyncSets`]: sets that may lose their most recent adds. Only for `cache-server`.
    AsyncSet,
    /// [`Banks`] with a key for each account. Only for the Redis protocol.
    CacheTransactions,
    /// [`Watches`]: changes to keys, and watches on those keys. Only for the etcd protocol.
    Watch,
}

/// A workload that implements the traits for both the etcd and the Redis protocol.
pub trait Askable: store::Asking + redis::Commands {}

impl<W: store::Asking + redis::Commands> Askable for W {}

/// A callback that is generic over the workload type. Each workload has its own op and result types, so a
/// lookup by name can't return the workload, and passes it to a visitor instead.
pub trait Visitor {
    /// The type that the visitor returns.
    type Out;

    /// Runs the visitor with the selected workload.
    fn visit<W: Askable>(self, workload: W) -> Self::Out;
}

impl Name {
    /// The general key-value workloads, which are the enum's first variants.
    pub const ALL: [Name; 7] = *Name::VARIANTS.first_chunk().unwrap();

    /// The general key-value workloads in [`Name::ALL`], plus `lock`.
    pub const STORED: [Name; 8] = *Name::VARIANTS.first_chunk().unwrap();

    /// The workloads for the etcd protocol.
    pub const ETCD: [Name; 9] = {
        let [a, b, c, d, e, f, g, h] = Name::STORED;
        [a, b, c, d, e, f, g, h, Name::Watch]
    };

    /// All variants of this enum.
    pub const EVERY: [Name; 15] = *Name::VARIANTS.as_array().unwrap();

    /// The name used on command lines.
    pub fn as_str(self) -> &'static str {
        self.into()
    }

    /// A one-line description of the workload's ops and the guarantee that it checks.
    pub fn description(self) -> &'static str {
        self.entry().description()
    }

    /// The workload's entry in the registry.
    pub fn entry(self) -> &'static Entry {
        registry::find(self.as_str()).expect("the registry has every workload")
    }

    /// Runs the visitor for the workload of that name, with its default settings.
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

/// The error for an unknown workload name.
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
