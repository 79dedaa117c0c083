//! Tests that a rebuild replaces a projection's state and files without interrupting queries or output.

use events::{Archive, NewEvent, NoFiles};
use projections::registry::Change;
use projections::{Fold, RebuildError, RebuildState, Storage as _, Value, state_file};
use raft::Wall;

use crate::node::{CODE, Node, id, named};

const COUNTING: &str = "name = 'orders'\n[[rule]]\ntype = 'placed'\ncount = 'placed'\n";
const EMITTING: &str =
    "emit_from = 'start'\nname = 'orders'\n[[rule]]\ntype = 'placed'\ncount = 'placed'\nemit.type = 'due'\n";
/// The number of orders. It exceeds one page of events, so that a replay takes several steps.
const ORDERS: u64 = 5000;

impl Node {
    fn with_orders(definition: &str) -> Node {
        let mut node = Node::with_definition(definition);
        node.place_orders(ORDERS);
        node.settle();
        node
    }

    fn place_orders(&mut self, count: u64) {
        let events =
            (0..count).map(|_| NewEvent { id: self.next_id(), kind: "placed".into(), ..NewEvent::default() });
        let events = events.collect();
        self.append("orders", events);
    }

    /// Saves a state that looks valid but counts one order too many, and restarts the node from it.
    fn plant_wrong_state(&mut self) {
        let mut fold = self.fold().clone();
        let mut extra = self.store.view().event(fold.position()).unwrap();
        extra.stream = "orders".into();
        extra.sent.kind = "placed".into();
        fold.apply(&extra);
        self.disk.write(&id(), fold.position(), &|mut out| state_file::write(&fold, &mut out)).unwrap();
        self.restart();
    }

    /// Converts the state files to format version 2, in which older releases saved Rust projections, and
    /// restarts the node.
    fn downgrade_files(&mut self) {
        for file in self.disk.files.borrow_mut().values_mut() {
            file[8] = 2;
            // The checksum covers the 90 bytes of the header, and everything from the marks up to the
            // checksum.
            let footer = file.len() - 64;
            let checksum = file.len() - 12;
            let marks = usize::from_le_bytes(file[footer..footer + 8].try_into().unwrap());
            let sum = crc32c::crc32c_append(crc32c::crc32c(&file[..90]), &file[marks..checksum]);
            file[checksum..checksum + 4].copy_from_slice(&sum.to_le_bytes());
        }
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
fn state_from_an_older_release_is_rebuilt_once() {
    let mut node = Node::with_orders(CODE);
    node.plant_wrong_state();
    node.downgrade_files();
    node.place_orders(1);
    node.step();
    assert_eq!((node.state(), node.placed()), (RebuildState::Replaying(4096), ORDERS + 2));

    // A snapshot of the outdated state is outdated too.
    node.runner.snapshot(&id()).unwrap();
    node.restart();
    node.settle();
    assert_eq!((node.state(), node.placed()), (RebuildState::Done, ORDERS + 1));

    node.restart();
    node.step();
    assert_eq!((node.runner.rebuild(&id()), node.placed()), (None, ORDERS + 1));
}

#[test]
fn state_from_an_older_release_is_kept_if_it_has_emitted_events() {
    let mut node = Node::with_orders(CODE);
    let shipped = NewEvent { id: node.next_id(), kind: "shipped".into(), ..NewEvent::default() };
    node.append("parcels", vec![shipped]);
    node.settle();
    node.plant_wrong_state();
    node.downgrade_files();
    node.settle();
    assert_eq!((node.runner.rebuild(&id()), node.placed()), (None, ORDERS + 1));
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
    // Append the extra event that the wrong state claims to have emitted. Without it, the node would ignore
    // the planted state file.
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
