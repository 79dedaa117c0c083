//! Finds the file operations that are rare in a run, so that a fault can be injected during such an
//! operation.
//!
//! Nearly all operations append to a log or sync it. A crash at a random operation hardly ever interrupts a
//! snapshot or a compaction. So operations are counted by kind: the call, and the path without its numbers.
//! For example, a sync of `snap/0007.tmp` has the kind "sync `snap/*.tmp`", which is also how a saved
//! schedule waits for it again.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use faulty_disk::{Call, Disk, Trap};
use itertools::Itertools as _;
use nemesis::{Activity, Moment};

pub(super) const CALLS: [(Activity, Call); 3] =
    [(Activity::Sync, Call::Sync), (Activity::Rename, Call::Rename), (Activity::Write, Call::Write)];

/// A kind of file operation is rare if it makes up at most `1 / RARITY` of all operations so far.
const RARITY: u64 = 50;
/// The maximum number of operation kinds to count, which bounds memory use if a program uses random file
/// names.
const MAX_KINDS: usize = 10_000;

/// An index into [`CALLS`], and a path pattern.
type OperationKind = (usize, String);
type Counts = BTreeMap<OperationKind, u64>;

/// Counts file operations by kind, on the disks passed to `observe`.
#[derive(Default)]
pub(super) struct OperationCounter {
    counts: Arc<Mutex<Counts>>,
    /// The kinds of operation that have already triggered a fault. Later traps skip them, so that each fault
    /// tests something new.
    caught: Arc<Mutex<BTreeSet<OperationKind>>>,
    /// The traps that count operations. Their predicates always return false, so they never block a node.
    observers: Vec<Trap>,
}

impl OperationCounter {
    pub(super) fn observe(&mut self, disk: &Disk) {
        for (index, (_, call)) in CALLS.into_iter().enumerate() {
            let counts = Arc::clone(&self.counts);
            self.observers.push(disk.trap(call, 1, move |path| {
                let kind = (index, pattern_of(path));
                let mut counts = lock(&counts);
                if counts.len() < MAX_KINDS || counts.contains_key(&kind) {
                    *counts.entry(kind).or_default() += 1;
                }
                false
            }));
        }
    }

    /// Sets a trap that blocks the node at a rare file operation. For example, if `moment.nth` is 2, it skips
    /// the first rare kind that occurs and blocks at the second.
    pub(super) fn trap(&self, disk: &Disk, moment: &Moment) -> RareTrap {
        let countdown = Countdown::new(&lock(&self.counts), Arc::clone(&self.caught), moment.nth);
        let countdown = Arc::new(Mutex::new(countdown));
        let mut traps = Vec::new();
        for (index, (_, call)) in CALLS.into_iter().enumerate() {
            let countdown = Arc::clone(&countdown);
            let moment = moment.clone();
            let is_last =
                move |path: &str| moment.matches(path) && lock(&countdown).ends_at((index, pattern_of(path)));
            traps.push(disk.trap(call, 1, is_last));
        }
        RareTrap { traps, countdown }
    }
}

/// Waits for a rare operation on one disk.
pub(super) struct RareTrap {
    traps: Vec<Trap>,
    countdown: Arc<Mutex<Countdown>>,
}

impl RareTrap {
    /// If the trap has fired, returns a description of the operation, and the activity and path pattern that
    /// match it in a replay.
    pub(super) fn caught(&self) -> Option<(String, Activity, String)> {
        let operation = self.traps.iter().find_map(Trap::caught)?;
        let (index, pattern) = lock(&self.countdown).last.clone()?;
        Some((operation, CALLS[index].0, pattern))
    }
}

struct Countdown {
    /// The kinds of file operation that don't advance the countdown: common kinds, and rare kinds that it has
    /// already counted.
    ignored: BTreeSet<OperationKind>,
    /// The kinds of operation that have already triggered a fault, shared by all countdowns of the run.
    caught: Arc<Mutex<BTreeSet<OperationKind>>>,
    remaining: u64,
    last: Option<OperationKind>,
}

impl Countdown {
    fn new(counts: &Counts, caught: Arc<Mutex<BTreeSet<OperationKind>>>, nth: u64) -> Countdown {
        let limit = counts.values().sum::<u64>() / RARITY;
        let common = counts.iter().filter(|(_, count)| **count > limit);
        let ignored = common.map(|(kind, _)| kind.clone()).collect();
        Countdown { ignored, caught, remaining: nth, last: None }
    }

    fn ends_at(&mut self, kind: OperationKind) -> bool {
        let mut caught = lock(&self.caught);
        if self.remaining == 0 || caught.contains(&kind) || !self.ignored.insert(kind.clone()) {
            return false;
        }
        self.remaining -= 1;
        if self.remaining == 0 {
            caught.insert(kind.clone());
        }
        self.last = Some(kind);
        self.remaining == 0
    }
}

/// Replaces the decimal and hexadecimal numbers in a path with `*`.
fn pattern_of(path: &str) -> String {
    let mut pattern = Vec::new();
    for (_, word) in &path.chars().chunk_by(char::is_ascii_alphanumeric) {
        let word = word.collect_vec();
        let is_number = word.iter().all(char::is_ascii_hexdigit) && word.iter().any(char::is_ascii_digit);
        pattern.extend(
            word.into_iter().map(|letter| if is_number || letter.is_ascii_digit() { '*' } else { letter }),
        );
    }
    pattern.into_iter().dedup_by(|one, next| *one == '*' && *next == '*').collect()
}

fn lock<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn pattern_keeps_everything_but_numbers() {
        let patterns = ["snap/0002-00af.snap", "db/tmp4711", "."].map(pattern_of);
        assert_eq!(patterns, ["snap/*-*.snap", "db/tmp*", "."]);
    }

    #[test]
    fn countdown_skips_common_and_repeated_kinds() {
        let kind = |path| (0, pattern_of(path));
        let mut countdown =
            Countdown::new(&[(kind("1.log"), 500), (kind("1.snap"), 3)].into(), Arc::default(), 2);
        let caught =
            ["2.log", "2.snap", "3.snap", "manifest", "other"].map(|path| countdown.ends_at(kind(path)));
        assert_eq!(caught, [false, false, false, true, false]);
        assert_eq!(countdown.last, Some(kind("manifest")));
    }

    #[test]
    fn each_countdown_catches_a_different_kind() {
        let caught = Arc::default();
        let first_caught = || {
            let mut countdown = Countdown::new(&Counts::new(), Arc::clone(&caught), 1);
            ["1.tmp", "2.tmp", "manifest"].into_iter().find(|path| countdown.ends_at((0, pattern_of(path))))
        };
        assert_eq!([first_caught(), first_caught(), first_caught()], [Some("1.tmp"), Some("manifest"), None]);
    }
}
