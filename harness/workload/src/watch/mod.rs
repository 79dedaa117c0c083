//! Watches: clients change groups of keys, and watchers follow them.
//!
//! A watcher is a position in the history of a group. Each of its ops takes what has arrived since the last one. Usually
//! the same client does that, whose stream stays open; now and then, and after each error, another client goes on from
//! there, at its own node. At the end, each watcher must reach the last acknowledged change.

mod store;

use std::collections::BTreeMap;

use checker::Checker;
use checker::watch::{Change, Op, Ret, Watch};
use history::{Key, Kind, Observation, Process};
use rand::seq::IndexedRandom as _;
use rand::{RngExt, SeedableRng};
use rand_chacha::ChaCha8Rng;

use crate::generator::{Generator, Next, Now, Workload};
use crate::registry::{Definition, Flag};

const GROUPS: usize = 2;
const WATCHERS: usize = 3;
const KEYS: [&str; 4] = ["a", "b", "c", "d"];
/// Once in so many ops, a watcher moves to another client, a watcher begins anew, and the history is compacted.
const MOVES: u32 = 20;
const RESTARTS: u32 = 50;
const COMPACTIONS: u32 = 200;
/// How many revisions a watcher goes back at most when it begins anew.
const BACK: u64 = 50;
/// At the end, a watcher is given up after so many ops in a row without progress.
const TRIES: u32 = 50;

pub(crate) const NO_PROGRESS_REQUESTS: Flag = Flag::new(
    "no-progress-requests",
    "Do not request progress notifications in the watch workload; older versions of etcd send them too early",
);

pub(crate) fn definition() -> Definition<Watches> {
    let description = "puts, deletes, and watches that resume on other nodes; \
            checked: each watch receives every change once and in order, and no progress notification arrives early";
    Definition::new("watch", description, |choice| Watches {
        requests_progress: !choice.has(NO_PROGRESS_REQUESTS),
    })
    .with_flags(&[NO_PROGRESS_REQUESTS])
    .for_stores()
}

/// A workload of watches.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Watches {
    /// Whether watchers ask for a progress note with each op.
    pub requests_progress: bool,
}

impl Default for Watches {
    fn default() -> Watches {
        Watches { requests_progress: true }
    }
}

impl Workload for Watches {
    type Op = Op;
    type Ret = Ret;

    fn generator(&self, seed: u64) -> Box<dyn Generator<Op = Op, Ret = Ret>> {
        Box::new(Clients {
            rng: ChaCha8Rng::seed_from_u64(seed),
            values: 0,
            latest: [0; GROUPS],
            compactable: None,
            watchers: std::array::from_fn(|number| Watcher {
                group: number % GROUPS,
                next: Some(1),
                process: None,
                tries: 0,
            }),
            open: BTreeMap::new(),
            concluded: false,
        })
    }

    fn checkers(&self) -> Vec<Box<dyn Checker<Op, Ret>>> {
        vec![Box::new(Watch)]
    }

    fn without_progress_requests(self) -> Watches {
        Watches { requests_progress: false }
    }
}

struct Watcher {
    group: usize,
    /// The next revision; `None` for the present.
    next: Option<u64>,
    /// The client that has its stream.
    process: Option<Process>,
    /// How many ops in a row have not moved it, at the end.
    tries: u32,
}

/// What an open op is for.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Open {
    Group(usize),
    Watcher(usize),
}

struct Clients {
    rng: ChaCha8Rng,
    /// The last value that was put.
    values: u64,
    /// For each group, the revision of its last acknowledged change.
    latest: [u64; GROUPS],
    /// The revision of a recent change without a deletion. At one with a deletion, etcd 3.4 would lose that event (etcd issue 18089).
    compactable: Option<u64>,
    watchers: [Watcher; WATCHERS],
    open: BTreeMap<Process, Open>,
    concluded: bool,
}

impl Clients {
    fn is_behind(&self, watcher: &Watcher) -> bool {
        watcher.next.is_some_and(|next| next <= self.latest[watcher.group])
    }

    fn is_free(&self, watcher: usize) -> bool {
        !self.open.values().any(|open| *open == Open::Watcher(watcher))
    }

    fn invoke(&mut self, process: Process, open: Open, op: Op) -> Next<Op> {
        self.open.insert(process, open);
        let group = match open {
            Open::Group(group) => group,
            Open::Watcher(number) => self.watchers[number].group,
        };
        Next::Invoke { process, key: Some(Key::new(format!("w{group}"))), op }
    }

    fn watch(&mut self, number: usize, process: Process) -> Next<Op> {
        self.watchers[number].process = Some(process);
        self.invoke(process, Open::Watcher(number), Op::Watch(self.watchers[number].next))
    }

    fn change(&mut self, process: Process) -> Next<Op> {
        let group = Open::Group(self.rng.random_range(0..GROUPS));
        if let Some(revision) = self.compactable.take_if(|_| self.rng.random_ratio(1, COMPACTIONS)) {
            return self.invoke(process, group, Op::Compact(revision));
        }
        self.values += 1;
        let [put, other] = [(); 2].map(|()| KEYS[self.rng.random_range(0..KEYS.len())]);
        let delete = (other != put && self.rng.random_bool(0.4)).then(|| other.to_owned());
        self.invoke(process, group, Op::Change(Change { put: put.to_owned(), value: self.values, delete }))
    }
}

impl Generator for Clients {
    type Op = Op;
    type Ret = Ret;

    fn next(&mut self, now: Now<'_>) -> Next<Op> {
        let any = now.free.choose(&mut self.rng).copied();
        if self.concluded {
            let goes_on = |number: &usize| {
                self.is_behind(&self.watchers[*number]) && self.watchers[*number].tries < TRIES
            };
            return match ((0..WATCHERS).filter(goes_on).find(|number| self.is_free(*number)), any) {
                (Some(number), Some(process)) => self.watch(number, process),
                (None, _) if self.open.is_empty() => Next::Done,
                _ => Next::Wait { until: None },
            };
        }
        let Some(any) = any else { return Next::Wait { until: None } };
        let number = self.rng.random_range(0..2 * WATCHERS);
        if number >= WATCHERS || !self.is_free(number) {
            return self.change(any);
        }
        let watcher = &mut self.watchers[number];
        if self.rng.random_ratio(1, RESTARTS) {
            let back = self.latest[watcher.group].saturating_sub(self.rng.random_range(0..BACK)).max(1);
            watcher.next = self.rng.random_bool(0.5).then_some(back);
        }
        match watcher.process.filter(|_| !self.rng.random_ratio(1, MOVES)) {
            Some(own) if !now.free.contains(&own) => self.change(any),
            own => self.watch(number, own.unwrap_or(any)),
        }
    }

    fn observe(&mut self, seen: &Observation<Op, Ret>) {
        if matches!(seen.kind, Kind::Invoke(_)) {
            return;
        }
        match (self.open.remove(&seen.process), &seen.kind) {
            (Some(Open::Group(group)), &Kind::Ok(Ret::Changed { revision, deleted })) => {
                self.latest[group] = self.latest[group].max(revision);
                self.compactable = if deleted { self.compactable } else { Some(revision) };
            }
            (Some(Open::Watcher(number)), end) => {
                let watcher = &mut self.watchers[number];
                let next = match end {
                    Kind::Ok(Ret::Received(received)) => Some(received.next()),
                    Kind::Ok(Ret::Compacted { compacted }) => Some(*compacted),
                    _ => watcher.next,
                };
                watcher.tries = if self.concluded && next <= watcher.next { watcher.tries + 1 } else { 0 };
                watcher.next = next;
            }
            _ => {}
        }
        if !matches!(seen.kind, Kind::Ok(_)) {
            self.watchers
                .iter_mut()
                .for_each(|watcher| _ = watcher.process.take_if(|own| *own == seen.process));
        }
    }

    fn conclude(&mut self) {
        self.concluded = true;
    }

    fn given_up(&self) -> usize {
        self.watchers.iter().filter(|watcher| self.is_behind(watcher)).count()
    }
}
