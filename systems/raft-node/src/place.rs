//! Determines which member of which cluster this node is.

use node::Security;
pub(crate) use node::place::{Misplaced, Place};

use crate::args::{ClusterState, Plan};

/// Determines this node's cluster and member identity.
///
/// # Errors
/// See [`Misplaced`].
pub(crate) async fn find(plan: &Plan, security: &Security) -> Result<Place, Misplaced> {
    let start = node::place::Start {
        node: plan.node,
        name: plan.name.clone(),
        is_new: plan.state == ClusterState::New,
        members: plan.members.clone(),
        peer_urls: plan.peer_urls.clone(),
        detours: plan.detours.clone(),
        data_dir: plan.data_dir.clone(),
    };
    node::place::find(&start, security).await
}
