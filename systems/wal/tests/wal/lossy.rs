//! Tests `LossyDisk`. Dropping the disk has the same effect as killing the process.
#![expect(clippy::unwrap_used, reason = "a test may panic")]

use std::collections::BTreeMap;
use std::path::Path;
use std::sync::atomic::Ordering;

use crate::common::{group, identity, names, options};
use bytes::Bytes;
use rand::{Rng, RngExt, SeedableRng};
use rand_chacha::ChaCha8Rng;
use wal::{Completion, DirectoryDisk, Disk, Hardware, LossyDisk, MemoryDisk, Ticket, Wal};

fn open(directory: &Path) -> LossyDisk {
    LossyDisk::open(directory, Hardware::default(), |_, _| {}).unwrap()
}

fn write(disk: &mut impl Disk, name: &str, text: &'static [u8]) -> Ticket {
    let file = disk.open(name).unwrap();
    disk.write_at(file, 0, Bytes::from_static(text))
}

fn sync(disk: &mut impl Disk, name: &str) -> Ticket {
    let file = disk.open(name).unwrap();
    disk.sync(file)
}

fn contents(disk: &mut impl Disk) -> BTreeMap<String, Vec<u8>> {
    let mut all = BTreeMap::new();
    for name in disk.list().unwrap() {
        let file = disk.open(&name).unwrap();
        let length = usize::try_from(disk.len(file).unwrap()).unwrap();
        let bytes = disk.read_at(file, 0, length).unwrap();
        assert_eq!(bytes.len(), length, "{name}");
        all.insert(name, bytes);
    }
    all.remove("lock");
    all
}

#[test]
fn only_unsynced_changes_are_lost() {
    let directory = tempfile::tempdir().unwrap();
    let mut disk = open(directory.path());
    write(&mut disk, "log", b"synced");
    sync(&mut disk, "log");
    disk.sync_dir();
    let last = write(&mut disk, "log", b"unsyn");
    disk.wait(last).unwrap();
    assert_eq!(contents(&mut disk)["log"], b"unsynd", "the process itself sees unsynced changes");
    assert_eq!(disk.unsynced().load(Ordering::Relaxed), 5);
    drop(disk);
    assert_eq!(LossyDisk::unsynced_in(directory.path()), Some(5), "the file has the number of lost bytes");
    let mut disk = open(directory.path());
    assert_eq!(contents(&mut disk)["log"], b"synced");
    assert_eq!(disk.lost_before(), 5);
    drop(disk);
    assert_eq!(open(directory.path()).lost_before(), 0, "a loss is reported once");
}

#[test]
fn unsynced_names_are_lost_with_synced_files() {
    let directory = tempfile::tempdir().unwrap();
    let mut disk = open(directory.path());
    write(&mut disk, "old", b"old");
    sync(&mut disk, "old");
    let certain = disk.sync_dir();
    disk.wait(certain).unwrap();
    disk.rename("old", "new");
    write(&mut disk, "fresh", b"fresh");
    let last = sync(&mut disk, "fresh");
    disk.wait(last).unwrap();
    assert_eq!(contents(&mut disk).into_keys().collect::<Vec<_>>(), ["fresh", "new"]);
    drop(disk);
    let mut disk = open(directory.path());
    assert_eq!(contents(&mut disk), BTreeMap::from([("old".to_owned(), b"old".to_vec())]));
    drop(disk);
    let left = std::fs::read_dir(directory.path()).unwrap().count();
    assert_eq!(left, 3, "the file, the lock and the count; unnamed files are removed");
}

#[test]
fn real_disk_keeps_unsynced_changes() {
    let directory = tempfile::tempdir().unwrap();
    let mut disk = DirectoryDisk::open(directory.path(), |_, _| {}).unwrap();
    write(&mut disk, "log", b"unsynced");
    drop(disk);
    let mut disk = open(directory.path());
    assert_eq!(contents(&mut disk)["log"], b"unsynced");
}

/// Applies the same random changes to a `LossyDisk` and a `MemoryDisk`, and compares their contents after
/// each step.
fn random_run(seed: u64, skips_sync: bool) -> Result<(), String> {
    let mut rng = ChaCha8Rng::seed_from_u64(seed);
    let directory = tempfile::tempdir().unwrap();
    let mut lossy = open(directory.path());
    let mut memory = MemoryDisk::new();
    for step in 0..80 {
        let name = format!("f{}", rng.random_range(0..3));
        let there = memory.list().unwrap().contains(&name);
        let last = match rng.random_range(0..16) {
            0..6 => {
                let (offset, byte) = (rng.random_range(0..50), u8::try_from(rng.next_u32() % 256).unwrap());
                let bytes = Bytes::from(vec![byte; rng.random_range(1..50)]);
                let (a, b) = (lossy.open(&name).unwrap(), memory.open(&name).unwrap());
                memory.write_at(b, offset, bytes.clone());
                lossy.write_at(a, offset, bytes)
            }
            6..8 => {
                let length = rng.random_range(0..60);
                let (a, b) = (lossy.open(&name).unwrap(), memory.open(&name).unwrap());
                memory.set_len(b, length);
                lossy.set_len(a, length)
            }
            8..11 => {
                sync(&mut memory, &name);
                if skips_sync {
                    let file = lossy.open(&name).unwrap();
                    lossy.write_at(file, 0, Bytes::new())
                } else {
                    sync(&mut lossy, &name)
                }
            }
            11 if there => {
                let to = format!("f{}", rng.random_range(0..3));
                memory.rename(&name, &to);
                lossy.rename(&name, &to)
            }
            12 if there => {
                memory.remove(&name);
                lossy.remove(&name)
            }
            13 | 14 => {
                memory.sync_dir();
                lossy.sync_dir()
            }
            15 => {
                memory.cut_power(|| false);
                drop(lossy);
                lossy = open(directory.path());
                lossy.sync_dir()
            }
            _ => continue,
        };
        lossy.wait(last).map_err(|error| format!("step {step}: {error}"))?;
        while let Some((ticket, result)) = memory.run_one() {
            result.unwrap_or_else(|error| panic!("step {step}: {ticket:?}: {error}"));
        }
        let (found, wanted) = (contents(&mut lossy), contents(&mut memory));
        if found != wanted {
            return Err(format!("step {step}: found {found:?}, wanted {wanted:?}"));
        }
    }
    Ok(())
}

#[test]
fn lossy_disk_behaves_like_the_disk_in_memory() {
    for seed in 0..60 {
        random_run(seed, false).unwrap_or_else(|error| panic!("seed {seed}: {error}"));
    }
}

/// Checks that `random_run` can fail, by skipping the file syncs on the `LossyDisk`.
#[test]
fn disk_that_does_not_sync_is_detected() {
    let caught = (0..20).filter(|&seed| random_run(seed, true).is_err()).count();
    assert!(caught > 10, "only {caught} of 20 runs noticed");
}

#[test]
fn log_keeps_every_durable_group() {
    let directory = tempfile::tempdir().unwrap();
    let mut reported = 0;
    for open_and_append in 1..6 {
        let (mut wal, recovered) = Wal::open(open(directory.path()), &identity(), options()).unwrap();
        assert_eq!(recovered.entries.len(), reported, "{}", names(&recovered));
        assert_eq!(recovered.cut, None, "in run {open_and_append}");
        for _ in 0..4 {
            let number = wal.append(group(wal.last(), open_and_append, &[90, 10])).unwrap();
            assert_eq!(wal.settle(), Some(Completion::Durable(number)));
            reported += 2;
        }
    }
}

/// Killing a process doesn't reveal a missing sync on an ordinary disk, which is why `LossyDisk` exists.
#[cfg(feature = "bugs")]
#[test]
fn log_that_never_syncs_is_detected_on_a_lossy_disk_only() {
    let without_sync = wal::Options { bugs: raft::Bugs::of([raft::Bug::SkipSync]), ..options() };
    let (real, lossy) = (tempfile::tempdir().unwrap(), tempfile::tempdir().unwrap());
    for found in [0, 2] {
        let disk = DirectoryDisk::open(real.path(), |_, _| {}).unwrap();
        assert_eq!(open_and_append(disk, without_sync), found);
    }
    for _ in 0..2 {
        assert_eq!(open_and_append(open(lossy.path()), without_sync), 0, "all acknowledged entries are lost");
    }
}

/// Opens a log and appends two entries, waiting until they are reported as durable. Returns the number of
/// entries that the log had before.
#[cfg(feature = "bugs")]
fn open_and_append(disk: impl Disk, options: wal::Options) -> usize {
    let (mut wal, recovered) = Wal::open(disk, &identity(), options).unwrap();
    let number = wal.append(group(wal.last(), 1, &[90, 10])).unwrap();
    assert_eq!(wal.settle(), Some(Completion::Durable(number)));
    recovered.entries.len()
}

#[test]
fn all_changes_fail_after_one_failure() {
    let directory = tempfile::tempdir().unwrap();
    let mut disk = open(directory.path());
    let fine = write(&mut disk, "log", b"one");
    let failed = disk.remove("no such file");
    assert_eq!(disk.wait(failed).unwrap_err().kind(), std::io::ErrorKind::NotFound);
    let later = write(&mut disk, "log", b"two");
    assert!(disk.wait(later).is_err());
    disk.wait(fine).unwrap();
    assert_eq!(contents(&mut disk)["log"], b"one");
}

#[test]
fn locked_directory_is_rejected() {
    let directory = tempfile::tempdir().unwrap();
    let _first = open(directory.path());
    let second = LossyDisk::open(directory.path(), Hardware::default(), |_, _| {}).err().unwrap();
    assert!(second.to_string().contains("in use"), "{second}");
}
