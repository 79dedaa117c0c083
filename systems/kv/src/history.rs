//! The versions of one key, oldest first.

use bytes::Bytes;

use crate::command::{LeaseId, Revision};
use crate::reply::KeyValue;
use crate::store::Digest;

/// A version of a key.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(crate) struct Version {
    /// The revision of the change. Its position among the changes of that revision (the sub-revision) is only
    /// kept in [`Change`](crate::Change).
    pub(crate) at: Revision,
    /// The key's value and metadata; `None` if this change deleted it.
    pub(crate) live: Option<Live>,
}

/// The value and metadata of a key that exists.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(crate) struct Live {
    pub(crate) create: Revision,
    pub(crate) version: i64,
    pub(crate) value: Bytes,
    pub(crate) lease: LeaseId,
}

/// The versions of one key, ordered by revision. A history in the store is never empty.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub(crate) struct KeyHistory(Vec<Version>);

impl KeyHistory {
    /// The latest version, unless the key is deleted.
    pub(crate) fn now(&self) -> Option<(Revision, &Live)> {
        self.0.last().and_then(Version::existing)
    }

    /// The version at `revision`, unless the key did not exist then.
    pub(crate) fn at(&self, revision: Revision) -> Option<(Revision, &Live)> {
        let after = self.0.partition_point(|version| version.at <= revision);
        self.0[..after].last().and_then(Version::existing)
    }

    /// Adds a put. Returns how many bytes the new version takes.
    pub(crate) fn put(&mut self, at: Revision, value: Bytes, lease: LeaseId) -> usize {
        let (create, version) = self.now().map_or((at, 1), |(_, before)| (before.create, before.version + 1));
        self.push(Version { at, live: Some(Live { create, version, value, lease }) })
    }

    /// Appends a tombstone, and returns its size in bytes.
    pub(crate) fn delete(&mut self, at: Revision) -> usize {
        self.push(Version { at, live: None })
    }

    /// All versions, oldest first.
    pub(crate) fn versions(&self) -> &[Version] {
        &self.0
    }

    /// Appends a version as the latest, and returns its size in bytes.
    pub(crate) fn push(&mut self, version: Version) -> usize {
        let size = version.size();
        self.0.push(version);
        size
    }

    /// Removes versions that no read at `revision` or later can see. Returns how many bytes that frees.
    pub(crate) fn compact(&mut self, revision: Revision) -> usize {
        let after = self.0.partition_point(|version| version.at <= revision);
        let Some(visible) = after.checked_sub(1) else { return 0 };
        let keep = if self.0[visible].live.is_some() { visible } else { after };
        self.0.drain(..keep).map(|version| version.size()).sum()
    }

    /// Whether no versions are left.
    pub(crate) fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    /// Adds all versions to `digest`.
    pub(crate) fn digest(&self, digest: &mut Digest) {
        digest.number(self.0.len() as u64);
        for version in &self.0 {
            version.digest(digest);
        }
    }

    /// Adds the key and its versions up to revision `last` to `digest`. Adds nothing if the key has no such
    /// versions.
    pub(crate) fn digest_until(&self, key: &[u8], last: Revision, digest: &mut Digest) {
        let mut versions = self.0.iter().take_while(|version| version.at <= last).peekable();
        if versions.peek().is_some() {
            digest.bytes(key);
        }
        versions.for_each(|version| version.digest(digest));
    }
}

impl Version {
    fn digest(&self, digest: &mut Digest) {
        digest.number(self.at.0.cast_unsigned());
        match &self.live {
            None => digest.number(0),
            Some(live) => {
                digest.number(1);
                digest.number(live.create.0.cast_unsigned());
                digest.number(live.version.cast_unsigned());
                digest.number(live.lease.0.cast_unsigned());
                digest.bytes(&live.value);
            }
        }
    }

    fn existing(&self) -> Option<(Revision, &Live)> {
        self.live.as_ref().map(|live| (self.at, live))
    }

    fn size(&self) -> usize {
        size_of::<Version>() + self.live.as_ref().map_or(0, |live| live.value.len())
    }
}

impl Live {
    /// Converts this version to the form that clients receive.
    pub(crate) fn show(&self, key: &Bytes, modified: Revision) -> KeyValue {
        KeyValue {
            key: key.clone(),
            value: self.value.clone(),
            create: self.create,
            modified,
            version: self.version,
            lease: self.lease,
        }
    }
}
