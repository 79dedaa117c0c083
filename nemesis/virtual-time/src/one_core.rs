//! Keeps a tracer and its programs on one core.
//!
//! They never run at the same time, and hand over twice for each traced call. On one core that is a context
//! switch. On two it wakes an idle core, which costs several times as much.

use std::marker::PhantomData;
use std::os::linux::net::SocketAddrExt as _;
use std::os::unix::net::{SocketAddr, UnixListener};

use nix::sched::{CpuSet, sched_getaffinity, sched_getcpu, sched_setaffinity};
use nix::unistd::Pid;

const THIS_THREAD: Pid = Pid::from_raw(0);
/// The maximum number of tracers pinned to one core. Any further tracers run unpinned.
const MAX_CLAIMS: usize = 16;

/// Binds this thread, and the programs that it starts, to one core until it is dropped.
#[derive(Debug)]
pub struct OneCore {
    /// An abstract socket whose name tells other tracers that the core is in use. The kernel releases the
    /// name when this process exits.
    _claim: UnixListener,
    allowed: CpuSet,
    same_thread: PhantomData<*const ()>,
}

impl OneCore {
    /// Pins this thread to a core with few claims. Returns `None` on failure, which only affects speed.
    pub fn claim() -> Option<OneCore> {
        let allowed = sched_getaffinity(THIS_THREAD).ok()?;
        let current = sched_getcpu().ok()?;

        // On a tie, stay where the kernel has put this thread: it knows the load of other programs.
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
        // This fails only if all of those cores have gone offline.
        let _ = sched_setaffinity(THIS_THREAD, &self.allowed);
    }
}
