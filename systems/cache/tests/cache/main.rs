//! Tests of the cache through its public items.

mod ring;
