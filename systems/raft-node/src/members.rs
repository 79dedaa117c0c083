//! The initial members of a cluster, from `--initial-cluster`.

pub(crate) use node::members::BadMembers;
pub use node::members::{Member, Members};
