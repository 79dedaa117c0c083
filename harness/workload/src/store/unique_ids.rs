//! Generates an ID by writing a key and taking the revision of that write.
//!
//! IDs are unique as long as there is a single log. The store issues a revision twice if two leaders both
//! acknowledge writes, or if an acknowledged write is lost.

use bytes::Bytes;
use checker::unique_ids::{Generate, Id};
use history::{Key, Outcome};

use super::request::{object, whole};
use super::{InvalidResponse, NextStep, Put, Reply, Request, Revision, StoreOps};
use crate::UniqueIds;

impl StoreOps for UniqueIds {
    type Open = ();

    fn begin(&self, _: &Generate, key: Option<&Key>) -> (Request, ()) {
        (Request::Put(Put { key: whole(object(key)), value: Bytes::new() }), ())
    }

    fn advance(
        &self,
        _: &Generate,
        _: Option<&Key>,
        (): (),
        reply: Reply,
    ) -> Result<NextStep<Self>, InvalidResponse> {
        let Revision(revision) = reply.put()?;
        match u64::try_from(revision) {
            Ok(id @ 1..) => Ok(NextStep::Over(Outcome::Ok(Id(id)))),
            _ => Err(InvalidResponse(format!("a change at revision {revision}; the first revision is 1"))),
        }
    }
}
