//! The binary format of the store and its replies in snapshots.
//!
//! The store is encoded in pieces. The first holds the revisions. Alarms and leases follow, if the store has
//! alarms or has ever granted a lease. Then come the versions of the keys, in order, and finally the changes.
//! A piece ends once it reaches [`PIECE`] bytes, so its size is bounded by that limit and the largest value.

use std::collections::VecDeque;
use std::sync::Arc;

use bytes::{BufMut, Bytes};
use raft::chunks::Chunk;
use raft::machine::Unreadable;

use crate::auth::{self, Access};
use crate::codec::{
    self, Malformed, get_alarm, get_bool, get_bytes, get_i64, get_lease_id, get_list, get_option, get_u8,
    get_u32, get_u64, put_alarm, put_bool, put_bytes, put_list, put_option,
};
use crate::command::{LeaseId, Revision};
use crate::history::{KeyHistory, Live, Version};
use crate::lease::{Lease, Renewal};
use crate::reply::{Answer, Deleted, KeyValue, KvError, Kvs, Replaced, Reply, TxnAnswer};
use crate::store::{Change, Store};

/// The size in bytes at which the encoder ends a snapshot piece and starts the next.
pub(crate) const PIECE: usize = 64 << 10;
const VERSION: u8 = 1;

const HEAD: u8 = 0;
const KEYS: u8 = 1;
const CHANGES: u8 = 2;
/// The tag of the piece that holds the last lease renewal number and the alarms.
const MARKS: u8 = 3;
const LEASES: u8 = 4;
/// The tag of the pieces that hold users, roles and tokens. Only an [`AuthStore`](auth::AuthStore) can read
/// them.
pub(crate) const ACCESS: u8 = 5;

/// A point-in-time copy of a store. Iterating over it yields the encoded pieces of a snapshot.
#[derive(Debug)]
pub struct Frozen {
    /// The users, roles and tokens to include, if any. The first call to `next` encodes them ahead of the
    /// store's data.
    pub(crate) access: Option<Access>,
    /// The pieces that are encoded already.
    first_pieces: VecDeque<Bytes>,
    leases: VecDeque<Arc<Chunk<Lease>>>,
    keys: VecDeque<Arc<Chunk<KeyHistory>>>,
    /// The number of versions in the first chunk of `keys` that have been encoded.
    encoded: usize,
    changes: VecDeque<Arc<Vec<Change>>>,
    /// The index of the next change to encode in the first chunk of `changes`.
    first: usize,
}

impl Frozen {
    pub(crate) fn new(store: &Store) -> Frozen {
        let mut head = vec![HEAD, VERSION];
        head.put_i64_le(store.revision().0);
        head.put_i64_le(store.compacted().0);
        let (changes, first) = store.changes.chunks();
        let mut first_pieces = VecDeque::from([Bytes::from(head)]);
        if store.leases.last != Renewal(0) || !store.alarms.is_empty() {
            let mut marks = vec![MARKS];
            marks.put_u64_le(store.leases.last.0);
            put_list(&Vec::from_iter(store.alarms.clone()), &mut marks, put_alarm);
            first_pieces.push_back(marks.into());
        }
        Frozen {
            access: None,
            first_pieces,
            leases: store.leases.by_id.chunks(),
            keys: store.keys.chunks(),
            encoded: 0,
            changes,
            first,
        }
    }

    fn keys(&mut self, out: &mut Vec<u8>) {
        while let Some(chunk) = self.keys.front() {
            let versions = chunk
                .iter()
                .flat_map(|(key, history)| history.versions().iter().map(move |version| (key, version)));
            for (key, version) in versions.skip(self.encoded) {
                if out.len() >= PIECE {
                    return;
                }
                put_bytes(key, out);
                put_version(version, out);
                self.encoded += 1;
            }
            self.keys.pop_front();
            self.encoded = 0;
        }
    }

    fn changes(&mut self, out: &mut Vec<u8>) {
        while let Some(chunk) = self.changes.front() {
            for change in &chunk[self.first..] {
                if out.len() >= PIECE {
                    return;
                }
                out.put_i64_le(change.revision.0);
                out.put_u32_le(change.sub);
                put_bytes(&change.key, out);
                self.first += 1;
            }
            self.changes.pop_front();
            self.first = 0;
        }
    }
}

impl Iterator for Frozen {
    type Item = Bytes;

    fn next(&mut self) -> Option<Bytes> {
        if let Some(access) = self.access.take() {
            let store_pieces = self.first_pieces.drain(..);
            self.first_pieces = auth::snapshot::encode(&access).into_iter().chain(store_pieces).collect();
        }
        if let Some(piece) = self.first_pieces.pop_front() {
            return Some(piece);
        }
        let mut out = vec![LEASES];
        while let Some(chunk) = self.leases.pop_front_if(|_| out.len() < PIECE) {
            chunk.iter().for_each(|(_, lease)| put_lease(lease, &mut out));
        }
        if out.len() == 1 {
            out[0] = KEYS;
            self.keys(&mut out);
        }
        if out.len() == 1 {
            out[0] = CHANGES;
            self.changes(&mut out);
        }
        (out.len() > 1).then(|| Bytes::from(out))
    }
}

/// Decodes a store from its pieces.
pub(crate) fn thaw(pieces: &mut dyn Iterator<Item = Bytes>) -> Result<Store, Unreadable> {
    let mut store = None;
    for piece in pieces {
        add(&mut store, piece)
            .map_err(|malformed| Unreadable(format!("a piece of the store {malformed}")))?;
    }
    store.ok_or_else(|| Unreadable("the store has no first piece".to_owned()))
}

fn add(store: &mut Option<Store>, mut piece: Bytes) -> Result<(), Malformed> {
    match (get_u8(&mut piece)?, store) {
        (HEAD, empty @ None) => {
            let version = get_u8(&mut piece)?;
            if version != VERSION {
                return Err(Malformed::Version(version));
            }
            let (revision, compacted) = (get_i64(&mut piece)?, get_i64(&mut piece)?);
            *empty = Some(Store::at(Revision(revision), Revision(compacted)));
            Ok(())
        }
        (MARKS, Some(store)) => {
            store.leases.last = Renewal(get_u64(&mut piece)?);
            store.alarms.extend(get_list(&mut piece, get_alarm)?);
            Ok(())
        }
        (LEASES, Some(store)) => {
            while !piece.is_empty() {
                store.leases.insert(get_lease(&mut piece)?);
            }
            Ok(())
        }
        (KEYS, Some(store)) => {
            while !piece.is_empty() {
                let key = get_bytes(&mut piece)?;
                store.load_version(&key, get_version(&mut piece)?);
            }
            Ok(())
        }
        (CHANGES, Some(store)) => {
            while !piece.is_empty() {
                let (revision, sub) = (Revision(get_i64(&mut piece)?), get_u32(&mut piece)?);
                store.load_change(revision, sub, &get_bytes(&mut piece)?);
            }
            Ok(())
        }
        (kind, _) => Err(Malformed::Kind { what: "piece", kind }),
    }
}

fn put_lease(lease: &Lease, out: &mut Vec<u8>) {
    out.put_i64_le(lease.id.0);
    out.put_u64_le(lease.seconds);
    out.put_u64_le(lease.renewal.0);
}

fn get_lease(from: &mut Bytes) -> Result<Lease, Malformed> {
    Ok(Lease { id: get_lease_id(from)?, seconds: get_u64(from)?, renewal: Renewal(get_u64(from)?) })
}

fn put_version(version: &Version, out: &mut Vec<u8>) {
    out.put_i64_le(version.at.0);
    put_option(version.live.as_ref(), out, |live, out| {
        out.put_i64_le(live.create.0);
        out.put_i64_le(live.version);
        out.put_i64_le(live.lease.0);
        put_bytes(&live.value, out);
    });
}

fn get_version(from: &mut Bytes) -> Result<Version, Malformed> {
    let at = Revision(get_i64(from)?);
    let live = get_option(from, |from| {
        let (create, version) = (Revision(get_i64(from)?), get_i64(from)?);
        let (lease, value) = (LeaseId(get_i64(from)?), get_bytes(from)?);
        // Copy the value, because a slice would keep the whole snapshot piece in memory.
        Ok(Live { create, version, value: Bytes::copy_from_slice(&value), lease })
    })?;
    Ok(Version { at, live })
}

// --- replies ------------------------------------------------------------------------------------------

const RANGE: u8 = 0;
const PUT: u8 = 1;
const DELETE_RANGE: u8 = 2;
const TXN: u8 = 3;
const COMPACTED: u8 = 4;
const MEMBERS: u8 = 5;
const SIZE: u8 = 6;
const LEASE: u8 = 7;
const LEASE_IDS: u8 = 8;
const ALARMS: u8 = 9;

/// The maximum nesting depth of results, which is the same as for transactions.
const MAX_DEPTH: usize = crate::check::MAX_OPS + 1;

pub(crate) fn put_reply(reply: &Reply, out: &mut Vec<u8>) {
    out.put_i64_le(reply.revision.0);
    match &reply.result {
        Ok(answer) => {
            put_bool(true, out);
            put_answer(answer, out);
        }
        Err(rejection) => {
            put_bool(false, out);
            put_error(rejection, out);
        }
    }
}

pub(crate) fn get_reply(from: &mut Bytes) -> Result<Reply, Malformed> {
    let revision = Revision(get_i64(from)?);
    let result = if get_bool(from)? { Ok(get_answer(from, MAX_DEPTH)?) } else { Err(get_error(from)?) };
    Ok(Reply { revision, result })
}

fn put_answer(answer: &Answer, out: &mut Vec<u8>) {
    match answer {
        Answer::Range(range) => {
            out.put_u8(RANGE);
            put_list(&range.kvs, out, put_kv);
            put_bool(range.more, out);
            out.put_i64_le(range.count);
        }
        Answer::Put(put) => {
            out.put_u8(PUT);
            put_option(put.previous.as_ref(), out, put_kv);
        }
        Answer::DeleteRange(deleted) => {
            out.put_u8(DELETE_RANGE);
            out.put_i64_le(deleted.count);
            put_list(&deleted.previous, out, put_kv);
        }
        Answer::Txn(txn) => {
            out.put_u8(TXN);
            put_bool(txn.succeeded, out);
            put_list(&txn.answers, out, |(revision, answer), out| {
                out.put_i64_le(revision.0);
                put_answer(answer, out);
            });
        }
        Answer::Compacted => out.put_u8(COMPACTED),
        Answer::Members(membership) => {
            out.put_u8(MEMBERS);
            raft::codec::encode_membership(membership, out);
        }
        Answer::Size(bytes) => {
            out.put_u8(SIZE);
            out.put_u64_le(*bytes as u64);
        }
        Answer::Lease(lease, keys) => {
            out.put_u8(LEASE);
            put_lease(lease, out);
            put_list(keys, out, put_bytes);
        }
        Answer::Leases(ids) => {
            out.put_u8(LEASE_IDS);
            put_list(ids, out, |id, out| out.put_i64_le(id.0));
        }
        Answer::Alarms(alarms) => {
            out.put_u8(ALARMS);
            put_list(alarms, out, put_alarm);
        }
        Answer::Image(_) => {
            unreachable!("only replies to commands are encoded, and no command is answered with an image")
        }
    }
}

fn get_answer(from: &mut Bytes, depth: usize) -> Result<Answer, Malformed> {
    let Some(deeper) = depth.checked_sub(1) else { return Err(Malformed::Deep) };
    Ok(match get_u8(from)? {
        RANGE => {
            let kvs = get_list(from, get_kv)?;
            Answer::Range(Kvs { kvs, more: get_bool(from)?, count: get_i64(from)? })
        }
        PUT => Answer::Put(Replaced { previous: get_option(from, get_kv)? }),
        DELETE_RANGE => {
            let count = get_i64(from)?;
            Answer::DeleteRange(Deleted { count, previous: get_list(from, get_kv)? })
        }
        TXN => {
            let succeeded = get_bool(from)?;
            let answers = get_list(from, |from| Ok((Revision(get_i64(from)?), get_answer(from, deeper)?)))?;
            Answer::Txn(TxnAnswer { succeeded, answers })
        }
        COMPACTED => Answer::Compacted,
        MEMBERS => {
            let membership = raft::codec::decode_membership(from);
            let unknown = |_| Malformed::Kind { what: "membership", kind: MEMBERS };
            Answer::Members(Arc::new(membership.map_err(unknown)?))
        }
        SIZE => Answer::Size(usize::try_from(get_i64(from)?).map_err(|_| Malformed::Short)?),
        LEASE => Answer::Lease(get_lease(from)?, get_list(from, get_bytes)?),
        LEASE_IDS => Answer::Leases(get_list(from, get_lease_id)?),
        ALARMS => Answer::Alarms(get_list(from, get_alarm)?),
        kind => return Err(Malformed::Kind { what: "answer", kind }),
    })
}

fn put_kv(kv: &KeyValue, out: &mut Vec<u8>) {
    put_bytes(&kv.key, out);
    put_bytes(&kv.value, out);
    for number in [kv.create.0, kv.modified.0, kv.version, kv.lease.0] {
        out.put_i64_le(number);
    }
}

fn get_kv(from: &mut Bytes) -> Result<KeyValue, Malformed> {
    let (key, value) = (get_bytes(from)?, get_bytes(from)?);
    let (create, modified) = (Revision(get_i64(from)?), Revision(get_i64(from)?));
    let (version, lease) = (get_i64(from)?, LeaseId(get_i64(from)?));
    // Copy the key and the value, because slices would keep the whole snapshot piece in memory.
    let (key, value) = (Bytes::copy_from_slice(&key), Bytes::copy_from_slice(&value));
    Ok(KeyValue { key, value, create, modified, version, lease })
}

/// The errors that carry no data. Each is encoded as its index in this table.
const ERRORS: [KvError; 11] = [
    KvError::EmptyKey,
    KvError::KeyNotFound,
    KvError::TooManyOps,
    KvError::DuplicateKey,
    KvError::Compacted,
    KvError::FutureRevision,
    KvError::LeaseNotFound,
    KvError::LeaseExists,
    KvError::LeaseTooLong,
    KvError::NoSpace,
    KvError::Corrupt,
];
const MALFORMED: u8 = 255;

fn put_error(rejection: &KvError, out: &mut Vec<u8>) {
    if let KvError::Malformed(why) = rejection {
        out.put_u8(MALFORMED);
        return codec::put_malformed(why, out);
    }
    let place = ERRORS.iter().position(|known| known == rejection);
    let place = place.expect("the table has all errors except `Malformed`");
    out.put_u8(u8::try_from(place).expect("the table is short"));
}

fn get_error(from: &mut Bytes) -> Result<KvError, Malformed> {
    let kind = get_u8(from)?;
    if kind == MALFORMED {
        return Ok(KvError::Malformed(codec::get_malformed(from)?));
    }
    ERRORS.get(usize::from(kind)).cloned().ok_or(Malformed::Kind { what: "refusal", kind })
}
