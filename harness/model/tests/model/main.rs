//! Tests of the model checker, and of the bugs that it finds in Raft and in the cache.

mod bugs;
mod cache;
mod checker;
