//! Reads and checks system files. `docs/testing/system-files.md` describes the format.
//!
//! ```text
//! text ─ parse ─▶ Description ─ the addresses of a cluster ─▶ Placeholders ─▶ commands and configuration files
//! ```
//!
//! [`parse()`] refuses all that cannot work in any run, and names the line. The crate knows no client and no network: the
//! caller lists those that exist in a [`ParseContext`]. Beside the text, it reads only the templates that the file names,
//! and what a URL in the file leads to.
//!
//! Not here: finding a system by name, including other files, and starting anything. The crate `runner` does that.
#![forbid(unsafe_code)]
#![warn(clippy::exhaustive_enums, clippy::exhaustive_structs)]

mod application;
mod description;
mod error;
mod files;
mod http;
mod node_limits;
mod output;
mod parse;
mod placeholders;
mod templates;
mod timeouts;
mod variation;

pub use application::{Durability, HTTP, InvariantSpec, Listing, OpField, Rule, Scope, fill_arguments};
pub use description::{
    Check, DISK_FAULTS, Description, FaultCommands, FaultSpec, Need, NetworkKind, OptionSpec, RoleSpec, Runs,
    Speaks,
};
pub use error::ParseError;
pub use files::{CommandLine, Files};
pub use node_limits::{BadNodeCount, MAX_NODES};
pub use output::OutputPatterns;
pub use parse::{ParseContext, parse};
pub use placeholders::{Placeholders, node_number};
pub use timeouts::Timeouts;
pub use variation::Variation;

pub use self::http::{HttpApi, HttpBody, HttpHeader, HttpRequest, LOGIN, Origin, Take};
