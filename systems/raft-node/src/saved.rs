//! The file format of `etcdctl snapshot save`, which `raft-node recover` reads.
//!
//! ```text
//! raft-node image 1\n   the magic string
//! length, bytes         the cluster name, then each chunk of the store; a length has 4 bytes
//! 0                     a zero length
//! 0 or 1                1 if the cluster has a default quota; files up to 0.1.6 have padding or nothing here
//! zeros                 padding to a multiple of 512 bytes
//! SHA-256               the checksum of all earlier bytes; etcdctl detects it from the file's length
//! ```
//!
//! This differs from etcd's format, which is a database file from its storage engine. The file contains the
//! store and its users. As in etcd, members and sessions aren't included.

use bytes::{BufMut, Bytes, BytesMut};
use kv::auth::AuthStore;
use kv::{Frozen, Store};
use raft::StateMachine as _;
use raft::machine::Unreadable;
use sha2::{Digest, Sha256};

const HEAD: &[u8] = b"raft-node image 1\n";
/// The file is padded to a multiple of this size before the checksum is appended.
const BLOCK: usize = 512;
/// The length of the checksum.
const SUM: usize = 32;

/// A chunk of a snapshot file.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Piece {
    /// The chunk's content.
    pub blob: Bytes,
    /// 0 for the last chunk and 1 for all others, because the total size isn't known in advance.
    pub(crate) remaining_bytes: u64,
}

/// An iterator over the chunks of a snapshot file.
#[derive(Debug)]
pub struct Image {
    /// The header, which holds the magic string and the cluster name.
    first: Option<BytesMut>,
    store: Frozen,
    sum: Sha256,
    written: usize,
    has_default_quota: bool,
    done: bool,
}

impl Image {
    /// Starts a snapshot file of `store`, for the cluster named `cluster`.
    pub fn new(cluster: &str, store: Frozen, has_default_quota: bool) -> Image {
        let mut first = BytesMut::from(HEAD);
        put(cluster.as_bytes(), &mut first);
        Image { first: Some(first), store, sum: Sha256::new(), written: 0, has_default_quota, done: false }
    }

    fn add(&mut self, bytes: BytesMut) -> Piece {
        self.sum.update(&bytes);
        self.written += bytes.len();
        Piece { blob: bytes.freeze(), remaining_bytes: 1 }
    }

    fn last(&mut self) -> Piece {
        let mut end = BytesMut::new();
        end.put_u32_le(0);
        end.put_u8(self.has_default_quota.into());
        let short = (self.written + end.len()).next_multiple_of(BLOCK) - self.written;
        end.resize(short, 0);
        self.sum.update(&end);
        end.extend_from_slice(&self.sum.clone().finalize());
        self.done = true;
        Piece { blob: end.freeze(), remaining_bytes: 0 }
    }
}

fn put(bytes: &[u8], out: &mut BytesMut) {
    out.put_u32_le(u32::try_from(bytes.len()).expect("a piece is no larger than a value and a few KiB"));
    out.put_slice(bytes);
}

impl Iterator for Image {
    type Item = Piece;

    fn next(&mut self) -> Option<Piece> {
        if let Some(first) = self.first.take() {
            return Some(self.add(first));
        }
        match self.store.next() {
            Some(piece) => {
                let mut framed = BytesMut::with_capacity(piece.len() + size_of::<u32>());
                put(&piece, &mut framed);
                Some(self.add(framed))
            }
            None => (!self.done).then(|| self.last()),
        }
    }
}

/// The reason why a file from `etcdctl snapshot save` can't be loaded.
#[derive(Clone, PartialEq, Eq, Debug, thiserror::Error)]
pub enum BadFile {
    /// The file wasn't written by `raft-node`.
    #[error("not a snapshot saved from a raft-node with `etcdctl snapshot save`")]
    Foreign,
    /// The file is incomplete or damaged.
    #[error("wrong checksum: the file is damaged or incomplete")]
    Damaged,
    /// The file doesn't contain a valid store.
    #[error("{0}")]
    Unreadable(String),
}

/// The contents of a snapshot file.
#[derive(PartialEq, Eq, Debug)]
pub struct Backup {
    /// The name of the cluster.
    pub cluster: String,
    /// The store and its users.
    pub state: AuthStore,
    /// True if the cluster has a [default quota](node::default_quota).
    pub(crate) has_default_quota: bool,
}

/// Decodes a file from `etcdctl snapshot save`.
///
/// # Errors
/// The file has another format, or is damaged.
pub fn read(file: &Bytes) -> Result<Backup, BadFile> {
    if !file.starts_with(HEAD) {
        return Err(BadFile::Foreign);
    }
    let (body, sum) = file.split_at_checked(file.len() - SUM.min(file.len())).ok_or(BadFile::Damaged)?;
    if !body.len().is_multiple_of(BLOCK) || Sha256::digest(body)[..] != *sum {
        return Err(BadFile::Damaged);
    }
    let mut pieces = Pieces(file.slice(HEAD.len()..body.len()));
    let cluster =
        pieces.next().and_then(|name| String::from_utf8(name.to_vec()).ok()).ok_or(BadFile::Damaged)?;
    let mut state = AuthStore::new(Store::new());
    state.restore(&mut pieces).map_err(|Unreadable(why)| BadFile::Unreadable(why))?;
    let has_default_quota = pieces.0.get(size_of::<u32>()) == Some(&1);
    Ok(Backup { cluster, state, has_default_quota })
}

/// An iterator over length-prefixed chunks. It stops at the first zero length.
struct Pieces(Bytes);

impl Iterator for Pieces {
    type Item = Bytes;

    fn next(&mut self) -> Option<Bytes> {
        let (length, rest) = self.0.split_first_chunk()?;
        let length = u32::from_le_bytes(*length) as usize;
        let found = (length > 0).then_some(rest).and_then(|rest| rest.get(..length)).is_some();
        found.then(|| {
            let piece = self.0.slice(size_of::<u32>()..size_of::<u32>() + length);
            self.0 = self.0.slice(size_of::<u32>() + length..);
            piece
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use kv::{Command, Put};

    fn store(keys: usize) -> Store {
        let mut store = Store::new();
        for number in 0..keys {
            let (key, value) = (format!("k{number}").into(), Some(vec![7; 100].into()));
            let put = Command::Put(Put { key, value, lease: Some(kv::LeaseId::NONE), previous: false });
            assert!(store.execute(&put).result.is_ok());
        }
        store
    }

    fn saved(store: &Store, has_default_quota: bool) -> Vec<u8> {
        let pieces: Vec<Piece> = Image::new("c", store.freeze(), has_default_quota).collect();
        assert_eq!(pieces.last().unwrap().remaining_bytes, 0);
        pieces.into_iter().flat_map(|piece| piece.blob).collect()
    }

    #[test]
    fn saved_file_is_read_back() {
        for (keys, has_default_quota) in [(0, true), (1, false), (3000, true)] {
            let store = store(keys);
            let file = saved(&store, has_default_quota);
            assert_eq!(file.len() % BLOCK, SUM, "what etcdctl looks for");
            let expected =
                Backup { cluster: "c".to_owned(), state: AuthStore::new(store), has_default_quota };
            assert_eq!(read(&Bytes::from(file)), Ok(expected));
        }
    }

    #[test]
    fn every_changed_or_missing_byte_is_detected() {
        let file = saved(&store(3), true);
        for place in 0..file.len() {
            let mut changed = file.clone();
            changed[place] ^= 1;
            assert!(read(&Bytes::from(changed)).is_err(), "byte {place}");
            assert!(read(&Bytes::copy_from_slice(&file[..place])).is_err(), "cut at {place}");
        }
    }
}
