//! Tests of the Raft core. `tests/README.md` lists them.

mod bugs;
mod cluster;
mod codec;
mod index;
mod random;
mod scenarios;
mod scripts;
