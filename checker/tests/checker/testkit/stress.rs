//! Tests of the stress runner that don't need idle cores. See `checker/stress-trials` for repeated trials on
//! real races.

use std::cell::Cell;
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::sync::atomic::{AtomicU32, Ordering::SeqCst};
use std::sync::{Condvar, Mutex};
use std::thread;
use std::time::Duration;

use checker::register;
use checker::testkit::{Model, Stress};

/// A seed whose first generated scenario has operations before the threads start, on each thread, and after
/// they finish.
const SEED: u64 = 5;

#[derive(Clone, Debug, PartialEq, Eq, Hash)]
struct Next;

fn counter_model<Op: Eq + std::hash::Hash + std::fmt::Debug>() -> Model<Op, u32> {
    Model::new(0, |count, _| std::mem::replace(count, *count + 1))
}

fn correct_counter() -> Stress<AtomicU32, Next, u32> {
    Stress::new(AtomicU32::default, |_| [Next], |count, _| count.fetch_add(1, SeqCst))
}

fn failure(test: impl FnOnce()) -> String {
    *catch_unwind(AssertUnwindSafe(test)).unwrap_err().downcast().unwrap()
}

fn hang() -> ! {
    loop {
        thread::park();
    }
}

/// A barrier that makes two concurrent operations overlap. It times out, so that an operation that runs alone
/// doesn't block forever.
#[derive(Default)]
struct Rendezvous {
    is_waiting: Mutex<bool>,
    arrived: Condvar,
}

impl Rendezvous {
    /// Waits up to 20 ms for another thread to call `meet`, and returns true if the two calls met.
    fn meet(&self) -> bool {
        let mut is_waiting = self.is_waiting.lock().unwrap();
        *is_waiting = !*is_waiting;
        self.arrived.notify_all();
        let timeout = Duration::from_millis(20);
        let (mut is_waiting, _) =
            self.arrived.wait_timeout_while(is_waiting, timeout, |waits| *waits).unwrap();
        !std::mem::take(&mut *is_waiting)
    }
}

#[test]
fn race_is_reduced_to_two_operations() {
    let next = |(count, rendezvous): &(AtomicU32, Rendezvous), _: &Next| {
        let value = count.load(SeqCst);
        rendezvous.meet();
        count.store(value + 1, SeqCst);
        value
    };
    let message =
        failure(|| Stress::new(Default::default, |_| [Next], next).seed(SEED).run(&counter_model()));
    let expected = "the stress test failed in a scenario of 2 operations
  thread 0: Next → 0
  thread 1: Next → 0
the history is not linearizable";
    assert!(message.starts_with(expected), "{message}");
    assert!(message.ends_with(&format!("add `.seed({SEED})`.")), "{message}");
}

#[test]
fn correct_counter_has_no_violation() {
    for threads in [2, 3] {
        let test = correct_counter().threads(threads).min_overlaps(0);
        test.time_limit(Duration::from_millis(200)).run(&counter_model());
    }
}

#[test]
#[should_panic = "the stress test is inconclusive"]
fn too_few_overlaps_are_inconclusive() {
    correct_counter().time_limit(Duration::ZERO).run(&counter_model());
}

#[test]
#[should_panic = "some scenarios didn't count"]
fn scenarios_with_only_rejected_writes_are_inconclusive() {
    let test =
        Stress::new(|| (), |_| [register::Op::Cas { from: 1, to: 2 }], |(), _| register::Ret::Swapped(false));
    test.time_limit(Duration::ZERO).run(&Model::from_checker(register::register()));
}

#[test]
#[should_panic = "hint: lower `Stress::threads`"]
fn check_without_a_verdict_fails() {
    correct_counter().time_limit(Duration::ZERO).run(&counter_model().memory_limit(0));
}

#[test]
fn seed_determines_the_scenario() {
    let scenario = |seed| {
        let test = Stress::new(|| panic!("no object"), |value| [value], |(): &(), _| 0);
        let message = failure(|| test.seed(seed).time_limit(Duration::ZERO).run(&counter_model()));
        message.split_once("the constructor panicked: no object").unwrap().0.to_owned()
    };
    assert_eq!(scenario(1), scenario(1));
    assert_ne!(scenario(1), scenario(2));
}

#[test]
fn sequential_panic_is_reduced_to_its_operation() {
    let test = Stress::new(|| (), |_| ["good", "bad"], |(), &op| assert!(op == "good", "oops"));
    let message = failure(|| test.seed(SEED).run(&Model::new((), |(), _| ())));
    let expected = r#"the stress test failed in a scenario of 1 operation
  at the end: "bad"
"bad" (at the end) panicked: oops"#;
    assert!(message.starts_with(expected), "{message}");
}

#[test]
fn first_panic_is_reported_although_it_is_caught_last() {
    struct SlowUnwind<'a>(&'a Rendezvous);
    impl Drop for SlowUnwind<'_> {
        fn drop(&mut self) {
            self.0.meet();
        }
    }
    let execute = |(mutex, rendezvous): &(Mutex<()>, Rendezvous), _: &Next| {
        if rendezvous.meet() {
            let guard = mutex.lock().expect("poisoned");
            let _dropped_in_order = (guard, SlowUnwind(rendezvous));
            panic!("the cause");
        }
    };
    let test = Stress::new(Default::default, |_| [Next], execute);
    let message = failure(|| test.seed(SEED).run(&Model::new((), |(), _| ())));
    assert!(message.contains("panicked: the cause"), "{message}");
}

#[test]
fn hang_names_its_operation_in_every_part() {
    for (position, part) in [(0, "at the start"), (5, "thread 1"), (7, "at the end")] {
        let generated = Cell::new(0);
        let operations = move |_| [generated.replace(generated.get() + 1)];
        let execute = move |count: &AtomicU32, &op: &u32| {
            if op == position {
                hang()
            }
            count.fetch_add(1, SeqCst)
        };
        let test = Stress::new(AtomicU32::default, operations, execute).hang_timeout(Duration::from_secs(1));
        let message = failure(|| test.seed(SEED).run(&counter_model()));
        assert!(message.contains(&format!("\n{position} ({part}) didn't return within 1s")), "{message}");
    }
}

#[test]
#[should_panic = "the constructor didn't return"]
fn hang_in_the_constructor_fails() {
    let test = Stress::new(|| hang(), |_| [Next], |(): &(), _| 0);
    test.hang_timeout(Duration::from_millis(10)).run(&counter_model());
}

#[test]
#[should_panic = "the destructor panicked: oops"]
fn panic_in_the_destructor_fails() {
    struct PanicsOnDrop;
    impl Drop for PanicsOnDrop {
        fn drop(&mut self) {
            panic!("oops");
        }
    }
    Stress::new(|| PanicsOnDrop, |_| [Next], |_, _| ()).run(&Model::new((), |(), _| ()));
}
