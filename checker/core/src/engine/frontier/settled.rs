//! Builds a linearization during the first pass of a sweep, so that most histories need no second pass.
//!
//! The trace is a tree that grows with every configuration. But most branches die soon, so the configurations
//! of the frontier usually have a recent common ancestor. The path to that ancestor is *settled*: it starts
//! the linearization, whichever configuration survives. We move the path out of the tree, and drop all older
//! nodes.
//!
//! Unanswered ops can keep several branches alive forever. If the tree doesn't shrink, we stop tracing.

use std::collections::BTreeSet;

use super::sweep::{Nodes, Sweep, TraceStep};

/// The number of new trace nodes after which the tree is trimmed. A tree of this size fits in the CPU cache.
const TRIM_INTERVAL: usize = 1 << 12;

/// Tracing stops if the tree has more nodes than this after it was trimmed.
const MAX_NODES: usize = 1 << 16;

/// The steps that all configurations of a sweep have in common.
#[derive(Default)]
pub(super) struct Settled {
    steps: Vec<TraceStep>,
    /// The size of the tree after it was last trimmed.
    kept_nodes: usize,
}

impl Settled {
    /// Moves the settled steps out of the sweep's trace, if the trace has grown enough.
    pub(super) fn trim<const W: usize>(&mut self, sweep: &mut Sweep<'_, W>) {
        let Some(nodes) = &mut sweep.nodes else { return };
        if nodes.len() < self.kept_nodes + TRIM_INTERVAL {
            return;
        }
        let ancestor = common_ancestor(nodes, sweep.now.iter().map(|config| config.node).collect());
        self.append_path(nodes, ancestor);

        // The ancestor becomes the root. Nodes on dead branches get wrong parents, but are never visited.
        nodes.drain(..ancestor as usize);
        nodes[0].1 = TraceStep::Root;
        for node in nodes.iter_mut().map(|(parent, _)| parent).chain(sweep.now.nodes_mut()) {
            *node = node.saturating_sub(ancestor);
        }
        self.kept_nodes = nodes.len();
        if self.kept_nodes > MAX_NODES {
            sweep.stop_tracing();
        }
    }

    /// Returns all steps of a finished sweep, or `None` if it isn't tracing.
    pub(super) fn finish<const W: usize>(mut self, sweep: &Sweep<'_, W>) -> Option<Vec<TraceStep>> {
        self.append_path(sweep.nodes.as_ref()?, sweep.now.iter().next()?.node);
        Some(self.steps)
    }

    /// Appends the steps from the root to `node`.
    fn append_path(&mut self, nodes: &Nodes, mut node: u32) {
        let start = self.steps.len();
        while node != 0 {
            let (parent, step) = nodes[node as usize];
            self.steps.push(step);
            node = parent;
        }
        self.steps[start..].reverse();
    }
}

/// Returns the latest node from which all `branches` descend. A parent has a lower index than its children.
fn common_ancestor(nodes: &Nodes, mut branches: BTreeSet<u32>) -> u32 {
    loop {
        let latest = branches.pop_last().expect("the frontier is not empty");
        if branches.is_empty() {
            return latest;
        }
        branches.insert(nodes[latest as usize].0);
    }
}
