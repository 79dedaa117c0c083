//! Catches panics from failed assertions in the code being model-checked.
//!
//! The search reports a failed assertion like any other violation, with the path that leads to it. The panic
//! therefore must not be printed or end the program.

use std::cell::{Cell, RefCell};
use std::fmt;
use std::panic::{self, AssertUnwindSafe};
use std::sync::Once;

thread_local! {
    static CATCHING: Cell<bool> = const { Cell::new(false) };
    static LAST: RefCell<Panic> = RefCell::default();
}

static HOOK: Once = Once::new();

/// A caught panic.
#[derive(Default)]
pub(crate) struct Panic {
    message: String,
    /// The file name and the line, such as `log.rs:12`.
    pub(crate) location: String,
}

impl fmt::Display for Panic {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} ({})", self.message, self.location)
    }
}

/// Runs `run`. If it panics, returns the message and the location as one string.
pub(crate) fn caught<T>(run: impl FnOnce() -> T) -> Result<T, String> {
    catch(run).map_err(|panic| panic.to_string())
}

/// Runs `run`, and returns its panic if there is one. Panics of other threads are printed as usual.
pub(crate) fn catch<T>(run: impl FnOnce() -> T) -> Result<T, Panic> {
    HOOK.call_once(|| {
        let usual = panic::take_hook();
        panic::set_hook(Box::new(move |info| {
            if CATCHING.get() {
                let message = info.payload_as_str().unwrap_or("no message").to_owned();
                let location = info.location().map_or_else(String::new, |location| {
                    let file = location.file().rsplit('/').next().unwrap_or_default();
                    format!("{file}:{}", location.line())
                });
                LAST.set(Panic { message, location });
            } else {
                usual(info);
            }
        }));
    });
    let before = CATCHING.replace(true);
    let ran = panic::catch_unwind(AssertUnwindSafe(run));
    CATCHING.set(before);
    ran.map_err(|_| LAST.take())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn panic_is_reported_with_its_location() {
        let panic_message = caught(|| panic!("a sentence that must be true")).unwrap_err();
        assert!(panic_message.starts_with("a sentence that must be true (panics.rs:"), "{panic_message}");
        assert_eq!(caught(|| 7), Ok(7));
    }
}
