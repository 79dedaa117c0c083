//! Stores a grow-only object as one key per number. An add is one unconditional put, and a read is one range
//! request.
//!
//! If all numbers shared one value, each add would need a read first, and most adds to a hot object would
//! fail. Separate keys still expose bugs: a lost add is missing from the range, and a key's version counts
//! how many times its number was added. (A new key for each add would hide duplicates.)
//!
//! Each workload interprets the numbers: a set collects them, and a counter sums them.

use std::fmt::Display;
use std::str::FromStr;

use bytes::Bytes;
use history::{Key, Outcome};

use super::request::{object, part, parts};
use super::{InvalidResponse, NextStep, Put, Reply, Request, StoreOps};
use crate::generator::Workload;

/// A workload on grow-only objects.
pub(crate) trait Growing: Workload + Clone {
    /// The numbers that are added.
    type Number: Display + FromStr;

    /// The number that an op adds; `None` for a read.
    fn added(op: &Self::Op) -> Option<Self::Number>;

    /// The result of an add.
    fn acknowledged() -> Self::Ret;

    /// Builds the result of a read from pairs of a number and how many times it was added.
    fn found(numbers: Vec<(Self::Number, i64)>) -> Self::Ret;
}

impl<W: Growing> StoreOps for W {
    type Open = ();

    fn begin(&self, op: &Self::Op, key: Option<&Key>) -> (Request, ()) {
        let request = match W::added(op) {
            Some(number) => Request::Put(Put { key: part(object(key), number), value: Bytes::new() }),
            None => Request::Range(parts(object(key))),
        };
        (request, ())
    }

    fn advance(
        &self,
        op: &Self::Op,
        key: Option<&Key>,
        (): (),
        reply: Reply,
    ) -> Result<NextStep<Self>, InvalidResponse> {
        if W::added(op).is_some() {
            reply.put()?;
            return Ok(NextStep::Over(Outcome::Ok(W::acknowledged())));
        }
        let found = reply.range()?;
        let numbers = found.iter().map(|kv| Ok((kv.part(object(key))?, kv.version)));
        Ok(NextStep::Over(Outcome::Ok(W::found(numbers.collect::<Result<_, _>>()?))))
    }
}
