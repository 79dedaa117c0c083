//! Tests recovery from power failures and bit flips. A torn write is truncated, and corruption of
//! acknowledged data is an error.
#![expect(clippy::unwrap_used, reason = "a test may panic")]

use crate::common::{entry, extend, group, identity, names, open, options, write};
use raft::{EntryId, HardState, Index, NodeId, Persist, PersistId, Suffix, Term};
use wal::{Completion, Group, Identity, MemoryDisk, OpenError, Operation, Options, Reason, Recovered, Wal};

/// The on-disk size of an entry with a 20-byte command.
const RECORD: usize = 75;

/// Creates a log with four entries in three writes. The persisted sync position (the mark) is still at the
/// start of the log.
fn three_groups() -> (MemoryDisk, Wal<MemoryDisk>) {
    let disk = MemoryDisk::new();
    let (mut wal, _) = open(&disk).unwrap();
    extend(&mut wal, 1, &[20]);
    extend(&mut wal, 1, &[20, 20]);
    extend(&mut wal, 1, &[20]);
    (disk, wal)
}

fn expect_corrupt(disk: &MemoryDisk) -> wal::Corrupt {
    let before = disk.image();
    let error = match open(disk) {
        Err(OpenError::Corrupt(corrupt)) => corrupt,
        Err(other) => panic!("unexpected error: {other}"),
        Ok((_, recovered)) => panic!("opened with {}", names(&recovered)),
    };
    assert_eq!(disk.image(), before, "a rejected log must not be changed");
    error
}

#[test]
fn written_log_is_read_back() {
    let (disk, wal) = three_groups();
    let chain = wal.chain_at(Index(4));
    disk.cut_power(|| false);
    let (wal, recovered) = open(&disk).unwrap();
    assert_eq!(names(&recovered), "1@t1 2@t1 3@t1 4@t1");
    assert_eq!(recovered.hard.term, Term(1));
    assert_eq!(recovered.entries[2], entry(3, 1, 20));
    assert_eq!(recovered.cut, None);
    assert_eq!(wal.chain_at(Index(4)), chain);
}

#[test]
fn tail_torn_at_any_byte_is_cut() {
    let (disk, mut wal) = three_groups();
    let before = disk.contents("00000001.seg").unwrap();
    extend(&mut wal, 1, &[5, 5]);
    let after = disk.contents("00000001.seg").unwrap();
    let differs: Vec<usize> = (0..after.len()).filter(|&at| before[at] != after[at]).collect();
    for at in differs[0]..=*differs.last().unwrap() {
        // Tear the write at byte `at` in both ways: keep only the bytes before it, or only the bytes from
        // there on.
        let beginning = [&after[..at], &before[at..]].concat();
        let end = [&before[..at], &after[at..]].concat();
        for torn in [beginning, end] {
            let disk = disk.copy();
            disk.put("00000001.seg", Some(&torn));
            let (mut wal, recovered) = open(&disk).unwrap();
            let kept = recovered.entries.len();
            assert!((4..=6).contains(&kept), "torn at {at}: {}", names(&recovered));
            let whole = torn == before || torn == after;
            assert!(!whole || recovered.cut.is_none(), "torn at {at}: there is nothing to cut");
            // Append over the torn write. The next recovery must not bring back any of the discarded entries.
            extend(&mut wal, 2, &[3]);
            let (_, again) = open(&disk).unwrap();
            assert_eq!(again.entries.len(), kept + 1, "torn at {at}");
            assert_eq!(again.entries.last(), Some(&entry(kept as u64 + 1, 2, 3)));
        }
    }
}

#[test]
fn changed_bit_before_a_later_group_is_rejected() {
    let (disk, _wal) = three_groups();
    for byte in 128..128 + 3 * RECORD {
        let disk = disk.copy();
        disk.flip("00000001.seg", byte * 8 + byte % 8);
        let corrupt = expect_corrupt(&disk);
        let place = (byte - 128) / RECORD;
        assert_eq!(corrupt.file, "00000001.seg");
        assert_eq!(corrupt.offset, (128 + place * RECORD) as u64, "bit in byte {byte}: {corrupt}");
        assert_eq!(corrupt.entry, Some(Index(place as u64 + 1)));
    }
}

#[test]
fn damage_to_last_group_is_detected_by_the_mark() {
    let (disk, mut wal) = three_groups();
    let last = 128 + 3 * RECORD;
    let unmarked = disk.copy();
    unmarked.flip("00000001.seg", last * 8);
    assert_eq!(names(&open(&unmarked).unwrap().1), "1@t1 2@t1 3@t1", "nothing follows, so it looks torn");
    wal.idle();
    wal.settle();
    let marked = disk.copy();
    marked.flip("00000001.seg", last * 8);
    assert_eq!(expect_corrupt(&marked).offset, last as u64);
    let blanked = disk.copy();
    blanked.blank("00000001.seg", last..last + RECORD);
    assert_eq!(expect_corrupt(&blanked).reason, Reason::Blank);
}

/// The last write continues into a new segment, whose header is then corrupted. This can't be a torn write,
/// because a header is synced before any records are written after it.
#[test]
fn damaged_header_before_part_of_last_group_is_rejected() {
    let (disk, mut wal) = three_groups();
    extend(&mut wal, 1, &[20, 200]);
    assert!(disk.contents("00000002.seg").unwrap()[128..].iter().any(|&byte| byte != 0));
    for byte in 0..128 {
        let disk = disk.copy();
        disk.flip("00000002.seg", byte * 8 + byte % 8);
        let corrupt = expect_corrupt(&disk);
        assert_eq!((corrupt.file.as_str(), corrupt.offset), ("00000002.seg", 0), "bit in byte {byte}");
    }
}

#[test]
fn mark_moves_on_while_the_log_is_never_idle() {
    let disk = MemoryDisk::new();
    let open =
        || Wal::open(disk.clone(), &identity(), Options { segment_size: 16 << 20, ..options() }).unwrap();
    let (mut wal, _) = open();
    let mut marks = Vec::new();
    for _ in 0..12 {
        extend(&mut wal, 1, &[1 << 20]);
        marks.push(wal.mark().synced.offset >> 20);
    }
    assert_eq!(marks, [0, 0, 0, 0, 4, 4, 4, 4, 8, 8, 8, 8]);
    disk.cut_power(|| false);
    assert_eq!(open().1.entries.len(), 12);
}

#[test]
fn damage_after_a_clean_stop_is_detected() {
    let (disk, wal) = three_groups();
    wal.close().unwrap();
    disk.blank("00000001.seg", 128 + 3 * RECORD..128 + 4 * RECORD);
    assert_eq!(expect_corrupt(&disk).entry, Some(Index(4)));
}

#[test]
fn missing_page_before_a_later_group_is_rejected() {
    let (disk, _wal) = three_groups();
    disk.blank("00000001.seg", 128 + RECORD..128 + 3 * RECORD);
    let corrupt = expect_corrupt(&disk);
    assert_eq!((corrupt.entry, corrupt.reason), (Some(Index(2)), Reason::Blank));
}

#[test]
fn truncated_records_stay_invalid() {
    let (disk, mut wal) = three_groups();
    // Replace entry 2 with an entry from term 2. This truncates entries 3 and 4, but their bytes stay on
    // disk.
    write(&mut wal, group(EntryId::new(1, 1), 2, &[20]));
    let (mut wal, recovered) = open(&disk).unwrap();
    assert_eq!(names(&recovered), "1@t1 2@t2");
    // Append another entry, and simulate losing that write. Recovery must still ignore the truncated records
    // that the write would have overwritten.
    let before = disk.image();
    extend(&mut wal, 2, &[20]);
    let torn = disk.copy();
    torn.put("00000001.seg", before.get("00000001.seg").map(Vec::as_slice));
    assert_eq!(names(&open(&torn).unwrap().1), "1@t1 2@t2");
}

/// The next entry doesn't fit in the truncated segment and starts a new segment, so no new record overwrites
/// the truncated records.
#[test]
fn truncated_records_in_a_complete_segment_stay_invalid() {
    let (disk, mut wal) = three_groups();
    write(&mut wal, group(EntryId::new(3, 1), 2, &[400]));
    wal.idle();
    wal.settle();
    assert_eq!(names(&open(&disk).unwrap().1), "1@t1 2@t1 3@t1 4@t2");
}

#[test]
fn power_failure_in_truncation_leaves_old_or_new_log() {
    let base = MemoryDisk::new();
    let (mut wal, _) = open(&base).unwrap();
    for _ in 0..6 {
        extend(&mut wal, 1, &[100, 100]);
    }
    assert!(base.contents("00000003.seg").is_some(), "the truncation must affect several segments");
    drop(wal);
    let mut seen = std::collections::BTreeSet::new();
    for steps in 0.. {
        for kept in [false, true] {
            let disk = base.copy();
            let (mut wal, _) = open(&disk).unwrap();
            let number = wal.append(group(EntryId::new(2, 1), 2, &[30, 30])).unwrap();
            let mut durable = false;
            for _ in 0..steps {
                let Some((ticket, result)) = disk.run_one() else { break };
                durable |= wal.completed(ticket, result) == Some(Completion::Durable(number));
            }
            disk.cut_power(|| kept);
            let (_, recovered) = open(&disk).unwrap();
            let names = names(&recovered);
            let old = recovered.entries.len() == 12 && !durable;
            let cut = recovered.entries.len() == 2 && !durable;
            assert!(old || cut || names.starts_with("1@t1 2@t1 3@t2"), "after {steps} steps: {names}");
            assert!(!durable || names == "1@t1 2@t1 3@t2 4@t2", "after {steps} steps: {names}");
            seen.insert(names);
            if durable && kept {
                assert!(seen.len() >= 3, "no power failure was in the middle of the truncation: {seen:?}");
                return;
            }
        }
    }
}

#[test]
fn writing_existing_entries_again_truncates_nothing() {
    let (disk, mut wal) = three_groups();
    let repeated: Vec<_> = (2..=5).map(|index| entry(index, 1, 20)).collect();
    let mut again = Group::default();
    let suffix = Suffix::new(EntryId::new(1, 1), repeated);
    again.add(Persist { id: PersistId(9), base: None, hard: None, suffix });
    wal.append(again).unwrap();
    disk.cut_power(|| false);
    assert_eq!(
        names(&open(&disk).unwrap().1),
        "1@t1 2@t1 3@t1 4@t1",
        "acknowledged entries must not be truncated"
    );
}

#[test]
fn segment_boundaries_depend_on_entries_only() {
    let sizes: Vec<usize> = (0..40).map(|n| n * 37 % 180).collect();
    let (one, two) = (MemoryDisk::new(), MemoryDisk::new());
    let (mut wal, _) = open(&one).unwrap();
    extend(&mut wal, 2, &sizes);
    let (mut wal, _) = open(&two).unwrap();
    extend(&mut wal, 1, &[500; 5]);
    write(&mut wal, group(EntryId::default(), 2, &sizes[..1]));
    for size in &sizes[1..] {
        wal.idle();
        extend(&mut wal, 2, &[*size]);
    }
    let headers = |disk: &MemoryDisk| -> Vec<(String, Vec<u8>)> {
        let image = disk.image().into_iter().filter(|(name, _)| name.contains(".seg"));
        image.map(|(name, bytes)| (name, bytes[..128].to_vec())).collect()
    };
    assert!(headers(&one).len() > 5);
    assert!(headers(&one) == headers(&two), "the headers differ");
    assert_eq!(open(&one).unwrap().1.entries, open(&two).unwrap().1.entries);
}

#[test]
fn entry_larger_than_a_segment_gets_its_own() {
    let disk = MemoryDisk::new();
    let (mut wal, _) = open(&disk).unwrap();
    extend(&mut wal, 1, &[10, 5000, 10]);
    assert!(disk.contents("00000002.seg").unwrap().len() > 5000);
    assert_eq!(names(&open(&disk).unwrap().1), "1@t1 2@t1 3@t1");
}

#[test]
fn missing_segment_is_named() {
    let disk = MemoryDisk::new();
    let (mut wal, _) = open(&disk).unwrap();
    for _ in 0..6 {
        extend(&mut wal, 1, &[100, 100]);
    }
    for (gone, file) in [("00000002.seg", "00000002.seg"), ("00000001.seg", "00000001.seg")] {
        let disk = disk.copy();
        disk.put(gone, None);
        let corrupt = expect_corrupt(&disk);
        assert_eq!((corrupt.file.as_str(), corrupt.reason), (file, Reason::Missing));
    }
    wal.close().unwrap();
    let last = disk.image().into_keys().rfind(|name| name.contains(".seg")).unwrap();
    disk.put(&last, None);
    let corrupt = expect_corrupt(&disk);
    assert_eq!((corrupt.file, corrupt.reason), (last, Reason::Missing));
}

#[test]
fn swapped_segments_are_rejected() {
    let disk = MemoryDisk::new();
    let (mut wal, _) = open(&disk).unwrap();
    for _ in 0..6 {
        extend(&mut wal, 1, &[100, 100]);
    }
    let image = disk.image();
    disk.put("00000002.seg", Some(&image["00000003.seg"]));
    disk.put("00000003.seg", Some(&image["00000002.seg"]));
    assert_eq!(expect_corrupt(&disk).file, "00000001.seg", "its end is where the log does not continue");
}

#[test]
fn directory_of_another_node_is_rejected() {
    let (disk, wal) = three_groups();
    drop(wal);
    let before = disk.image();
    let other =
        Identity { cluster: "test".into(), name: "n2".into(), node: NodeId(2), members: identity().members };
    let error = Wal::open(disk.clone(), &other, Options::default()).err().unwrap();
    let text = error.to_string();
    assert!(matches!(error, OpenError::WrongIdentity { .. }), "{text}");
    assert!(text.contains("n1 (\"n1\")") && text.contains("n2 (\"n2\")"), "{text}");
    assert_eq!(disk.image(), before);
}

#[test]
fn node_with_another_member_list_is_rejected() {
    let (disk, wal) = three_groups();
    drop(wal);
    let before = disk.image();
    let alone = Identity { members: vec!["n1".into()], ..identity() };
    let text = Wal::open(disk.clone(), &alone, Options::default()).err().unwrap().to_string();
    assert!(text.contains("with members n1, n2") && text.ends_with("with members n1"), "{text}");
    assert_eq!(disk.image(), before);
}

#[test]
fn log_without_identity_or_term_is_rejected() {
    let (disk, wal) = three_groups();
    drop(wal);
    let without_identity = disk.copy();
    without_identity.put("identity", None);
    assert_eq!(expect_corrupt(&without_identity).file, "identity");
    let without_term = disk.copy();
    without_term.put("hard", None);
    assert_eq!(expect_corrupt(&without_term).reason, Reason::Missing);
    let damaged = disk.copy();
    damaged.blank("hard", 0..8192);
    assert_eq!(expect_corrupt(&damaged).reason, Reason::HardState);
}

#[test]
fn term_older_than_the_log_is_rejected() {
    let disk = MemoryDisk::new();
    let (mut wal, _) = open(&disk).unwrap();
    extend(&mut wal, 1, &[10]);
    let old = disk.contents("hard").unwrap();
    extend(&mut wal, 2, &[10]);
    disk.put("hard", Some(&old));
    assert_eq!(expect_corrupt(&disk).reason, Reason::TermBehindLog);
}

#[test]
fn crash_during_first_start_is_recoverable() {
    // `open` blocks on the disk, so simulate the crash by failing an operation after `successes` successful
    // calls.
    for operation in
        [Operation::Write, Operation::SetLen, Operation::Sync, Operation::Rename, Operation::SyncDir]
    {
        for successes in 0..3 {
            for kept in 0_u32..32 {
                let disk = MemoryDisk::new();
                disk.fail(operation, successes, std::io::ErrorKind::Other);
                let first = open(&disk);
                assert!(
                    first.is_ok() || matches!(first, Err(OpenError::Disk(_))),
                    "{operation:?} {successes}"
                );
                // Keep or lose each unsynced change according to a repeating five-bit pattern.
                let mut asked = 0;
                disk.cut_power(|| {
                    asked += 1;
                    kept >> (asked % 5) & 1 == 1
                });
                disk.fail(Operation::Write, usize::MAX, std::io::ErrorKind::Other);
                let (_, recovered) = open(&disk).unwrap();
                assert!(recovered.entries.is_empty());
            }
        }
    }
}

#[test]
fn no_group_is_durable_after_a_disk_failure() {
    type Break = fn(&MemoryDisk);
    let breaks: [(Break, &str); 3] = [
        (|disk| disk.fail(Operation::Sync, 0, std::io::ErrorKind::Other), "writing 00000001.seg"),
        (|disk| disk.fail(Operation::Write, 1, std::io::ErrorKind::Other), "writing"),
        (|disk| disk.set_capacity(0), "writing 00000001.seg"),
    ];
    for (fault, expected) in breaks {
        let (disk, mut wal) = three_groups();
        fault(&disk);
        wal.append(group(wal.last(), 1, &[10])).unwrap();
        let mut completions = Vec::new();
        while let Some((ticket, result)) = disk.run_one() {
            completions.extend(wal.completed(ticket, result));
        }
        let [Completion::Failed(failure)] = &completions[..] else { panic!("{completions:?}") };
        assert!(failure.to_string().contains(expected), "{failure}");
        assert!(wal.append(group(wal.last(), 1, &[10])).is_err(), "a failure is final");
        assert!(wal.close().is_err());
    }
}

#[test]
fn vote_is_durable_before_entries_of_its_term() {
    let disk = MemoryDisk::new();
    let (mut wal, _) = open(&disk).unwrap();
    let mut both = group(wal.last(), 5, &[10]);
    both.add(Persist {
        id: PersistId(2),
        base: None,
        hard: Some(HardState { term: Term(5), vote: Some(NodeId(3)) }),
        suffix: None,
    });
    wal.append(both).unwrap();
    let mut terms = Vec::new();
    while let Some((ticket, result)) = disk.run_one() {
        wal.completed(ticket, result);
        let copy = disk.copy();
        let (_, recovered) = open(&copy).unwrap();
        terms.push((recovered.hard.term.0, recovered.entries.len()));
    }
    assert!(!terms.contains(&(0, 1)), "an entry was written before its term: {terms:?}");
    disk.cut_power(|| false);
    assert_eq!(open(&disk).unwrap().1.hard, HardState { term: Term(5), vote: Some(NodeId(3)) });
}

#[test]
fn unsynced_writes_of_killed_process_are_made_durable() {
    let (disk, mut wal) = three_groups();
    wal.append(group(wal.last(), 1, &[10])).unwrap();
    let written = disk.run_one().unwrap();
    assert!(written.1.is_ok());
    disk.kill();
    assert_eq!(names(&open(&disk).unwrap().1), "1@t1 2@t1 3@t1 4@t1 5@t1");
    disk.cut_power(|| false);
    assert_eq!(names(&open(&disk).unwrap().1), "1@t1 2@t1 3@t1 4@t1 5@t1");
}

/// After a failed sync, recovery can read data that is only in the page cache. It must make that data
/// durable, so that the recovered log survives a later power failure.
#[test]
fn recovered_log_is_durable_after_any_failed_sync() {
    let mut failures = 0;
    for successes in 0.. {
        let disk = MemoryDisk::new();
        let (mut wal, _) = open(&disk).unwrap();
        disk.fail(Operation::Sync, successes, std::io::ErrorKind::Other);
        // Each step is `((previous index, previous term), term, entry sizes)`. Together, they cover term
        // changes, new segments and a truncation.
        let steps: [((u64, u64), u64, &[usize]); 6] = [
            ((0, 0), 1, &[20]),
            ((1, 1), 1, &[20, 200]),
            ((3, 1), 1, &[200, 200]),
            ((2, 1), 2, &[20]),
            ((3, 2), 3, &[30, 30]),
            ((5, 3), 3, &[400]),
        ];
        let is_broken = steps.iter().any(|&((index, before), term, sizes)| {
            let begun = wal.append(group(EntryId::new(index, before), term, sizes));
            begun.is_err() || !matches!(wal.settle(), Some(Completion::Durable(_)))
        });
        if !is_broken {
            break;
        }
        failures += 1;
        disk.kill_and_repair();
        let (_, found) = open(&disk).unwrap();
        disk.cut_power(|| false);
        let (_, kept) = open(&disk).unwrap();
        assert_eq!(kept, Recovered { cut: kept.cut.clone(), ..found }, "after {successes} syncs");
    }
    assert!(failures > 10, "every step must have been interrupted: {failures}");
}
