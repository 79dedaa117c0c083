//! What the workloads [`queue`](crate::queue) and [`topic`](crate::topic) share: messages with offsets, the anomalies that
//! both can have, and how these are reported.
//!
//! Each message is sent once, so a delivery tells which send it belongs to, and no search is needed.

mod findings;
mod ledger;
#[cfg(test)]
pub(crate) mod testing;
mod values;

pub(crate) use findings::{Anomaly, Findings, Relevance, Ruling, acknowledged, is_before, named};
pub(crate) use ledger::{Entry, Ledger};
pub(crate) use values::{Details, Message, Offset, bad, check_repeated, message_of};
