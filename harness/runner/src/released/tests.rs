//! Tests that use the crate like a program written for an earlier release.

mod clients;
mod members;
mod systems;
