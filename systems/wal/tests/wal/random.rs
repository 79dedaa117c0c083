//! Tests recovery with random sequences of batched appends, truncations and crashes. A crash may lose any
//! unsynced page. The recovered log must contain everything that was reported as durable, and must match a
//! state that the log once had.
#![expect(clippy::unwrap_used, reason = "a test may panic")]

use crate::common::{group, open};
use raft::{EntryId, Index};
use rand::{Rng, RngExt, SeedableRng};
use rand_chacha::ChaCha8Rng;
use wal::{Completion, GroupNumber, MemoryDisk, Wal};

/// A model of the states that the log may have after a crash.
struct Expected {
    acknowledged: Vec<EntryId>,
    /// The number of the append that is in flight, and the log's entries after that append.
    next: Option<(GroupNumber, Vec<EntryId>)>,
    term: u64,
}

impl Expected {
    fn acknowledge(&mut self, number: GroupNumber) {
        if let Some((_, log)) = self.next.take_if(|(in_flight, _)| *in_flight == number) {
            self.acknowledged = log;
        }
    }

    /// True if `found` is a legal log after a crash. It must be the acknowledged log, or a prefix of the log
    /// that the in-flight write produces. The prefix must include all entries that those two logs share.
    fn allows(&self, found: &[EntryId]) -> bool {
        if found == self.acknowledged {
            return true;
        }
        self.next.as_ref().is_some_and(|(_, next)| {
            let common = next.iter().zip(&self.acknowledged).take_while(|(a, b)| a == b).count();
            found.len() >= common && next.starts_with(found)
        })
    }
}

fn append(wal: &mut Wal<MemoryDisk>, expected: &mut Expected, rng: &mut ChaCha8Rng) {
    let mut log = expected.acknowledged.clone();
    if rng.random_ratio(1, 5) {
        expected.term += 1;
        log.truncate(log.len() - rng.random_range(0..=log.len().min(8)));
    }
    let after = log.last().copied().unwrap_or_default();
    let sizes: Vec<usize> = (0..rng.random_range(1..6)).map(|_| rng.random_range(0..200)).collect();
    log.extend((1..=sizes.len() as u64).map(|n| EntryId::new(after.index.0 + n, expected.term)));
    let number = wal.append(group(after, expected.term, &sizes)).unwrap();
    expected.next = Some((number, log));
}

/// Runs random appends and crashes, and returns an error if recovery loses acknowledged data. If `lies` is
/// true, the disk ignores syncs.
fn run(seed: u64, lies: bool) -> Result<(), String> {
    let mut rng = ChaCha8Rng::seed_from_u64(seed);
    let disk = MemoryDisk::new();
    let mut expected = Expected { acknowledged: Vec::new(), next: None, term: 1 };
    let (mut wal, _) = open(&disk).map_err(|error| error.to_string())?;
    if lies {
        disk.lie_about_sync();
    }
    for step in 0..200 {
        match rng.random_range(0..20) {
            0 => {
                let kept = rng.next_u32() % 101;
                if rng.random_ratio(1, 4) {
                    disk.kill();
                } else {
                    disk.cut_power(|| rng.next_u32() % 100 < kept);
                }
                let (opened, recovered) = open(&disk).map_err(|error| format!("step {step}: {error}"))?;
                wal = opened;
                let found: Vec<EntryId> = recovered.entries.iter().map(|entry| entry.id).collect();
                if !expected.allows(&found) {
                    let lost = &expected.acknowledged;
                    return Err(format!("step {step}: acknowledged {lost:?}, found {found:?}"));
                }
                let newest = expected.acknowledged.last().map_or(0, |entry| entry.term.0);
                if recovered.hard.term.0 < newest {
                    return Err(format!("step {step}: term {} after {newest}", recovered.hard.term));
                }
                assert_eq!(wal.last(), found.last().copied().unwrap_or_default());
                expected.acknowledged = found;
                expected.next = None;
            }
            1 => wal.idle(),
            2..=7 if !wal.is_busy() => append(&mut wal, &mut expected, &mut rng),
            _ => {
                let Some((ticket, result)) = disk.run_one() else { continue };
                if let Some(Completion::Durable(number)) = wal.completed(ticket, result) {
                    expected.acknowledge(number);
                }
            }
        }
    }
    Ok(())
}

const RUNS: u64 = 1_000;

#[test]
fn acknowledged_groups_survive_every_crash() {
    for seed in 0..RUNS {
        run(seed, false).unwrap_or_else(|error| panic!("seed {seed}: {error}"));
    }
}

/// Shows that the test above can fail, using a disk that ignores syncs.
#[test]
fn disk_that_does_not_sync_is_detected() {
    let caught = (0..50).filter(|&seed| run(seed, true).is_err()).count();
    assert!(caught > 25, "only {caught} of 50 runs noticed");
}

/// Checks that the `Expected` model detects data loss when an append is acknowledged before it is synced.
#[test]
fn acknowledgement_before_the_sync_is_detected() {
    let disk = MemoryDisk::new();
    let (mut wal, _) = open(&disk).unwrap();
    let mut rng = ChaCha8Rng::seed_from_u64(1);
    let mut expected = Expected { acknowledged: Vec::new(), next: None, term: 1 };
    append(&mut wal, &mut expected, &mut rng);
    while wal.is_busy()
        && disk.contents("00000001.seg").is_none_or(|bytes| bytes.iter().skip(128).all(|&byte| byte == 0))
    {
        let (ticket, result) = disk.run_one().unwrap();
        wal.completed(ticket, result);
    }
    let (number, _) = expected.next.clone().unwrap();
    expected.acknowledge(number);
    disk.cut_power(|| false);
    let (_, recovered) = open(&disk).unwrap();
    let found: Vec<EntryId> = recovered.entries.iter().map(|entry| entry.id).collect();
    assert!(!expected.allows(&found), "the group was not synced, but nothing was lost");
    assert_eq!(wal.last().index, Index(expected.acknowledged.len() as u64));
}
