use std::collections::VecDeque;
use std::sync::Mutex;

use checker::testkit::{Model, Recorder, assert_linearizable};

#[derive(Clone, Debug, PartialEq, Eq, Hash)]
enum Op {
    Push(u32),
    Pop,
}

#[test]
fn queue_is_linearizable() {
    let model = Model::new(VecDeque::new(), |items, op| match *op {
        Op::Push(item) => {
            items.push_back(item);
            None
        }
        Op::Pop => items.pop_front(),
    });
    let queue = &Mutex::new(VecDeque::new());
    let recorder = &Recorder::new();
    std::thread::scope(|scope| {
        for thread in 0..4 {
            scope.spawn(move || {
                for item in thread * 1000..(thread + 1) * 1000 {
                    recorder.record(Op::Push(item), || {
                        queue.lock().unwrap().push_back(item);
                        None
                    });
                    recorder.record(Op::Pop, || queue.lock().unwrap().pop_front());
                }
            });
        }
    });
    assert_linearizable(&model, &recorder.history());
}
