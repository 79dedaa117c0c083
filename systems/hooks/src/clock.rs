//! Clock faults: jumps, drift and strobes.
//!
//! [`WrongClocks`] maps the true time to the time that a node sees. The testbed writes it to the file
//! `clock`, and the node applies it whenever it reads the time. A change therefore takes effect immediately,
//! needs no response from the node, and survives restarts. The node reports its clock usage in `clock.used`.
//!
//! The wall clock can be set to any time. The monotonic clock can only drift, and keeps the accumulated
//! offset afterwards. It never jumps, and [`NodeClocks`] prevents it from going backwards.

use std::path::Path;
use std::sync::{Mutex, PoisonError};
use std::time::Duration;
use std::{fs, io};

use crate::record::Record;

/// The name of the file to which the testbed writes the clock faults.
const FAULTS_FILE: &str = "clock";
/// The name of the file to which the node writes its clock usage.
const USAGE_FILE: &str = "clock.used";
/// The minimum drift in percent, at which a clock runs at a tenth of its true speed. The limit is needed
/// because timers would never fire on a stopped clock.
const MIN_DRIFT: i64 = -90;

/// A pair of values for the monotonic clock and the wall clock, in nanoseconds. The values are either
/// readings or offsets from the true time.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub struct Both<T> {
    /// The monotonic clock, which counts from the start of the machine.
    pub mono: T,
    /// The wall clock, which counts from 1970.
    pub wall: T,
}

/// A wall clock that jumps back and forth.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Strobe {
    /// The size of each jump, in nanoseconds.
    pub by: i64,
    /// The time between two jumps, in nanoseconds.
    pub every: u64,
}

/// The faults applied to a node's clocks. The default has no faults.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub struct WrongClocks {
    /// The true monotonic time at which these settings took effect.
    since: u64,
    /// The offsets of both clocks from the true time, as of `since`.
    offsets: Both<i64>,
    /// The drift of both clocks, in percent. Positive values make them run fast.
    drift: i64,
    /// The active strobe, whose first jump was at `since`.
    strobe: Option<Strobe>,
    /// The number of wall clock jumps up to `since`.
    jumps: u64,
}

impl WrongClocks {
    /// Returns the time that a node sees when the true time is `truth`.
    pub(crate) fn read(&self, truth: Both<u64>) -> Both<u64> {
        let offsets = self.offsets(truth.mono);
        Both {
            mono: truth.mono.saturating_add_signed(offsets.mono),
            wall: truth.wall.saturating_add_signed(offsets.wall),
        }
    }

    /// Returns the offsets of both clocks at the true monotonic time `now`.
    pub fn offsets(&self, now: u64) -> Both<i64> {
        let passed = i64::try_from(now.saturating_sub(self.since)).unwrap_or(i64::MAX);
        let drifted = passed.saturating_mul(self.drift) / 100;
        let strobe = self.strobe.filter(|_| self.strobes(now) % 2 == 1).map_or(0, |strobe| strobe.by);
        Both {
            mono: self.offsets.mono.saturating_add(drifted),
            wall: self.offsets.wall.saturating_add(drifted).saturating_add(strobe),
        }
    }

    /// Returns the number of wall clock jumps since the last reset.
    pub fn jumps(&self, now: u64) -> u64 {
        self.jumps + self.strobes(now)
    }

    fn strobes(&self, now: u64) -> u64 {
        self.strobe.map_or(0, |strobe| 1 + now.saturating_sub(self.since) / strobe.every.max(1))
    }

    /// Converts a duration on the drifting monotonic clock to real time. For example, 1 s at half speed takes
    /// 2 s.
    pub(crate) fn true_wait(&self, wait: Duration) -> Duration {
        let speed = 100 + self.drift.max(MIN_DRIFT);
        wait * 100 / u32::try_from(speed).unwrap_or(u32::MAX)
    }

    /// Returns these faults with a wall clock jump of `by` nanoseconds added at `now`.
    #[must_use]
    pub fn jump(&self, now: u64, by: i64) -> WrongClocks {
        let mut clocks = self.at(now);
        clocks.offsets.wall = clocks.offsets.wall.saturating_add(by);
        clocks.jumps += 1;
        clocks
    }

    /// Returns these faults with both clocks running `percent` too fast from `now` on. A negative value slows
    /// them down.
    #[must_use]
    pub fn drift(&self, now: u64, percent: i8) -> WrongClocks {
        WrongClocks { drift: i64::from(percent).max(MIN_DRIFT), ..self.at(now) }
    }

    /// Returns these faults with the wall clock jumping back and forth from `now` on.
    #[must_use]
    pub fn strobe(&self, now: u64, strobe: Strobe) -> WrongClocks {
        WrongClocks { strobe: Some(strobe), ..self.at(now) }
    }

    /// Resets the wall clock and stops the drift at `now`. The monotonic clock keeps its offset.
    #[must_use]
    pub fn reset(&self, now: u64) -> WrongClocks {
        let mono = self.offsets(now).mono;
        WrongClocks { since: now, offsets: Both { mono, wall: 0 }, ..WrongClocks::default() }
    }

    /// Returns these faults with the drift and jumps up to `now` added to the stored offsets. Any strobe is
    /// stopped, and the wall clock keeps its current offset.
    fn at(&self, now: u64) -> WrongClocks {
        let (offsets, jumps) = (self.offsets(now), self.jumps(now));
        WrongClocks { since: now, offsets, drift: self.drift, strobe: None, jumps }
    }
}

/// Statistics on a node's use of its clocks.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub struct ClockUse {
    /// The number of wall clock timestamps that the node used.
    pub stamps: u64,
    /// The number of timers that expired on the node's monotonic clock.
    pub timers: u64,
    /// The clocks' offsets from the true time when the node last read them.
    pub offsets: Both<i64>,
    /// The true monotonic time of the last read.
    pub read_at: u64,
}

/// The files that hold a node's clock faults and usage statistics.
#[derive(Debug)]
pub struct ClockFiles {
    wrong: Record<7>,
    used: Record<5>,
}

impl ClockFiles {
    /// Opens the files in a directory, creating them if necessary.
    pub fn open(directory: &Path) -> io::Result<ClockFiles> {
        fs::create_dir_all(directory)?;
        Ok(ClockFiles {
            wrong: Record::open(&directory.join(FAULTS_FILE))?,
            used: Record::open(&directory.join(USAGE_FILE))?,
        })
    }

    /// Reads the current clock faults.
    pub fn wrong(&self) -> io::Result<WrongClocks> {
        let Some([since, mono, wall, drift, by, every, jumps]) = self.wrong.read()? else {
            return Ok(WrongClocks::default());
        };
        let offsets = Both { mono: mono.cast_signed(), wall: wall.cast_signed() };
        let strobe = (every > 0).then(|| Strobe { by: by.cast_signed(), every });
        Ok(WrongClocks { since, offsets, drift: drift.cast_signed(), strobe, jumps })
    }

    /// Sets or clears the clock faults.
    pub fn set_wrong(&self, clocks: &WrongClocks) -> io::Result<()> {
        let WrongClocks { since, offsets, drift, strobe, jumps } = *clocks;
        let (by, every) = strobe.map_or((0, 0), |strobe| (strobe.by, strobe.every.max(1)));
        let signed = [offsets.mono, offsets.wall, drift, by].map(i64::cast_unsigned);
        let [mono, wall, drift, by] = signed;
        self.wrong.write([since, mono, wall, drift, by, every, jumps])
    }

    /// Reads the node's clock usage, accumulated across restarts.
    pub fn used(&self) -> io::Result<ClockUse> {
        let Some([stamps, timers, mono, wall, read_at]) = self.used.read()? else {
            return Ok(ClockUse::default());
        };
        let offsets = Both { mono: mono.cast_signed(), wall: wall.cast_signed() };
        Ok(ClockUse { stamps, timers, offsets, read_at })
    }

    /// Records the node's clock usage. Only the node, or code that acts for it, should call this.
    pub fn set_used(&self, used: &ClockUse) -> io::Result<()> {
        let ClockUse { stamps, timers, offsets, read_at } = *used;
        self.used.write([stamps, timers, offsets.mono.cast_unsigned(), offsets.wall.cast_unsigned(), read_at])
    }
}

/// A node's view of its clocks, with the injected faults applied. Each process has one instance.
#[derive(Debug)]
pub struct NodeClocks {
    files: ClockFiles,
    state: Mutex<State>,
}

#[derive(Debug)]
struct State {
    used: ClockUse,
    /// The last reading of the monotonic clock.
    mono: u64,
}

impl NodeClocks {
    /// Opens the files in a directory. The counters continue from earlier processes.
    pub fn open(directory: &Path) -> io::Result<NodeClocks> {
        let files = ClockFiles::open(directory)?;
        let state = Mutex::new(State { used: files.used()?, mono: 0 });
        Ok(NodeClocks { files, state })
    }

    /// Returns the time that the node sees when the true time is `truth`.
    ///
    /// # Errors
    /// The files cannot be read or written.
    pub fn read(&self, truth: Both<u64>) -> io::Result<Both<u64>> {
        let mut state = self.state.lock().unwrap_or_else(PoisonError::into_inner);
        let wrong = self.files.wrong()?;
        // The testbed reads the time before it writes the file, so a slowdown applies retroactively. Clamp
        // the monotonic clock so that this can't move it backwards.
        let read = wrong.read(truth);
        state.mono = state.mono.max(read.mono);
        state.used.offsets = wrong.offsets(truth.mono);
        state.used.read_at = truth.mono;
        self.files.set_used(&state.used)?;
        Ok(Both { mono: state.mono, ..read })
    }

    /// Converts a duration on the node's monotonic clock to real time, at the clock's current drift.
    ///
    /// # Errors
    /// The file cannot be read.
    pub fn true_wait(&self, wait: Duration) -> io::Result<Duration> {
        Ok(self.files.wrong()?.true_wait(wait))
    }

    /// Adds `stamps` wall clock timestamps and `timers` expired timers to the usage statistics.
    ///
    /// # Errors
    /// The file cannot be written.
    pub fn count(&self, stamps: u64, timers: u64) -> io::Result<()> {
        let mut state = self.state.lock().unwrap_or_else(PoisonError::into_inner);
        state.used.stamps += stamps;
        state.used.timers += timers;
        self.files.set_used(&state.used)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const SECOND: u64 = 1_000_000_000;
    const SIGNED: i64 = 1_000_000_000;

    #[test]
    fn jump_moves_the_wall_clock_only() {
        let jumped = WrongClocks::default().jump(5 * SECOND, -2 * SIGNED);
        assert_eq!(
            jumped.read(Both { mono: 6 * SECOND, wall: 100 * SECOND }),
            Both { mono: 6 * SECOND, wall: 98 * SECOND }
        );
        assert_eq!(jumped.jumps(6 * SECOND), 1);
    }

    #[test]
    fn drift_changes_the_speed_without_a_jump() {
        let fast = WrongClocks::default().drift(10 * SECOND, 50);
        assert_eq!(fast.offsets(10 * SECOND), Both::default());
        assert_eq!(fast.offsets(12 * SECOND), Both { mono: SIGNED, wall: SIGNED });
        let slow = fast.drift(12 * SECOND, -50);
        assert_eq!(slow.offsets(12 * SECOND).mono, SIGNED);
        assert_eq!(slow.offsets(16 * SECOND).mono, -SIGNED);
        assert_eq!(slow.true_wait(Duration::from_secs(1)), Duration::from_secs(2));
        assert_eq!(fast.true_wait(Duration::from_secs(3)), Duration::from_secs(2));
    }

    #[test]
    fn strobe_jumps_back_and_forth() {
        let strobe = Strobe { by: 3, every: SECOND };
        let wrong = WrongClocks::default().strobe(SECOND, strobe);
        let walls = [10, 15, 20, 25, 30].map(|tenths| wrong.offsets(tenths * SECOND / 10).wall);
        assert_eq!(walls, [3, 3, 0, 0, 3]);
        assert_eq!(wrong.jumps(3 * SECOND), 3);
        assert_eq!(wrong.offsets(3 * SECOND).mono, 0);
    }

    #[test]
    fn reset_leaves_the_offset_of_the_monotonic_clock() {
        let wrong = WrongClocks::default().jump(0, 7).drift(0, 10);
        let right = wrong.reset(10 * SECOND);
        for later in [10 * SECOND, 20 * SECOND] {
            assert_eq!((right.offsets(later), right.jumps(later)), (Both { mono: SIGNED, wall: 0 }, 0));
        }
        assert_eq!(right.true_wait(Duration::from_secs(1)), Duration::from_secs(1));
    }

    #[test]
    fn node_reads_what_the_testbed_wrote_and_counts_over_restarts() {
        let directory = tempfile::tempdir().unwrap();
        let files = ClockFiles::open(directory.path()).unwrap();
        let truth = Both { mono: 9 * SECOND, wall: 50 * SECOND };
        let node = NodeClocks::open(directory.path()).unwrap();
        assert_eq!(node.read(truth).unwrap(), truth);
        let wrong = files.wrong().unwrap().jump(9 * SECOND, -SIGNED).drift(9 * SECOND, -7);
        let wrong = wrong.strobe(9 * SECOND, Strobe { by: -5, every: 3 });
        files.set_wrong(&wrong).unwrap();
        assert_eq!(files.wrong().unwrap(), wrong);
        assert_eq!(node.read(truth).unwrap(), Both { wall: 49 * SECOND - 5, ..truth });
        node.count(2, 1).unwrap();
        drop(node);
        let node = NodeClocks::open(directory.path()).unwrap();
        node.count(0, 1).unwrap();
        let used = files.used().unwrap();
        assert_eq!((used.stamps, used.timers, used.read_at), (2, 2, 9 * SECOND));
        assert_eq!(used.offsets, Both { mono: 0, wall: -SIGNED - 5 });
    }

    #[test]
    fn monotonic_clock_never_goes_back() {
        let directory = tempfile::tempdir().unwrap();
        let files = ClockFiles::open(directory.path()).unwrap();
        let node = NodeClocks::open(directory.path()).unwrap();
        let at = |mono| Both { mono, wall: 0 };
        let before = node.read(at(20 * SECOND)).unwrap().mono;
        files.set_wrong(&WrongClocks::default().drift(10 * SECOND, -50)).unwrap();
        assert_eq!(node.read(at(20 * SECOND)).unwrap().mono, before);
        assert!(node.read(at(40 * SECOND)).unwrap().mono > before);
    }
}
