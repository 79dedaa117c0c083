//! Finds a signal handler's frames by the rules behind the crash signatures that release 0.1.5 saved.

use super::RawFrame;
use super::handler::{MAX_GUESSED_FRAMES, TRAMPOLINES, has_application_frame};

/// Counts handler frames as release 0.1.5 did. This must not change, because saved findings have signatures
/// that depend on it.
pub(super) fn handler_count(stack: &[RawFrame<'_>]) -> usize {
    let top = &stack[..stack.len().min(MAX_GUESSED_FRAMES)];
    let named = top.iter().position(|frame| TRAMPOLINES.contains(&frame.symbol));
    let unnamed =
        top.iter().position(RawFrame::is_in_libc).filter(|last| has_application_frame(&stack[*last..]));
    named.or(unnamed).map_or(0, |last| last + 1)
}
