//! The output of a node over time, from which its lines get their timestamps.

use std::io::BufReader;
use std::sync::Arc;
use std::time::Instant;

use nemesis::NodeId;

use crate::capture::{Reader, Transcript};

/// The length of a node's standard output or standard error over time.
pub(crate) struct Growth {
    pub(super) node: NodeId,
    pub(super) transcript: Arc<Transcript>,
    /// When the node was first started.
    pub(super) created: Option<Instant>,
    /// The lengths in ascending order, each with the time at which it was reached.
    pub(super) samples: Vec<(Instant, u64)>,
}

impl Growth {
    /// Records the output that a node has printed so far.
    pub(crate) fn new(node: NodeId, transcript: Arc<Transcript>) -> Growth {
        Growth { node, created: transcript.created(), samples: transcript.samples(), transcript }
    }

    /// Whether the harness has started the node.
    pub(crate) fn exists(&self) -> bool {
        self.created.is_some()
    }

    pub(super) fn length(&self) -> u64 {
        self.samples.last().map_or(0, |(_, length)| *length)
    }

    /// Returns a reader of the unredacted output that starts at `offset`.
    pub(super) fn reader(&self, offset: u64) -> BufReader<Reader> {
        BufReader::with_capacity(64 << 10, self.transcript.reader(offset))
    }
}
