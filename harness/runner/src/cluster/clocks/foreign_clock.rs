//! The wall clock of a program that knows nothing of the harness.
//!
//! The program adds an offset whenever it reads the time: through [a library](crate::cluster::clocks::faketime) if it uses libc for
//! that, and otherwise through [a patch](wrong_clock) of its vDSO. A thread of the harness keeps the offset as
//! [`machine::clock`] describes it, and records the program's readings as evidence. So it does for such a program what
//! our servers do themselves.
//!
//! A script may start either kind of program, so it gets both, and the patch leaves out programs that use libc. In
//! virtual time, the tracer adds the offset instead.

use std::fs::File;
use std::io::{self, Read as _};
use std::net::Ipv4Addr;
use std::path::Path;
use std::sync::mpsc::{self, RecvTimeoutError};
use std::sync::{Arc, LazyLock};
use std::thread;
use std::time::Duration;

use machine::clock::{Both, ClockFiles, ClockUse};
use nemesis::NodeId;
use nemesis_net::Launch;
use private_net::address;
use wrong_clock::{Clock, HELPER, Scope};

use crate::cluster::clocks::faketime::{self, OffsetFile};
use crate::cluster::clocks::now;
use crate::cluster::places::traced::Request;
use crate::paths::find_program_of;

/// How often an offset that changes is written, and how often readings are counted.
const TURN: Duration = Duration::from_millis(5);
/// The file that patched programs map.
const PATCHED_CLOCK: &str = "clock.vdso";
/// The programs that only start others.
const SHELLS: [&str; 5] = ["sh", "bash", "dash", "zsh", "env"];
/// The program of our own servers.
const THIS_PROGRAM: &str = "/proc/self/exe";

/// Why this machine does not allow the patch, if it does not.
static NO_PATCH: LazyLock<Option<String>> =
    LazyLock::new(|| wrong_clock::check_machine().err().map(|error| error.to_string()));

/// Why the clock of this program cannot be made wrong, if it cannot.
pub(crate) fn obstacle(program: &Path) -> Option<String> {
    if !bypasses_libc(program) {
        return faketime::missing_library();
    }
    NO_PATCH.as_ref().map(|why| format!("{} reads the time without libc, and {why}", program.display()))
}

/// Whether this program is known to be written in Go, or linked statically.
pub(crate) fn bypasses_libc(program: &Path) -> bool {
    // This program would find in itself the mark that it searches for.
    program != THIS_PROGRAM && wrong_clock::bypasses_libc(&find_program_of(program)).unwrap_or(false)
}

/// Which processes of a node with this program are patched, if any.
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

/// The wall clock of one node. It follows the faults until it is dropped.
pub(in crate::cluster) struct ForeignClock {
    patch: Option<(Arc<Clock>, Scope)>,
    /// The thread ends when this is gone.
    _ends: mpsc::Sender<()>,
}

impl ForeignClock {
    /// Starts to keep the clock in this folder. Returns the command with the library, unless all is patched.
    pub(in crate::cluster) fn start(
        node: NodeId,
        mut launch: Launch,
        scope: Option<Scope>,
        folder: &Path,
    ) -> io::Result<(ForeignClock, Launch)> {
        let mut keeper = Keeper::open(folder)?;
        if scope != Some(Scope::All) {
            launch = faketime::preload(launch, folder)?;
            keeper.library = Some(OffsetFile::watch(folder)?);
        }
        if scope.is_some() {
            keeper.patched = Some(Arc::new(Clock::open(&folder.join(PATCHED_CLOCK))?));
        }
        let patch = keeper.patched.clone().zip(scope);
        Ok((ForeignClock::keep(node, keeper, patch)?, launch))
    }

    /// Starts to keep the clock of a node in virtual time.
    pub(in crate::cluster) fn start_traced(node: NodeId, folder: &Path) -> io::Result<ForeignClock> {
        let keeper = Keeper { traced_host: Some(address(node)), ..Keeper::open(folder)? };
        ForeignClock::keep(node, keeper, None)
    }

    fn keep(
        node: NodeId,
        mut keeper: Keeper,
        patch: Option<(Arc<Clock>, Scope)>,
    ) -> io::Result<ForeignClock> {
        let (ends, end) = mpsc::channel();
        thread::Builder::new().name("clock".to_owned()).spawn(move || {
            while end.recv_timeout(TURN) == Err(RecvTimeoutError::Timeout) {
                if let Err(error) = keeper.turn() {
                    return tracing::warn!("the clock of {node} can no longer be changed: {error}");
                }
            }
        })?;
        Ok(ForeignClock { patch, _ends: ends })
    }

    /// The command that starts this one with the patch, if the node gets it.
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

/// Passes the offset from the files of the faults to a program, and the program's readings back.
struct Keeper {
    files: ClockFiles,
    library: Option<OffsetFile>,
    patched: Option<Arc<Clock>>,
    traced_host: Option<Ipv4Addr>,
    /// How many readings of the patched clock are counted in `used`.
    counted: u64,
    /// The offset that the program gets, and the last time at which that was checked.
    offset: i64,
    at: u64,
    used: ClockUse,
}

impl Keeper {
    fn open(folder: &Path) -> io::Result<Keeper> {
        let (files, used) = (ClockFiles::open(folder)?, ClockUse::default());
        Ok(Keeper {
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

    /// How often the program has read its clock since the last turn.
    fn new_readings(&mut self) -> io::Result<u64> {
        let mut count = self.library.as_ref().map_or(Ok(0), OffsetFile::new_readings)?;
        if let Some(clock) = &self.patched {
            let readings = clock.readings();
            // Readings just before a change are no evidence of the new offset.
            if readings.last_offset == self.offset {
                count += readings.count - self.counted;
            }
            self.counted = readings.count;
        }
        // The tracer only sees the readings of a wrong clock.
        if let Some(host) = self.traced_host.filter(|_| self.offset != 0) {
            count += Request::ShiftClock(host, self.offset).send::<u64>()?;
        }
        Ok(count)
    }
}
