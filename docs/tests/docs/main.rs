//! Tests of what the manual says about the repository: its layers, its links and its quotes.

mod layers;
mod pages;
