//! Alarms: flags in the replicated state that block requests until an operator clears them.

use crate::command::Command;
use crate::lease::LeaseCommand;
use crate::reply::{Answer, KvError};
use crate::store::Store;

/// The cause of an alarm.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Debug)]
pub enum AlarmCause {
    /// The store has reached its quota. Commands that [add data](Command::grows) are rejected.
    NoSpace,
    /// The data cannot be trusted. Keys are neither read nor written.
    Corrupt,
}

/// An alarm. It blocks requests on all members, no matter which member raised it.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Debug)]
pub struct Alarm {
    /// The client-visible ID of the member for which the alarm was raised.
    pub member: u64,
    /// The cause of the alarm.
    pub cause: AlarmCause,
}

impl Store {
    /// Whether any alarm is raised.
    pub fn has_alarms(&self) -> bool {
        !self.alarms.is_empty()
    }

    /// Raises or clears an alarm. The result lists that alarm, unless the call tried to clear an alarm that
    /// wasn't raised.
    pub(crate) fn set_alarm(&mut self, alarm: Alarm, is_on: bool) -> Answer {
        let was_on = if is_on { !self.alarms.insert(alarm) } else { self.alarms.remove(&alarm) };
        Answer::Alarms((is_on || was_on).then_some(alarm).into_iter().collect())
    }

    /// Checks that no alarm blocks the command. Pass `None` to check a read of keys.
    pub(crate) fn check_alarms(&self, command: Option<&Command>) -> Result<(), KvError> {
        self.alarms.iter().try_for_each(|alarm| match (alarm.cause, command) {
            (_, Some(Command::Alarm { .. } | Command::Lease(LeaseCommand::Renew(_)))) => Ok(()),
            (AlarmCause::Corrupt, _) => Err(KvError::Corrupt),
            (AlarmCause::NoSpace, Some(command)) if command.grows() => Err(KvError::NoSpace),
            (AlarmCause::NoSpace, _) => Ok(()),
        })
    }
}
