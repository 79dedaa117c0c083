//! Maps the ops of the set, counter and unique ID workloads to Redis commands.

use std::collections::BTreeSet;
use std::sync::Arc;

use checker::unique_ids::{Generate, Id};
use checker::{counter, set};
use history::Key;

use super::response::is_unsupported;
use super::{Command, Commands, Dialect, InvalidResponse, Reply};
use crate::store::object;
use crate::{Counters, Sets, UniqueIds};

impl Commands for Sets {
    fn command(&self, op: &set::Op, key: Option<&Key>, _: Dialect) -> Command {
        match op {
            set::Op::Add(element) => Command::changing(["SADD", object(key), &element.to_string()]),
            set::Op::Read => Command::reading(["SMEMBERS", object(key)]),
        }
    }

    /// Stores the set as a space-separated string, because `cache-server` has no sets before 0.1.5.
    ///
    /// The string uses the same key as the native set, so an upgrade can't split the elements between the two
    /// forms. If the key already holds a string, `SADD` fails with `WRONGTYPE` and the client falls back to
    /// the string again.
    fn fallback(&self, op: &set::Op, key: Option<&Key>, error: &str) -> Option<Command> {
        if !is_unsupported(error) && !error.starts_with("WRONGTYPE ") {
            return None;
        }
        Some(match op {
            set::Op::Add(element) => Command::changing(["APPEND", object(key), &format!("{element} ")]),
            set::Op::Read => Command::reading(["GET", object(key)]),
        })
    }

    /// Converts a reply to the op's result. An add is `ok` even if `SADD` reports that the element already
    /// exists. That count isn't checked, since clients add each element once and Redis executes each command
    /// once.
    fn replied(&self, op: &set::Op, reply: Reply) -> Result<set::Ret, InvalidResponse> {
        Ok(match op {
            set::Op::Add(_) => reply.integer().map(|_| set::Ret::Added)?,
            set::Op::Read => {
                let elements: BTreeSet<u64> =
                    reply.words()?.iter().map(Reply::written).collect::<Result<_, _>>()?;
                set::Ret::Elements(Arc::new(elements))
            }
        })
    }
}

impl Commands for Counters {
    fn command(&self, op: &counter::Op, key: Option<&Key>, _: Dialect) -> Command {
        match op {
            counter::Op::Add(number) => Command::changing(["INCRBY", object(key), &number.to_string()]),
            counter::Op::Read => Command::reading(["GET", object(key)]),
        }
    }

    fn replied(&self, op: &counter::Op, reply: Reply) -> Result<counter::Ret, InvalidResponse> {
        Ok(match op {
            // The reply is the new sum. The op `add` has no result, so the sum is not checked here.
            counter::Op::Add(_) => reply.integer().map(|_| counter::Ret::Added)?,
            counter::Op::Read => counter::Ret::Value(reply.number()?.unwrap_or(0)),
        })
    }
}

impl Commands for UniqueIds {
    fn command(&self, _: &Generate, key: Option<&Key>, _: Dialect) -> Command {
        Command::changing(["INCR", object(key)])
    }

    fn replied(&self, _: &Generate, reply: Reply) -> Result<Id, InvalidResponse> {
        u64::try_from(reply.integer()?).map(Id).map_err(|_| reply.is_not("an id"))
    }
}
