//! Tests that `Recorder` keeps events in real-time order, and records interrupted operations as having an
//! unknown outcome.

use std::future::pending;
use std::panic::catch_unwind;
use std::task::{Context, Waker};

use checker::testkit::Recorder;
use history::Outcome;

#[test]
fn call_runs_inside_its_interval_without_a_lock() {
    let recorder = Recorder::new();
    recorder.record("outer", || recorder.clone().record("inner", || ()));

    let attempts = recorder.history().attempts;
    let intervals: Vec<_> =
        attempts.iter().map(|op| (op.op, op.invoked.index, op.completed.unwrap().index)).collect();
    assert_eq!(intervals, [("outer", 0, 3), ("inner", 1, 2)]);
}

#[test]
fn interrupted_operations_have_unknown_outcomes() {
    let recorder = Recorder::<&str, ()>::new();
    drop(recorder.invoke("dropped"));
    catch_unwind(|| recorder.record("panics", || panic!("a bug"))).unwrap_err();
    drop(recorder.record_async("never polled", pending));
    let mut future = Box::pin(recorder.record_async("polled", pending));
    assert!(future.as_mut().poll(&mut Context::from_waker(Waker::noop())).is_pending());
    drop(future);
    let _running = recorder.invoke("running");

    let outcomes: Vec<_> = recorder.history().attempts.into_iter().map(|op| op.outcome).collect();
    let reasons = ["cancelled", "panicked", "cancelled", "still running"];
    assert_eq!(outcomes, reasons.map(|reason| Outcome::Info(reason.to_owned())));
}

#[tokio::test]
async fn future_is_created_after_its_invocation_is_recorded() {
    let recorder = Recorder::new();
    let eager_call = || std::future::ready(recorder.history().attempts.len());
    assert_eq!(recorder.record_async((), eager_call).await, 1);
}

#[test]
fn process_is_reused_only_after_a_known_outcome() {
    let recorder = Recorder::new();
    recorder.invoke(()).ok(());
    recorder.invoke(()).fail("rejected");
    recorder.invoke(()).info("timeout");
    recorder.record((), || recorder.record((), || ()));

    let processes: Vec<_> = recorder.history().attempts.iter().map(|op| op.process.0).collect();
    assert_eq!(processes, [0, 0, 0, 1, 2]);
}
