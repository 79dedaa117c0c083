//! Toxics, which is Toxiproxy's term for faults on a connection.

use std::time::Duration;

/// A direction of the bytes on a connection.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Debug)]
pub enum Direction {
    /// From the client, which opened the connection, to the server.
    Upstream,
    /// From the server to the client.
    Downstream,
}

/// A fault, such as latency, that affects one direction of a link's connections.
#[derive(Clone, Copy, PartialEq, Debug)]
pub struct Toxic {
    /// The direction that is disturbed.
    pub direction: Direction,
    /// The share of the connections that are affected, from 0 to 1. It is sampled for each connection.
    pub toxicity: f32,
    /// The effect on the affected connections.
    pub effect: Effect,
}

/// The effect of a toxic. Bytes always arrive in order, as on any TCP connection.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug)]
pub enum Effect {
    /// Delays bytes by `latency`, plus or minus up to `jitter`.
    Latency {
        /// The usual delay.
        latency: Duration,
        /// The maximum deviation from `latency`.
        jitter: Duration,
    },
    /// Limits the throughput. A rate of 0 holds all bytes until the toxic is removed.
    Bandwidth {
        /// Bytes per second.
        rate: u64,
    },
    /// Delays the end of the stream (EOF), but not the data.
    SlowClose {
        /// The length of the delay.
        delay: Duration,
    },
    /// Drops all bytes. Closes the connection when the stream ends, when the toxic is removed, or after
    /// `timeout` without data. Zero disables the timeout.
    Timeout {
        /// The idle time after which the connection is closed.
        timeout: Duration,
    },
    /// Stops forwarding data, and resets the connection `timeout` after the next data arrives.
    ResetPeer {
        /// The delay before the reset.
        timeout: Duration,
    },
    /// Bytes arrive in small pieces.
    Slicer {
        /// The average size of a piece, in bytes.
        average_size: usize,
        /// The maximum deviation from `average_size`, in bytes.
        size_variation: usize,
        /// The pause after each piece.
        delay: Duration,
    },
    /// Delays bytes, and all that follow them, as if packets were lost and retransmitted. That is the only
    /// visible effect of packet loss on TCP. Toxiproxy has no such toxic.
    Loss {
        /// The percentage of reads that are affected.
        percent: u8,
    },
    /// The connection is closed after this many bytes.
    LimitData {
        /// The number of bytes to forward.
        bytes: u64,
    },
}

impl Effect {
    /// Returns the longest delay of a latency toxic, or zero for any other toxic.
    pub(super) fn max_latency(self) -> Duration {
        match self {
            Effect::Latency { latency, jitter } => latency.saturating_add(jitter),
            _ => Duration::ZERO,
        }
    }
}
