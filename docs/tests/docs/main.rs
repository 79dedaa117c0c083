//! Tests of the manual: its layers, test programs, links, quotes and wording.

mod comments;
mod layers;
mod pages;
mod programs;
mod results_file;
mod wording;
