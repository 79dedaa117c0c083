//! The systems under test, and how their nodes are started.

pub(crate) mod addresses;
pub(crate) mod bundled;
pub mod file;
pub(crate) mod interface;
mod network_choice;
pub(crate) mod placeholders;
pub(crate) mod programs;
pub(crate) mod protocols;
pub(crate) mod ready;
pub(crate) mod register;
mod user_defined;

pub use addresses::{ClusterMap, Endpoints, Links, Ports};
pub use interface::System;
pub use programs::is_file;
pub use protocols::{PROTOCOLS, named};
pub use register::{find, systems};
