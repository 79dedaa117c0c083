//! A server and a client for version 2 of the [Toxiproxy](https://github.com/Shopify/toxiproxy) HTTP API.
//!
//! Toxiproxy is a TCP proxy for tests, with client libraries for most languages. A client creates proxies and
//! adds *toxics* to them, such as latency, bandwidth limits or dropped connections. This crate implements the
//! API ([`types`], [`Server`], [`Client`]) and manages the proxies. `nemesis_net::proxy` forwards the
//! traffic.
//!
//! Only run the server on a trusted network, because any client can open a port that forwards to any address.
//! The server limits its memory use, so that one faulty test can't crash it while other tests are using it.
#![forbid(unsafe_code)]

pub mod client;
pub mod effects;
mod error;
mod server;
pub mod types;

pub use client::Client;
pub use error::ApiError;
pub use server::Server;
