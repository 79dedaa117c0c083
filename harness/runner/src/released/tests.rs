//! Each test uses the crate as a program of an earlier release does.

mod clients;
mod members;
mod systems;
