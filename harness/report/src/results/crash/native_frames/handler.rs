//! Finds the frames of a program's own signal handler. They are the same for every crash, so they must be
//! excluded from its signature.
//!
//! The kernel calls a handler through a *trampoline* in libc, so the frames up to the trampoline belong to
//! the handler. If the stack doesn't show a trampoline, the handler is recognized by its function names.

use super::{RawFrame, qualified_function};

/// The number of frames that a signal handler may have above its trampoline.
const MAX_FRAMES: usize = 24;
/// The maximum number of handler frames if the stack has no recognizable trampoline.
pub(super) const MAX_GUESSED_FRAMES: usize = 8;

pub(super) const TRAMPOLINES: [&str; 4] =
    ["__restore_rt", "__kernel_rt_sigreturn", "_sigtramp", "<signal handler called>"];
/// Without debug symbols, the trampoline is named after the nearest exported function, which depends on the
/// libc.
const TRAMPOLINE_ALIASES: &str = "sigaction __sigaction __libc_sigaction __GI___sigaction killpg funlockfile \
    _L_unlock_13 sigwaitinfo __restore __kernel_sigreturn __default_sa_restorer __default_rt_sa_restorer";

/// Substrings that identify a crash handler's function name, in lowercase and without underscores.
const CRASH_HANDLERS: &str = "fatalsig failuresig crashsig segvhandler segfaulthandler handlesegv handlesigsegv \
    handlesegfault onsegv onsigsegv crashhandler";
/// Substrings that suggest a crash handler's function name. They also occur in ordinary code, so they count
/// only at the very top of a stack.
const HANDLER_HELPERS: &str = "backtrace stacktrace dumpstack printstack printtrace sighandler signalhandler handlesignal onsignal \
    handlecrash oncrash";

/// Counts the frames at the top of a stack that belong to a signal handler.
pub(super) fn count(stack: &[RawFrame<'_>]) -> usize {
    let is_trampoline = |frame: &RawFrame<'_>| {
        let function = qualified_function(frame.symbol);
        TRAMPOLINES.contains(&frame.symbol)
            || TRAMPOLINES.into_iter().chain(TRAMPOLINE_ALIASES.split(' ')).any(|name| name == function)
    };
    if let Some(trampoline) = stack.iter().take(MAX_FRAMES).position(is_trampoline) {
        return trampoline + 1;
    }

    // An unnamed trampoline is the first frame in libc, except for the call that collects the stack.
    let top = &stack[..stack.len().min(MAX_GUESSED_FRAMES)];
    let is_helper = |frame: &RawFrame<'_>| is_named_like(frame, HANDLER_HELPERS);
    let is_in_system = |frame: &RawFrame<'_>| {
        frame.is_in_libc()
            || ["linux-vdso", "ld-musl"].iter().any(|name| frame.module_name().starts_with(name))
    };
    let unnamed = top.iter().position(|frame| is_in_system(frame) && !is_helper(frame));

    // Also look for the handler by name. If it called `abort`, the first libc frame is above the handler and
    // isn't the trampoline.
    let handler = top.iter().rposition(|frame| is_named_like(frame, CRASH_HANDLERS));
    let leading = top.iter().take_while(|frame| frame.is_runtime() || is_helper(frame)).count();
    let helper = top[..leading].iter().rposition(is_helper);

    let ends = [unnamed, handler, helper].into_iter().flatten().map(|last| last + 1);
    ends.filter(|end| has_application_frame(&stack[*end..])).max().unwrap_or(0)
}

pub(super) fn has_application_frame(frames: &[RawFrame<'_>]) -> bool {
    frames.iter().any(|frame| !frame.is_runtime())
}

fn is_named_like(frame: &RawFrame<'_>, parts: &str) -> bool {
    let name = qualified_function(frame.symbol).replace('_', "").to_ascii_lowercase();
    parts.split(' ').any(|part| name.contains(part))
}
