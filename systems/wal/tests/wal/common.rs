//! Shared test helpers that open a log and append groups (batches of entries) to it.
#![allow(dead_code, unreachable_pub, reason = "each test uses a part of it")]
#![allow(clippy::unwrap_used, reason = "a test may panic")]

use bytes::Bytes;
use raft::{Entry, EntryId, HardState, NodeId, Payload, Persist, PersistId, Suffix, Term, Wall};
use wal::{Completion, Group, Identity, MemoryDisk, OpenError, Options, Recovered, Wal};

pub fn identity() -> Identity {
    Identity {
        cluster: "test".into(),
        name: "n1".into(),
        node: NodeId(1),
        members: vec!["n1".into(), "n2".into()],
    }
}

/// Returns options with small segments, so that even a short log spans several files.
pub fn options() -> Options {
    Options { segment_size: 600, zeros_ahead: 64, ..Options::default() }
}

pub fn open(disk: &MemoryDisk) -> Result<(Wal<MemoryDisk>, Recovered), OpenError> {
    Wal::open(disk.clone(), &identity(), options())
}

pub fn entry(index: u64, term: u64, size: usize) -> Entry {
    let byte = u8::try_from((index * 31 + term * 7) % 251).unwrap();
    Entry {
        id: EntryId::new(index, term),
        stamp: Wall(index),
        request: None,
        payload: Payload::Command(Bytes::from(vec![byte; size])),
    }
}

/// Builds a batch of log writes that sets the term and appends one entry of each size after entry `after`.
pub fn group(after: EntryId, term: u64, sizes: &[usize]) -> Group {
    let indexes = after.index.0 + 1..;
    let entries = indexes.zip(sizes).map(|(index, &size)| entry(index, term, size)).collect();
    let mut group = Group::default();
    group.add(Persist {
        id: PersistId(1),
        base: None,
        hard: Some(HardState { term: Term(term), vote: None }),
        suffix: Some(Suffix::new(after, entries).unwrap()),
    });
    group
}

/// Appends a batch of writes to the log, and waits until it is durable.
pub fn write(wal: &mut Wal<MemoryDisk>, group: Group) {
    let number = wal.append(group).unwrap();
    assert_eq!(wal.settle(), Some(Completion::Durable(number)));
}

/// Appends one entry of each size as a single group, and waits until it is durable.
pub fn extend(wal: &mut Wal<MemoryDisk>, term: u64, sizes: &[usize]) {
    write(wal, group(wal.last(), term, sizes));
}

pub fn names(recovered: &Recovered) -> String {
    recovered.entries.iter().map(ToString::to_string).collect::<Vec<_>>().join(" ")
}
