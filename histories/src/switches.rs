//! Fields whose name ends with `?`, such as Jepsen's `:final? true`. On an invocation, they change what was asked.
//!
//! An op [reads](crate::Operation::switched) those that it knows. Any other one is [reported](crate::Reader::unread_switches),
//! since a contradiction may exist only without it.

/// A read after the system has had time to converge.
pub const FINAL: &str = "final?";

/// An `assign` that also moves to the start of each log.
pub const SEEK_TO_BEGINNING: &str = "seek-to-beginning?";

/// A converted line whose time was taken for seconds, without the user saying so.
pub(crate) const GUESSED_SECONDS: &str = "guessed-seconds?";

/// A converted line that had no time, although earlier lines had one.
pub(crate) const UNTIMED: &str = "untimed?";

/// The name of the switch that this field is. Recorders in other languages often leave out the question mark.
pub(crate) fn named(field: &str) -> Option<&str> {
    let spelling = field.trim_end_matches('?').replace('_', "-");
    let known = [FINAL, SEEK_TO_BEGINNING].into_iter().find(|known| known.trim_end_matches('?') == spelling);
    known.or(field.ends_with('?').then_some(field))
}
