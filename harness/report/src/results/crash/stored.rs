//! Names a crash as release 0.1.5 did, so that the findings that it saved still match.

use super::native_frames::short_function;
use super::rust_symbols::RUNTIME_CRATES;
use super::trace::{Frame, Trace};

impl Trace {
    /// Returns the name that release 0.1.5 gave this trace, if it was different.
    pub(super) fn former_name(&self, default_cause: &str) -> Option<String> {
        let former = Trace { frames: self.former_frames.clone()?, ..self.clone() }.name(default_cause);
        (former != self.name(default_cause)).then_some(former)
    }
}

/// Returns a frame of a Rust backtrace as release 0.1.5 parsed it.
pub(super) fn rust_frame(symbol: &str) -> Option<Frame> {
    let symbol =
        symbol.rsplit_once("::h").filter(|(_, hash)| hash.len() == 16).map_or(symbol, |(name, _)| name);
    let path = symbol.trim_start_matches(['<', '&']);
    let is_runtime = RUNTIME_CRATES.contains(&path.split([':', '[']).next()?) || !path.contains("::");
    Some(Frame { function: short_function(symbol), location: None, is_runtime })
}
