//! Tests the testkit's linearizability search on histories that a plain depth-first search couldn't decide
//! within the memory limit.

use std::time::Duration;

use checker::testkit::{Model, Recorder};

fn limited<Op, Ret>(model: Model<Op, Ret>) -> Model<Op, Ret> {
    model.memory_limit(4 << 20).time_limit(Duration::from_hours(1))
}

/// Returns a model of a list. The op `Some(item)` appends an item, and the op `None` removes and returns all
/// items.
fn list() -> Model<Option<u32>, Vec<u32>> {
    limited(Model::new(Vec::new(), |items, op: &Option<u32>| {
        items.extend(*op);
        if op.is_some() { Vec::new() } else { std::mem::take(items) }
    }))
}

#[test]
fn many_lost_and_late_requests_are_explained() {
    let recorder = Recorder::new();
    for item in 0..100 {
        recorder.invoke(Some(item)).info("timeout");
        recorder.record(Some(1000), Vec::new);
        recorder.record(None, || if item % 2 == 0 { vec![1000] } else { vec![1000, item] });
    }
    assert!(list().is_linearizable(&recorder.history()).unwrap());
}

#[test]
fn request_may_take_effect_long_after_its_timeout() {
    let swap = limited(Model::new(0, |state, value| std::mem::replace(state, *value)));
    let recorder = Recorder::new();
    for value in 0..40 {
        recorder.invoke(value % 4).info("timeout");
    }
    for _ in 0..50 {
        recorder.record(0, || 0);
    }
    recorder.record(0, || 3);
    assert!(swap.is_linearizable(&recorder.history()).unwrap());
    recorder.record(0, || 4);
    assert!(!swap.is_linearizable(&recorder.history()).unwrap());
}

#[test]
fn hard_key_does_not_hide_a_violation() {
    let hard = Recorder::new().for_key("a");
    let appends: Vec<_> = (0..20).map(|item| hard.invoke(Some(item))).collect();
    for append in appends {
        append.ok(Vec::new());
    }
    hard.record(None, || (0..20).rev().collect());
    let model = list().memory_limit(16 << 10);
    assert!(model.is_linearizable(&hard.history()).is_err());

    hard.for_key("b").record(None, || vec![7]);
    assert!(!model.is_linearizable(&hard.history()).unwrap());
}
