//! The initial members of a cluster, from `--initial-cluster`.

pub use node::members::{BadMembers, Member, Members};
