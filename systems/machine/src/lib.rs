//! Lets a testbed inject clock and disk faults into a running node.
//!
//! A network request wouldn't reach a node that is paused, partitioned or busy, so the testbed and the node
//! communicate through a shared directory. The testbed writes the active faults there, and the node checks them
//! whenever it reads the time or uses its disk. The node records the faults that it encountered in its own files.
//! These files survive `kill -9`, so the testbed can read them even after the process has died.
//!
//! In production there is no such directory, and the node uses the real clocks and disk unchanged.

pub mod clock;
pub mod disk;
pub mod record;

pub use record::Record;
