//! Injects clock faults.
//!
//! Each bundled server reads its clock skew from one file and records its clock use in another (see
//! [`hooks::clock`]), so the evidence comes from the node itself. [`foreign_clock`] does this on behalf of
//! third-party programs.

pub(crate) mod faketime;
pub(crate) mod foreign_clock;

use std::collections::BTreeMap;
use std::path::PathBuf;
use std::time::{Duration, Instant};
use std::{io, thread};

use hooks::clock::{Both, ClockFiles, ClockUse, Strobe, WrongClocks};
use nemesis::fault::evidence::{ClockReading, Offsets};
use nemesis::{NodeId, Skew};
use nix::time::{ClockId, clock_gettime};

/// How long to wait for a node to read its changed clocks. A running node does so within milliseconds.
const READ_TIMEOUT: Duration = Duration::from_millis(500);
/// The polling interval while waiting for a node.
const POLL: Duration = Duration::from_millis(1);

/// Injects and heals clock faults on a cluster's nodes.
#[derive(Debug, Default)]
pub(crate) struct Clocks {
    /// Each affected node's counts of timestamps and timers at the start of the fault.
    before: BTreeMap<NodeId, ClockUse>,
}

/// The fault control directory of each affected node.
pub(crate) type Directories = Vec<(NodeId, PathBuf)>;

impl Clocks {
    /// Skews the nodes' clocks, and returns their offsets before and after.
    pub(crate) fn skew(
        &mut self,
        of: &Directories,
        skew: Skew,
    ) -> io::Result<BTreeMap<NodeId, ClockReading>> {
        for (node, directory) in of {
            self.before.insert(*node, ClockFiles::open(directory)?.used()?);
        }
        self.change(of, |clocks, now| match skew {
            Skew::Jump { by } => clocks.jump(now, by.0),
            Skew::Drift { percent } => clocks.drift(now, percent),
            Skew::Strobe { by, every } => clocks.strobe(now, Strobe { by: by.0, every: every.0 }),
        })
    }

    /// Heals the nodes' clocks, and returns their offsets before and after.
    pub(crate) fn reset(&mut self, of: &Directories) -> io::Result<BTreeMap<NodeId, ClockReading>> {
        self.change(of, WrongClocks::reset)
    }

    fn change(
        &self,
        of: &Directories,
        change: impl Fn(&WrongClocks, u64) -> WrongClocks,
    ) -> io::Result<BTreeMap<NodeId, ClockReading>> {
        let mut changed = Vec::new();
        for (node, directory) in of {
            let files = ClockFiles::open(directory)?;
            let wrong = files.wrong()?;
            let used = files.used()?;
            let now = now()?;
            let clocks = change(&wrong, now);
            files.set_wrong(&clocks)?;
            let begun = self.before.get(node).copied().unwrap_or_default();
            let reading = ClockReading {
                before: offsets(used.offsets),
                // Start with the expected offsets. They are replaced below by the observed ones, unless the
                // node doesn't read its clocks in time, for example because it is paused.
                after: offsets(clocks.offsets(now)),
                jumps: wrong.jumps(now),
                stamps: used.stamps - begun.stamps,
                timers: used.timers - begun.timers,
            };
            // Take a new timestamp, because only reads after the write are sure to see the new offsets.
            let written = self::now()?;
            changed.push((*node, files, written, reading));
        }
        let deadline = Instant::now() + READ_TIMEOUT;
        let read = changed.into_iter().map(|(node, files, since, reading)| {
            loop {
                let used = files.used()?;
                if used.read_at > since {
                    return Ok((node, ClockReading { after: offsets(used.offsets), ..reading }));
                }
                if Instant::now() >= deadline {
                    return Ok((node, reading));
                }
                thread::sleep(POLL);
            }
        });
        read.collect()
    }
}

/// Reads `CLOCK_BOOTTIME`, the nodes' reference clock, in nanoseconds.
pub(super) fn now() -> io::Result<u64> {
    let time = Duration::from(clock_gettime(ClockId::CLOCK_BOOTTIME)?);
    Ok(u64::try_from(time.as_nanos()).unwrap_or(u64::MAX))
}

fn offsets(read: Both<i64>) -> Offsets {
    Offsets { wall: read.wall, mono: read.mono }
}

#[cfg(test)]
mod tests {
    use hooks::clock::NodeClocks;
    use nemesis::{Fault, Met, Shift, effect_of};

    use super::*;

    /// Injects `skew` into a node that calls `uses` 20 times. Returns true if the fault had an observed
    /// effect.
    fn takes_effect(skew: Skew, uses: impl Fn(&NodeClocks)) -> bool {
        let directory = tempfile::tempdir().unwrap();
        let (n1, of) = (NodeId(1), Directories::from([(NodeId(1), directory.path().to_owned())]));
        let node = NodeClocks::open(directory.path()).unwrap();
        let read = |node: &NodeClocks| node.read(Both { mono: now().unwrap(), wall: 0 }).unwrap();
        let mut clocks = Clocks::default();
        let evidence = |clocks| nemesis::Evidence { clocks, ..nemesis::Evidence::default() };
        let injected = evidence(clocks.skew(&of, skew).unwrap());
        let begin = Instant::now();
        let mut lasted = Duration::ZERO;
        for _ in 0..20 {
            thread::sleep(POLL);
            // Take the elapsed time before the node reads its clock, so that the clock has drifted for at
            // least `lasted`.
            lasted = begin.elapsed();
            read(&node);
            uses(&node);
        }
        let healed = evidence(clocks.reset(&of).unwrap());
        read(&node);
        let used = ClockFiles::open(directory.path()).unwrap().used().unwrap();
        assert_eq!(used.offsets.wall, 0, "{skew}");
        let met = Met { ops: 1, lasted, ..Met::default() };
        effect_of(&Fault::Clock { nodes: [n1].into(), skew }, &injected, &healed, met).is_observed()
    }

    #[test]
    fn effect_is_read_back_from_the_node() {
        let stamps = |node: &NodeClocks| node.count(1, 0).unwrap();
        let timers = |node: &NodeClocks| node.count(0, 1).unwrap();
        let jump = Skew::Jump { by: Shift::millis(-300) };
        let drift = Skew::Drift { percent: 40 };
        let strobe = Skew::Strobe { by: Shift::millis(5), every: nemesis::Span::millis(2) };
        // Run the cases concurrently, because each one spends a second waiting for `READ_TIMEOUT` twice.
        let effects = thread::scope(|scope| {
            let cases = [
                scope.spawn(|| takes_effect(jump, stamps)),
                scope.spawn(|| takes_effect(strobe, stamps)),
                scope.spawn(|| takes_effect(drift, timers)),
                scope.spawn(|| takes_effect(jump, timers)),
                scope.spawn(|| takes_effect(strobe, timers)),
                scope.spawn(|| takes_effect(drift, |_| ())),
            ];
            cases.map(|case| case.join().unwrap())
        });
        assert_eq!(effects, [true, true, true, false, false, false]);
    }
}
