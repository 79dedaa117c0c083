//! Pins a tracer and the programs that it traces to one CPU core.
//!
//! They never run at the same time, and control passes between them twice per traced call. On one core, each
//! handoff is a context switch. Across two cores, it wakes an idle core, which costs several times as much.

use std::marker::PhantomData;
use std::os::linux::net::SocketAddrExt as _;
use std::os::unix::net::{SocketAddr, UnixListener};

use nix::sched::{CpuSet, sched_getaffinity, sched_getcpu, sched_setaffinity};
use nix::unistd::Pid;

const THIS_THREAD: Pid = Pid::from_raw(0);
/// The maximum number of tracers pinned to one core. Any further tracers run unpinned.
const MAX_CLAIMS: usize = 16;

/// A guard that pins this thread, and the programs that it starts, to one CPU core. Dropping the guard unpins
/// the thread.
#[derive(Debug)]
pub struct OneCore {
    /// An abstract socket whose name tells other tracers that the core is in use. The kernel releases the
    /// name when this process exits.
    _claim: UnixListener,
    allowed: CpuSet,
    same_thread: PhantomData<*const ()>,
}

impl OneCore {
    /// Pins this thread to a core that few other tracers are using. Returns `None` on failure, which only
    /// affects speed.
    pub fn claim() -> Option<OneCore> {
        let allowed = sched_getaffinity(THIS_THREAD).ok()?;
        let current = sched_getcpu().ok()?;

        // Among equally used cores, prefer the current one, because the kernel chose it based on the
        // machine's load.
        let mut cores: Vec<usize> =
            (0..CpuSet::count()).filter(|core| allowed.is_set(*core) == Ok(true)).collect();
        cores.sort_by_key(|core| *core != current);
        let mut candidates = (0..MAX_CLAIMS).flat_map(|number| cores.iter().map(move |core| (*core, number)));
        let (core, claim) = candidates.find_map(|(core, number)| {
            let name = SocketAddr::from_abstract_name(format!("virtual-time/core-{core}/{number}")).ok()?;
            Some((core, UnixListener::bind_addr(&name).ok()?))
        })?;

        let mut only = CpuSet::new();
        only.set(core).ok()?;
        sched_setaffinity(THIS_THREAD, &only).ok()?;
        Some(OneCore { _claim: claim, allowed, same_thread: PhantomData })
    }
}

impl Drop for OneCore {
    fn drop(&mut self) {
        // Restore the original affinity. This only fails if all of its cores have gone offline.
        let _ = sched_setaffinity(THIS_THREAD, &self.allowed);
    }
}
