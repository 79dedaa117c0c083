//! A test fixture: a store whose event files and index files are kept in memory.

use std::cell::{Cell, RefCell};
use std::collections::BTreeMap;
use std::convert::Infallible;
use std::rc::Rc;

use bytes::Bytes;
use events::audit::Audit;
use events::cursor::Request;
use events::links::Item;
use events::{
    Archive, Command, Cursor, Damaged, EventId, Files, Limits, MultiAppend, NewEvent, Reply, Scavenge, Store,
};
use raft::machine::{Attachment, Content};
use raft::{Entry, EntryId, Payload, StateMachine as _, Wall};
use sha2::{Digest as _, Sha256};

/// Files in memory. Clones share them.
#[derive(Clone, Default)]
pub(crate) struct Disk {
    events: Rc<RefCell<Vec<Bytes>>>,
    pub(crate) index: Rc<RefCell<BTreeMap<String, Bytes>>>,
    /// How many bytes of event files were read.
    pub(crate) read: Rc<Cell<usize>>,
}

impl Disk {
    /// Stores the next event file.
    fn add(&self, pieces: Content) -> Attachment {
        let content = Bytes::from(pieces.collect::<Vec<_>>().concat());
        let attachment = Attachment { length: content.len() as u64, hash: Sha256::digest(&content).into() };
        self.events.borrow_mut().push(content);
        attachment
    }
}

impl Files for Disk {
    fn read(&self, number: u64, offset: u64, length: usize) -> Result<Bytes, Damaged> {
        let place = usize::try_from(number - 1).unwrap();
        let offset = usize::try_from(offset).unwrap();
        self.read.set(self.read.get() + length);
        Ok(self.events.borrow()[place].slice(offset..offset + length))
    }

    fn load_index(&self, name: &str) -> Option<Bytes> {
        self.index.borrow().get(name).cloned()
    }

    fn save_index(&self, name: &str, content: &[u8]) {
        self.index.borrow_mut().insert(name.to_owned(), Bytes::copy_from_slice(content));
    }
}

pub(crate) struct Node {
    pub(crate) store: Store,
    pub(crate) archive: Archive<Disk>,
    /// The simulated wall-clock time, used to timestamp log entries and to evaluate `$maxAge` in reads.
    pub(crate) now: Wall,
    /// A counter that supplies both log indexes and unique event IDs.
    last: u64,
}

impl Node {
    /// Creates a node that starts a new event file after `events` events.
    pub(crate) fn new(events: u64) -> Node {
        let store = Store::with(Limits { events, ..Limits::default() });
        Node { store, archive: Archive::new(Disk::default()), now: Wall(1), last: 0 }
    }

    pub(crate) fn next_entry(&mut self) -> Entry {
        self.last += 1;
        Entry { id: EntryId::new(self.last, 1), stamp: self.now, request: None, payload: Payload::Noop }
    }

    pub(crate) fn apply(&mut self, command: &Bytes) -> Reply {
        let entry = self.next_entry();
        self.store.apply(&entry, command)
    }

    /// Builds an append from `(stream, type, data)` tuples, with fresh event IDs. Doesn't apply it.
    pub(crate) fn events(&mut self, events: &[(&str, &str, &str)]) -> MultiAppend {
        let mut append = MultiAppend::default();
        for (stream, kind, data) in events {
            self.last += 1;
            let id = EventId(u128::from(self.last).to_be_bytes());
            let [stream, kind, data] =
                [stream, kind, data].map(|text| Bytes::copy_from_slice(text.as_bytes()));
            append.events.push((stream, NewEvent { id, kind, data, ..NewEvent::default() }));
        }
        append
    }

    pub(crate) fn append(&mut self, events: &[(&str, &str, &str)]) {
        let command = Command::MultiAppend(self.events(events)).encode(None);
        assert!(matches!(self.apply(&command), Reply::Done { .. }));
    }

    /// Writes all of the store's pending event files to the in-memory disk.
    pub(crate) fn store_files(&mut self) {
        while let Some(pieces) = self.store.unstored() {
            self.store.stored(self.archive.files().add(pieces));
        }
    }

    /// Returns a scavenged copy of this node.
    pub(crate) fn scavenged(&self) -> Node {
        let disk = Disk::default();
        let mut scavenge = Scavenge::new(self.store.clone(), self.now);
        for event in self.audited_events() {
            scavenge.copy(&event, |_, content| Ok::<_, Infallible>(disk.add(content))).unwrap();
        }
        let mut node = Node { store: scavenge.finish([]), archive: Archive::new(disk), ..*self };
        node.restart();
        node
    }

    /// Runs an integrity audit that must pass, and returns all stored events.
    pub(crate) fn audited_events(&self) -> Vec<events::Event> {
        let mut audit = Audit::new(self.store.view());
        for number in 1..=self.store.files() as u64 {
            audit.check_file(self.archive.files(), number).unwrap();
        }
        let pages = std::iter::repeat_with(|| audit.next(&self.archive).unwrap());
        let events = pages.take_while(|page| !page.is_empty()).flatten().collect();
        audit.finish().unwrap();
        events
    }

    /// Returns the event files and a snapshot as one string, so that a test can check whether some data is
    /// still stored.
    pub(crate) fn stored_text(&self) -> String {
        let mut pieces = self.archive.files().events.borrow().clone();
        pieces.extend(self.store.freeze());
        String::from_utf8_lossy(&pieces.concat()).into_owned()
    }

    /// Simulates a restart: restores the store from its own snapshot, and drops all caches.
    pub(crate) fn restart(&mut self) {
        let mut restored = Store::new();
        restored.restore(&mut self.store.freeze()).unwrap();
        assert_eq!(restored, self.store);
        (self.store, self.archive) = (restored, Archive::new(self.archive.files().clone()));
    }

    /// Reads all pages. Empty if the stream does not exist.
    pub(crate) fn read(&self, request: Request) -> Vec<Item> {
        let view = self.store.view();
        let Ok(mut cursor) = Cursor::open(&view, &self.archive, request).unwrap() else { return Vec::new() };
        self.pages(&mut cursor)
    }

    pub(crate) fn pages(&self, cursor: &mut Cursor) -> Vec<Item> {
        let mut all = Vec::new();
        loop {
            let (items, is_last) = cursor.items(&self.store.view(), &self.archive, self.now).unwrap();
            all.extend(items);
            if is_last {
                return all;
            }
        }
    }
}
