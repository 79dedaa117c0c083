//! Defines `Name`, the enum of workloads that run plans and the simulator use. The other workloads
//! are only in the [registry].

use std::str::FromStr;

use strum::{Display, IntoStaticStr, VariantArray};

use crate::registry::{self, Entry};

/// A workload, by name.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Debug, Display, IntoStaticStr, VariantArray)]
#[strum(serialize_all = "kebab-case")]
pub enum Name {
    /// `Registers`: reads and writes; every value is written once.
    Register,
    /// `Registers`: reads, writes and compare-and-sets over few values.
    CasRegister,
    /// `Sets`: adds of unique elements, and reads of the whole set.
    Set,
    /// `Counters`: adds of small numbers, and reads of the sum.
    Counter,
    /// `UniqueIds`: requests for new IDs.
    UniqueIds,
    /// `Banks`: transfers between accounts, and reads of all balances.
    Bank,
    /// `ListAppend`: transactions that append to lists and read them.
    ListAppend,
    /// `Locks`: acquires and releases of a few locks. Not supported by the simulated cache.
    Lock,
    /// `Events`: appends to event streams, and reads of them. Only for event stores.
    Events,
    /// `Events::subscription`: like `Events`, plus subscriptions to streams. Only for event stores.
    Subscription,
    /// `Transfers`: transfer events, and queries of the balances computed from them. Only for
    /// `event-store`.
    Projection,
    /// `CachedReads`: registers with client-side caching. Only for the Redis protocol.
    CachedReads,
    /// `AsyncSets`: sets that may lose their most recent adds. Only for `cache-server`.
    AsyncSet,
    /// `Banks` with a key for each account. Only for the Redis protocol.
    CacheTransactions,
    /// `Watches`: changes to keys, and watches on those keys. Only for the etcd protocol.
    Watch,
}

impl Name {
    /// The general key-value workloads, which are the enum's first variants.
    pub const ALL: [Name; 7] = *Name::VARIANTS.first_chunk().unwrap();

    /// The workloads for the etcd protocol.
    pub const ETCD: [Name; 9] = {
        let [a, b, c, d, e, f, g] = Name::ALL;
        [a, b, c, d, e, f, g, Name::Lock, Name::Watch]
    };

    /// All variants of this enum.
    pub(crate) const EVERY: [Name; 15] = *Name::VARIANTS.as_array().unwrap();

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
