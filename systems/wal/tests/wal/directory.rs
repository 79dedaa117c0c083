//! Tests `DirectoryDisk` on a real directory.

use std::io::ErrorKind;
use std::sync::mpsc::channel;

use crate::common::{group, identity, names, options};
use bytes::Bytes;
use raft::{EntryId, Index};
use wal::{Completion, DataDirectoryError, DirectoryDisk, Disk, Options, Wal};

#[test]
fn locked_directory_is_rejected() {
    let directory = tempfile::tempdir().unwrap();
    let first = DirectoryDisk::open(directory.path(), |_, _| {}).unwrap();
    let second = DirectoryDisk::open(directory.path(), |_, _| {}).err().unwrap();
    assert!(matches!(second, DataDirectoryError::InUse(_)), "{second}");
    assert!(second.to_string().contains(directory.path().to_str().unwrap()));
    drop(first);
    DirectoryDisk::open(directory.path(), |_, _| {}).unwrap();
}

#[test]
fn error_names_directory_that_cannot_be_created() {
    let directory = tempfile::tempdir().unwrap();
    let file = directory.path().join("file");
    std::fs::write(&file, b"not a directory").unwrap();
    let error = DirectoryDisk::open(&file, |_, _| {}).err().unwrap();
    assert!(error.to_string().contains(file.to_str().unwrap()), "{error}");
}

#[test]
fn log_on_a_real_disk_is_recovered() {
    let directory = tempfile::tempdir().unwrap();
    let (report, reports) = channel();
    let disk = DirectoryDisk::open(directory.path(), move |ticket, result| {
        // Ignore send errors, because the receiver is dropped at the end of the test.
        let _ = report.send((ticket, result));
    })
    .unwrap();
    let (mut wal, recovered) = Wal::open(disk, &identity(), options()).unwrap();
    assert!(recovered.entries.is_empty());
    for term in 1..20 {
        let number = wal.append(group(wal.last(), term, &[90, 10])).unwrap();
        let durable = reports.iter().find_map(|(ticket, result)| wal.completed(ticket, result));
        assert_eq!(durable, Some(Completion::Durable(number)));
    }
    wal.close().unwrap();
    let disk = DirectoryDisk::open(directory.path(), |_, _| {}).unwrap();
    let (wal, recovered) = Wal::open(disk, &identity(), options()).unwrap();
    assert_eq!(recovered.entries.len(), 38, "{}", names(&recovered));
    assert_eq!(recovered.cut, None);
    drop(wal);
}

#[test]
fn hashes_from_the_background_thread_match_those_of_recovery() {
    let directory = tempfile::tempdir().unwrap();
    let open = || {
        let disk = DirectoryDisk::open(directory.path(), |_, _| {}).unwrap();
        Wal::open(disk, &identity(), Options { segment_size: 1 << 20, ..Options::default() }).unwrap().0
    };
    let chains =
        |wal: &Wal<DirectoryDisk>| (0..=21).map(|index| wal.chain_at(Index(index))).collect::<Vec<_>>();

    // Each group is large enough for the background thread, and replaces the last entry of the previous one.
    let mut wal = open();
    let mut after = EntryId::default();
    for term in 1..10 {
        let number = wal.append(group(after, term, &[150_000; 3])).unwrap();
        assert_eq!(wal.settle(), Some(Completion::Durable(number)));
        after = EntryId::new(2 * term, term);
    }
    let written = chains(&wal);
    wal.close().unwrap();

    let mut wal = open();
    assert_eq!(wal.last(), EntryId::new(19, 9));
    assert_eq!(chains(&wal), written);

    wal.forget(Index(10));
    assert_eq!(wal.before(), Index(6));
    assert_eq!(chains(&wal)[6..], written[6..]);
    assert_eq!(wal.chain_at(Index(5)), None);
}

#[test]
fn all_changes_fail_after_one_failure() {
    let directory = tempfile::tempdir().unwrap();
    let mut disk = DirectoryDisk::open(directory.path(), |_, _| {}).unwrap();
    let file = disk.open("data").unwrap();
    let fine = disk.write_at(file, 0, Bytes::from_static(b"one"));
    disk.wait(fine).unwrap();
    let failed = disk.remove("no such file");
    assert_eq!(disk.wait(failed).unwrap_err().kind(), ErrorKind::NotFound);
    let later = disk.write_at(file, 0, Bytes::from_static(b"two"));
    assert_eq!(disk.wait(later).unwrap_err().kind(), ErrorKind::NotFound);
    disk.wait(fine).expect("earlier changes are not affected");
    assert_eq!(disk.read_at(file, 0, 10).unwrap(), b"one");
}

#[test]
fn failed_draft_write_leaves_disk_usable() {
    let directory = tempfile::tempdir().unwrap();
    std::os::unix::fs::symlink("/dev/full", directory.path().join("state.part")).unwrap();
    let mut disk = DirectoryDisk::open(directory.path(), |_, _| {}).unwrap();
    let draft = disk.open("state.part").unwrap();
    let written = disk.write_at(draft, 0, Bytes::from_static(b"one"));
    let file = disk.open("data").unwrap();
    let fine = disk.write_at(file, 0, Bytes::from_static(b"one"));
    disk.wait(fine).unwrap();
    assert_eq!(disk.wait(written).unwrap_err().kind(), ErrorKind::StorageFull);
}
