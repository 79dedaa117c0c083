//! Keeps a tracer and its programs on one core.
//!
//! They never run at the same time, and hand over twice for each traced call. On one core that is a context switch.
//! On two it wakes an idle core, which costs several times as much.

use std::marker::PhantomData;
use std::sync::{Mutex, PoisonError};

use nix::sched::{CpuSet, sched_getaffinity, sched_getcpu, sched_setaffinity};
use nix::unistd::Pid;

/// The cores that threads of this process are bound to, once for each thread.
static CLAIMED: Mutex<Vec<usize>> = Mutex::new(Vec::new());

const THIS_THREAD: Pid = Pid::from_raw(0);

/// Binds this thread, and the programs that it starts, to one core until it is dropped.
#[derive(Debug)]
pub struct OneCore {
    core: usize,
    allowed: CpuSet,
    same_thread: PhantomData<*const ()>,
}

impl OneCore {
    /// Takes the core with the fewest claims. None if the machine refuses, which only costs speed.
    pub fn claim() -> Option<OneCore> {
        let allowed = sched_getaffinity(THIS_THREAD).ok()?;
        let current = sched_getcpu().ok()?;
        let mut claimed = CLAIMED.lock().unwrap_or_else(PoisonError::into_inner);

        // On a tie, stay where the kernel has put this thread: it knows the load of other processes.
        let cores = (0..CpuSet::count()).filter(|core| allowed.is_set(*core) == Ok(true));
        let claims = |core: usize| claimed.iter().filter(|other| **other == core).count();
        let core = cores.min_by_key(|core| (claims(*core), *core != current))?;

        let mut only = CpuSet::new();
        only.set(core).ok()?;
        sched_setaffinity(THIS_THREAD, &only).ok()?;
        claimed.push(core);
        Some(OneCore { core, allowed, same_thread: PhantomData })
    }
}

impl Drop for OneCore {
    fn drop(&mut self) {
        let mut claimed = CLAIMED.lock().unwrap_or_else(PoisonError::into_inner);
        if let Some(position) = claimed.iter().position(|core| *core == self.core) {
            claimed.swap_remove(position);
        }
        // This fails only if all of those cores have gone offline.
        let _ = sched_setaffinity(THIS_THREAD, &self.allowed);
    }
}
