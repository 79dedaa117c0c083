//! Tests of the names and figures of anomalies, on histories from stores with known defects.

mod properties;
mod store;
