//! Classifies cache commands: those that write to a collection (a list, set or sorted set), and those that
//! block.

use std::time::Duration;

use cache::Command;
use cache::command::table::{self, Spec};
use replica::CallId;

/// A blocking command, such as `BLPOP`, that is waiting for an element to pop.
pub(super) struct Blocked {
    pub(super) call: CallId,
    pub(super) command: Command,
    pub(super) deadline: Duration,
}

/// Returns a command's table entry and its words (name and arguments), or `None` if the command lacks these
/// flags.
fn with_flags(command: &Command, flags: u16) -> Option<(&'static Spec, Vec<&[u8]>)> {
    let Command::Other { words, .. } = command else { return None };
    let spec = table::named(&words[0]).filter(|spec| spec.has(flags))?;
    Some((spec, words.iter().map(|word| &**word).collect()))
}

/// True if a command may change a list, a set or a sorted set.
pub(super) fn are_written(command: &Command) -> bool {
    with_flags(command, table::COLLECTION | table::WRITES).is_some()
}

/// Returns how long a command may block, or `None` if it never does.
pub(super) fn timeout(command: &Command) -> Option<Duration> {
    let (spec, words) = with_flags(command, table::BLOCKS)?;
    Some(spec.timeout(&words).unwrap_or(Duration::MAX))
}
