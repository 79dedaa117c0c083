//! Tests of generators, client slots and workloads.

mod combinators;
mod registers;
mod slots;
mod support;
mod workloads;
