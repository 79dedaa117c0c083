//! Alarms: marks in the replicated state that stop requests until an operator removes them.

use crate::command::Command;
use crate::lease::LeaseCommand;
use crate::reply::{Answer, Refusal};
use crate::store::Store;

/// What is wrong.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Debug)]
pub enum Trouble {
    /// The store has reached its quota. Commands that [add data](Command::grows) are refused.
    NoSpace,
    /// The data cannot be trusted. Keys are neither read nor written.
    Corrupt,
}

/// An alarm. It concerns the whole cluster.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Debug)]
pub struct Alarm {
    /// The member for which it was raised, by the id that clients know.
    pub member: u64,
    /// What is wrong.
    pub trouble: Trouble,
}

impl Store {
    /// Whether any alarm is raised.
    pub fn has_alarms(&self) -> bool {
        !self.alarms.is_empty()
    }

    /// Raises or removes an alarm. One that was not raised is not in the answer.
    pub(crate) fn set_alarm(&mut self, alarm: Alarm, is_on: bool) -> Answer {
        let was_on = if is_on { !self.alarms.insert(alarm) } else { self.alarms.remove(&alarm) };
        Answer::Alarms((is_on || was_on).then_some(alarm).into_iter().collect())
    }

    /// Checks that no alarm stops this command; with `None`, a read of keys.
    pub(crate) fn check_alarms(&self, command: Option<&Command>) -> Result<(), Refusal> {
        self.alarms.iter().try_for_each(|alarm| match (alarm.trouble, command) {
            (_, Some(Command::Alarm { .. } | Command::Lease(LeaseCommand::Renew(_)))) => Ok(()),
            (Trouble::Corrupt, _) => Err(Refusal::Corrupt),
            (Trouble::NoSpace, Some(command)) if command.grows() => Err(Refusal::NoSpace),
            (Trouble::NoSpace, _) => Ok(()),
        })
    }
}
