//! Parses the URL of an external cluster: `SCHEME://USER:PASSWORD@HOST:PORT,HOST:PORT/DATABASE?NAME=VALUE`.
//!
//! A URL must select the same server, database and user here as it does in the system's own client, such as
//! `psql`. Such clients fill in missing parts from their environment, so parsing has two steps.
//! [`WrittenUrl`] holds the URL as the user wrote it. [`WrittenUrl::resolve`] then applies the environment
//! variables, configuration files and defaults of [the system's client](clients), and returns a fully
//! specified [`Url`]. If this module can't interpret a URL the way that client would, it rejects the URL.
//!
//! Error messages never quote any part of the URL, because there is no way to tell which part of a malformed
//! URL is the password.
//!
//! This module reads only the files that the URL or the caller's [`Environment`] refers to. The `runner`
//! crate resolves host names and connects to the hosts.

mod clients;
mod environment;
mod error;
mod host;
mod login;
mod resolved;
mod scheme;
mod settings;
#[cfg(test)]
mod tests;
mod written;

pub use environment::Environment;
pub use error::UrlError;
pub use host::Host;
pub use login::{Account, GivenLogin, Password, Startup};
pub use resolved::{Resolved, TlsSettings, Url};
pub use written::{WrittenUrl, is_url, take_password};
