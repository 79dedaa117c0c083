//! Tests of our client and our server of Toxiproxy's API.

mod client;
mod conformance;
mod http;
