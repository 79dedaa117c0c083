//! Parses and validates system files. `docs/testing/system-files.md` describes the format.
//!
//! ```text
//! text ─ parse ─▶ Description ─ node addresses ─▶ Placeholders ─▶ commands and config files
//! ```
//!
//! [`parse()`] reports the errors that can be detected without running the system, each with its line number.
//! This crate doesn't know which clients and networks exist, so the caller lists them in a [`ParseContext`].
//! The crate reads only the system file, the templates that it refers to, and any files needed to resolve the
//! URLs in the system file.
//!
//! The `runner` crate finds a system by name, handles includes and starts the nodes.
#![forbid(unsafe_code)]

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
pub mod url;
mod variation;

pub use application::{
    Durability, HTTP, InvariantSpec, Listing, OpCommand, OpField, Rule, Scope, fill_arguments,
};
pub use description::{
    Check, ComposeSource, Description, FaultCommands, FaultSpec, Need, NetworkKind, OptionSpec, RoleSpec,
    Runs, Speaks,
};
pub use error::ParseError;
pub use files::{CommandLine, Files};
pub use node_limits::{BadNodeCount, MAX_NODES};
pub use output::OutputPatterns;
pub use parse::{ParseContext, compose_source, parse, role_name_for};
pub use placeholders::{Placeholders, node_number};
pub use timeouts::Timeouts;
pub use variation::Variation;

pub use self::http::{HttpApi, HttpBody, HttpHeader, HttpRequest, LOGIN, Origin, Take};
