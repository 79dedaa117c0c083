//! Stress tests of concurrent data structures, some correct and some with known races. `main.rs` runs each
//! test repeatedly.

use std::collections::{BTreeMap, VecDeque};
use std::sync::Mutex;
use std::sync::atomic::{AtomicU32, Ordering::Relaxed};
use std::time::Duration;

use checker::testkit::{Model, Stress};
use crossbeam_skiplist::SkipMap;
use dashmap::DashMap;
use heapless::mpmc::Q2;

#[derive(Clone, Debug, PartialEq, Eq, Hash)]
enum CounterOp {
    Increment,
    Get,
}

/// Stress-tests a counter whose increment isn't atomic. An increment returns nothing, so only a later read
/// reveals the race.
pub fn broken_counter() {
    let model = Model::new(0, |count, op| match op {
        CounterOp::Increment => {
            *count += 1;
            None
        }
        CounterOp::Get => Some(*count),
    });
    let operations = |_| [CounterOp::Increment, CounterOp::Get];
    Stress::new(AtomicU32::default, operations, |count, op| match op {
        CounterOp::Increment => {
            count.store(count.load(Relaxed) + 1, Relaxed);
            None
        }
        CounterOp::Get => Some(count.load(Relaxed)),
    })
    // Lower the time limit to keep inconclusive trials short. Lower the required overlaps to match, or the
    // trial couldn't detect a runner that wrongly passes.
    .min_overlaps(5_000)
    .time_limit(Duration::from_secs(2))
    .run(&model);
}

#[derive(Clone, Debug, PartialEq, Eq, Hash)]
enum ListOp {
    Push(u32),
    Pop,
}

fn list_ops(item: u32) -> [ListOp; 2] {
    [ListOp::Push(item), ListOp::Pop]
}

pub fn mutex_list(pop: fn(&mut VecDeque<u32>) -> Option<u32>) {
    let step = move |items: &mut VecDeque<u32>, op: &ListOp| match *op {
        ListOp::Push(item) => {
            items.push_back(item);
            None
        }
        ListOp::Pop => pop(items),
    };
    let model = Model::new(VecDeque::new(), step);
    Stress::new(Mutex::default, list_ops, move |items, op| step(&mut items.lock().unwrap(), op)).run(&model);
}

/// Stress-tests the two-slot MPMC queue of `heapless`. A push returns its item if the queue is full.
pub fn heapless_queue() {
    let model = Model::new(VecDeque::new(), |items, op| match *op {
        ListOp::Push(item) if items.len() == 2 => Some(item),
        ListOp::Push(item) => {
            items.push_back(item);
            None
        }
        ListOp::Pop => items.pop_front(),
    });
    Stress::new(Q2::new, list_ops, |queue, op| match *op {
        ListOp::Push(item) => queue.enqueue(item).err(),
        ListOp::Pop => queue.dequeue(),
    })
    .run(&model);
}

#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub enum MapOp {
    Insert(u32, u32),
    Get(u32),
    GetOrInsert(u32, u32),
    Remove(u32),
}

fn map_model() -> Model<MapOp, Option<u32>> {
    Model::new(BTreeMap::new(), |map, op| match *op {
        MapOp::Insert(key, value) => {
            map.insert(key, value);
            None
        }
        MapOp::Get(key) => map.get(&key).copied(),
        MapOp::GetOrInsert(key, value) => Some(*map.entry(key).or_insert(value)),
        MapOp::Remove(key) => map.remove(&key),
    })
}

pub fn skiplist(operations: fn(u32) -> [MapOp; 2]) {
    Stress::new(SkipMap::new, operations, |map, op| match *op {
        MapOp::Insert(key, value) => {
            map.insert(key, value);
            None
        }
        MapOp::Get(key) => map.get(&key).map(|entry| *entry.value()),
        MapOp::GetOrInsert(key, value) => Some(*map.get_or_insert(key, value).value()),
        MapOp::Remove(key) => map.remove(&key).map(|entry| *entry.value()),
    })
    .run(&map_model());
}

pub fn dashmap() {
    let operations = |value| {
        let key = value % 2;
        [MapOp::Insert(key, value), MapOp::Get(key), MapOp::GetOrInsert(key, value), MapOp::Remove(key)]
    };
    Stress::new(DashMap::new, operations, |map, op| match *op {
        MapOp::Insert(key, value) => {
            map.insert(key, value);
            None
        }
        MapOp::Get(key) => map.get(&key).map(|entry| *entry),
        MapOp::GetOrInsert(key, value) => Some(*map.entry(key).or_insert(value)),
        MapOp::Remove(key) => map.remove(&key).map(|(_, value)| value),
    })
    .run(&map_model());
}
