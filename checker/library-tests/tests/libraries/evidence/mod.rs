//! Tests of the names and figures of anomalies, on histories from stores with known defects.
#![expect(clippy::unwrap_used, reason = "the helpers are tests too")]

mod properties;
mod store;
