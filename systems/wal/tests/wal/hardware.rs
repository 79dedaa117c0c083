//! Tests fault injection on `DirectoryDisk` and `LossyDisk`.
#![expect(clippy::unwrap_used, reason = "a test may panic")]

use std::io::{self, ErrorKind};
use std::path::PathBuf;
use std::sync::mpsc::{Receiver, channel};
use std::time::Duration;

use bytes::Bytes;
use hooks::disk::{Control, Counts, DiskFaults};
use tempfile::TempDir;
use wal::{Completion, DirectoryDisk, Disk, Hardware, LossyDisk, Ticket, Wal};

use crate::common::{group, identity, options};

type Reports = Receiver<(Ticket, io::Result<()>)>;

/// A fixture that opens a `DirectoryDisk` or `LossyDisk` in a temporary directory, and injects faults into
/// it.
struct Machine {
    directory: TempDir,
    is_lossy: bool,
}

impl Machine {
    fn both() -> [Machine; 2] {
        [false, true].map(|is_lossy| Machine { directory: tempfile::tempdir().unwrap(), is_lossy })
    }

    fn faults(&self) -> PathBuf {
        self.directory.path().join("faults")
    }

    fn control(&self) -> Control {
        Control::open(&self.faults()).unwrap()
    }

    /// Opens the disk, as a newly started process would.
    fn disk(&self) -> (Box<dyn Disk>, Reports) {
        let data = self.directory.path().join("data");
        let hardware = Hardware::new(Duration::ZERO, Some(&self.faults())).unwrap();
        let (report, reports) = channel();
        let report = move |ticket, result| drop(report.send((ticket, result)));
        let disk: Box<dyn Disk> = if self.is_lossy {
            Box::new(LossyDisk::open(data, hardware, report).unwrap())
        } else {
            Box::new(DirectoryDisk::open_on(data, hardware, report).unwrap())
        };
        (disk, reports)
    }
}

fn write(disk: &mut impl Disk, name: &str, text: &'static [u8]) -> io::Result<()> {
    let file = disk.open(name)?;
    let written = disk.write_at(file, 0, Bytes::from_static(text));
    disk.wait(written)
}

fn content(disk: &mut impl Disk, name: &str) -> Vec<u8> {
    let file = disk.open(name).unwrap();
    disk.read_at(file, 0, 100).unwrap()
}

#[test]
fn full_disk_keeps_data_and_removes_files() {
    for machine in Machine::both() {
        let (mut disk, _reports) = machine.disk();
        write(&mut disk, "old", b"old").unwrap();
        write(&mut disk, "useless", b"useless").unwrap();
        machine.control().set(DiskFaults { is_full: true, ..DiskFaults::default() }).unwrap();
        assert_eq!(write(&mut disk, "new.part", b"new").unwrap_err().kind(), ErrorKind::StorageFull);
        let file = disk.open("useless").unwrap();
        let emptied = disk.set_len(file, 0);
        disk.wait(emptied).unwrap();
        let removed = disk.remove("useless");
        disk.wait(removed).unwrap();
        assert_eq!(write(&mut disk, "old", b"new").unwrap_err().kind(), ErrorKind::StorageFull);
        assert_eq!(content(&mut disk, "old"), b"old");
        let counts = Counts { rejected_writes: 2, fatal: 1, ..Counts::default() };
        assert_eq!(machine.control().counts().unwrap(), counts);
    }
}

#[test]
fn failed_sync_loses_data_on_a_lossy_disk() {
    for machine in Machine::both() {
        let (mut disk, _reports) = machine.disk();
        write(&mut disk, "log", b"synced").unwrap();
        let file = disk.open("log").unwrap();
        disk.sync(file);
        let named = disk.sync_dir();
        disk.wait(named).unwrap();
        machine.control().set(DiskFaults { failing_syncs: 1, ..DiskFaults::default() }).unwrap();
        write(&mut disk, "log", b"failed").unwrap();
        let failed = disk.sync(file);
        disk.wait(failed).unwrap_err();
        let repeated = disk.sync(file);
        disk.wait(repeated).unwrap_err();
        assert_eq!(content(&mut disk, "log"), b"failed", "the process itself still sees the data");
        drop(disk);
        let (mut disk, _reports) = machine.disk();
        let left: &[u8] = if machine.is_lossy { b"synced" } else { b"failed" };
        assert_eq!(content(&mut disk, "log"), left);
        let file = disk.open("log").unwrap();
        let synced = disk.sync(file);
        disk.wait(synced).unwrap();
        let lost = if machine.is_lossy { 6 } else { 0 };
        let counts = Counts { failed_syncs: 1, fatal: 1, lost, ..Counts::default() };
        assert_eq!(machine.control().counts().unwrap(), counts);
    }
}

#[test]
fn stuck_disk_completes_nothing_until_the_heal() {
    for machine in Machine::both() {
        let (disk, reports) = machine.disk();
        let (mut wal, _) = Wal::open(disk, &identity(), options()).unwrap();
        machine.control().set(DiskFaults { is_stuck: true, ..DiskFaults::default() }).unwrap();
        let number = wal.append(group(wal.last(), 1, &[90, 10])).unwrap();
        while machine.control().counts().unwrap().slowed == 0 {
            std::thread::yield_now();
        }
        assert!(reports.try_iter().all(|(ticket, result)| wal.completed(ticket, result).is_none()));
        machine.control().set(DiskFaults::default()).unwrap();
        let durable = reports.iter().find_map(|(ticket, result)| wal.completed(ticket, result));
        assert_eq!(durable, Some(Completion::Durable(number)));
    }
}

#[test]
fn stuck_disk_does_not_block_shutdown() {
    for machine in Machine::both() {
        let (mut disk, _reports) = machine.disk();
        machine.control().set(DiskFaults { is_stuck: true, ..DiskFaults::default() }).unwrap();
        let file = disk.open("log").unwrap();
        disk.write_at(file, 0, Bytes::from_static(b"never written"));
        drop(disk);
        machine.control().set(DiskFaults::default()).unwrap();
        let (mut disk, _reports) = machine.disk();
        assert_eq!(content(&mut disk, "log"), b"");
    }
}

#[test]
fn slow_disk_delays_each_sync() {
    for machine in Machine::both() {
        let (mut disk, _reports) = machine.disk();
        let sync_delay = Duration::from_millis(1);
        machine.control().set(DiskFaults { sync_delay, ..DiskFaults::default() }).unwrap();
        write(&mut disk, "log", b"data").unwrap();
        assert_eq!(machine.control().counts().unwrap().slowed, 0);
        let file = disk.open("log").unwrap();
        disk.sync(file);
        let last = disk.sync_dir();
        disk.wait(last).unwrap();
        assert_eq!(machine.control().counts().unwrap().slowed, 2);
    }
}

#[test]
fn error_names_unusable_faults_directory() {
    let directory = tempfile::tempdir().unwrap();
    let file = directory.path().join("file");
    std::fs::write(&file, b"not a directory").unwrap();
    let error = Hardware::new(Duration::ZERO, Some(&file)).unwrap_err();
    assert!(error.to_string().contains(file.to_str().unwrap()), "{error}");
}
