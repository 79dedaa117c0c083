//! Our own system that speaks etcd's protocol. etcd itself is in the [catalogue](crate::system::catalogue).

mod raft;

pub use raft::Raft;

#[doc(hidden)]
pub use crate::released::systems::Etcd;
