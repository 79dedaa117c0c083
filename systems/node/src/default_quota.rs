//! Records whether a cluster has a default storage quota.
//!
//! Releases up to 0.1.6 had no default quota. Their clusters may hold any amount of data, so they must not
//! get a quota through an upgrade. Only the clusters that a later release has created get one.
//!
//! In every release, the members describe themselves as soon as the cluster has a leader, which changes the
//! membership. A node that reads the initial membership linearizably therefore knows that its cluster is new.
//! It sets a flag in its description, and every other member copies the flag (see `publish.rs`). The flag
//! thus survives snapshots and the replacement of members. Older releases ignore it, so it needs no feature
//! level.

use bytes::Bytes;
use raft::Membership;
use wire::peer::About;

use crate::levels::{self, Published};

/// Returns true if a member has published that the cluster has a default quota.
pub fn is_published(members: &Membership) -> bool {
    members.nodes().into_iter().any(|node| levels::published(members, node).has_default_quota)
}

/// Encodes the description of a restored cluster's first member.
pub fn describe(about: &About, has_default_quota: bool) -> Bytes {
    let mut published = Published::default();
    published.has_default_quota = has_default_quota;
    levels::describe(about, &published)
}
