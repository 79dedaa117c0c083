//! Tests attachments, the immutable state files that snapshots refer to. After a power failure, an attachment
//! must be either complete or absent, and corruption of one block must leave the other blocks readable.
#![expect(clippy::unwrap_used, reason = "a test may panic")]

use crate::common::{extend, open};
use bytes::Bytes;
use raft::machine::Attachment;
use sha2::{Digest as _, Sha256};
use wal::attachment::{Sums, file_name};
use wal::{Completion, MemoryDisk, Operation, Source, Wal};

const BLOCK: usize = 16 << 10;

/// Returns test data that fills two checksum blocks and part of a third.
fn content() -> Vec<u8> {
    (0..=250).cycle().take(2 * BLOCK + 100).collect()
}

fn attachment(content: &[u8]) -> Attachment {
    Attachment { length: content.len() as u64, hash: Sha256::digest(content).into() }
}

fn give(wal: &mut Wal<MemoryDisk>, source: Source, number: u64, content: &[u8]) {
    wal.begin_attachment(source, number).unwrap();
    for part in content.chunks(10_000) {
        wal.add_to_attachment(source, Bytes::copy_from_slice(part));
        wal.sync_attachment(source);
    }
}

fn run(wal: &mut Wal<MemoryDisk>, disk: &MemoryDisk) -> Vec<Completion> {
    let mut completions = Vec::new();
    while let Some((ticket, result)) = disk.run_one() {
        completions.extend(wal.completed(ticket, result));
    }
    completions
}

fn store(wal: &mut Wal<MemoryDisk>, disk: &MemoryDisk, number: u64, content: &[u8]) {
    give(wal, Source::Taken, number, content);
    wal.finish_attachment(Source::Taken, None).unwrap();
    let done = Completion::Attached(Source::Taken, number, attachment(content));
    assert!(run(wal, disk).contains(&done));
}

#[test]
fn attachment_is_read_in_any_parts() {
    let disk = MemoryDisk::new();
    let (mut wal, _) = open(&disk).unwrap();
    let content = content();
    store(&mut wal, &disk, 1, &content);
    store(&mut wal, &disk, 2, b"short");
    store(&mut wal, &disk, 3, b"");
    disk.cut_power(|| false);
    let (mut wal, _) = open(&disk).unwrap();
    assert!(wal.has_attachment(1, attachment(&content)) && wal.has_attachment(3, attachment(b"")));
    assert!(!wal.has_attachment(2, attachment(b"other")) && !wal.has_attachment(4, attachment(b"short")));
    for (offset, length) in [(0, 10), (BLOCK - 1, 2), (BLOCK, BLOCK), (5, 2 * BLOCK), (2 * BLOCK, usize::MAX)]
    {
        let part = wal.read_attachment(1, offset as u64, length).unwrap();
        assert_eq!(part, content[offset..offset.saturating_add(length).min(content.len())]);
    }
    assert_eq!(wal.read_attachment(2, 5, 9).unwrap(), "", "there is nothing after the end");
}

#[test]
fn draft_is_synced_while_it_grows() {
    let disk = MemoryDisk::new();
    let (mut wal, _) = open(&disk).unwrap();
    disk.fail(Operation::Sync, 2, std::io::ErrorKind::Other);
    give(&mut wal, Source::Taken, 1, &vec![7; 1 << 20]);
    let completions = run(&mut wal, &disk);
    assert!(matches!(completions[..], [Completion::FilingGivenUp(Source::Taken, _)]), "{completions:?}");
}

#[test]
fn format_is_unchanged() {
    let disk = MemoryDisk::new();
    let (mut wal, _) = open(&disk).unwrap();
    store(&mut wal, &disk, 7, b"one part");
    let file = disk.contents("000000000007.events").unwrap();
    let mut expected = b"one part".to_vec();
    expected.extend(crc32c::crc32c(b"one part").to_le_bytes());
    expected.extend(Sha256::digest(b"one part"));
    expected.extend(8_u64.to_le_bytes());
    expected.extend(crc32c::crc32c(&expected[8..]).to_le_bytes());
    assert_eq!(file, expected);
}

#[test]
fn power_failure_at_any_call_leaves_it_complete_or_absent() {
    let content = content();
    for calls in 0.. {
        let mut over = false;
        for kept in 0_u32..8 {
            let disk = MemoryDisk::new();
            let (mut wal, _) = open(&disk).unwrap();
            extend(&mut wal, 1, &[100, 100]);
            give(&mut wal, Source::Taken, 1, &content);
            wal.finish_attachment(Source::Taken, None).unwrap();
            let mut is_named = false;
            let mut left = calls;
            while left > 0
                && let Some((ticket, result)) = disk.run_one()
            {
                left -= 1;
                is_named |= matches!(wal.completed(ticket, result), Some(Completion::Attached(..)));
            }
            over = left > 0;
            let mut asked = 0;
            disk.cut_power(|| {
                asked += 1;
                kept >> (asked % 3) & 1 == 1
            });
            let (mut wal, recovered) = open(&disk).unwrap();
            assert_eq!(recovered.entries.len(), 2, "the log is not affected");
            let found = disk.contents(&file_name(1)).is_some();
            assert!(found || !is_named, "lost after {calls} calls, although it was reported as durable");
            assert_eq!(
                wal.has_attachment(1, attachment(&content)),
                found,
                "an attachment with its final name is complete"
            );
            assert!(!disk.image().into_keys().any(|name| name.contains(".part")), "after {calls} calls");
        }
        if over {
            assert!(calls > 5, "{calls} calls are too few for all steps");
            break;
        }
    }
}

#[test]
fn damage_is_detected_in_its_block_only() {
    let disk = MemoryDisk::new();
    let (mut wal, _) = open(&disk).unwrap();
    let content = content();
    store(&mut wal, &disk, 1, &content);
    let file = disk.contents(&file_name(1)).unwrap();
    for byte in (0..content.len()).step_by(97).chain(content.len()..file.len()) {
        let mut damaged = file.clone();
        damaged[byte] ^= 1 << (byte % 8);
        let read = |offset: u64, length: usize| {
            let begin = usize::try_from(offset).unwrap().min(damaged.len());
            Ok(damaged[begin..(begin + length).min(damaged.len())].to_vec())
        };
        let sums = Sums::read(damaged.len() as u64, read);
        assert_eq!(sums.is_err(), byte >= content.len(), "byte {byte}");
        let Ok(sums) = sums else { continue };
        for block in 0..3 {
            let length = BLOCK.min(content.len() - block * BLOCK);
            let part = sums.part((block * BLOCK) as u64, length, read);
            assert_eq!(part.is_err(), byte / BLOCK == block, "byte {byte}, block {block}");
        }
    }
    for length in 0..file.len().min(200) {
        let short = |offset: u64, wanted: usize| {
            let begin = usize::try_from(offset).unwrap();
            Ok(file[begin..length.min(begin + wanted)].to_vec())
        };
        assert!(Sums::read(length as u64, short).is_err(), "only {length} bytes are left");
    }
}

#[test]
fn fetched_attachment_is_compared_with_the_expected_one() {
    let disk = MemoryDisk::new();
    let (mut wal, _) = open(&disk).unwrap();
    give(&mut wal, Source::Fetched, 1, b"other");
    assert!(wal.finish_attachment(Source::Fetched, Some(attachment(b"right"))).is_err());
    run(&mut wal, &disk);
    assert!(!wal.files_attachment(Source::Fetched));
    assert_eq!(disk.contents(&file_name(1)), None);
    give(&mut wal, Source::Fetched, 1, b"right");
    wal.finish_attachment(Source::Fetched, Some(attachment(b"right"))).unwrap();
    run(&mut wal, &disk);
    assert!(wal.has_attachment(1, attachment(b"right")));
}

#[test]
fn full_disk_abandons_only_the_attachment() {
    let disk = MemoryDisk::new();
    let (mut wal, _) = open(&disk).unwrap();
    extend(&mut wal, 1, &[100]);
    let used: usize = disk.image().values().map(Vec::len).sum();
    disk.set_capacity(used as u64 + 20_000);
    give(&mut wal, Source::Taken, 1, &content());
    let given_up =
        |completion: &Completion| matches!(completion, Completion::FilingGivenUp(Source::Taken, _));
    assert_eq!(run(&mut wal, &disk).iter().filter(|completion| given_up(completion)).count(), 1);
    assert!(!wal.files_attachment(Source::Taken));
    disk.set_capacity(u64::MAX);
    store(&mut wal, &disk, 1, &content());
}
