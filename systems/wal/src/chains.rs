//! The log's running hash ([`Chain`]) at each of its entries.

use bytes::Bytes;

use crate::deferred::Deferred;
use crate::disk::Disk;
use crate::record;
use crate::segment::Chain;

/// A list of hashes, in which element `n` is the hash after the log's first `n` entries.
pub(crate) struct Chains(Deferred<Vec<Chain>>);

impl Chains {
    /// Creates the list from the hash before the log's first entry, and the hashes of its entries.
    pub(crate) fn new(before: Chain, mut entries: Vec<Chain>) -> Chains {
        entries.insert(0, before);
        Chains(Deferred::new(entries, extend))
    }

    /// Adds the entries that are encoded in `records`.
    pub(crate) fn add(&mut self, records: Bytes, disk: &mut impl Disk) {
        self.0.add(records, disk);
    }

    /// Returns the hash after the first `count` entries, or `None` if the log is shorter.
    pub(crate) fn after(&self, count: usize) -> Option<Chain> {
        self.0.get().get(count).copied()
    }

    /// Keeps only the first `count` entries.
    pub(crate) fn truncate(&mut self, count: usize) {
        self.0.get().truncate(count + 1);
    }

    /// Removes the first `count` entries.
    pub(crate) fn forget(&mut self, count: usize) {
        self.0.get().drain(..count);
    }
}

fn extend(chains: &mut Vec<Chain>, mut records: &[u8]) {
    while !records.is_empty() {
        let record = record::parse(records).expect("the log has just encoded these records");
        let previous = chains.last().expect("the hash before the first entry is never removed");
        chains.push(previous.with(record.encoded));
        records = &records[record.size()..];
    }
}
