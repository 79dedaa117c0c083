//! The key-value store's state machine, which holds every key's versions and a list of changes in revision
//! order.

use std::collections::BTreeSet;
use std::sync::Arc;

use bytes::Bytes;
use raft::chunks::{List, Map};
use raft::machine::Unreadable;
use raft::{Bugs, Entry, Membership, StateMachine, Term};

use crate::alarm::Alarm;
use crate::bug::Bug;
use crate::codec;
use crate::command::{Command, DeleteRange, Keys, LeaseId, Put, Query, Revision};
use crate::history::{KeyHistory, Live, Version};
use crate::lease::{LeaseCommand, Leases};
use crate::reply::{Answer, Deleted, Image, KeyValue, KvError, Replaced, Reply};
use crate::snapshot::{self, Frozen};
use crate::watch::Event;

/// The approximate size of a lease in bytes.
const LEASE: usize = 128;

/// One change of one key. The list of changes tells compaction which keys to look at.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Change {
    /// The store's revision (main revision).
    pub revision: Revision,
    /// The position among the changes of that revision (sub-revision), from 0.
    pub sub: u32,
    /// The changed key.
    pub key: Bytes,
}

/// The key-value store.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Store {
    pub(crate) keys: Map<KeyHistory>,
    /// All changes since the last compaction, oldest first. With this list, the cost of a compaction depends
    /// on what it removes, not on the size of the store.
    pub(crate) changes: List<Change>,
    revision: Revision,
    compacted: Revision,
    bytes: usize,
    pub(crate) leases: Leases,
    pub(crate) alarms: BTreeSet<Alarm>,
    pub(crate) local: Local,
}

/// Node-local state, which isn't replicated, saved in snapshots or compared.
#[derive(Clone, Debug, Default)]
pub(crate) struct Local {
    /// The most recently compacted events, which are kept so that slightly lagging watches can still read
    /// them.
    pub(crate) spared: Arc<[Event]>,
    /// The Raft term of the last applied command.
    pub(crate) term: Term,
    pub(crate) bugs: Bugs,
}

impl PartialEq for Local {
    fn eq(&self, _: &Local) -> bool {
        true
    }
}

impl Eq for Local {}

impl Default for Store {
    fn default() -> Store {
        Store::new()
    }
}

impl Store {
    /// An empty store, at revision 1.
    pub fn new() -> Store {
        Store::at(Revision(1), Revision(-1))
    }

    /// An empty store at a given revision.
    pub(crate) fn at(revision: Revision, compacted: Revision) -> Store {
        let (keys, changes, leases, alarms, local) = Default::default();
        Store { keys, changes, revision, compacted, bytes: 0, leases, alarms, local }
    }

    /// Enables the given [bugs](crate::bug).
    #[must_use]
    pub fn with_bugs(mut self, bugs: Bugs) -> Store {
        self.local.bugs = bugs;
        self
    }

    pub(crate) fn has(&self, bug: Bug) -> bool {
        self.local.bugs.has(bug)
    }

    /// Adds a version of a key from a snapshot. Versions come in order.
    pub(crate) fn load_version(&mut self, key: &[u8], version: Version) {
        if let Some((_, history)) = self.keys.find_mut(key) {
            self.bytes += history.push(version);
            return;
        }
        let mut history = KeyHistory::default();
        self.bytes += key_size(key) + history.push(version);
        self.keys.insert(Bytes::copy_from_slice(key), history);
    }

    /// Adds a change from a snapshot. Changes come in order.
    pub(crate) fn load_change(&mut self, revision: Revision, sub: u32, key: &[u8]) {
        let kept = self.keys.find(key).cloned();
        let change = Change { revision, sub, key: kept.unwrap_or_else(|| Bytes::copy_from_slice(key)) };
        self.bytes += change.size();
        self.changes.push(change);
    }

    /// The latest revision.
    pub fn revision(&self) -> Revision {
        self.revision
    }

    /// The oldest revision that can be read. It is -1 before the first compaction, so that revision 0 of a
    /// new store can be compacted once, as in etcd.
    pub fn compacted(&self) -> Revision {
        self.compacted
    }

    /// The approximate size in bytes of keys, values, their history, and leases.
    pub fn bytes(&self) -> usize {
        self.bytes + LEASE * self.leases.by_id.len()
    }

    /// The changes after `revision` that are not compacted, oldest first.
    pub fn changes_after(&self, revision: Revision) -> impl Iterator<Item = &Change> {
        self.changes.behind(move |change| change.revision <= revision)
    }

    /// A hash of the revisions, key histories, changes, leases and alarms. It is equal on replicas with equal
    /// states, and almost certainly different if any of those parts differ.
    pub fn digest(&self) -> u64 {
        let mut digest = Digest::new();
        digest.number(self.revision.0.cast_unsigned());
        digest.number(self.compacted.0.cast_unsigned());
        for (key, history) in self.keys.iter() {
            digest.bytes(key);
            history.digest(&mut digest);
        }
        for change in self.changes.iter() {
            digest.number(change.revision.0.cast_unsigned());
            digest.number(u64::from(change.sub));
            digest.bytes(&change.key);
        }
        for (id, lease) in self.leases.by_id.iter() {
            digest.bytes(id);
            digest.number(lease.seconds);
            digest.number(lease.renewal.0);
        }
        for alarm in &self.alarms {
            digest.number(alarm.member);
            digest.number(alarm.cause as u64);
        }
        digest.0
    }

    /// Hashes the uncompacted history up to `revision` (0 or less means the latest). Replicas with the same
    /// compacted revision get the same hash, even if one has applied more of the log.
    ///
    /// # Errors
    /// The revision is compacted, or does not exist yet.
    pub fn hash(&self, revision: Revision) -> Result<u32, KvError> {
        let at = if revision.0 <= 0 { self.revision } else { revision };
        if at > self.revision {
            return Err(KvError::FutureRevision);
        }
        if at < self.compacted {
            return Err(KvError::Compacted);
        }
        let mut digest = Digest::new();
        digest.number(at.0.cast_unsigned());
        digest.number(self.compacted.0.cast_unsigned());
        for (key, history) in self.keys.iter() {
            history.digest_until(key, at, &mut digest);
        }
        let (high, low) = (digest.0 >> 32, digest.0 & u64::from(u32::MAX));
        Ok(u32::try_from(high ^ low).expect("both values fit in 32 bits"))
    }

    /// Executes a command. A rejected command changes nothing.
    pub fn execute(&mut self, command: &Command) -> Reply {
        let result = self.check_alarms(Some(command)).and_then(|()| match command {
            Command::Put(put) => self.put(put).map(Answer::Put),
            Command::DeleteRange(delete) => Ok(Answer::DeleteRange(self.delete(delete))),
            Command::Txn(txn) => self.txn(txn).map(Answer::Txn),
            Command::Compact(revision) => self.compact(*revision).map(|()| Answer::Compacted),
            Command::Lease(command) => self.change_leases(command),
            Command::Alarm { alarm, is_on } => Ok(self.set_alarm(*alarm, *is_on)),
        });
        Reply { revision: self.revision, result }
    }

    /// Executes the command of a log entry. A lease expiry only counts in the term in which the leader
    /// proposed it.
    pub(crate) fn apply_command(&mut self, entry: &Entry, command: &Command) -> Reply {
        match command {
            Command::Lease(LeaseCommand::Expire(term, _))
                if *term != entry.id.term && !self.has(Bug::ExpireInLaterTerm) =>
            {
                Reply { revision: self.revision, result: Ok(Answer::Leases(Vec::new())) }
            }
            command => self.execute(command),
        }
    }

    fn put(&mut self, put: &Put) -> Result<Replaced, KvError> {
        self.check_put(put)?;
        let mut write = self.write();
        let replaced = write.put(put);
        write.finish();
        Ok(replaced)
    }

    fn delete(&mut self, delete: &DeleteRange) -> Deleted {
        let mut write = self.write();
        let deleted = write.delete(delete);
        write.finish();
        deleted
    }

    /// Checks that a put can be executed: its lease must exist, and so must the key if the put keeps its
    /// value or lease.
    pub(crate) fn check_put(&self, put: &Put) -> Result<(), KvError> {
        if let Some(lease) = put.lease.filter(|lease| *lease != LeaseId::NONE) {
            self.leases.get(lease)?;
        }
        let keeps = put.value.is_none() || put.lease.is_none();
        if keeps && self.get(&put.key).is_none() {
            return Err(KvError::KeyNotFound);
        }
        Ok(())
    }

    /// Advances the revision by `count`, and compacts all earlier revisions. After a restore, clients may
    /// hold revisions that this store never reached. They then get an error instead of different data under
    /// the same revision.
    pub fn skip_revisions(&mut self, count: u64) {
        self.revision = Revision(self.revision.0.saturating_add_unsigned(count));
        // Ignore the error, which only occurs if this revision is already compacted.
        let _ = self.compact(self.revision);
    }

    fn compact(&mut self, revision: Revision) -> Result<(), KvError> {
        if revision <= self.compacted {
            return Err(KvError::Compacted);
        }
        if revision > self.revision {
            return Err(KvError::FutureRevision);
        }
        self.spare_events(revision);
        self.compacted = revision;
        while self.changes.first().is_some_and(|change| change.revision <= revision) {
            let change = self.changes.pop_first().expect("the list isn't empty");
            self.bytes -= change.size();
            self.compact_key(&change.key, revision);
        }
        Ok(())
    }

    fn compact_key(&mut self, key: &[u8], revision: Revision) {
        // The key may be gone already, if compacting an earlier change removed all of its versions.
        let Some((_, history)) = self.keys.find_mut(key) else { return };
        self.bytes -= history.compact(revision);
        if history.is_empty() {
            self.keys.remove(key);
            self.bytes -= key_size(key);
        }
    }

    pub(crate) fn get(&self, key: &[u8]) -> Option<(Revision, &Live)> {
        self.keys.get(key).and_then(KeyHistory::now)
    }

    /// The histories of `keys`, in order, including deleted keys.
    pub(crate) fn histories<'a>(
        &'a self,
        keys: &'a Keys,
    ) -> impl Iterator<Item = (&'a Bytes, &'a KeyHistory)> {
        keys.bounds().into_iter().flat_map(|bounds| self.keys.range(bounds))
    }

    /// Returns the latest version of each existing key in `keys`.
    pub(crate) fn existing<'a>(&'a self, keys: &'a Keys) -> impl Iterator<Item = KeyValue> + 'a {
        self.histories(keys)
            .filter_map(|(key, history)| history.now().map(|(modified, live)| live.show(key, modified)))
    }

    /// Begins a group of changes that share one revision.
    pub(crate) fn write(&mut self) -> Write<'_> {
        Write { store: self, changes: 0 }
    }
}

/// A group of changes that share one revision. Each change takes effect immediately, so later reads in the
/// group see it. Other requests run only after [`Write::finish`].
pub(crate) struct Write<'a> {
    pub(crate) store: &'a mut Store,
    changes: u32,
}

impl Write<'_> {
    /// Returns the store's revision, or the next revision once this group has made a change.
    pub(crate) fn revision(&self) -> Revision {
        if self.changes == 0 { self.store.revision } else { self.store.revision.next() }
    }

    /// Writes a key. [`Store::check_put`] must have succeeded. Key and value are copied, because a slice
    /// would keep the whole received message in memory.
    pub(crate) fn put(&mut self, put: &Put) -> Replaced {
        let (mut kept, mut shown) = (LeaseId::NONE, None);
        // Read the previous version inside the closure, so that the key is looked up only once.
        self.change(&put.key, |history, at| {
            let before = history.now();
            let value = match (&put.value, before) {
                (Some(value), _) => Bytes::copy_from_slice(value),
                (None, Some((_, live))) => live.value.clone(),
                (None, None) => Bytes::new(),
            };
            kept = before.map_or(LeaseId::NONE, |(_, live)| live.lease);
            shown = before.filter(|_| put.previous).map(|(modified, live)| live.show(&put.key, modified));
            history.put(at, value, put.lease.unwrap_or(kept))
        });
        let lease = put.lease.unwrap_or(kept);
        let stays = lease != LeaseId::NONE && self.store.has(Bug::KeepKeyInOldLease);
        self.store.leases.attach(&put.key, if stays { LeaseId::NONE } else { kept }, lease);
        Replaced { previous: shown }
    }

    /// Deletes all existing keys in the range.
    pub(crate) fn delete(&mut self, delete: &DeleteRange) -> Deleted {
        let deleted: Vec<KeyValue> = self.store.existing(&delete.keys).collect();
        for kv in &deleted {
            self.change(&kv.key, KeyHistory::delete);
            self.store.leases.attach(&kv.key, kv.lease, LeaseId::NONE);
        }
        let count = i64::try_from(deleted.len()).expect("the key count fits in an i64");
        Deleted { count, previous: if delete.previous { deleted } else { Vec::new() } }
    }

    fn change(&mut self, key: &[u8], change: impl FnOnce(&mut KeyHistory, Revision) -> usize) {
        let at = self.store.revision.next();
        let (key, size) = if let Some((key, history)) = self.store.keys.find_mut(key) {
            (key.clone(), change(history, at))
        } else {
            let (key, mut history) = (Bytes::copy_from_slice(key), KeyHistory::default());
            let size = key_size(&key) + change(&mut history, at);
            self.store.keys.insert(key.clone(), history);
            (key, size)
        };
        let change = Change { revision: at, sub: self.changes, key };
        self.store.bytes += size + change.size();
        self.store.changes.push(change);
        self.changes += 1;
    }

    /// Ends the group. The revision increases if anything was changed.
    pub(crate) fn finish(self) {
        self.store.revision = self.revision();
    }
}

impl Change {
    /// Returns the size in bytes, excluding the key, which is shared with the map.
    fn size(&self) -> usize {
        size_of_val(self)
    }
}

fn key_size(key: &[u8]) -> usize {
    key.len() + size_of::<(Bytes, KeyHistory)>()
}

impl StateMachine for Store {
    type Query = Query;
    type Reply = Reply;
    type Frozen = Frozen;

    fn check(&self, command: &Bytes) -> Result<(), Unreadable> {
        match codec::decode(command.clone()) {
            // Let a truncated command pass. No release can decode it, so every node rejects it in `apply` and
            // the replicas stay equal.
            Ok(_) | Err(codec::Malformed::Short) => Ok(()),
            Err(why) => Err(Unreadable(format!("a command of the key-value store {why}"))),
        }
    }

    fn apply(&mut self, entry: &Entry, command: &Bytes) -> Reply {
        self.local.term = entry.id.term;
        match codec::decode(command.clone()) {
            Ok(command) => self.apply_command(entry, &command),
            Err(malformed) => Reply { revision: self.revision, result: Err(malformed.into()) },
        }
    }

    fn membership(&mut self, _entry: &Entry, membership: &Membership) -> Reply {
        Reply { revision: self.revision, result: Ok(Answer::Members(Arc::new(membership.clone()))) }
    }

    fn query(&self, query: &Query) -> Reply {
        let result = match query {
            Query::Range(_) | Query::Txn(_) if let Err(alarm) = self.check_alarms(None) => Err(alarm),
            Query::Range(range) => self.range(range, self.revision).map(Answer::Range),
            Query::Txn(txn) => self.read_txn(txn).map(Answer::Txn),
            Query::Lease { id, with_keys } => {
                let keys = if *with_keys { self.leases.keys_of(*id) } else { Vec::new() };
                self.leases.get(*id).map(|lease| Answer::Lease(lease, keys))
            }
            Query::Leases => {
                Ok(Answer::Leases(self.leases.by_id.iter().map(|(_, lease)| lease.id).collect()))
            }
            Query::Alarms => Ok(Answer::Alarms(self.alarms.iter().copied().collect())),
            Query::Size => Ok(Answer::Size(self.bytes())),
            Query::Image => Ok(Answer::Image(Image::from_store(self))),
        };
        Reply { revision: self.revision, result }
    }

    fn freeze(&self) -> Frozen {
        Frozen::new(self)
    }

    fn restore(&mut self, pieces: &mut dyn Iterator<Item = Bytes>) -> Result<(), Unreadable> {
        *self = snapshot::thaw(pieces)?.with_bugs(self.local.bugs);
        if !self.leases.by_id.is_empty() && !self.has(Bug::ForgetLeasedKeys) {
            self.attach_keys();
        }
        Ok(())
    }

    fn encode_reply(reply: &Reply, out: &mut Vec<u8>) {
        snapshot::put_reply(reply, out);
    }

    fn decode_reply(from: &mut Bytes) -> Result<Reply, Unreadable> {
        snapshot::get_reply(from).map_err(|malformed| Unreadable(format!("a reply {malformed}")))
    }
}

/// A 64-bit FNV-1a hash. It gives the same result on all machines, and is strong enough to detect accidental
/// differences.
pub(crate) struct Digest(u64);

impl Digest {
    fn new() -> Digest {
        Digest(0xcbf2_9ce4_8422_2325)
    }

    pub(crate) fn number(&mut self, number: u64) {
        self.feed(&number.to_le_bytes());
    }

    /// Hashes a byte string with a length prefix, so that `ab`, `c` differs from `a`, `bc`.
    pub(crate) fn bytes(&mut self, bytes: &[u8]) {
        self.number(bytes.len() as u64);
        self.feed(bytes);
    }

    fn feed(&mut self, bytes: &[u8]) {
        for byte in bytes {
            self.0 = (self.0 ^ u64::from(*byte)).wrapping_mul(0x0100_0000_01b3);
        }
    }
}
