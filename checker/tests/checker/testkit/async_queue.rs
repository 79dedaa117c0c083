use std::collections::VecDeque;
use std::sync::Arc;
use std::time::Duration;

use checker::testkit::{Model, Recorder, assert_linearizable};
use tokio::sync::Mutex;
use tokio::task::JoinSet;
use tokio::time::timeout;

#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
enum Op {
    Push(u32),
    Pop,
}

fn step(items: &mut VecDeque<u32>, op: Op) -> Option<u32> {
    let Op::Push(item) = op else { return items.pop_front() };
    items.push_back(item);
    None
}

/// A client of a correct queue, which loses the request of one push and the response of another.
#[derive(Clone, Default)]
struct Client(Arc<Mutex<VecDeque<u32>>>);

impl Client {
    async fn send(&self, op: Op) -> Option<u32> {
        if op == Op::Push(3) {
            return std::future::pending().await;
        }
        let result = step(&mut *self.0.lock().await, op);
        if op == Op::Push(5) { std::future::pending().await } else { result }
    }
}

#[tokio::test]
async fn queue_with_timeouts_is_linearizable() {
    let model = Model::new(VecDeque::new(), |items, op| step(items, *op));
    let client = Client::default();
    let recorder = Recorder::new();
    let mut tasks = JoinSet::new();
    for item in 0..8 {
        let client = client.clone();
        let recorder = recorder.clone();
        tasks.spawn(async move {
            for op in [Op::Push(item), Op::Pop] {
                let call = recorder.record_async(op, || client.send(op));
                let _ = timeout(Duration::from_millis(50), call).await;
            }
        });
    }
    tasks.join_all().await;
    assert_linearizable(&model, &recorder.history());
    assert_eq!(recorder.history().attempts.iter().filter(|op| op.is_open()).count(), 2);
}
