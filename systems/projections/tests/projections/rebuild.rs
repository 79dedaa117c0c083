//! A rebuild replaces the state and its files, while queries and emitted events continue.

#[path = "scavenge.rs"]
mod scavenge;

use std::cell::RefCell;
use std::collections::{BTreeMap, BTreeSet};
use std::io;
use std::rc::Rc;

use events::{Append, Archive, Command, EventId, Expected, NewEvent, NoFiles, Store, Write};
use projections::registry::{Change, Named, STREAM};
use projections::state_file::{self, ReadAt};
use projections::storage::Content;
use projections::{Fold, Id, Options, RebuildError, RebuildState, Runner, Storage, Value};
use raft::{Entry, EntryId, Mono, Payload, StateMachine as _, Wall};

const COUNTING: &str = "name = 'orders'\n[[rule]]\ntype = 'placed'\ncount = 'placed'\n";
const EMITTING: &str =
    "emit_from = 'start'\nname = 'orders'\n[[rule]]\ntype = 'placed'\ncount = 'placed'\nemit.type = 'due'\n";
/// More events than one page has, so that a replay takes several steps.
const ORDERS: u64 = 5000;

/// The state files of one version, in memory. Clones share them.
#[derive(Clone, Default)]
struct Disk {
    files: Rc<RefCell<BTreeMap<u64, Vec<u8>>>>,
    staged: Rc<RefCell<BTreeMap<u64, Vec<u8>>>>,
    last_rebuild: Rc<RefCell<Option<u64>>>,
}

struct File(Vec<u8>);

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
struct Node {
    store: Store,
    disk: Disk,
    runner: Runner<Disk>,
    last_id: u128,
}

fn id() -> Id {
    ("orders".to_owned(), 1)
}

fn named() -> Named {
    Named { name: "orders".to_owned(), version: 1 }
}

fn new_runner(disk: &Disk) -> Runner<Disk> {
    Runner::new(disk.clone(), Options { files_every: Some(3000), ..Options::default() })
}

impl Node {
    fn with_orders(definition: &str) -> Node {
        let disk = Disk::default();
        let mut node = Node { store: Store::new(), runner: new_runner(&disk), disk, last_id: 0 };
        node.change(&Change::Created(definition.to_owned()));
        node.place_orders(ORDERS);
        node.settle();
        node
    }

    fn next_id(&mut self) -> EventId {
        self.last_id += 1;
        EventId(self.last_id.to_be_bytes())
    }

    fn apply(&mut self, append: Append) {
        let entry = Entry { id: EntryId::new(1, 1), stamp: Wall(1), request: None, payload: Payload::Noop };
        self.store.apply(&entry, &Command::Append(append).encode());
    }

    fn append(&mut self, stream: &'static str, events: Vec<NewEvent>) {
        let write = Write { stream: stream.into(), expected: Expected::Any, events };
        self.apply(Append { writes: vec![write], checks: Vec::new() });
    }

    fn change(&mut self, change: &Change) {
        let id = self.next_id();
        self.apply(change.append(id, Expected::Any));
    }

    fn place_orders(&mut self, count: u64) {
        let events =
            (0..count).map(|_| NewEvent { id: self.next_id(), kind: "placed".into(), ..NewEvent::default() });
        let events = events.collect();
        self.append("orders", events);
    }

    fn request_rebuild(&mut self) {
        let event = named().rebuild_request(self.next_id());
        self.append(STREAM, vec![event]);
    }

    /// Applies one page of events, and appends what the projection emits.
    fn step(&mut self) {
        let mut rounds = 0..1;
        self.runner
            .advance(&self.store.view(), &Archive::new(NoFiles), Wall(1), || rounds.next().is_some())
            .unwrap();
        for append in self.runner.appends(Mono::default(), true, 1) {
            self.apply(append);
        }
    }

    fn settle(&mut self) {
        for _ in 0..1000 {
            self.step();
            if self.runner.is_settled(self.store.position()) {
                return;
            }
        }
        panic!("the projection does not settle");
    }

    fn restart(&mut self) {
        self.runner = new_runner(&self.disk);
    }

    /// Stores a state that is wrong but looks valid, because it has seen the last order twice, and restarts from it.
    fn plant_wrong_state(&mut self) {
        let mut fold = self.fold().clone();
        let mut extra = self.store.view().event(fold.position()).unwrap();
        extra.stream = "orders".into();
        extra.sent.kind = "placed".into();
        fold.apply(&extra);
        self.disk.write(&id(), fold.position(), &|mut out| state_file::write(&fold, &mut out)).unwrap();
        self.restart();
    }

    fn fold(&self) -> &Fold {
        self.runner.fold(&id()).unwrap()
    }

    fn placed(&self) -> u64 {
        let Value::Integer(count) = self.fold().record("all").unwrap()["placed"] else {
            panic!("not a count")
        };
        count.try_into().unwrap()
    }

    fn state(&self) -> RebuildState {
        self.runner.rebuild(&id()).unwrap().1
    }
}

#[test]
fn rebuild_corrects_the_state_and_its_files() {
    let mut node = Node::with_orders(COUNTING);
    node.plant_wrong_state();
    node.request_rebuild();

    // The previous state keeps up with new events during the replay.
    node.place_orders(10);
    node.step();
    assert_eq!((node.state(), node.placed()), (RebuildState::Replaying(4096), ORDERS + 11));
    node.settle();
    assert_eq!((node.state(), node.placed()), (RebuildState::Done, ORDERS + 10));
    assert_eq!(node.disk.positions(&id()), [3000]);

    // A restart neither brings the wrong state back nor repeats the rebuild.
    node.restart();
    node.step();
    assert_eq!((node.state(), node.placed()), (RebuildState::Done, ORDERS + 10));
}

#[test]
fn rebuild_starts_over_after_a_crash() {
    let mut node = Node::with_orders(COUNTING);
    node.plant_wrong_state();
    node.request_rebuild();
    node.step();
    node.restart();
    node.step();
    assert_eq!((node.state(), node.placed()), (RebuildState::Replaying(4096), ORDERS + 1));
    node.settle();
    assert_eq!((node.state(), node.placed()), (RebuildState::Done, ORDERS));
}

#[test]
fn rebuild_emits_no_event_twice() {
    let mut node = Node::with_orders(EMITTING);
    node.request_rebuild();
    for _ in 0..5 {
        node.place_orders(1);
        node.step();
    }
    node.settle();
    assert_eq!((node.state(), node.fold().failure()), (RebuildState::Done, None));
    assert_eq!(node.store.view().revision(b"emitted-orders-1"), Some(ORDERS + 5 - 1));
}

#[test]
fn rebuild_that_would_change_the_output_keeps_the_previous_state() {
    let mut node = Node::with_orders(EMITTING);
    let extra_id = node.fold().version().emitted_id(ORDERS);
    node.plant_wrong_state();
    // A state file is used only if the output stream has as many events as the state has emitted.
    let extra = NewEvent { id: extra_id, kind: "due".into(), ..NewEvent::default() };
    node.change(&Change::Paused(named()));
    node.append("emitted-orders-1", vec![extra]);
    node.settle();
    node.disk.files.borrow_mut().pop_first().expect("there is a file that the replay would write again");
    let files = node.disk.files.borrow().clone();
    node.request_rebuild();
    node.settle();
    assert!(*node.disk.files.borrow() == files, "a restart must not load the rejected state");
    let error = RebuildError::OutputDiffers { replayed: ORDERS, emitted: ORDERS + 1 };
    assert_eq!((node.state(), node.placed()), (RebuildState::Failed(error), ORDERS + 1));
}

#[test]
fn paused_projection_is_rebuilt_up_to_its_pause() {
    let mut node = Node::with_orders(COUNTING);
    node.plant_wrong_state();
    node.change(&Change::Paused(named()));
    node.place_orders(10);
    node.request_rebuild();
    node.settle();
    assert_eq!((node.state(), node.placed()), (RebuildState::Done, ORDERS));
}

#[test]
fn snapshot_before_its_output_is_stored_loses_no_emitted_event() {
    let mut node = Node::with_orders(EMITTING);
    node.place_orders(3);
    node.runner.advance(&node.store.view(), &Archive::new(NoFiles), Wall(1), || true).unwrap();
    assert_eq!(node.runner.waiting(&id()), 3);
    assert_eq!(node.runner.snapshot(&id()).unwrap(), node.store.position());

    node.restart();
    node.settle();
    assert_eq!(node.store.view().revision(b"emitted-orders-1"), Some(ORDERS + 3 - 1));
}
