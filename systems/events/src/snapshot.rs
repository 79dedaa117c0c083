//! The encoding of the state in snapshots.
//!
//! A snapshot is a sequence of byte strings, called pieces. The first piece has the version, and the size
//! limits (two u64) of a *tail*, the in-memory events that will become one event file. Each other piece
//! begins with its kind (one byte), followed by items of that kind. The kinds come in this order:
//!
//! ```text
//! 0 files     length u64, SHA-256 (32), last position u64
//! 1 streams   name u16 + bytes, last revision u64, last position u64, first revision after the last
//!             deletion u64, first file u64, last file u64, tombstoned u8
//! 2 metadata  name of the stream u16 + bytes, JSON u32 + bytes
//! 3 ids       recent events, oldest first: ID (16), stream name hash u64, revision u64, position u64
//! 4 events    records of the events that have no file yet
//! 5 groups    JSON u32 + bytes
//! 6 access    JSON u32 + bytes; one item with all users and the default ACLs
//! 7 erased    name of the stream u16 + bytes, revision after its last erased event u64
//! ```
//!
//! In version 3, the first piece also has the number of full tails without a file (u32), and their last
//! positions (u64 each). This version is written if there are such tails, or if the open tail exceeds the
//! current limits. The limits alone can't locate the ends, because they may have changed. Version 1 had all
//! events as records, and nothing else.
//!
//! Version 4 is like 3, and may have groups. Its first piece ends with the last version of any group (u64).
//! It is written once a command of level 1 was applied.
//!
//! Version 5 is written at level 2. Its first piece continues with the first position at which deletions get
//! links (u64, 0 if they don't), and the gaps in positions: a count (u32), and for each gap the positions on
//! both sides (u64 each).
//!
//! Version 6 is written at level 3. It is like 5, and has a piece for access control.
//!
//! Version 7 is written if a scavenge has erased events. It is like 6, and has pieces that identify those
//! events.
//!
//! Version 8 is written at level 4. It has the same layout as version 7, and means that the delete guard is
//! on.
//!
//! Version 9 is written at level 5. It is like 8, and its piece for access control lists password resets.

use std::collections::VecDeque;
use std::sync::Arc;

use bytes::{Buf as _, BufMut as _, Bytes};
use raft::chunks::Chunk;
use raft::machine::Attachment;
use rustc_hash::FxHashMap;

use crate::access::{self, AccessControl};
use crate::codec::{Malformed, get_list, get_long, get_short, put_list, put_long, put_numbers, put_short};
use crate::delete_guard;
use crate::event::{Event, EventId};
use crate::file::Stored;
use crate::gaps::Gap;
use crate::group::Group;
use crate::metadata::Rules;
use crate::recent::{Key, Place, Recent};
use crate::store::Store;
use crate::tail::{Kept, Limits, Tail};
use crate::view::{Common, Stream, View};

const PLAIN: u8 = 2;
const WITH_ENDS: u8 = 3;
const LEVEL_1: u8 = 4;
const LEVEL_2: u8 = 5;
const LEVEL_3: u8 = 6;
const WITH_ERASED: u8 = 7;
const LEVEL_4: u8 = 8;
const LEVEL_5: u8 = 9;
/// The target size of a snapshot piece, in bytes. The last item of a piece may exceed it.
const PIECE: usize = 64 << 10;

const FILES: u8 = 0;
const STREAMS: u8 = 1;
const METADATA: u8 = 2;
const IDS: u8 = 3;
const EVENTS: u8 = 4;
const GROUPS: u8 = 5;
const ACCESS: u8 = 6;
const ERASED: u8 = 7;

/// A frozen copy of the store, which is encoded piece by piece.
#[derive(Debug)]
pub struct Frozen {
    first: Option<Bytes>,
    files: VecDeque<Stored>,
    streams: VecDeque<Arc<Chunk<Stream>>>,
    metadata: VecDeque<Arc<Chunk<Rules>>>,
    ids: VecDeque<(Key, Place)>,
    events: VecDeque<Arc<Vec<Kept>>>,
    /// The number of events in the front chunk of `events` that are already encoded.
    written: usize,
    groups: VecDeque<Arc<Chunk<Arc<Group>>>>,
    access: Option<Arc<AccessControl>>,
    erased: VecDeque<Arc<Chunk<u64>>>,
}

impl Frozen {
    pub(crate) fn new(view: &View, recent: &Recent) -> Frozen {
        let version = match view.level {
            0 if view.sealed.is_empty() && !view.tail.is_full(view.limits) => PLAIN,
            0 => WITH_ENDS,
            1 => LEVEL_1,
            2 => LEVEL_2,
            3 if view.erased.is_empty() => LEVEL_3,
            3 => WITH_ERASED,
            4 => LEVEL_4,
            _ => LEVEL_5,
        };
        let mut first = vec![version];
        put_numbers([view.limits.bytes, view.limits.events], &mut first);
        if version != PLAIN {
            put_list(&view.sealed, &mut first, |tail, out| out.put_u64_le(tail.last()));
        }
        if version >= LEVEL_1 {
            first.put_u64_le(view.last_group_version);
        }
        if version >= LEVEL_2 {
            first.put_u64_le(view.deletion_links_from.unwrap_or(0));
            put_list(&view.gaps, &mut first, |gap, out| put_numbers([gap.before, gap.after], out));
        }
        let tails = view.sealed.iter().map(|tail| &**tail).chain([&view.tail]);
        Frozen {
            first: Some(first.into()),
            files: view.files.iter().copied().collect(),
            streams: view.streams.chunks(),
            metadata: view.rules.chunks(),
            ids: recent.order().clone(),
            // Ignore the start offset that `chunks` also returns. It is 0, because events are never removed
            // from the front of a tail.
            events: tails.flat_map(|tail| tail.events.chunks().0).collect(),
            written: 0,
            groups: view.groups.chunks(),
            access: (version >= LEVEL_3).then(|| Arc::clone(&view.access)),
            erased: view.erased.chunks(),
        }
    }

    /// Encodes the next items of the snapshot section `kind` (such as `FILES`) into `out`. Returns false if
    /// that section has no items left.
    fn put(&mut self, kind: u8, out: &mut Vec<u8>) -> bool {
        match kind {
            FILES => self.files.pop_front().map(|Stored { attachment, last }| {
                out.put_u64_le(attachment.length);
                out.put_slice(&attachment.hash);
                out.put_u64_le(last);
            }),
            STREAMS => self.streams.pop_front().map(|chunk| {
                for (name, row) in &*chunk {
                    put_short(name, out);
                    let Stream { revision, position, since, files, is_tombstoned } = *row;
                    put_numbers([revision, position, since, files.0, files.1], out);
                    out.put_u8(is_tombstoned.into());
                }
            }),
            METADATA => self.metadata.pop_front().map(|chunk| {
                for (name, rules) in &*chunk {
                    put_short(name, out);
                    put_long(rules.text(), out);
                }
            }),
            IDS => self.ids.pop_front().map(|((id, stream), place)| {
                out.put_slice(&id.0);
                put_numbers([stream, place.revision, place.position], out);
            }),
            GROUPS => self.groups.pop_front().map(|chunk| {
                for group in chunk.values() {
                    group.encode(out);
                }
            }),
            ACCESS => self.access.take().map(|access| access.encode(out)),
            ERASED => self.erased.pop_front().map(|chunk| {
                for (name, revision) in &*chunk {
                    put_short(name, out);
                    out.put_u64_le(*revision);
                }
            }),
            _ => self.events.front().cloned().map(|chunk| {
                if let Some(kept) = chunk.get(self.written) {
                    out.put_slice(&kept.record);
                    self.written += 1;
                }
                if self.written >= chunk.len() {
                    self.events.pop_front();
                    self.written = 0;
                }
            }),
        }
        .is_some()
    }
}

impl Iterator for Frozen {
    type Item = Bytes;

    fn next(&mut self) -> Option<Bytes> {
        if let Some(first) = self.first.take() {
            return Some(first);
        }
        (FILES..=ERASED).find_map(|kind| {
            let mut out = vec![kind];
            while out.len() < PIECE && self.put(kind, &mut out) {}
            (out.len() > 1).then(|| out.into())
        })
    }
}

/// Decodes a store from the pieces (byte chunks) of a snapshot.
pub(crate) fn thaw(pieces: &mut dyn Iterator<Item = Bytes>) -> Result<Store, Malformed> {
    let mut first = pieces.next().ok_or(Malformed::Short)?;
    match first.try_get_u8()? {
        1 => thaw_version_1(pieces),
        version @ PLAIN..=LEVEL_5 => {
            let limits = Limits { bytes: first.try_get_u64_le()?, events: first.try_get_u64_le()? };
            let ends = (version != PLAIN)
                .then(|| get_list(&mut first, |from| Ok(from.try_get_u64_le()?)))
                .transpose()?;
            let ends = ends.map(VecDeque::from);
            let mut thawing = Thawing { store: Store::with(limits), ends, last: FxHashMap::default() };
            thawing.store.view.has_common_limits = Common(true);
            let view = &mut thawing.store.view;
            if version >= LEVEL_1 {
                view.level = 1;
                view.last_group_version = first.try_get_u64_le()?;
            }
            if version >= LEVEL_2 {
                view.level = 2;
                let position = first.try_get_u64_le()?;
                view.deletion_links_from = (position > 0).then_some(position);
                let gaps = get_list(&mut first, |from| {
                    Ok(Gap { before: from.try_get_u64_le()?, after: from.try_get_u64_le()? })
                })?;
                view.gaps = gaps.into();
            }
            if version >= LEVEL_3 {
                view.level = access::LEVEL;
            }
            if version >= LEVEL_4 {
                view.level = delete_guard::LEVEL;
            }
            if version >= LEVEL_5 {
                view.level = access::RESETS_LEVEL;
            }
            for mut piece in pieces {
                let kind = piece.try_get_u8()?;
                while !piece.is_empty() {
                    thawing.get(kind, &mut piece)?;
                }
            }
            Ok(thawing.store)
        }
        version => Err(Malformed::Version(version)),
    }
}

fn thaw_version_1(pieces: &mut dyn Iterator<Item = Bytes>) -> Result<Store, Malformed> {
    let mut store = Store::new();
    for mut piece in pieces {
        while !piece.is_empty() {
            let event = Event::decode(&mut piece)?;
            let next = store.view.streams.get(&event.stream).map_or(0, |row| row.revision + 1);
            if event.position != store.view.position() + 1 || event.revision != next {
                return Err(Malformed::Unknown("place for one of its events"));
            }
            store.add(&[event]);
        }
    }
    Ok(store)
}

/// A store that is being decoded.
struct Thawing {
    store: Store,
    /// The positions after which to seal the tail, in order. `None` for version 2 snapshots, where the size
    /// limits decide.
    ends: Option<VecDeque<u64>>,
    /// The position of the last event of each stream, among the events that were decoded.
    last: FxHashMap<Bytes, u64>,
}

impl Thawing {
    /// Decodes one item of the snapshot section `kind` (such as `FILES`), and adds it to the store.
    fn get(&mut self, kind: u8, from: &mut Bytes) -> Result<(), Malformed> {
        let view = &mut self.store.view;
        match kind {
            FILES => {
                let mut hash = [0; 32];
                let length = from.try_get_u64_le()?;
                from.try_copy_to_slice(&mut hash)?;
                let last = from.try_get_u64_le()?;
                view.files.push(Stored { attachment: Attachment { length, hash }, last });
                view.tail = Tail::new(view.tail.number + 1, last + 1);
            }
            STREAMS => {
                // Copy the name, because a slice would keep the whole piece in memory.
                let name = Bytes::copy_from_slice(&get_short(from)?);
                let row = Stream {
                    revision: from.try_get_u64_le()?,
                    position: from.try_get_u64_le()?,
                    since: from.try_get_u64_le()?,
                    files: (from.try_get_u64_le()?, from.try_get_u64_le()?),
                    is_tombstoned: from.try_get_u8()? != 0,
                };
                view.streams.insert(name, row);
            }
            METADATA => {
                let name = Bytes::copy_from_slice(&get_short(from)?);
                view.rules.insert(name, Rules::from_metadata(&get_long(from)?));
            }
            IDS => {
                let mut id = EventId::default();
                from.try_copy_to_slice(&mut id.0)?;
                let key = (id, from.try_get_u64_le()?);
                let place = Place { revision: from.try_get_u64_le()?, position: from.try_get_u64_le()? };
                self.store.recent.put(key, place);
            }
            EVENTS => {
                let event = Event::decode(from)?;
                // If the tail is empty, move its start past any gap in positions that a restore left. Gaps
                // never occur within a tail.
                if view.tail.last() < view.tail.first {
                    view.tail.first = view.position_at_or_after(view.tail.first);
                }
                if event.position != view.position() + 1 {
                    return Err(Malformed::Unknown("place for one of its events"));
                }
                let stream = Bytes::copy_from_slice(&event.stream);
                let previous = self.last.insert(stream, event.position).unwrap_or(0);
                let Some(ends) = &mut self.ends else {
                    view.keep(&event, previous);
                    return Ok(());
                };
                view.push(&event, previous);
                if ends.front() == Some(&event.position) {
                    ends.pop_front();
                    view.seal();
                }
            }
            GROUPS => self.store.put_group(Group::decode(from)?),
            ACCESS => view.access = Arc::new(AccessControl::decode(from)?),
            ERASED => {
                let name = Bytes::copy_from_slice(&get_short(from)?);
                Arc::make_mut(&mut view.erased).insert(name, from.try_get_u64_le()?);
            }
            _ => return Err(Malformed::Unknown("kind of piece")),
        }
        Ok(())
    }
}
