//! Skews the wall clock of an unmodified third-party program.
//!
//! An offset is added whenever the program reads the time. [libfaketime](crate::cluster::clocks::faketime)
//! adds it if the program uses libc, and a [vDSO patch](wrong_clock) does otherwise. A harness thread updates
//! the offset as described in [`hooks::clock`], and records the program's clock reads as evidence. The
//! bundled servers don't need this module, because they skew their own clocks.
//!
//! A script may start either kind of program, so it gets both mechanisms, and the patch skips programs that
//! use libc. In virtual time, the tracer adds the offset instead.

use std::fs::File;
use std::io::{self, Read as _};
use std::net::Ipv4Addr;
use std::path::Path;
use std::sync::mpsc::{self, RecvTimeoutError};
use std::sync::{Arc, LazyLock};
use std::thread;
use std::time::Duration;

use hooks::clock::{Both, ClockFiles, ClockUse};
use nemesis::NodeId;
use nemesis_net::Launch;
use private_net::address;
use wrong_clock::{Clock, HELPER, Scope};

use crate::cluster::clocks::faketime::{self, OffsetFile};
use crate::cluster::clocks::now;
use crate::cluster::places::traced::Request;
use crate::paths::find_program_of;

/// The interval at which the offset is updated and clock reads are counted.
const UPDATE_INTERVAL: Duration = Duration::from_millis(5);
/// The name of the memory-mapped file that passes the clock offset to programs with the vDSO patch.
const PATCHED_CLOCK: &str = "clock.vdso";
/// Shells and wrappers, which only start other programs.
const SHELLS: [&str; 5] = ["sh", "bash", "dash", "zsh", "env"];
/// The harness's own executable, which contains the bundled servers.
const THIS_PROGRAM: &str = "/proc/self/exe";

/// The reason, if any, why the vDSO patch doesn't work on this machine.
static NO_PATCH: LazyLock<Option<String>> =
    LazyLock::new(|| wrong_clock::check_machine().err().map(|error| error.to_string()));

/// Returns the reason, if any, why this program's clock can't be skewed.
pub(crate) fn obstacle(program: &Path) -> Option<String> {
    if !bypasses_libc(program) {
        return faketime::missing_library();
    }
    NO_PATCH.as_ref().map(|why| format!("{} reads the time without libc, and {why}", program.display()))
}

/// Whether this program is known to be written in Go, or linked statically.
pub(crate) fn bypasses_libc(program: &Path) -> bool {
    // Exclude the harness itself. It would be a false positive, because its binary contains the marker bytes
    // that the check searches for.
    program != THIS_PROGRAM && wrong_clock::bypasses_libc(&find_program_of(program)).unwrap_or(false)
}

/// Decides which of a node's processes get the vDSO patch, based on the program that starts the node. Returns
/// `None` if the patch isn't needed or doesn't work on this machine.
pub(in crate::cluster) fn patch_scope(program: &Path) -> Option<Scope> {
    let scope = if bypasses_libc(program) {
        Scope::All
    } else if is_script_or_shell(program) {
        Scope::BypassingLibc
    } else {
        return None;
    };
    NO_PATCH.is_none().then_some(scope)
}

fn is_script_or_shell(program: &Path) -> bool {
    let mut begin = [0; 2];
    let read = File::open(find_program_of(program)).and_then(|mut file| file.read_exact(&mut begin));
    (read.is_ok() && begin == *b"#!") || SHELLS.iter().any(|shell| program.ends_with(shell))
}

/// One node's wall clock. Applies clock faults until it is dropped.
pub(in crate::cluster) struct ForeignClock {
    patch: Option<(Arc<Clock>, Scope)>,
    /// Dropping this sender stops the background thread.
    _ends: mpsc::Sender<()>,
}

impl ForeignClock {
    /// Starts managing the clock through the files in `directory`. Also returns `launch` with libfaketime
    /// preloaded, unless the patch covers all processes.
    pub(in crate::cluster) fn start(
        node: NodeId,
        mut launch: Launch,
        scope: Option<Scope>,
        directory: &Path,
    ) -> io::Result<(ForeignClock, Launch)> {
        let mut keeper = OffsetUpdater::open(directory)?;
        if scope != Some(Scope::All) {
            launch = faketime::preload(launch, directory)?;
            keeper.library = Some(OffsetFile::watch(directory)?);
        }
        if scope.is_some() {
            keeper.patched = Some(Arc::new(Clock::open(&directory.join(PATCHED_CLOCK))?));
        }
        let patch = keeper.patched.clone().zip(scope);
        Ok((ForeignClock::keep(node, keeper, patch)?, launch))
    }

    /// Starts managing the clock of a node that runs in virtual time.
    pub(in crate::cluster) fn start_traced(node: NodeId, directory: &Path) -> io::Result<ForeignClock> {
        let keeper = OffsetUpdater { traced_host: Some(address(node)), ..OffsetUpdater::open(directory)? };
        ForeignClock::keep(node, keeper, None)
    }

    fn keep(
        node: NodeId,
        mut keeper: OffsetUpdater,
        patch: Option<(Arc<Clock>, Scope)>,
    ) -> io::Result<ForeignClock> {
        let (ends, end) = mpsc::channel();
        thread::Builder::new().name("clock".to_owned()).spawn(move || {
            while end.recv_timeout(UPDATE_INTERVAL) == Err(RecvTimeoutError::Timeout) {
                if let Err(error) = keeper.turn() {
                    return tracing::warn!("the clock of {node} can no longer be changed: {error}");
                }
            }
        })?;
        Ok(ForeignClock { patch, _ends: ends })
    }

    /// Wraps `launch` in the helper that applies the vDSO patch, if the node needs it.
    pub(in crate::cluster) fn launch(&self, launch: Launch) -> Launch {
        let Some((clock, scope)) = &self.patch else { return launch };
        let name = launch.name.as_deref().unwrap_or(launch.program.as_os_str());
        Launch {
            arguments: [clock.helper_arguments(*scope, &launch.program, name), launch.arguments].concat(),
            program: THIS_PROGRAM.into(),
            name: Some(HELPER.into()),
            ..launch
        }
    }
}

/// Copies the offset from the fault control files to a program, and records the program's clock reads in
/// those files.
struct OffsetUpdater {
    files: ClockFiles,
    library: Option<OffsetFile>,
    patched: Option<Arc<Clock>>,
    traced_host: Option<Ipv4Addr>,
    /// The patched clock's read count at the previous update.
    counted: u64,
    /// The program's current wall clock offset, in nanoseconds. `at` is the time of the previous update.
    offset: i64,
    at: u64,
    used: ClockUse,
}

impl OffsetUpdater {
    fn open(directory: &Path) -> io::Result<OffsetUpdater> {
        let files = ClockFiles::open(directory)?;
        let used = ClockUse::default();
        Ok(OffsetUpdater {
            files,
            library: None,
            patched: None,
            traced_host: None,
            counted: 0,
            offset: 0,
            at: 0,
            used,
        })
    }

    fn turn(&mut self) -> io::Result<()> {
        let now = now()?;
        let readings = self.new_readings()?;
        if readings > 0 {
            self.used.stamps += readings;
            self.used.offsets = Both { mono: 0, wall: self.offset };
            self.used.read_at = self.at;
            self.files.set_used(&self.used)?;
        }

        let offset = self.files.wrong()?.offsets(now).wall;
        if offset != self.offset {
            self.library.iter().try_for_each(|file| file.set(offset))?;
            self.patched.iter().for_each(|clock| clock.set_offset(offset));
            if let Some(host) = self.traced_host {
                Request::ShiftClock(host, offset).send::<u64>()?;
            }
            self.offset = offset;
        }
        self.at = now;
        Ok(())
    }

    /// Returns the number of clock reads since the previous update.
    fn new_readings(&mut self) -> io::Result<u64> {
        let mut count = self.library.as_ref().map_or(Ok(0), OffsetFile::new_readings)?;
        if let Some(clock) = &self.patched {
            let readings = clock.readings();
            // Count the new reads only if the latest read saw the current offset. Reads of the old offset
            // don't show that the fault took effect.
            if readings.last_offset == self.offset {
                count += readings.count - self.counted;
            }
            self.counted = readings.count;
        }
        // Collect the tracer's read count by sending the same offset again. The tracer sees clock reads only
        // while the offset is nonzero.
        if self.offset != 0
            && let Some(host) = self.traced_host
        {
            count += Request::ShiftClock(host, self.offset).send::<u64>()?;
        }
        Ok(count)
    }
}
