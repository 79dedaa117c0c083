//! The URL of a system that already runs: `SCHEME://USER:PASSWORD@HOST:PORT,HOST:PORT/DATABASE?NAME=VALUE`.
//!
//! A URL must lead to the same server, database and user as in the system's own client, or be refused. So it is read in
//! two steps. [`WrittenUrl`] is its text. [`WrittenUrl::resolve`] adds the variables, files and defaults of
//! [that client](clients), and returns a [`Url`], which leaves nothing open.
//!
//! In a URL that cannot be read, the password can be anywhere. So no error repeats a part of the text.
//!
//! The only files that are read are those that the URL or the caller's [`Environment`] leads to. Not here: looking up
//! hosts and connecting to them, which the crate `connection` does.
#![forbid(unsafe_code)]
#![warn(clippy::exhaustive_enums, clippy::exhaustive_structs)]

mod clients;
mod environment;
mod error;
mod host;
mod login;
mod scheme;
mod settings;
#[cfg(test)]
mod tests;
mod url;
mod written;

pub use environment::Environment;
pub use error::UrlError;
pub use host::Host;
pub use login::{Account, GivenLogin, Password, Startup};
pub use url::{Resolved, TlsSettings, Url};
pub use written::{WrittenUrl, is_url, split_password, take_password};
