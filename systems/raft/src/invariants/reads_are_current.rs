//! A read sees everything that was committed before it was submitted (dissertation §6.4).
//!
//! So the read's index must not be below the highest commit index of any node at that time.

use std::collections::BTreeMap;

use super::Violation;
use crate::ids::{Index, NodeId, RequestId};
use crate::interface::ClientResponse;

/// The pending reads, each with the commit index at the time it was submitted.
#[derive(Clone, PartialEq, Eq, Hash, Debug, Default)]
pub(super) struct Reads(BTreeMap<RequestId, Index>);

impl Reads {
    pub(super) fn asked(&mut self, read: RequestId, committed: Index) {
        self.0.insert(read, committed);
    }

    pub(super) fn answered(&mut self, node: NodeId, response: &ClientResponse) -> Result<(), Violation> {
        match *response {
            ClientResponse::Rejected { id, .. } => {
                self.0.remove(&id);
            }
            ClientResponse::ReadAt { id, index } => {
                if let Some(committed) = self.0.remove(&id)
                    && index < committed
                {
                    return Err(Violation::ReadTooOld { node, read: id, index, committed });
                }
            }
            ClientResponse::Accepted { .. }
            | ClientResponse::Forwarded { .. }
            | ClientResponse::Transferred { .. } => {}
        }
        Ok(())
    }
}
