//! One node of a local cluster: its process, if it has one, and the state that it last reported.

use super::layout::Member;
use super::process::Process;
use super::server::{Node, Observation};

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum State {
    /// The process has not responded since it was started or resumed.
    Starting,
    Running,
    /// The process has responded before, but not to the last two polls.
    Unresponsive,
    Paused,
    Down,
}

impl State {
    pub(super) fn name(self) -> &'static str {
        match self {
            State::Starting => "starting",
            State::Running => "running",
            State::Unresponsive => "not responding",
            State::Paused => "paused",
            State::Down => "down",
        }
    }

    /// True unless the node is paused or down.
    pub(super) fn should_respond(self) -> bool {
        matches!(self, State::Starting | State::Running | State::Unresponsive)
    }
}

#[derive(Debug)]
pub(super) struct Slot {
    pub(super) member: Member,
    pub(super) process: Option<Process>,
    pub(super) state: State,
    /// The node's latest response to a status poll. `None` unless the state is `Running`.
    pub(super) observation: Option<Observation>,
    /// True if `observation` comes from a poll that started after the last action, such as a kill or restart.
    pub(super) is_current: bool,
    pub(super) is_polling: bool,
    has_missed_poll: bool,
    logged_summary: String,
}

impl Slot {
    pub(super) fn new(member: Member) -> Slot {
        Slot {
            member,
            process: None,
            state: State::Down,
            observation: None,
            is_current: false,
            is_polling: false,
            has_missed_poll: false,
            logged_summary: String::new(),
        }
    }

    pub(super) fn node(&self) -> &Node {
        &self.member.node
    }

    pub(super) fn name(&self) -> String {
        self.node().name()
    }

    /// Changes the state, and discards the node's last reported status. `State::Down` also kills the process.
    pub(super) fn set_state(&mut self, state: State) {
        self.state = state;
        self.observation = None;
        self.logged_summary.clear();
        if state == State::Down {
            self.process = None;
        }
    }

    /// Records the result of a poll. Returns a phrase for the log if something has changed.
    pub(super) fn observe(&mut self, observation: Option<Observation>) -> Option<String> {
        let has_missed_poll = std::mem::replace(&mut self.has_missed_poll, observation.is_none());
        let Some(observation) = observation else {
            // Only report a running node as unresponsive after two missed polls in a row. A single miss is
            // normal just before a node exits.
            if self.state != State::Running || !has_missed_poll {
                return None;
            }
            self.set_state(State::Unresponsive);
            return (!self.member.is_leaving).then(|| "is not responding".to_owned());
        };

        // Log a summary only once two consecutive polls agree, which skips transient states during, for
        // example, shard rebalancing.
        let is_stable = self.observation.as_ref().is_some_and(|last| last.summary == observation.summary);
        let summary = observation.summary.clone();
        self.state = State::Running;
        self.observation = Some(observation);
        if !is_stable || summary == self.logged_summary {
            return None;
        }
        self.logged_summary.clone_from(&summary);
        (!summary.is_empty()).then_some(summary)
    }

    /// Builds the node's table row: name, address, PID and state, followed by `columns` server-specific
    /// cells.
    pub(super) fn row(&self, columns: usize) -> Vec<String> {
        let pid = self.process.as_ref().map_or("-".to_owned(), |process| process.id().to_string());
        let state =
            if self.member.is_leaving && self.state != State::Paused { "leaving" } else { self.state.name() };
        let mut row = vec![self.name(), self.node().client_address().to_string(), pid, state.to_owned()];
        let width = row.len() + columns;
        if let Some(observation) = &self.observation {
            row.extend(observation.cells.iter().cloned());
        }
        row.resize(width, "-".to_owned());
        row
    }
}
