//! Translates a workload's ops into protocol requests. Each workload supports only the protocols that suit
//! it.

use std::ops::ControlFlow;

use history::{Key, Outcome};

use crate::generator::Workload;
use crate::redis::Commands;
use crate::sql::Table;
use crate::store::{InvalidResponse, NextStep, Reply, Request, StoreOps};

type Begin<W> = fn(&W, &<W as Workload>::Op, Option<&Key>) -> (Request, Box<dyn Exchange<W>>);
type RedisCommands<W> = dyn Commands<Op = <W as Workload>::Op, Ret = <W as Workload>::Ret>;

/// The protocol translations for workload `W`.
pub struct Translations<W: Workload> {
    store: Option<Begin<W>>,
    redis: Option<fn(&W) -> &RedisCommands<W>>,
    table: Option<fn(&W) -> Table>,
}

impl<W: Workload> Translations<W> {
    /// No translation for any protocol.
    pub const NONE: Translations<W> = Translations { store: None, redis: None, table: None };

    /// Adds the translation into calls to an etcd-like store.
    #[must_use]
    pub fn with_store(mut self) -> Self
    where
        W: StoreOps,
    {
        self.store = Some(|workload, op, key| {
            let (request, open) = workload.begin(op, key);
            (request, Box::new(InFlight::<W>(Some(open))))
        });
        self
    }

    /// Adds the translation into Redis commands.
    #[must_use]
    pub fn with_redis(mut self) -> Self
    where
        W: Commands,
    {
        self.redis = Some(|workload| workload);
        self
    }

    pub(super) fn with_table(mut self, table: fn(&W) -> Table) -> Self {
        self.table = Some(table);
        self
    }

    /// Starts an op on an etcd-like store. Returns the first request and the `Exchange` that handles the
    /// replies, or `None` if the workload doesn't support such stores.
    pub fn begin(
        &self,
        workload: &W,
        op: &W::Op,
        key: Option<&Key>,
    ) -> Option<(Request, Box<dyn Exchange<W>>)> {
        self.store.map(|begin| begin(workload, op, key))
    }

    /// Returns the workload's mapping to Redis commands, or `None` if it doesn't support Redis.
    pub fn redis<'a>(&self, workload: &'a W) -> Option<&'a RedisCommands<W>> {
        self.redis.map(|commands| commands(workload))
    }

    /// Returns the workload's SQL table, or `None` if it doesn't support SQL.
    pub fn table(&self, workload: &W) -> Option<Table> {
        self.table.map(|table| table(workload))
    }
}

// Implemented by hand, because `derive` would require `W: Copy`.
impl<W: Workload> Copy for Translations<W> {}

impl<W: Workload> Clone for Translations<W> {
    fn clone(&self) -> Self {
        *self
    }
}

/// The sequence of store calls that executes one op.
pub trait Exchange<W: Workload>: Send {
    /// Handles the reply to the latest request. Returns either the next request or the op's outcome.
    fn advance(
        &mut self,
        workload: &W,
        op: &W::Op,
        key: Option<&Key>,
        reply: Reply,
    ) -> Result<ControlFlow<Outcome<W::Ret>, Request>, InvalidResponse>;
}

/// The workload's state for an op while a call is in flight.
struct InFlight<W: StoreOps>(Option<W::Open>);

impl<W: StoreOps> Exchange<W> for InFlight<W> {
    fn advance(
        &mut self,
        workload: &W,
        op: &W::Op,
        key: Option<&Key>,
        reply: Reply,
    ) -> Result<ControlFlow<Outcome<W::Ret>, Request>, InvalidResponse> {
        let open = self.0.take().expect("a reply follows a request");
        Ok(match workload.advance(op, key, open, reply)? {
            NextStep::Over(outcome) => ControlFlow::Break(outcome),
            NextStep::Again(request, open) => {
                self.0 = Some(open);
                ControlFlow::Continue(request)
            }
        })
    }
}
