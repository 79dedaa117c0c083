//! Modifiers: boolean fields that change the meaning of an op, such as Jepsen's `:final? true`. Their names
//! end with `?`.
//!
//! An op [applies](crate::Operation::modified) the modifiers that it supports, from its invocation or its
//! completion. Unsupported modifiers on an invocation are [reported](crate::Reader::unread_modifiers),
//! because ignoring them could make a valid history look invalid.

/// The field that marks a read after the system has had time to converge.
pub const FINAL_READ: &str = "final?";

/// The field that marks a log consumer's `assign` op as also seeking to the start of each assigned log.
pub const SEEK_TO_BEGINNING: &str = "seek-to-beginning?";

/// The modifiers that at least one op supports.
pub(crate) const KNOWN: [&str; 2] = [FINAL_READ, SEEK_TO_BEGINNING];

/// In a converted history, marks a line whose original timestamp the reader guessed to be in seconds.
pub(crate) const GUESSED_SECONDS: &str = "guessed-seconds?";

/// In a converted history, marks a line that originally had no timestamp, although earlier lines did.
pub(crate) const UNTIMED: &str = "untimed?";

/// A marker that format conversion adds to the first line with a timestamp, if the client lines before it had
/// none.
pub(crate) const AFTER_UNTIMED: &str = "after-untimed?";

/// A marker that format conversion adds to a line whose timestamp is earlier than the previous line's, if the
/// source format doesn't allow timestamps to decrease.
pub(crate) const TIME_DECREASES: &str = "time-decreases?";

/// The markers that format conversion adds to a line to record problems with its original timestamp.
pub(crate) const TIME_MARKERS: [&str; 4] = [GUESSED_SECONDS, UNTIMED, AFTER_UNTIMED, TIME_DECREASES];

/// In a converted history, marks a read of `nil` that may mean either no value or no response.
pub(crate) const AMBIGUOUS: &str = "ambiguous?";

/// Returns the canonical modifier name for `field`, or `None` if it is not a modifier. Supported modifiers
/// may omit the question mark and use underscores, as in `seek_to_beginning`.
pub(crate) fn named(field: &str) -> Option<&str> {
    let spelling = field.trim_end_matches('?').replace('_', "-");
    let known = KNOWN.into_iter().find(|known| known.trim_end_matches('?') == spelling);
    known.or(field.ends_with('?').then_some(field))
}
