//! Checks the manual's links, quoted code and wording, and that the source follows the rules for layers,
//! comments, identifiers and test binaries.

mod comments;
mod identifiers;
mod layers;
mod pages;
mod programs;
mod results_file;
mod wording;
