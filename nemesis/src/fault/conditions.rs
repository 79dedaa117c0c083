//! Link conditions: delay, loss, duplication, reordering, and faults specific to TCP connections.
//!
//! Simulated messages and the packets of a private network can be lost, duplicated and reordered. Proxies
//! forward TCP streams, which hide all three. TCP retransmits lost packets and restores their order, so a
//! loss only delays the data behind it. However, a connection can be slow, deliver data in small pieces, or
//! break.

use std::fmt;

use serde::{Deserialize, Serialize};

use crate::span::Span;

/// The conditions on a link. The default has no effect.
///
/// Loss, duplication and reordering are decided independently for each message.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug, Serialize, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub struct LinkConditions {
    /// The fixed delay added to each message.
    #[serde(skip_serializing_if = "Span::is_zero")]
    pub delay: Span,
    /// The maximum random delay added to each message. It can reorder messages.
    #[serde(skip_serializing_if = "Span::is_zero")]
    pub jitter: Span,
    /// The percentage of messages that are lost.
    #[serde(skip_serializing_if = "is_none")]
    pub loss: u8,
    /// The percentage of messages that arrive twice.
    #[serde(skip_serializing_if = "is_none")]
    pub duplicate: u8,
    /// The percentage of messages that are overtaken by later ones.
    #[serde(skip_serializing_if = "is_none")]
    pub reorder: u8,
    /// TCP only: the bandwidth limit in kilobytes per second. 0 blocks all data until the heal.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub rate: Option<u32>,
    /// TCP only: data arrives in pieces of about this many bytes. 0 means no limit.
    #[serde(skip_serializing_if = "is_whole")]
    pub slice: u32,
    /// TCP only: a connection is reset this long after it next carries data.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub reset: Option<Span>,
    /// TCP only: the delay before a close reaches the other end.
    #[serde(skip_serializing_if = "Span::is_zero")]
    pub close: Span,
    /// TCP only: the percentage of connections that are affected.
    #[serde(skip_serializing_if = "is_all")]
    pub connections: u8,
}

#[expect(clippy::trivially_copy_pass_by_ref, reason = "serde passes a reference")]
fn is_none(share: &u8) -> bool {
    *share == 0
}

#[expect(clippy::trivially_copy_pass_by_ref, reason = "serde passes a reference")]
fn is_whole(slice: &u32) -> bool {
    *slice == 0
}

#[expect(clippy::trivially_copy_pass_by_ref, reason = "serde passes a reference")]
fn is_all(share: &u8) -> bool {
    *share == ALL
}

const ALL: u8 = 100;

impl Default for LinkConditions {
    fn default() -> LinkConditions {
        LinkConditions {
            delay: Span::default(),
            jitter: Span::default(),
            loss: 0,
            duplicate: 0,
            reorder: 0,
            rate: None,
            slice: 0,
            reset: None,
            close: Span::default(),
            connections: ALL,
        }
    }
}

impl LinkConditions {
    /// True if these conditions have no effect on any message.
    pub(crate) fn is_fine(&self) -> bool {
        LinkConditions { connections: ALL, ..*self } == LinkConditions::default()
    }

    /// True if these conditions have no visible effect on a TCP connection.
    pub fn is_fine_on_connections(&self) -> bool {
        LinkConditions { duplicate: 0, reorder: 0, ..*self }.is_fine()
    }

    /// Returns the name of the first TCP-only condition that is set, as written in schedules.
    pub fn needs_connections(&self) -> Option<&'static str> {
        let has = [
            ("rate", self.rate.is_some()),
            ("slice", self.slice > 0),
            ("reset", self.reset.is_some()),
            ("close", !self.close.is_zero()),
            ("connections", self.connections != ALL),
        ];
        has.into_iter().find_map(|(name, has)| has.then_some(name))
    }
}

impl fmt::Display for LinkConditions {
    /// Formats the active conditions, as in `delay 40ms, jitter 10ms, loss 5%`.
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let spans = [("delay", self.delay), ("jitter", self.jitter)];
        let spans = spans.into_iter().filter(|(_, span)| !span.is_zero());
        let shares = [("loss", self.loss), ("duplicate", self.duplicate), ("reorder", self.reorder)];
        let shares = shares.into_iter().filter(|(_, share)| *share > 0);
        let words: Vec<String> = spans
            .map(|(name, span)| format!("{name} {span}"))
            .chain(shares.map(|(name, share)| format!("{name} {share}%")))
            .chain(self.rate.map(|rate| format!("rate {rate} KB/s")))
            .chain((self.slice > 0).then(|| format!("slice {} B", self.slice)))
            .chain(self.reset.map(|after| format!("reset after {after}")))
            .chain((!self.close.is_zero()).then(|| format!("close {} late", self.close)))
            .chain((self.connections != ALL).then(|| format!("on {}% of the connections", self.connections)))
            .collect();
        f.write_str(if words.is_empty() { "no effect" } else { "" })?;
        f.write_str(&words.join(", "))
    }
}
