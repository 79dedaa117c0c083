//! Tests of what the manual says about the repository: its layers, its test programs, its links and its quotes.

mod layers;
mod pages;
mod programs;
