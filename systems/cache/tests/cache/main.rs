//! Tests of the cache through its public items.

mod commands;
mod ring;
mod versions;
