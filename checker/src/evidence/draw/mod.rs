//! Visualizes histories and the ops that contradict each other.
//!
//! [`text`] draws the ops of a witness for a terminal. [`html`] renders the HTML report, which also shows the
//! history around them. The parts of that report:
//!
//! - `opening` has the headline and its explanation. `context.js` lists the faults and log lines that led up
//!   to it.
//! - `impact` measures lost writes, outages and overlapping holds of locks, and `answers` puts them into
//!   words.
//! - `contradiction`, `cycle`, `locks`, `charts` and `timeline` compute the data of one figure each. The
//!   script of the same name in `assets` draws it. `bands` has the faults, which several figures show.
//! - `totals` has the measurements of a history that is too long to keep in memory.
//! - `words` and `run` write the remaining text. `details` has the logs of a run, which `logs.js` shows.

mod answers;
pub(super) mod bands;
pub(super) mod charts;
mod contradiction;
mod cycle;
mod details;
pub mod html;
pub(super) mod impact;
mod imported_faults;
mod locks;
mod opening;
mod run;
#[cfg(test)]
pub(super) mod testing;
pub mod text;
mod timeline;
mod totals;
mod words;
