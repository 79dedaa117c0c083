//! Caches the model states that the frontier search can reach by applying unanswered ops (ops with unknown
//! outcomes).
//!
//! A *route* is a sequence of unanswered ops. The routes from a configuration depend only on its model state
//! and on the unanswered ops that it has already used. Many configurations agree on both, so routes are
//! cached until the next unanswered op is invoked.

use std::ops::Range;

use rustc_hash::FxHashMap;

use super::used::UsedId;
use crate::engine::meter::{Meter, Reserved, Stop};
use crate::engine::numbering::StateId;
use crate::evidence::certificate::small;

/// A sequence of unanswered ops, stored as its last step and a link to the earlier steps.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Route {
    pub(crate) state: StateId,
    pub(crate) used: UsedId,
    /// The last step's op, as an index into `Open::unanswered`.
    pub(crate) class: u32,
    /// The index of the route that holds the earlier steps, or `None` if this is the first step.
    pub(crate) via: Option<u32>,
}

/// The cache is cleared when it has more entries than this.
const MAX_CACHED: usize = 1 << 16;

pub(crate) struct Routes<'m> {
    reserved: Reserved<'m>,
    all: Vec<Route>,
    /// The range of routes in `all` for each starting state and set of used ops.
    from: FxHashMap<(StateId, UsedId), Range<u32>>,
}

impl<'m> Routes<'m> {
    pub(crate) fn new(meter: &'m Meter) -> Routes<'m> {
        Routes { reserved: Reserved::none(meter), all: Vec::new(), from: FxHashMap::default() }
    }

    /// Clears the cache. Must be called when the set of unanswered ops changes.
    pub(crate) fn forget(&mut self) {
        self.all.clear();
        self.from.clear();
    }

    pub(crate) fn known(&self, state: StateId, used: UsedId) -> Option<Range<u32>> {
        self.from.get(&(state, used)).cloned()
    }

    pub(crate) fn get(&self, number: u32) -> Route {
        self.all[number as usize]
    }

    /// Starts a batch of routes and returns its first index. Clears the cache if it is full.
    pub(crate) fn begin(&mut self) -> u32 {
        if self.all.len() + self.from.len() > MAX_CACHED {
            self.forget();
        }
        small(self.all.len())
    }

    pub(crate) fn push(&mut self, route: Route) -> Result<u32, Stop> {
        if self.all.len() == self.all.capacity() {
            let bytes = self.all.capacity().max(16) * size_of::<Route>();
            self.reserved.charge(bytes)?;
        }
        self.all.push(route);
        Ok(small(self.all.len() - 1))
    }

    /// Ends the batch that starts at index `first`, and caches it under `state` and `used`.
    pub(crate) fn end(&mut self, state: StateId, used: UsedId, first: u32) -> Range<u32> {
        let range = first..small(self.all.len());
        self.from.insert((state, used), range.clone());
        range
    }

    /// Iterates over a route's ops from last to first, as indexes into `Open::unanswered`.
    pub(crate) fn steps(&self, route: Route) -> impl Iterator<Item = u32> {
        let before = |route: &Route| route.via.map(|via| self.get(via));
        std::iter::successors(Some(route), before).map(|route| route.class)
    }
}
