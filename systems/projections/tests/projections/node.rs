//! A single node that runs projections, with its events and state files in memory.

use std::cell::RefCell;
use std::collections::{BTreeMap, BTreeSet};
use std::io;
use std::rc::Rc;

use events::{Append, Archive, Command, Event, EventId, Expected, NewEvent, NoFiles, Store, Write};
use projections::registry::{Change, Named, STREAM};
use projections::state_file::ReadAt;
use projections::storage::Content;
use projections::{Changes, Codes, Id, Options, Projection, Runner, Storage};
use raft::{Entry, EntryId, Mono, Payload, StateMachine as _, Wall};

/// The state files of one version, in memory. Clones share them.
#[derive(Clone, Default)]
pub(crate) struct Disk {
    pub(crate) files: Rc<RefCell<BTreeMap<u64, Vec<u8>>>>,
    pub(crate) staged: Rc<RefCell<BTreeMap<u64, Vec<u8>>>>,
    pub(crate) last_rebuild: Rc<RefCell<Option<u64>>>,
}

pub(crate) struct File(Vec<u8>);

impl ReadAt for File {
    fn read_at(&self, offset: u64, length: usize) -> io::Result<Vec<u8>> {
        Ok(self.0[usize::try_from(offset).unwrap()..][..length].to_vec())
    }
}

impl Storage for Disk {
    type File = File;

    fn positions(&self, _: &Id) -> Vec<u64> {
        self.files.borrow().keys().copied().collect()
    }

    fn open(&self, _: &Id, position: u64) -> io::Result<(File, u64)> {
        let bytes = self.files.borrow()[&position].clone();
        let size = bytes.len() as u64;
        Ok((File(bytes), size))
    }

    fn write(&self, _: &Id, position: u64, content: Content<'_>) -> io::Result<()> {
        let mut bytes = Vec::new();
        content(&mut bytes)?;
        self.files.borrow_mut().insert(position, bytes);
        Ok(())
    }

    fn retain(&self, _: &dyn Fn(&str, u64) -> bool) {}

    fn last_rebuild(&self, _: &Id) -> Option<u64> {
        *self.last_rebuild.borrow()
    }

    fn stage(&self, _: &Id, position: u64, content: Content<'_>) -> io::Result<()> {
        let mut bytes = Vec::new();
        content(&mut bytes)?;
        self.staged.borrow_mut().insert(position, bytes);
        Ok(())
    }

    fn finish_rebuild(&self, _: &Id, request: u64, positions: &BTreeSet<u64>) -> io::Result<()> {
        let mut staged = self.staged.take();
        staged.retain(|position, _| positions.contains(position));
        *self.files.borrow_mut() = staged;
        *self.last_rebuild.borrow_mut() = Some(request);
        Ok(())
    }
}

/// A single node with the projection `orders`.
pub(crate) struct Node {
    pub(crate) store: Store,
    pub(crate) disk: Disk,
    pub(crate) runner: Runner<Disk>,
    last_id: u128,
}

pub(crate) fn id() -> Id {
    ("orders".to_owned(), 1)
}

pub(crate) fn named() -> Named {
    Named { name: "orders".to_owned(), version: 1 }
}

/// A Rust projection that counts `placed` events and remembers the data of the last one. For a `shipped`
/// event, it emits that data.
struct Orders;

impl Projection for Orders {
    fn apply(&self, event: &Event, changes: &mut Changes<'_>) -> Result<(), String> {
        if event.sent.kind == "placed" {
            changes.add("all", "placed", 1);
            changes.set("all", "last", String::from_utf8_lossy(&event.sent.data).into_owned());
        } else if event.sent.kind == "shipped" {
            let last = changes.get("all").map(|record| record["last"].clone());
            changes.emit("due", &last)?;
        }
        Ok(())
    }
}

/// The definition that selects the Rust projection.
pub(crate) const CODE: &str = "name = 'orders'\ncode = 'orders'";

pub(crate) fn codes() -> Codes {
    Codes::default().with("orders", Orders)
}

fn new_runner(disk: &Disk) -> Runner<Disk> {
    Runner::new(disk.clone(), Options { codes: codes(), files_every: Some(3000), ..Options::default() })
}

impl Node {
    pub(crate) fn with_definition(definition: &str) -> Node {
        let disk = Disk::default();
        let mut node = Node { store: Store::new(), runner: new_runner(&disk), disk, last_id: 0 };
        node.change(&Change::Created(definition.to_owned()));
        node
    }

    pub(crate) fn next_id(&mut self) -> EventId {
        self.last_id += 1;
        EventId(self.last_id.to_be_bytes())
    }

    pub(crate) fn apply(&mut self, append: Append) {
        let entry = Entry { id: EntryId::new(1, 1), stamp: Wall(1), request: None, payload: Payload::Noop };
        self.store.apply(&entry, &Command::Append(append).encode(None));
    }

    pub(crate) fn append(&mut self, stream: &'static str, events: Vec<NewEvent>) {
        let write = Write { stream: stream.into(), expected: Expected::Any, events };
        self.apply(Append { writes: vec![write], checks: Vec::new() });
    }

    pub(crate) fn change(&mut self, change: &Change) {
        let id = self.next_id();
        self.apply(change.append(id, Expected::Any));
    }

    pub(crate) fn request_rebuild(&mut self) {
        let event = named().rebuild_request(self.next_id());
        self.append(STREAM, vec![event]);
    }

    /// Applies one page of events, and appends what the projection emits.
    pub(crate) fn step(&mut self) {
        let mut rounds = 0..1;
        self.runner
            .advance(&self.store.view(), &Archive::new(NoFiles), Wall(1), || rounds.next().is_some())
            .unwrap();
        for append in self.runner.appends(Mono::default(), true, 1) {
            self.apply(append);
        }
    }

    pub(crate) fn settle(&mut self) {
        for _ in 0..1000 {
            self.step();
            if self.runner.is_settled(self.store.position()) {
                return;
            }
        }
        panic!("the projection does not settle");
    }

    pub(crate) fn restart(&mut self) {
        self.runner = new_runner(&self.disk);
    }
}
