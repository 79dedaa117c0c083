//! Engines that find a linearization of one key's ops, or prove that none exists.
//!
//! A [`Task`] holds the ops as intervals, and the possible initial states. For a search, it is converted to a
//! [`Problem`], which uses integer IDs and doesn't depend on the data type. [`frontier`] is the fast search,
//! and [`wgl`] is the simple reference that it is tested against. [`rules`] avoid the search when the data
//! type and the history allow it.

pub(crate) mod events;
pub(crate) mod frontier;
mod memo;
pub(crate) mod meter;
pub(crate) mod numbering;
pub(crate) mod rules;
pub(crate) mod setup;
pub(crate) mod wgl;

use std::rc::Rc;

use self::events::{Event, events};
use self::meter::{Meter, Stop};
use self::numbering::{DataType, Numbering, Op};
use self::setup::{Choice, Setup};
use crate::interface::Model;
use crate::span::Span;

/// The result of a search.
#[derive(Debug)]
pub(crate) enum Found<S> {
    /// A linearization, as indexes into [`Task::spans`]. Open ops may be omitted.
    Order(Vec<u32>),
    /// There is no linearization.
    NoOrder {
        /// The line of the response at which the search got stuck. Every prefix that ends before it is
        /// linearizable.
        stuck: u64,
        /// The last line of a prefix that is known not to be linearizable.
        bad: u64,
        /// Up to [`MAX_REPORTED_STATES`] of the states in which the search reached `stuck`.
        states: Vec<S>,
    },
}

/// The maximum number of model states to include in the report of a violation.
pub(crate) const MAX_REPORTED_STATES: usize = 8;

/// The input of a search.
pub(crate) struct Task<'a, M: Model> {
    pub(crate) model: &'a M,
    /// The ops in invocation order, excluding failed ops.
    pub(crate) spans: &'a [Span<'a, M::Op>],
    /// The possible initial states.
    pub(crate) initial: &'a [M::State],
    pub(crate) setup: Setup,
    pub(crate) meter: &'a Meter,
    /// The key's position in the checking order. See [`Meter::check`].
    pub(crate) turn: usize,
}

/// A type-erased task. Ops are identified by their indexes in [`Task::spans`].
#[derive(Clone, Copy)]
pub(crate) struct Problem<'a> {
    pub(crate) ops: &'a [Op],
    pub(crate) events: &'a [Event],
    pub(crate) data_type: &'a dyn DataType,
    pub(crate) setup: Setup,
    pub(crate) meter: &'a Meter,
    pub(crate) turn: usize,
}

/// The result of searching for a linearization of a [`Problem`].
#[derive(Debug)]
pub(crate) enum Solution {
    Order(Vec<u32>),
    NoOrder {
        /// The op that completes on line [`Found::NoOrder::stuck`], if any.
        stuck: Option<u32>,
        /// The op that completes on line [`Found::NoOrder::bad`].
        bad: u32,
        /// True if the search saved the states in which it reached `stuck`.
        reported: bool,
    },
}

/// Searches for a linearization with the configured engine.
pub(crate) fn search<M: Model>(task: &Task<'_, M>) -> Result<Found<M::State>, Stop> {
    let numbering = Numbering::new(task.model, task.initial, task.meter);
    let solution = numbered(task, &numbering, |problem| match problem.setup.engine {
        Choice::Auto | Choice::Frontier => frontier::search(problem),
        Choice::Wgl => wgl::search(problem),
    })?;
    let end = |op: u32| task.spans[op as usize].end();
    Ok(match solution {
        Solution::Order(order) => Found::Order(order),
        Solution::NoOrder { stuck, bad, reported } => {
            let states = if reported { numbering.reported() } else { Vec::new() };
            Found::NoOrder { stuck: stuck.map_or(0, end), bad: end(bad), states }
        }
    })
}

/// Converts a task to a [`Problem`] and calls `solve` on it.
pub(crate) fn numbered<M: Model, T>(
    task: &Task<'_, M>,
    numbering: &Rc<Numbering<'_, M>>,
    solve: fn(&Problem<'_>) -> Result<T, Stop>,
) -> Result<T, Stop> {
    let Task { spans, setup, meter, turn, .. } = *task;
    let mut ops = Vec::with_capacity(spans.len());
    for span in spans {
        ops.push(numbering.op(span)?);
    }
    let events = events(&mut spans.iter().map(|span| (span.from(), span.to())), setup.mutant);
    solve(&Problem { ops: &ops, events: &events, data_type: numbering, setup, meter, turn })
}
