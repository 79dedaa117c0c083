//! Visualizes histories and the ops that contradict each other.
//!
//! [`text`] draws the ops of a witness for a terminal. [`html`] renders the parts of an HTML report, which
//! also shows the history around them:
//!
//! - `opening` has the headline and its explanation, and `figures` arranges the figures in sections.
//! - `impact` measures outages and overlapping holds of locks. `answers` puts them and the lost writes into
//!   words.
//! - `contradiction`, `cycle`, `locks`, `charts` and `timeline` compute the data of one figure each. The
//!   script of the same name in `assets` draws it. `bands` has the faults, which several figures show.
//! - `totals` has the measurements of a history that is too long to keep in memory.
//! - `words` writes the remaining text.

mod answers;
pub(crate) mod bands;
pub(crate) mod charts;
mod contradiction;
mod cycle;
mod figures;
pub mod html;
pub(crate) mod impact;
mod locks;
mod opening;
#[cfg(test)]
pub(crate) mod testing;
pub mod text;
mod timeline;
mod totals;
mod words;
