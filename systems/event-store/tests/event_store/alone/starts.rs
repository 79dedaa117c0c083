//! Startup reads no event files, so its cost does not grow with their number.

use std::cell::RefCell;
use std::collections::BTreeMap;
use std::io;
use std::rc::Rc;

use bytes::Bytes;
use events::{Append, Command, EventId, Expected, NewEvent, Write};
use raft::Now;
use replica::{Call, CallId, CallOutcome, Effects, Event, Replica};
use wal::{Disk, FileId, MemoryDisk, Ticket};

use super::{DrivenNode, config, store};

/// How many bytes were read from each file that was opened.
type Reads = Rc<RefCell<BTreeMap<String, u64>>>;

/// A disk that counts the bytes that are read.
struct Counting {
    disk: MemoryDisk,
    names: BTreeMap<FileId, String>,
    reads: Reads,
}

impl Disk for Counting {
    fn list(&self) -> io::Result<Vec<String>> {
        self.disk.list()
    }

    fn open(&mut self, path: &str) -> io::Result<FileId> {
        let file = self.disk.open(path)?;
        self.names.insert(file, path.to_owned());
        self.reads.borrow_mut().entry(path.to_owned()).or_default();
        Ok(file)
    }

    fn close(&mut self, file: FileId) {
        self.disk.close(file);
    }

    fn len(&self, file: FileId) -> io::Result<u64> {
        self.disk.len(file)
    }

    fn read_at(&self, file: FileId, offset: u64, length: usize) -> io::Result<Vec<u8>> {
        let bytes = self.disk.read_at(file, offset, length)?;
        *self.reads.borrow_mut().entry(self.names[&file].clone()).or_default() += bytes.len() as u64;
        Ok(bytes)
    }

    fn write_at(&mut self, file: FileId, offset: u64, bytes: Bytes) -> Ticket {
        self.disk.write_at(file, offset, bytes)
    }

    fn set_len(&mut self, file: FileId, length: u64) -> Ticket {
        self.disk.set_len(file, length)
    }

    fn sync(&mut self, file: FileId) -> Ticket {
        self.disk.sync(file)
    }

    fn rename(&mut self, from: &str, to: &str) -> Ticket {
        self.disk.rename(from, to)
    }

    fn remove(&mut self, path: &str) -> Ticket {
        self.disk.remove(path)
    }

    fn sync_dir(&mut self) -> Ticket {
        self.disk.sync_dir()
    }

    fn wait(&mut self, ticket: Ticket) -> io::Result<()> {
        self.disk.wait(ticket)
    }
}

/// Returns the disk of a node that has written `files` event files. Each append of ten events fills one file.
fn with_files(files: u64) -> MemoryDisk {
    let disk = MemoryDisk::new();
    let mut driven = DrivenNode::new(&disk, usize::MAX);
    for append in 0..files {
        let id = |event: u64| EventId(u128::from(10 * append + event).to_be_bytes());
        let event = |event| NewEvent { id: id(event), kind: "x".into(), ..NewEvent::default() };
        let events = (0..10).map(event).collect();
        let write = Write { stream: "a".into(), expected: Expected::Any, events };
        let command = Command::Append(Append { writes: vec![write], checks: Vec::new() }).encode(None);
        driven.step(Event::Call(CallId(append), Call::Write { request: None, command }));
    }
    assert!(driven.answers.iter().all(|(_, outcome)| matches!(outcome, CallOutcome::Done(_))));
    assert_eq!(driven.node.machine().files() as u64, files);
    disk
}

#[test]
fn start_reads_no_event_file() {
    for files in [50, 500] {
        let reads = Reads::default();
        let disk = Counting { disk: with_files(files), names: BTreeMap::new(), reads: Rc::clone(&reads) };
        let node = Replica::open(config(), store(), disk, Now::default(), &mut Effects::default()).unwrap();
        assert!(node.machine().position() > 0, "it begins with a snapshot");
        let reads = reads.borrow();
        assert!(reads.values().sum::<u64>() > 0, "the log and the snapshot were read");
        let opened: Vec<&String> = reads.keys().filter(|name| name.ends_with(".events")).collect();
        assert!(opened.is_empty(), "of {files} files, a start opens {opened:?}");
    }
}
