use std::sync::atomic::{AtomicU32, Ordering::SeqCst};

use checker::testkit::{Model, Stress};

#[derive(Clone, Debug, PartialEq, Eq, Hash)]
struct Increment;

#[test]
#[should_panic = "not linearizable"]
fn counter_loses_an_increment() {
    let model = Model::new(0, |count, Increment| {
        *count += 1;
        *count
    });
    let increment = |counter: &AtomicU32, _: &Increment| {
        let count = counter.load(SeqCst) + 1;
        counter.store(count, SeqCst);
        count
    };
    Stress::new(AtomicU32::default, |_| [Increment], increment).run(&model);
}
