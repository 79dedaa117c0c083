//! Shows the Raft model in `stateright`'s interactive web explorer, with a readable description of each
//! state.

use std::fmt;
use std::hash::{Hash, Hasher};

use stateright::{Checker, Model, Property};

use super::RaftModel;
use super::milestone::Milestone;
use super::state::{Move, State};

/// A model whose states carry a description. It is several times slower, so it is for the explorer only.
pub struct Explorer(pub RaftModel);

/// A state and its description.
#[derive(Clone)]
pub struct DescribedState {
    state: State,
    lines: Vec<String>,
}

impl PartialEq for DescribedState {
    fn eq(&self, other: &DescribedState) -> bool {
        self.state == other.state
    }
}

impl Hash for DescribedState {
    fn hash<H: Hasher>(&self, hasher: &mut H) {
        self.state.hash(hasher);
    }
}

impl fmt::Debug for DescribedState {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.lines.join("\n"))
    }
}

impl Explorer {
    fn describe(&self, state: State) -> DescribedState {
        DescribedState { lines: self.0.describe_state(&state), state }
    }

    /// Serves the explorer at `address` until the program ends.
    ///
    /// # Panics
    /// If the address cannot be bound.
    pub fn serve(self, address: std::net::SocketAddr) {
        // `serve` blocks forever, so the result is never used.
        let _ = self.checker().serve(address).unique_state_count();
    }
}

impl Model for Explorer {
    type State = DescribedState;
    type Action = Move;

    fn init_states(&self) -> Vec<DescribedState> {
        self.0.init_states().into_iter().map(|state| self.describe(state)).collect()
    }

    fn actions(&self, described: &DescribedState, moves: &mut Vec<Move>) {
        self.0.actions(&described.state, moves);
    }

    fn next_state(&self, described: &DescribedState, step: Move) -> Option<DescribedState> {
        self.0.next_state(&described.state, step).map(|state| self.describe(state))
    }

    fn format_action(&self, step: &Move) -> String {
        self.0.describe_move(*step)
    }

    fn properties(&self) -> Vec<Property<Explorer>> {
        vec![
            Property::always(super::NOTHING_WRONG, |_, described: &DescribedState| {
                described.state.failure.is_none()
            }),
            Property::sometimes("a leader", |model: &Explorer, _| model.0.has_reached(Milestone::Leader)),
            Property::sometimes("two leaders at once", |model: &Explorer, _| {
                model.0.has_reached(Milestone::TwoLeaders)
            }),
            Property::sometimes("entries overwritten", |model: &Explorer, _| {
                model.0.has_reached(Milestone::Overwritten)
            }),
            Property::sometimes("a read answered", |model: &Explorer, _| {
                model.0.has_reached(Milestone::ReadAnswered)
            }),
            Property::sometimes("a joint membership left", |model: &Explorer, _| {
                model.0.has_reached(Milestone::JointLeft)
            }),
            Property::sometimes("a snapshot installed", |model: &Explorer, _| {
                model.0.has_reached(Milestone::SnapshotInstalled)
            }),
            Property::sometimes("leadership transferred", |model: &Explorer, _| {
                model.0.has_reached(Milestone::Transferred)
            }),
        ]
    }
}
