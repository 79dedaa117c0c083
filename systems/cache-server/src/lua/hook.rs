//! Decides how often a running Lua script is checked against its time limit.
//!
//! Lua calls a hook every few instructions. Most instructions take nanoseconds, but copying or comparing huge
//! strings can take a second. After a slow interval, the hook therefore runs on every instruction for a
//! while. A loop of slow instructions then overshoots the time limit by at most one instruction.

use std::time::{Duration, Instant};

use mlua::{HookTriggers, Lua, Result, VmState};

use crate::lua::library;

/// The usual number of instructions between two calls of the hook.
pub(crate) const INSTRUCTIONS: u32 = 32;
/// An interval between hook calls is slow if it exceeds this duration.
const SLOW: Duration = Duration::from_millis(2);
/// The number of instructions to single-step after a slow interval. This costs far less than [`SLOW`].
const WATCHED: u32 = 1000;

/// Tracks how fast a script's instructions are running.
pub(crate) struct Pace {
    last_call: Instant,
    /// The number of instructions left to single-step.
    watched: u32,
    /// True if any interval was slow. The hook's interval must then be restored before the next script.
    pub(crate) has_been_slow: bool,
}

impl Default for Pace {
    fn default() -> Pace {
        Pace { last_call: Instant::now(), watched: 0, has_been_slow: false }
    }
}

impl Pace {
    /// Records a hook call, and returns the number of instructions until the next call.
    fn next_stretch(&mut self) -> u32 {
        let now = Instant::now();
        let is_slow = now - self.last_call > SLOW;
        self.last_call = now;
        self.has_been_slow |= is_slow;
        self.watched = if is_slow { WATCHED } else { self.watched.saturating_sub(1) };
        if self.watched > 0 { 1 } else { INSTRUCTIONS }
    }
}

/// Installs the hook that checks the time limit every `instructions` instructions. It applies to the running
/// coroutine and to those that it creates.
pub(crate) fn set(lua: &Lua, instructions: u32) -> Result<()> {
    lua.set_global_hook(HookTriggers::new().every_nth_instruction(instructions), move |lua, _| {
        library::may_go_on()?;
        let next = library::with(|_, state| state.pace.next_stretch());
        // Reinstall the hook if the interval changes. Always do so while single-stepping, because each
        // coroutine has its own instruction count, and this one may still use the long interval.
        if next != instructions || next == 1 {
            set(lua, next)?;
        }
        Ok(VmState::Continue)
    })
}
