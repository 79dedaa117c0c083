//! Records a replica's internal events, so that tests and the simulator can check them.

use raft::{Input, StateMachine};
use wal::Disk;

use super::Replica;
use crate::interface::Noted;
use crate::sessions::Sessions;

/// Internal events since the last call of `take_journal`.
pub(crate) struct Journal<M: StateMachine> {
    pub(crate) noted: Vec<Noted<M::Reply>>,
    pub(crate) wanted: Wanted<M>,
}

/// Selects the events that a journal records in addition to applied entries, reads and responses.
pub struct Wanted<M: StateMachine> {
    /// Whether to record every input to the Raft core.
    pub inputs: bool,
    /// Computes a hash of the whole state.
    pub state: fn(&M, &Sessions<M::Reply>) -> u64,
    /// The number of entries between state hashes.
    pub every: u64,
}

impl<M: StateMachine, D: Disk> Replica<M, D> {
    /// Starts to record internal events, for tests that check them. [`take_journal`](Replica::take_journal)
    /// must be called regularly, or the journal grows without bound.
    pub fn keep_journal(&mut self, wanted: Wanted<M>) {
        self.journal = Some(Journal { noted: Vec::new(), wanted });
    }

    /// Returns the events that were recorded since the last call.
    pub fn take_journal(&mut self) -> Vec<Noted<M::Reply>> {
        self.journal.as_mut().map_or_default(|journal| std::mem::take(&mut journal.noted))
    }

    pub(super) fn note_input(&mut self, input: &Input) {
        let Some(journal) = &mut self.journal else { return };
        if let Input::Read(reads) = input {
            journal.noted.push(Noted::ReadsSubmitted(reads.clone()));
        }
        if journal.wanted.inputs {
            journal.noted.push(Noted::Given(input.clone()));
        }
    }
}
