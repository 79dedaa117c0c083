//! The systems under test, and how their nodes are started.

pub(crate) mod addresses;
pub(crate) mod bundled;
pub mod catalogue;
pub(crate) mod described;
pub mod file;
pub(crate) mod interface;
pub(crate) mod layout;
mod network_choice;
pub(crate) mod programs;
pub(crate) mod register;

pub use addresses::{ClusterMap, Endpoints, Links, Ports};
pub use interface::System;
pub use layout::{Commands, Layout, LeaderSource, Timeouts};
pub use programs::is_file;
pub use register::{find, find_with};

pub use crate::running::{split_password, take_password};

#[doc(hidden)]
pub use crate::released::systems::{PROTOCOLS, named, systems};
