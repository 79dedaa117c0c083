//! Tests the write-ahead log on the simulated disk, with a power cut at every disk call, and with flipped
//! bits.

use bytes::Bytes;
use raft::{Entry, EntryId, HardState, NodeId, Payload, Persist, PersistId, Suffix, Term, Wall};
use sim::bit_flips;
use sim::disk::SimDisk;
use wal::{Completion, Group, Identity, OpenError, Options, Recovered, Wal};

use super::clock::{Clock, put};

/// The groups (batches of log entries) to write, each as (preceding index, term, entry count, entry size).
type Plan = [(u64, u64, usize, usize)];

const GROUPS: [(u64, u64, usize, usize); 7] = [
    (0, 1, 3, 40),
    (3, 1, 4, 300), // crosses the end of a segment
    (7, 2, 1, 900), // crosses sectors
    (5, 3, 2, 100), // cuts off two entries
    (1, 4, 2, 400), // cuts off a segment
    (3, 4, 6, 60),
    (9, 5, 1, 10),
];

/// Groups that make the log erase stale bytes. The second group truncates entries, whose bytes stay in the
/// segment. The third group doesn't fit in that segment, so the log erases those bytes.
const SWEPT: [(u64, u64, usize, usize); 3] = [(0, 1, 3, 400), (1, 2, 1, 600), (2, 2, 1, 900)];

#[derive(Clone, Copy, PartialEq, Eq)]
enum Acknowledge {
    /// Acknowledges a batch of entries when the log reports it durable.
    WhenDurable,
    /// Acknowledges a batch of entries immediately, before it is synced. This is a deliberate bug.
    Immediately,
}

fn open(disk: &SimDisk) -> Result<(Wal<SimDisk>, Recovered), OpenError> {
    let identity =
        Identity { cluster: "test".into(), name: "n1".into(), node: NodeId(1), members: vec!["n1".into()] };
    Wal::open(disk.clone(), &identity, Options { segment_size: 1500, zeros_ahead: 64, ..Options::default() })
}

fn group(log: &[EntryId], (_, term, count, size): (u64, u64, usize, usize)) -> Group {
    let after = log.last().copied().unwrap_or_default();
    let entries = (after.index.0 + 1..)
        .take(count)
        .map(|index| Entry {
            id: EntryId::new(index, term),
            stamp: Wall(index),
            request: None,
            payload: Payload::Command(Bytes::from(vec![u8::try_from(index).unwrap(); size])),
        })
        .collect();
    let hard = Some(HardState { term: Term(term), vote: None });
    let mut group = Group::default();
    group.add(Persist {
        id: PersistId(1),
        base: None,
        hard,
        suffix: Some(Suffix::new(after, entries).unwrap()),
    });
    group
}

/// The log entries that have been acknowledged, and the entries that the log will hold once the current batch
/// is written.
#[derive(Default)]
struct Expected {
    acknowledged: Vec<EntryId>,
    becoming: Vec<EntryId>,
    term: u64,
}

impl Expected {
    /// True if recovery may return this log. It must be the acknowledged log, or a prefix of the new log that
    /// includes all entries the two share. The term must not go backwards.
    fn allows(&self, found: &Recovered) -> bool {
        let ids: Vec<EntryId> = found.entries.iter().map(|entry| entry.id).collect();
        let common = self.becoming.iter().zip(&self.acknowledged).take_while(|(a, b)| a == b).count();
        let fits = ids == self.acknowledged || (ids.len() >= common && self.becoming.starts_with(&ids));
        fits && found.hard.term.0 >= self.term
    }
}

/// Writes all of `GROUPS`, stopping early if the power fails.
fn write_all(disk: &SimDisk, acknowledge: Acknowledge) -> Expected {
    write_until(disk, &GROUPS, acknowledge, u64::MAX, |_| false)
}

/// Writes groups until the power fails or the disk has handled `calls` calls. `is_idle_after` selects the
/// groups after which the log goes idle.
fn write_until(
    disk: &SimDisk,
    groups: &Plan,
    acknowledge: Acknowledge,
    calls: u64,
    is_idle_after: impl Fn(usize) -> bool,
) -> Expected {
    let is_over = |disk: &SimDisk| disk.is_cut() || disk.calls() >= calls;
    let mut expected = Expected::default();
    let mut clock = Clock::default();
    let Ok((mut wal, _)) = open(disk) else { return expected };
    for (turn, &next) in groups.iter().enumerate() {
        expected.becoming.clone_from(&expected.acknowledged);
        expected.becoming.truncate(usize::try_from(next.0).unwrap());
        let group = group(&expected.becoming, next);
        let first = next.0 + 1;
        expected.becoming.extend((first..).take(next.2).map(|index| EntryId::new(index, next.1)));
        let number = wal.append(group);
        while wal.is_busy() && acknowledge == Acknowledge::WhenDurable {
            let Some((ticket, result)) = clock.one(disk) else { return expected };
            if is_over(disk) {
                return expected;
            }
            if let Some(Completion::Durable(done)) = wal.completed(ticket, result) {
                assert_eq!(Ok(done), number);
            }
        }
        expected.acknowledged.clone_from(&expected.becoming);
        expected.term = next.1;
        if acknowledge == Acknowledge::Immediately {
            while let Some((ticket, result)) = clock.one(disk).filter(|_| !is_over(disk)) {
                wal.completed(ticket, result);
            }
            if is_over(disk) {
                return expected;
            }
        }
        if is_idle_after(turn) {
            wal.idle();
            while let Some((ticket, result)) = clock.one(disk).filter(|_| !is_over(disk)) {
                wal.completed(ticket, result);
            }
            if is_over(disk) {
                return expected;
            }
        }
    }
    expected
}

/// Repeats a sequence of log writes, cutting the power one disk call later each time, until the writes finish
/// before the cut. Returns the number of runs that lost acknowledged data, and the number of cuts.
fn cut_everywhere(seed: u64, acknowledge: Acknowledge) -> (u64, u64) {
    let mut broken = 0;
    for calls in 0..1000 {
        let disk = SimDisk::new(seed * 1000 + calls);
        disk.cut_after(Some(calls));
        let expected = write_all(&disk, acknowledge);
        let whole = !disk.is_cut();
        disk.cut_power();
        // Schedule a second power cut, which may hit during recovery.
        disk.cut_after(Some(disk.calls() + seed % 5));
        let kept = match open(&disk) {
            Err(_) if disk.is_cut() => {
                disk.cut_power();
                open(&disk).is_ok_and(|(_, found)| expected.allows(&found))
            }
            Err(error) => {
                assert!(
                    acknowledge == Acknowledge::Immediately,
                    "seed {seed}, cut after {calls} calls: {error}"
                );
                false
            }
            Ok((_, found)) => expected.allows(&found),
        };
        broken += u64::from(!kept);
        assert!(
            kept || acknowledge == Acknowledge::Immediately,
            "seed {seed}, cut after {calls} calls: data is lost"
        );
        if whole {
            return (broken, calls);
        }
    }
    panic!("seed {seed}: the run does not end")
}

#[test]
fn log_keeps_acknowledged_data_at_any_power_cut() {
    for seed in 0..25 {
        let (_, calls) = cut_everywhere(seed, Acknowledge::WhenDurable);
        assert!(calls > 40, "the run is too short to show anything: {calls} calls");
    }
}

/// Checks that the power-cut test can fail, by acknowledging entries before they are synced.
#[test]
fn acknowledging_before_sync_is_detected() {
    for seed in 0..5 {
        let (broken, calls) = cut_everywhere(seed, Acknowledge::Immediately);
        assert!(broken > 5, "seed {seed}: data was lost in {broken} of {calls} cuts only");
    }
}

/// Counts the outcomes of opening logs with flipped bits.
#[derive(Debug, Default)]
struct CorruptionCounts {
    /// Logs that opened with acknowledged data missing.
    broken: u64,
    /// Logs that failed to open, because the corruption was detected.
    noticed: u64,
    /// Logs that opened with no data missing.
    harmless: u64,
}

/// Counts how log recovery handles flipped bits over many seeds. For each seed, this writes a log, and
/// interrupts it with a kill or a power cut after `calls(seed)` disk calls. It then flips `bits` bits and
/// reopens the log.
///
/// `spares` takes the disk and the number of bits flipped so far, and returns a predicate for the bytes that
/// must not be flipped.
fn flip_bits_everywhere<F: Fn(&str, usize) -> bool>(
    groups: &Plan,
    calls: impl Fn(u64) -> u64,
    bits: u64,
    spares: impl Fn(&SimDisk, u64) -> F,
) -> CorruptionCounts {
    let mut corrupted = CorruptionCounts::default();
    for seed in 0..4000_u64 {
        let mut disk = SimDisk::new(seed);
        let is_idle_after = |turn| turn + 1 == groups.len() || (seed / 8).is_multiple_of(turn as u64 % 3 + 2);
        let expected = write_until(&disk, groups, Acknowledge::WhenDurable, calls(seed), is_idle_after);
        if seed.is_multiple_of(2) {
            disk.kill();
        } else {
            disk.cut_power();
        }
        if seed / 2 % 2 == 0 {
            put(&mut disk, "draft", &[7; 100]);
        }
        for before in 0..bits {
            disk.flip_bit(spares(&disk, before));
        }
        match open(&disk) {
            Ok((_, found)) if expected.allows(&found) => corrupted.harmless += 1,
            Ok(_) => corrupted.broken += 1,
            Err(_) => corrupted.noticed += 1,
        }
    }
    corrupted
}

#[test]
fn flipped_bit_loses_nothing_unless_undetectable() {
    let any_call = |seed| 5 + seed / 4 % 100;
    let one = flip_bits_everywhere(&GROUPS, any_call, 1, |disk, _| bit_flips::is_protected(disk, false));
    assert_eq!(one.broken, 0);
    assert!(one.noticed > 2 * one.harmless, "most of the flipped bits matter: {one:?}");
    let any = flip_bits_everywhere(&GROUPS, any_call, 1, |_, _| |_: &str, _| false);
    assert!(any.broken > 50, "without protected bits, data is lost: {any:?}");
}

/// The log must persist its sync position (the mark) before it erases a segment's stale bytes. Otherwise,
/// after a crash in between, recovery would mistake a flipped bit in the preceding group for a torn write.
#[test]
fn corruption_before_erased_stale_bytes_is_detected() {
    let swept = flip_bits_everywhere(
        &SWEPT,
        |seed| 20 + seed / 4 % 40,
        1,
        |disk, _| bit_flips::is_protected(disk, false),
    );
    assert_eq!(swept.broken, 0);
}

/// Corruption in the last batch of entries can only be detected with the persisted sync position (the mark),
/// which has no second copy. Two flipped bits must not lose data unless the second bit hits the mark.
#[test]
fn second_flipped_bit_loses_nothing_except_the_mark() {
    let two = flip_bits_everywhere(
        &GROUPS,
        |_| u64::MAX,
        2,
        |disk, before| bit_flips::is_protected(disk, before > 0),
    );
    assert_eq!(two.broken, 0);
    let any = flip_bits_everywhere(&GROUPS, |_| u64::MAX, 2, |disk, _| bit_flips::is_protected(disk, false));
    assert!(any.broken > 0, "if the mark may rot, data is lost: {any:?}");
}

#[test]
fn run_is_identical_when_repeated() {
    let run = |seed| {
        let disk = SimDisk::new(seed);
        write_all(&disk, Acknowledge::WhenDurable);
        let rest = disk.cut_power();
        (disk.digest(), disk.image(), disk.calls(), rest)
    };
    assert_eq!(run(7), run(7));
    assert_ne!(run(7).0, run(8).0, "another seed gives another order");
}
