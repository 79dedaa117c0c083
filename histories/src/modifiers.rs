//! Modifiers: fields whose name ends with `?`, such as Jepsen's `:final? true`. They change what was asked.
//!
//! An op [reads](crate::Operation::modified) those that it knows, from either of its lines. Any other one on
//! an invocation is [reported](crate::Reader::unread_modifiers), since a contradiction may exist only without
//! it.

/// The field that marks a read after the system has had time to converge.
pub const FINAL_READ: &str = "final?";

/// The field that marks an `assign` that also moves to the start of each log.
pub const SEEK_TO_BEGINNING: &str = "seek-to-beginning?";

/// The modifiers that some op knows.
pub(crate) const KNOWN: [&str; 2] = [FINAL_READ, SEEK_TO_BEGINNING];

/// A converted line whose time was taken for seconds, without the user saying so.
pub(crate) const GUESSED_SECONDS: &str = "guessed-seconds?";

/// A converted line that had no time, although earlier lines had one.
pub(crate) const UNTIMED: &str = "untimed?";

/// The first converted line that had a time, if earlier lines had none.
pub(crate) const AFTER_UNTIMED: &str = "after-untimed?";

/// A converted line whose time decreases, although its format promised exact times.
pub(crate) const TIME_DECREASES: &str = "time-decreases?";

/// The fields by which a converted line says what was known of its time.
pub(crate) const ABOUT_TIME: [&str; 4] = [GUESSED_SECONDS, UNTIMED, AFTER_UNTIMED, TIME_DECREASES];

/// The name of the modifier that this field is. Recorders in other languages often leave out the question
/// mark.
pub(crate) fn named(field: &str) -> Option<&str> {
    let spelling = field.trim_end_matches('?').replace('_', "-");
    let known = KNOWN.into_iter().find(|known| known.trim_end_matches('?') == spelling);
    known.or(field.ends_with('?').then_some(field))
}
