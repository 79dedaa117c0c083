//! Wrong clocks of programs that know nothing of the harness, through [libfaketime].
//!
//! The library stands between a program and the functions of libc that read the time, and adds an offset that it
//! reads from a file, each time anew. A thread of the harness keeps that offset as [`machine::clock`] describes it, so
//! it does for such a program what our servers do themselves. The program has read its wall clock when it has opened
//! the file: that is the evidence.
//!
//! Only the wall clock is wrong: the library would let a monotonic clock jump. A program that reads the time without
//! libc, as those in Go do, never sees the library.
//!
//! [libfaketime]: https://github.com/wolfcw/libfaketime

use std::fs;
use std::io::{self, Read as _};
use std::path::{Path, PathBuf};
use std::sync::mpsc::{self, RecvTimeoutError};
use std::thread;
use std::time::Duration;

use machine::clock::{Both, ClockFiles, ClockUse};
use nemesis::{Kind, NodeId};
use nemesis_net::Launch;
use nix::errno::Errno;
use nix::sys::inotify::{AddWatchFlags, InitFlags, Inotify};

use crate::cluster::clocks::{Folders, now};
use crate::error::Error;
use crate::plan::Plan;
use crate::system::programs::find_program_of;

/// The name of the library for programs with several threads.
const LIBRARY: &str = "faketime/libfaketimeMT.so.1";
/// The folders in which distributions install it.
const FOLDERS: [&str; 5] =
    ["/usr/lib/x86_64-linux-gnu", "/usr/lib/aarch64-linux-gnu", "/usr/lib64", "/usr/lib", "/usr/local/lib"];
/// The file with the offset.
const OFFSET: &str = "faketime";
/// How often offsets are written that change, and how often uses are counted.
const TURN: Duration = Duration::from_millis(5);

/// Why the clocks of this program cannot be made wrong, if they cannot.
pub(crate) fn obstacle(program: &Path) -> Option<String> {
    if let Some(why) = missing_library() {
        return Some(why);
    }
    let program = find_program_of(program);
    let how = reads_time_without_libc(&program).ok()??;
    Some(format!("{} {how}, so it reads the time without libc", program.display()))
}

/// Says how to install the library, if it is missing.
pub(crate) fn missing_library() -> Option<String> {
    library().is_none().then(|| "libfaketime is not installed (apt-get install libfaketime)".to_owned())
}

/// Refuses a plan with wrong clocks for a program that would not notice.
pub(crate) fn check(plan: &Plan, program: &Path) -> Result<(), Error> {
    let obstacle = plan.faults().as_slice().contains(&Kind::Clock).then(|| obstacle(program)).flatten();
    obstacle
        .map_or(Ok(()), |why| Err(Error::Plan(format!("fault `{}` is not supported: {why}", Kind::Clock))))
}

fn library() -> Option<PathBuf> {
    FOLDERS.iter().map(|folder| Path::new(folder).join(LIBRARY)).find(|path| path.exists())
}

/// What keeps this program from seeing the library: it was written in Go, or linked statically.
fn reads_time_without_libc(program: &Path) -> io::Result<Option<&'static str>> {
    /// Go puts this before the description of a build.
    const GO: &[u8] = b"\xff Go buildinf:";
    /// A dynamically linked program names its loader at the beginning.
    const LOADER: &[u8] = b"/ld-";
    let mut begin = Vec::new();
    fs::File::open(program)?.take(4096).read_to_end(&mut begin)?;
    let has = |bytes: &[u8], part: &[u8]| bytes.windows(part.len()).any(|window| window == part);
    if !begin.starts_with(b"\x7fELF") {
        return Ok(None); // A script: its interpreter is unknown.
    }
    if has(&fs::read(program)?, GO) {
        return Ok(Some("is written in Go"));
    }
    Ok((!has(&begin, LOADER)).then_some("is linked statically"))
}

/// The same program, with the library and a file in this folder for its offset.
pub(crate) fn preload(mut launch: Launch, folder: &Path) -> io::Result<Launch> {
    let Some(library) = library() else { return Ok(launch) };
    fs::create_dir_all(folder)?;
    let folder = std::path::absolute(folder)?;
    set_offset(&folder, 0)?;
    // The memory allocator jemalloc reads the time before the library is ready for it. So libc's own one comes first.
    let mut libraries = library.into_os_string();
    libraries.push(":libc.so.6");
    let others = launch.environment.iter().rfind(|(name, _)| name == "LD_PRELOAD");
    if let Some((_, Some(others))) = others {
        libraries.push(":");
        libraries.push(others);
    }
    launch.environment.extend([
        ("LD_PRELOAD".into(), Some(libraries)),
        ("FAKETIME_TIMESTAMP_FILE".into(), Some(folder.join(OFFSET).into())),
        ("FAKETIME_NO_CACHE".into(), Some("1".into())),
        ("FAKETIME_DISABLE_SHM".into(), Some("1".into())), // it would outlast a killed node
        ("FAKETIME_DONT_FAKE_MONOTONIC".into(), Some("1".into())),
    ]);
    Ok(launch)
}

/// Replaces the offset, in nanoseconds. A program reads the old one or the new one, and never a part.
fn set_offset(folder: &Path, offset: i64) -> io::Result<()> {
    let sign = if offset < 0 { '-' } else { '+' };
    let (seconds, rest) = (offset.unsigned_abs() / 1_000_000_000, offset.unsigned_abs() % 1_000_000_000);
    let next = folder.join("faketime.next");
    fs::write(&next, format!("{sign}{seconds}.{rest:09}\n"))?;
    fs::rename(next, folder.join(OFFSET))
}

/// Keeps the offsets of programs with the library, until it is dropped.
#[derive(Debug)]
pub(crate) struct Faketime {
    /// The thread ends when this is gone.
    _ends: mpsc::Sender<()>,
}

/// A program with the library.
struct Program {
    folder: PathBuf,
    files: ClockFiles,
    opened: Inotify,
    /// The offset in the file, and the last time at which that was checked.
    offset: i64,
    at: u64,
    used: ClockUse,
}

impl Faketime {
    /// Starts to keep the offsets of these nodes.
    pub(crate) fn start(folders: &Folders) -> io::Result<Faketime> {
        let open = |(node, folder): &(NodeId, PathBuf)| Ok((*node, Program::open(folder.clone())?));
        let mut programs: Vec<(NodeId, Program)> = folders.iter().map(open).collect::<io::Result<_>>()?;
        let (ends, end) = mpsc::channel();
        thread::Builder::new().name("faketime".to_owned()).spawn(move || {
            while end.recv_timeout(TURN) == Err(RecvTimeoutError::Timeout) {
                for (node, program) in &mut programs {
                    if let Err(error) = program.turn() {
                        tracing::warn!(%node, %error, "its clocks cannot be changed any more");
                        return;
                    }
                }
            }
        })?;
        Ok(Faketime { _ends: ends })
    }
}

impl Program {
    fn open(folder: PathBuf) -> io::Result<Program> {
        let opened = Inotify::init(InitFlags::IN_NONBLOCK | InitFlags::IN_CLOEXEC)?;
        opened.add_watch(&folder, AddWatchFlags::IN_OPEN)?;
        let files = ClockFiles::open(&folder)?;
        Ok(Program { folder, files, opened, offset: 0, at: 0, used: ClockUse::default() })
    }

    fn turn(&mut self) -> io::Result<()> {
        let now = now()?;
        // The kernel counts several openings in a row as one, so this is the least number.
        let opened = match self.opened.read_events() {
            Ok(events) => {
                events.iter().filter(|event| event.name.as_ref().is_some_and(|name| name == OFFSET)).count()
            }
            Err(Errno::EAGAIN) => 0,
            Err(error) => return Err(error.into()),
        };
        if opened > 0 {
            self.used.stamps += opened as u64;
            self.used.offsets = Both { mono: 0, wall: self.offset };
            self.used.read_at = self.at;
            self.files.set_used(&self.used)?;
        }
        let offset = self.files.wrong()?.offsets(now).wall;
        if offset != self.offset {
            set_offset(&self.folder, offset)?;
            self.offset = offset;
        }
        self.at = now;
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use std::process::{Command, Stdio};
    use std::time::{Instant, SystemTime, UNIX_EPOCH};

    use nemesis::{Fault, Met, Shift, Skew, effect_of};

    use super::*;
    use crate::cluster::clocks::Clocks;

    #[test]
    fn program_without_libc_is_refused() {
        let folder = tempfile::tempdir().unwrap();
        let found = |begin: &[u8], rest: &[u8]| {
            let program = folder.path().join("program");
            fs::write(&program, [begin, rest].concat()).unwrap();
            reads_time_without_libc(&program).unwrap()
        };
        assert_eq!(found(b"#!/bin/sh", b""), None);
        assert_eq!(found(b"\x7fELF /lib64/ld-linux-x86-64.so.2", b"main"), None);
        assert_eq!(found(b"\x7fELF", b"main"), Some("is linked statically"));
        let go = found(b"\x7fELF /lib64/ld-linux-x86-64.so.2", b"\xff Go buildinf:");
        assert_eq!(go, Some("is written in Go"));
    }

    /// A shell that prints the time whenever it is asked.
    #[test]
    fn program_reads_a_wrong_time() {
        if library().is_none() {
            println!("skipped: libfaketime is not installed");
            return;
        }
        let folder = tempfile::tempdir().unwrap();
        let launch = preload(Launch::default(), folder.path()).unwrap();
        let of = Folders::from([(NodeId(1), folder.path().to_owned())]);
        let _faketime = Faketime::start(&of).unwrap();
        let ahead = || {
            let mut date = Command::new("date");
            date.arg("+%s%N").stdin(Stdio::null());
            date.envs(launch.environment.iter().filter_map(|(name, value)| Some((name, value.as_ref()?))));
            let read = String::from_utf8(date.output().unwrap().stdout).unwrap();
            let truth = SystemTime::now().duration_since(UNIX_EPOCH).unwrap().as_nanos();
            read.trim().parse::<i128>().unwrap() - i128::try_from(truth).unwrap()
        };
        let second = 1_000_000_000;
        assert!(ahead().abs() < 100 * second);
        let (mut clocks, begin) = (Clocks::default(), Instant::now());
        let evidence = |clocks| nemesis::Evidence { clocks, ..nemesis::Evidence::default() };
        let skew = Skew::Jump { by: Shift::millis(-1_000_000) };
        let injected = evidence(clocks.skew(&of, skew).unwrap());
        let files = ClockFiles::open(folder.path()).unwrap();
        // The use of the wrong clock is counted in the background.
        while ahead() > -900 * second || files.used().unwrap().offsets.wall == 0 {
            assert!(begin.elapsed() < Duration::from_mins(1), "the clock is right");
        }
        let healed = evidence(clocks.set_right(&of).unwrap());
        let met = Met { ops: 1, lasted: begin.elapsed(), ..Met::default() };
        let effect = effect_of(&Fault::Clock { nodes: [NodeId(1)].into(), skew }, &injected, &healed, met);
        assert!(effect.is_observed(), "{effect:?}");
        while ahead() < -900 * second {
            assert!(begin.elapsed() < Duration::from_mins(1), "the clock stays wrong");
        }
    }
}
