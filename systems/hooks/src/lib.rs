//! The hooks through which tests reach into a server: known [`bugs`] that can be switched on, and faults of a
//! running node's [`clock`] and [`disk`].
//!
//! A request for a fault wouldn't reach a node that is paused, partitioned or busy, so the harness and the
//! node communicate through a shared directory. The harness writes the active faults there, and the node
//! checks them whenever it reads the time or uses its disk. The node writes its own files to record which
//! faults it encountered. These files survive `kill -9`, so the harness can read them even after the process
//! has died.
//!
//! In production, the shared directory doesn't exist, and the node uses the real clocks and disk directly.
//!
//! [`cgroup`] reads the memory limits of the machine, which both the nodes and the harness need.

pub mod bugs;
pub mod cgroup;
pub mod clock;
pub mod disk;
mod record;
