//! Verifies a store's integrity. Checks each event file against its hash, and checks the stream table against
//! a full scan of the events.

use bytes::Bytes;
use raft::Wall;
use raft::chunks::Map;
use sha2::{Digest as _, Sha256};

use crate::event::Event;
use crate::file::{Archive, Damaged, Files};
use crate::view::View;

/// The number of bytes per file read.
const PIECE: u64 = 1 << 20;
/// The location of the previous file's hash in an event file's header.
const HASH_BEFORE: std::ops::Range<usize> = 26..58;

/// A problem found by an audit.
#[derive(Clone, PartialEq, Eq, Debug, thiserror::Error)]
#[error("position {position}: {why}")]
pub struct Fault {
    /// The first position that is affected.
    pub position: u64,
    /// A description of the problem.
    pub why: String,
    /// True if this is a transient read error, which doesn't imply corruption.
    pub is_passing: bool,
}

impl Fault {
    /// Creates the fault for a read error at `position`.
    pub fn unread(position: u64, why: &Damaged) -> Fault {
        Fault { position, why: why.to_string(), is_passing: why.is_passing }
    }
}

/// An integrity check of one view of the store. It reads all events, a page at a time.
#[derive(Debug)]
pub struct Audit {
    view: View,
    /// The last event of each stream so far: its revision and its position.
    streams: Map<(u64, u64)>,
    position: u64,
    stamp: Wall,
}

impl Audit {
    /// Begins an audit.
    pub fn new(view: View) -> Audit {
        Audit { view, streams: Map::default(), position: 0, stamp: Wall(0) }
    }

    /// The state that is checked.
    pub fn view(&self) -> &View {
        &self.view
    }

    fn fault(position: u64, why: impl Into<String>) -> Fault {
        Fault { position, why: why.into(), is_passing: false }
    }

    /// Checks an event file against its replicated hash, and checks that its header has the previous file's
    /// hash. Returns its size, or `None` if the state lists no such file. Files are numbered from 1.
    ///
    /// # Errors
    /// The file is missing or corrupt, or a hash doesn't match.
    pub fn check_file(&self, files: &impl Files, number: u64) -> Result<Option<u64>, Fault> {
        let stored = |number: u64| self.view.files.get(usize::try_from(number.checked_sub(1)?).ok()?);
        let Some(file) = stored(number) else { return Ok(None) };
        let before = number.checked_sub(1).and_then(stored);
        let first = self.view.position_at_or_after(before.map_or(1, |before| before.last + 1));
        let bad = |why: Damaged| Fault::unread(first, &why);
        let length = file.attachment.length;
        let mut hash = Sha256::new();
        let mut offset = 0;
        while offset < length {
            let size = PIECE.min(length - offset);
            let piece =
                files.read(number, offset, usize::try_from(size).unwrap_or(usize::MAX)).map_err(bad)?;
            if offset == 0
                && piece.get(HASH_BEFORE) != Some(&before.map_or([0; 32], |file| file.attachment.hash)[..])
            {
                return Err(Audit::fault(
                    first,
                    format!("event file {number} does not continue the previous file"),
                ));
            }
            hash.update(&piece);
            offset += size;
        }
        if hash.finalize()[..] != file.attachment.hash {
            let why = format!("the content of event file {number} does not match the state");
            return Err(Audit::fault(first, why));
        }
        Ok(Some(length))
    }

    /// Reads and checks the next page of events. Returns an empty page at the end.
    ///
    /// # Errors
    /// An event cannot be read, or its position, revision or timestamp is out of sequence.
    pub fn next(&mut self, archive: &Archive<impl Files>) -> Result<Vec<Event>, Fault> {
        let events = self.view.events_after(archive, self.position);
        let events = events.map_err(|why| Fault::unread(self.position + 1, &why))?;
        for event in &events {
            self.follow(event)?;
        }
        Ok(events)
    }

    fn follow(&mut self, event: &Event) -> Result<(), Fault> {
        let (position, stream) = (event.position, String::from_utf8_lossy(&event.stream));
        let expected = self.view.position_at_or_after(self.position + 1);
        if position != expected {
            return Err(Audit::fault(expected, format!("the event there has position {position}")));
        }
        if event.stamp < self.stamp {
            return Err(Audit::fault(position, "the event is older than the one before"));
        }
        let revision = self.streams.get(&event.stream).map_or(0, |(revision, _)| revision + 1);
        if event.revision != revision {
            let why = format!(
                "the event has revision {} in `{stream}`, and should have {revision}",
                event.revision
            );
            return Err(Audit::fault(position, why));
        }
        (self.position, self.stamp) = (position, event.stamp);
        match self.streams.find_mut(&event.stream) {
            Some((_, last)) => *last = (revision, position),
            None => self.streams.insert(Bytes::copy_from_slice(&event.stream), (revision, position)),
        }
        Ok(())
    }

    /// Compares the stream table with the events, once all have been read. Returns the number of streams.
    ///
    /// # Errors
    /// The table and the events disagree about a stream's last event.
    pub fn finish(&self) -> Result<usize, Fault> {
        for (name, row) in self.view.streams.iter() {
            let found = self.streams.get(name).copied();
            if found != Some((row.revision, row.position)) {
                let name = String::from_utf8_lossy(name);
                let why = format!(
                    "according to the state, this is the last event of `{name}`, but the events disagree"
                );
                return Err(Audit::fault(row.position, why));
            }
        }
        let unknown = self.streams.iter().find(|(name, _)| self.view.streams.get(name).is_none());
        if let Some((name, (_, position))) = unknown {
            let why = format!("the state lacks the stream `{}`", String::from_utf8_lossy(name));
            return Err(Audit::fault(*position, why));
        }
        Ok(self.streams.len())
    }
}
