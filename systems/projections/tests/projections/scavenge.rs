//! Tests that a projection is rebuilt without the erased events after a scavenge, and that no output is lost
//! or repeated.

use std::collections::BTreeMap;

use events::{Archive, NewEvent, NoFiles, Scavenge};
use projections::registry::{Change, Named};
use projections::{Codes, EmittedCopies, RebuildState, Registry, ScavengeError, ScavengeImpact};
use raft::Wall;

use crate::node::{CODE, Disk, Node, codes, id, named};

const MAILS: &str = "emit_from = 'start'\nname = 'orders'\n[[rule]]\ntype = 'placed'\nkey = 'stream'\n\
                     set.last = 'data.n'\nemit.type = 'due'\nemit.data.n = 'data.n'\n";
const OUTPUT: &str = "emitted-orders-1";

/// The effects of a scavenge.
#[derive(Debug)]
struct Effects {
    impacts: Vec<ScavengeImpact>,
    /// The output streams that keep copies of erased data, each with the revision after its last copy.
    copies: Vec<(String, u64)>,
}

impl Node {
    fn write(&mut self, stream: &'static str, kind: &'static str, data: String) {
        let event =
            NewEvent { id: self.next_id(), kind: kind.into(), data: data.into(), ..NewEvent::default() };
        self.append(stream, vec![NewEvent { is_json: true, ..event }]);
    }

    fn order(&mut self, stream: &'static str, number: u64) {
        self.write(stream, "placed", format!(r#"{{"n":{number}}}"#));
    }

    fn truncate(&mut self, metadata_stream: &'static str, before: u64) {
        self.write(metadata_stream, "$metadata", format!(r#"{{"$tb":{before}}}"#));
    }

    /// Scavenges the store, and restarts the node without its state files.
    fn scavenge(&mut self) -> Result<Effects, ScavengeError> {
        let view = self.store.view();
        let archive = Archive::new(NoFiles);
        let mut registry = Registry::new(codes());
        registry.update(&view, &archive).unwrap();
        let mut impacts: Vec<_> =
            registry.versions().map(|version| ScavengeImpact::new(&registry, version)).collect();
        let mut copies = EmittedCopies::new(&view);
        let mut scavenge = Scavenge::new(self.store.clone(), Wall(1));
        for event in (1..=view.position()).map(|position| view.event(position).unwrap()) {
            let copy = scavenge.copy(&event, |_, _| Err("the store has no files")).unwrap();
            copies.add(&event, copy.as_ref());
            for impact in &mut impacts {
                impact.compare(&view, &event, copy.as_ref());
            }
        }
        let appended: Result<Vec<_>, _> = impacts.iter().map(|impact| impact.finish(&view)).collect();
        self.store = scavenge.finish(appended?.into_iter().flatten());
        self.disk = Disk::default();
        self.restart();
        Ok(Effects { copies: copies.surviving(&impacts), impacts })
    }

    /// Waits for all output, verifies the node, and returns the numbers in an output stream.
    fn verified_output(&mut self, stream: &str) -> Vec<u64> {
        self.settle();
        assert!(self.runner.folds().all(|fold| fold.failure().is_none()));
        let view = self.store.view();
        let archive = Archive::new(NoFiles);
        let live = self.runner.folds().map(|fold| (fold.version().id(), fold.clone())).collect();
        let report = projections::verify::check(
            view.clone(),
            &archive,
            &self.disk,
            (Registry::new(Codes::default()), &live),
            |_| true,
        );
        assert!(!report.unwrap().contains("stopped"));

        let events = view.events_from(&archive, stream.as_bytes(), 0).unwrap();
        let number = |data: &[u8]| serde_json::from_slice::<BTreeMap<String, u64>>(data).unwrap()["n"];
        events.iter().filter(|event| !view.is_erased(event)).map(|event| number(&event.sent.data)).collect()
    }
}

#[test]
fn output_continues_across_scavenges_restarts_and_rebuilds() {
    let mut node = Node::with_definition(MAILS);
    node.order("a", 1);
    node.order("b", 2);
    node.truncate("$$a", 1);
    node.settle();
    let effects = node.scavenge().unwrap();
    assert_eq!(
        effects.impacts[0].to_string(),
        "orders, version 1: its records change (1 removed, 0 updated)"
    );
    assert_eq!(effects.copies, [(OUTPUT.to_owned(), 1)]);
    node.order("b", 3);
    node.order("b", 4);
    assert_eq!(node.verified_output(OUTPUT), [1, 2, 3, 4]);
    assert!(!node.scavenge().unwrap().impacts[0].is_affected());

    node.truncate("$$b", 2);
    node.truncate("$$emitted-orders-1", 3);
    let effects = node.scavenge().unwrap();
    assert_eq!(
        effects.impacts[0].to_string(),
        "orders, version 1: its history changes, but not its current records"
    );
    assert_eq!(effects.copies, []);
    node.settle();
    node.runner.snapshot(&id()).unwrap();
    node.restart();
    node.order("c", 5);
    node.request_rebuild();
    assert_eq!(node.verified_output(OUTPUT), [4, 5]);
    assert_eq!(node.runner.rebuild(&id()).unwrap().1, RebuildState::Done);
}

#[test]
fn erasing_only_output_does_not_affect_a_projection() {
    let mut node = Node::with_definition(MAILS);
    node.order("a", 1);
    node.settle();
    node.truncate("$$emitted-orders-1", 1);
    assert!(!node.scavenge().unwrap().impacts[0].is_affected());
    node.order("a", 2);
    assert_eq!(node.verified_output(OUTPUT), [2]);
}

#[test]
fn paused_projection_emits_the_remaining_events_when_resumed() {
    let mut node = Node::with_definition(MAILS);
    node.order("a", 1);
    node.change(&Change::Paused(named()));
    node.order("a", 2);
    node.order("a", 3);
    node.truncate("$$a", 2);
    node.settle();
    node.scavenge().unwrap();
    node.change(&Change::Resumed(named()));
    assert_eq!(node.verified_output(OUTPUT), [1, 3]);
}

#[test]
fn stopped_projection_continues_if_the_bad_event_is_erased() {
    let mut node = Node::with_definition(MAILS);
    node.order("a", 1);
    node.write("a", "placed", "{}".to_owned());
    node.order("a", 3);
    node.truncate("$$a", 2);
    node.settle();
    assert!(node.scavenge().unwrap().impacts[0].to_string().ends_with("it no longer stops at position 3"));
    assert_eq!(node.verified_output(OUTPUT), [1, 3]);
}

#[test]
fn replacement_in_progress_can_be_finished() {
    let mut node = Node::with_definition(MAILS);
    node.order("a", 1);
    node.order("a", 2);
    node.truncate("$$a", 1);
    node.change(&Change::Created(MAILS.replace("'start'", "1")));
    node.settle();
    node.scavenge().unwrap();
    node.change(&Change::Replaced(Named { version: 2, ..named() }));
    node.order("a", 3);
    assert_eq!(node.verified_output(OUTPUT), [1, 2]);
    assert_eq!(node.verified_output("emitted-orders-2"), [2, 3]);
}

#[test]
fn pending_output_or_missing_code_prevents_a_scavenge() {
    for (definition, message) in
        [(MAILS, "not in this backup yet"), ("name = 'orders'\ncode = 'x'", "written in Rust")]
    {
        let mut node = Node::with_definition(definition);
        node.order("a", 1);
        node.truncate("$$a", 1);
        let error = node.scavenge().unwrap_err().to_string();
        assert!(error.contains(message), "{error}");
    }
}

#[test]
fn output_from_before_an_earlier_scavenge_is_reported() {
    let mut node = Node::with_definition(MAILS);
    node.order("a", 1);
    node.order("b", 2);
    node.order("c", 3);
    node.truncate("$$a", 1);
    node.settle();
    node.scavenge().unwrap();

    node.truncate("$$b", 1);
    assert_eq!(node.scavenge().unwrap().copies, [(OUTPUT.to_owned(), 2)]);
    node.order("c", 4);
    assert_eq!(node.verified_output(OUTPUT), [1, 2, 3, 4]);
}

#[test]
fn copies_are_reported_until_they_are_erased_whatever_became_of_the_projection() {
    let replace = [
        Change::Created(MAILS.replace("emit_from = 'start'", "")),
        Change::Replaced(Named { version: 2, ..named() }),
    ];
    for changes in [&[][..], &[Change::Deleted(named())], &replace] {
        let mut node = Node::with_definition(MAILS);
        node.order("a", 1);
        node.order("b", 2);
        node.order("c", 3);
        node.settle();
        for change in changes {
            node.change(change);
        }
        node.truncate("$$b", 1);
        node.settle();
        for _ in 0..2 {
            assert_eq!(node.scavenge().unwrap().copies, [(OUTPUT.to_owned(), 2)], "{changes:?}");
        }
        node.truncate("$$emitted-orders-1", 2);
        assert_eq!(node.scavenge().unwrap().copies, [], "{changes:?}");
    }
}

#[test]
fn copy_of_a_copy_is_reported() {
    let mut node = Node::with_definition(MAILS);
    node.change(&Change::Created(
        "name = 'relay'\n[[rule]]\nstream = 'emitted-orders-1'\nemit.type = 'x'".into(),
    ));
    node.order("a", 1);
    node.truncate("$$a", 1);
    node.settle();
    assert_eq!(node.scavenge().unwrap().copies, [(OUTPUT.to_owned(), 1), ("emitted-relay-2".to_owned(), 1)]);
}

#[test]
fn copy_that_code_took_from_its_records_is_reported() {
    let mut node = Node::with_definition(CODE);
    for stream in ["erased", "kept"] {
        node.write(stream, "placed", stream.to_owned());
        node.write("parcels", "shipped", String::new());
    }
    node.truncate("$$erased", 1);
    node.settle();
    for _ in 0..2 {
        assert_eq!(node.scavenge().unwrap().copies, [(OUTPUT.to_owned(), 1)]);
    }
    node.truncate("$$emitted-orders-1", 1);
    assert_eq!(node.scavenge().unwrap().copies, []);
}

#[test]
fn event_with_oversized_output_is_still_skipped_after_a_scavenge() {
    let mut node = Node::with_definition(&format!("{MAILS}on_error = 'skip'"));
    let has_record = |node: &Node| node.runner.folds().any(|fold| fold.record("large").is_some());
    node.order("a", 1);
    node.write("large", "placed", format!(r#"{{"n":"{}"}}"#, "x".repeat(1 << 20)));
    node.truncate("$$a", 1);
    node.settle();
    assert!(!has_record(&node));

    node.scavenge().unwrap();
    assert_eq!(node.verified_output(OUTPUT), [1]);
    assert!(!has_record(&node));
}
