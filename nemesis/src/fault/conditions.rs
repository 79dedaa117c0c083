//! Link conditions: delay, loss, duplicates, reordering; and what else happens to TCP connections.
//!
//! The simulator's messages and the packets of a private network may be lost, repeated and reordered. Proxies carry
//! connections, which show none of that: TCP sends lost packets again and restores the order, so a loss appears as a
//! delay of everything behind it. But connections can be slow, deliver data in small pieces, and break.

use std::fmt;

use serde::{Deserialize, Serialize};

use crate::span::Span;

/// The conditions on a link. The default has no effect.
///
/// Shares are percentages of the messages; each message is decided separately.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug, Serialize, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub struct LinkConditions {
    /// Each message takes this much longer.
    #[serde(skip_serializing_if = "Span::is_zero")]
    pub delay: Span,
    /// Each message takes up to this much longer in addition, chosen at random; so messages may be reordered.
    #[serde(skip_serializing_if = "Span::is_zero")]
    pub jitter: Span,
    /// The share of messages that are lost.
    #[serde(skip_serializing_if = "is_none")]
    pub loss: u8,
    /// The share of messages that arrive twice.
    #[serde(skip_serializing_if = "is_none")]
    pub duplicate: u8,
    /// The share of messages that are overtaken by later ones.
    #[serde(skip_serializing_if = "is_none")]
    pub reorder: u8,
    /// Only on connections: how many kilobytes pass in a second; with 0, none until the heal.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub rate: Option<u32>,
    /// Only on connections: data arrives in pieces of about this many bytes; 0 is no limit.
    #[serde(skip_serializing_if = "is_whole")]
    pub slice: u32,
    /// Only on connections: they are reset this long after the next data on them.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub reset: Option<Span>,
    /// Only on connections: their end arrives this much later.
    #[serde(skip_serializing_if = "Span::is_zero")]
    pub close: Span,
    /// Only on connections: the percentage of them that is affected.
    #[serde(skip_serializing_if = "is_all")]
    pub connections: u8,
}

#[expect(clippy::trivially_copy_pass_by_ref, reason = "serde wants it so")]
fn is_none(share: &u8) -> bool {
    *share == 0
}

#[expect(clippy::trivially_copy_pass_by_ref, reason = "serde wants it so")]
fn is_whole(slice: &u32) -> bool {
    *slice == 0
}

#[expect(clippy::trivially_copy_pass_by_ref, reason = "serde wants it so")]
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
    /// Whether no message is affected.
    pub fn is_fine(&self) -> bool {
        LinkConditions { connections: ALL, ..*self } == LinkConditions::default()
    }

    /// Whether nothing of it can be seen on a TCP connection.
    pub fn is_fine_on_connections(&self) -> bool {
        LinkConditions { duplicate: 0, reorder: 0, ..*self }.is_fine()
    }

    /// The first condition that only connections can have, by its name in schedules.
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
    /// `delay 40ms, jitter 10ms, loss 5%`, `rate 64 KB/s, on 50% of the connections`.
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
