//! A point-in-time view of a store, from which a shard is copied to another node.
//!
//! Copying a large shard in one step would double its memory, and would block the event loop for long enough
//! to cause a failover. A snapshot therefore [shares](super::copy_on_write) the store's chunks of memory, and
//! converts them to mutations only when they are about to be sent. The store copies a chunk if it has to
//! change the chunk before then.
//!
//! Large values are split into several mutations, so that no single message keeps a link or its receiver
//! busy.

use std::collections::{BTreeMap, VecDeque};
use std::sync::Arc;

use bytes::Bytes;

use super::collections::{CollectionSnapshot, CollectionSnapshots};
use super::entries::{Entry, Kind, SharedChunk};
use super::fields::{Field, Fields, Pair};
use super::table::Table;
use crate::effect::Effect;
use crate::mutation::Mutation;

/// Returns the target size in bytes of the mutations into which a large value is split. Every mutation
/// repeats the key, so the size grows with a long key to limit that overhead.
fn part_size(key: &[u8]) -> usize {
    key.len().max(64 << 10)
}

/// An iterator over the mutations that rebuild a store as it was when the snapshot was taken.
#[derive(Clone, PartialEq, Eq, Hash, Debug)]
pub(crate) struct Snapshot {
    /// The remaining databases, with their numbers.
    tables: VecDeque<(usize, TableSnapshot)>,
}

impl Snapshot {
    pub(super) fn new<'a>(tables: impl Iterator<Item = &'a mut Table>) -> Snapshot {
        Snapshot { tables: tables.map(TableSnapshot::new).enumerate().collect() }
    }

    /// Returns the mutation that selects the current database, unless that is database 0. Each piece of a
    /// copy must start with it, because the pieces are applied separately.
    pub(crate) fn selection(&self) -> Option<Mutation> {
        let &(database, _) = self.tables.front()?;
        (database != 0).then(|| Mutation::select(database))
    }
}

impl Iterator for Snapshot {
    type Item = Mutation;

    fn next(&mut self) -> Option<Mutation> {
        let (_, table) = self.tables.front_mut()?;
        if let Some(mutation) = table.next() {
            return Some(mutation);
        }
        self.tables.pop_front();
        self.selection()
    }
}

/// An iterator over the mutations that rebuild one database.
#[derive(Clone, PartialEq, Eq, Hash, Debug)]
struct TableSnapshot {
    /// The data that remains to be returned, as a stack with the next item at the end.
    stack: Vec<Source>,
    /// The fields of the large hashes whose entries haven't been reached yet, by key.
    hashes: BTreeMap<Box<[u8]>, Vec<Arc<Vec<Field>>>>,
    collections: CollectionSnapshots,
}

/// Data that has yet to be returned as mutations.
#[derive(Clone, PartialEq, Eq, Hash, Debug)]
enum Source {
    Entries(SharedChunk),
    Mutation(Mutation),
    /// The fields of a large hash, of which the first `skip` have been returned.
    Fields {
        key: Bytes,
        fields: Arc<Vec<Field>>,
        skip: usize,
    },
    Members {
        key: Bytes,
        members: CollectionSnapshot,
    },
}

impl TableSnapshot {
    fn new(table: &mut Table) -> TableSnapshot {
        TableSnapshot {
            stack: table.share_entries().into_iter().map(Source::Entries).collect(),
            hashes: table.large.iter_mut().map(|(key, hash)| (key.clone(), hash.share())).collect(),
            collections: table.collections.snapshot(),
        }
    }

    /// Pushes the data that recreates one key onto the stack. The data is pushed in reverse, so that it is
    /// popped in the right order.
    fn push_entry(&mut self, entry: Entry<'_>) {
        let key = Bytes::copy_from_slice(entry.key());
        let expires = entry.expires();
        if entry.kind() == Kind::String && entry.value().len() <= part_size(&key) {
            let value = Bytes::copy_from_slice(entry.value());
            return self.push_effect(Effect::Put { key, value, expires });
        }

        // Push the expiry time first, so that it is popped after the value. The receiver can only set it once
        // the key exists.
        if expires.is_some() {
            self.push_effect(Effect::Expires { key: key.clone(), at: expires });
        }
        match entry.kind() {
            Kind::String => {
                // The stack reverses these parts, so the end of the string is sent first. That lets the
                // receiver allocate the full size once.
                let size = part_size(&key);
                for (number, part) in entry.value().chunks(size).enumerate() {
                    let bytes = Bytes::copy_from_slice(part);
                    self.push_effect(Effect::Overwrite { key: key.clone(), offset: number * size, bytes });
                }
            }
            Kind::PackedHash => {
                let fields = Fields::Packed(entry.value()).iter().map(copy_field).collect();
                self.push_effect(Effect::Fields { key, fields, is_large: false });
            }
            Kind::LargeHash => {
                let chunks = self.hashes.remove(entry.key()).expect("a large hash has fields");
                for fields in chunks.into_iter().rev() {
                    self.stack.push(Source::Fields { key: key.clone(), fields, skip: 0 });
                }
            }
            Kind::Collection => {
                let members = self.collections.take(entry);
                self.stack.push(Source::Members { key, members });
            }
        }
    }

    fn push_effect(&mut self, effect: Effect) {
        self.stack.push(Source::Mutation(Mutation::Key(effect)));
    }

    /// Returns a mutation with the next fields of a large hash, and pushes any remaining fields back onto the
    /// stack.
    fn next_fields(&mut self, key: Bytes, fields: Arc<Vec<Field>>, mut skip: usize) -> Mutation {
        let mut part = Vec::new();
        let mut size = 0;
        while skip < fields.len() && size < part_size(&key) {
            let (name, value) = fields[skip].pair();
            size += name.len() + value.len();
            part.push(copy_field((name, value)));
            skip += 1;
        }
        if skip < fields.len() {
            self.stack.push(Source::Fields { key: key.clone(), fields, skip });
        }
        Mutation::Key(Effect::Fields { key, fields: part, is_large: true })
    }
}

impl Iterator for TableSnapshot {
    type Item = Mutation;

    fn next(&mut self) -> Option<Mutation> {
        loop {
            match self.stack.pop()? {
                Source::Entries(chunk) => chunk.entries().for_each(|entry| self.push_entry(entry)),
                Source::Mutation(mutation) => return Some(mutation),
                Source::Fields { key, fields, skip } => return Some(self.next_fields(key, fields, skip)),
                Source::Members { key, mut members } => {
                    let Some(edit) = members.next_edit(part_size(&key)) else { continue };
                    let mutation = Mutation::collection(&key, edit);
                    self.stack.push(Source::Members { key, members });
                    return Some(mutation);
                }
            }
        }
    }
}

fn copy_field((name, value): Pair<'_>) -> (Bytes, Option<Bytes>) {
    (Bytes::copy_from_slice(name), Some(Bytes::copy_from_slice(value)))
}

#[cfg(test)]
mod tests;
