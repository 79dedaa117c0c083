//! Skews the clocks of unmodified programs with [libfaketime].
//!
//! The library intercepts libc's time functions and adds an offset, which it rereads from a file on every
//! call. Each open of that file is therefore evidence that the program read its wall clock.
//!
//! Only the wall clock is skewed, because the library would make a monotonic clock jump. Programs that read
//! the time without libc, such as Go programs, are unaffected.
//!
//! [libfaketime]: https://github.com/wolfcw/libfaketime

use std::path::{Path, PathBuf};
use std::{fs, io};

use nemesis_net::Launch;
use nix::errno::Errno;
use nix::sys::inotify::{AddWatchFlags, InitFlags, Inotify};

/// The thread-safe build of the library.
const LIBRARY: &str = "faketime/libfaketimeMT.so.1";
/// The directories in which distributions install the library.
const LIBRARY_DIRS: [&str; 5] =
    ["/usr/lib/x86_64-linux-gnu", "/usr/lib/aarch64-linux-gnu", "/usr/lib64", "/usr/lib", "/usr/local/lib"];
/// The name of the file from which libfaketime reads the clock offset.
const OFFSET: &str = "faketime";

/// Returns an error message with an installation hint if libfaketime is missing.
pub(crate) fn missing_library() -> Option<String> {
    library().is_none().then(|| "libfaketime is not installed (apt-get install libfaketime)".to_owned())
}

fn library() -> Option<PathBuf> {
    LIBRARY_DIRS.iter().map(|directory| Path::new(directory).join(LIBRARY)).find(|path| path.exists())
}

/// Makes `launch` preload the library and read its offset from a file in `directory`. Does nothing if the
/// library is missing.
pub(in crate::cluster) fn preload(mut launch: Launch, directory: &Path) -> io::Result<Launch> {
    let Some(library) = library() else { return Ok(launch) };
    fs::create_dir_all(directory)?;
    let directory = std::path::absolute(directory)?;
    set_offset(&directory, 0)?;
    // jemalloc reads the time before libfaketime is initialized. Preload libc too, so that its allocator is
    // used instead.
    let mut libraries = library.into_os_string();
    libraries.push(":libc.so.6");
    let others = launch.environment.iter().rfind(|(name, _)| name == "LD_PRELOAD");
    if let Some((_, Some(others))) = others {
        libraries.push(":");
        libraries.push(others);
    }
    launch.environment.extend([
        ("LD_PRELOAD".into(), Some(libraries)),
        ("FAKETIME_TIMESTAMP_FILE".into(), Some(directory.join(OFFSET).into())),
        ("FAKETIME_NO_CACHE".into(), Some("1".into())),
        ("FAKETIME_DISABLE_SHM".into(), Some("1".into())), // a killed node would leak shared memory
        ("FAKETIME_DONT_FAKE_MONOTONIC".into(), Some("1".into())),
    ]);
    Ok(launch)
}

/// Atomically replaces the offset, given in nanoseconds.
fn set_offset(directory: &Path, offset: i64) -> io::Result<()> {
    let sign = if offset < 0 { '-' } else { '+' };
    let (seconds, rest) = (offset.unsigned_abs() / 1_000_000_000, offset.unsigned_abs() % 1_000_000_000);
    let next = directory.join("faketime.next");
    fs::write(&next, format!("{sign}{seconds}.{rest:09}\n"))?;
    fs::rename(next, directory.join(OFFSET))
}

/// The file from which libfaketime reads the clock offset, and an inotify watch that counts those reads.
pub(in crate::cluster) struct OffsetFile {
    directory: PathBuf,
    opened: Inotify,
}

impl OffsetFile {
    /// Starts counting reads of the offset file in this directory.
    pub(in crate::cluster) fn watch(directory: &Path) -> io::Result<OffsetFile> {
        let opened = Inotify::init(InitFlags::IN_NONBLOCK | InitFlags::IN_CLOEXEC)?;
        opened.add_watch(directory, AddWatchFlags::IN_OPEN)?;
        Ok(OffsetFile { directory: directory.to_owned(), opened })
    }

    /// Sets the program's wall clock offset, in nanoseconds.
    pub(in crate::cluster) fn set(&self, offset: i64) -> io::Result<()> {
        set_offset(&self.directory, offset)
    }

    /// Returns the number of reads since the last call. This is a lower bound, because inotify merges
    /// consecutive events.
    pub(in crate::cluster) fn new_readings(&self) -> io::Result<u64> {
        let events = match self.opened.read_events() {
            Err(Errno::EAGAIN) => return Ok(0),
            events => events?,
        };
        let names = events.iter().filter_map(|event| event.name.as_ref());
        Ok(names.filter(|name| *name == OFFSET).count() as u64)
    }
}

#[cfg(test)]
mod tests {
    use std::process::{Command, Stdio};
    use std::time::{Duration, Instant, SystemTime, UNIX_EPOCH};

    use hooks::clock::ClockFiles;
    use nemesis::{Fault, Met, NodeId, Shift, Skew, effect_of};

    use super::*;
    use crate::cluster::clocks::foreign_clock::ForeignClock;
    use crate::cluster::clocks::{Clocks, Directories};

    /// Runs `date` with the library preloaded, before, during and after a clock jump.
    #[test]
    fn program_reads_a_wrong_time() {
        if library().is_none() {
            println!("skipped: libfaketime is not installed");
            return;
        }
        let directory = tempfile::tempdir().unwrap();
        let (_clock, launch) =
            ForeignClock::start(NodeId(1), Launch::default(), None, directory.path()).unwrap();
        let of = Directories::from([(NodeId(1), directory.path().to_owned())]);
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
        let files = ClockFiles::open(directory.path()).unwrap();
        // Wait until `date` sees the skewed clock and the background thread has recorded that read.
        while ahead() > -900 * second || files.used().unwrap().offsets.wall == 0 {
            assert!(begin.elapsed() < Duration::from_mins(1), "the clock is right");
        }
        let healed = evidence(clocks.reset(&of).unwrap());
        let met = Met { ops: 1, lasted: begin.elapsed(), ..Met::default() };
        let effect = effect_of(&Fault::Clock { nodes: [NodeId(1)].into(), skew }, &injected, &healed, met);
        assert!(effect.is_observed(), "{effect:?}");
        while ahead() < -900 * second {
            assert!(begin.elapsed() < Duration::from_mins(1), "the clock stays wrong");
        }
    }
}
