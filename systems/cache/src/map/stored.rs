//! Readers for the snapshot formats that only earlier releases wrote.

use std::collections::BTreeMap;

use raft::{Index, NodeId};
use serde::Deserialize;

use super::machine::append;
use super::{AsyncMode, Map, Placement, Registered, Shard, round_robin};
use crate::DecodeError;

/// The layout of a cluster map snapshot in format version 1.
#[derive(Deserialize)]
struct First {
    version: Index,
    copies: usize,
    min_in_sync: usize,
    losses: u64,
    founders: Option<usize>,
    nodes: BTreeMap<NodeId, Registered>,
    shards: Vec<Shard>,
}

impl From<First> for Map {
    fn from(first: First) -> Map {
        let First { version, copies, min_in_sync, losses, founders, nodes, shards } = first;
        let all: Vec<NodeId> = nodes.keys().copied().collect();
        // Version 1 didn't store the placement, so recompute the initial round-robin assignment. Nodes
        // couldn't join later in that version.
        let homes = if copies == 0 { Vec::new() } else { round_robin(&all, shards.len(), copies) };
        let placement = Placement { homes, ..Placement::default() };
        let map = Map::new(0);
        Map { version, copies, min_in_sync, losses, founders, nodes, shards, placement, ..map }
    }
}

/// Decodes a version 1 snapshot.
pub(super) fn version_1(fields: &[u8]) -> Result<Map, DecodeError> {
    Ok(postcard::from_bytes::<First>(fields)?.into())
}

/// Decodes a version 2 snapshot. That version predates async mode, so the result uses synchronous
/// replication.
pub(super) fn version_2(fields: &[u8]) -> Result<Map, DecodeError> {
    // Fields are encoded back to back, so append a default for the missing last field.
    Ok(postcard::from_bytes(&append(fields.to_vec(), &AsyncMode::default()))?)
}
