//! Occasionally delays a thread at a file or socket call, as a busy machine would.
//!
//! A call takes only a microsecond, so without stalls a server would finish each request before the next one
//! arrives. A race that spans several calls, such as an unlocked read followed by a write, would then never
//! show.

use nix::libc::{self, c_long};
use rand::seq::IndexedRandom as _;
use rand::{RngExt as _, SeedableRng as _};
use rand_chacha::ChaCha8Rng;

use super::Tracer;
use super::call::Call;
use super::clocks::MICROSECOND;
use super::storage::changes_files;
use crate::scheduler::Time;

/// The average number of calls per stall. Each run picks one of these values: frequent stalls expose races,
/// and rare stalls avoid triggering timeouts.
const CALLS_PER_STALL: [u32; 3] = [60, 300, 2000];
const MIN_STALL: Time = 100 * MICROSECOND;
/// The maximum duration of a stall, as a multiple of `MIN_STALL`.
const MAX_FACTOR: Time = 200;

const TRANSFERS: &[c_long] = &[
    libc::SYS_read,
    libc::SYS_write,
    libc::SYS_recvfrom,
    libc::SYS_sendto,
    libc::SYS_readv,
    libc::SYS_writev,
    libc::SYS_recvmsg,
    libc::SYS_sendmsg,
    libc::SYS_pwrite64,
    libc::SYS_newfstatat,
    libc::SYS_statx,
    libc::SYS_connect,
    libc::SYS_accept4,
];

pub(super) struct Stalls {
    random: ChaCha8Rng,
    calls_per_stall: u32,
}

impl Stalls {
    pub(super) fn new(seed: u64) -> Stalls {
        let mut random = ChaCha8Rng::seed_from_u64(seed);
        random.set_stream(3);
        let calls_per_stall = *CALLS_PER_STALL.choose(&mut random).expect("the list is not empty");
        Stalls { random, calls_per_stall }
    }

    fn sample(&mut self) -> Option<Time> {
        if !self.random.random_ratio(1, self.calls_per_stall) {
            return None;
        }
        // Sampling the upper bound first makes short stalls more likely than long ones.
        let max_factor = self.random.random_range(1..=MAX_FACTOR);
        Some(MIN_STALL * self.random.random_range(1..=max_factor))
    }
}

impl Tracer {
    /// Randomly puts the calling thread to sleep before this system call. Returns true if it did.
    pub(super) fn stalls(&mut self, call: &Call) -> bool {
        // Only stall the I/O calls of nodes. The test harness is traced too, but its timing should stay
        // exact.
        if !self.is_on_node(call.process) || !(TRANSFERS.contains(&call.number()) || changes_files(call)) {
            return false;
        }
        let Some(length) = self.hosts().stalls.sample() else { return false };
        self.scheduler.force_sleep(call.thread, length);
        true
    }
}
