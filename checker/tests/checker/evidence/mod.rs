//! Tests that anomalies get correct names and timelines, using histories from stores with known defects.
#![expect(clippy::unwrap_used, reason = "the helpers are tests too")]

mod properties;
mod store;
