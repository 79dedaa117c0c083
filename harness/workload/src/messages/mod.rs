//! Code shared by the [`queue`](crate::queue) and [`topic`](crate::topic) workloads: messages, offsets, and
//! the detection and reporting of their common anomalies.
//!
//! Messages are unique, so each delivery identifies its send and the checker doesn't need to search.

mod findings;
mod ledger;
#[cfg(test)]
pub(crate) mod testing;
mod values;

pub(crate) use findings::{Anomaly, Findings, Relevance, Ruling, acknowledged, is_before, named};
pub(crate) use ledger::{Entry, Ledger};
pub(crate) use values::{Details, Message, Offset, bad, check_repeated, message_of};
