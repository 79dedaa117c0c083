//! Tests of our client and our server of Toxiproxy's API.

mod client;
mod conformance;
mod http;
#[path = "../../../../systems/node/tests/fixtures/http.rs"]
mod http_client;
