//! The `watch` workload: clients change groups of keys, and receive those changes through etcd-style watches.
//!
//! A watcher tracks the revision up to which it has received a group's changes. Each watch op collects the
//! events that have arrived since the previous op. A watcher usually stays with one client, which keeps its
//! stream open. Occasionally, and after each error, a random client resumes the watch on its own node. At the
//! end, each watcher must reach the last acknowledged change.
//!
//! Each group is watched with a different kind of key range (see `store`). After a compaction, a watcher
//! restarts at the compacted revision, which is the oldest revision whose events must all still be available.

mod store;

use std::collections::BTreeMap;

use checker::Checker;
use checker::watch::{Change, Op, Ret, Watch};
use history::{Key, Kind, Observation, Process};
use rand::seq::IndexedRandom as _;
use rand::{RngExt, SeedableRng};
use rand_chacha::ChaCha8Rng;

use crate::generator::{Generator, Next, Now, Workload};
use crate::registry::{DataType, Definition, Flag};
use store::{GROUPS, Shape};

/// The number of watchers: one per group of keys, plus a second on the first group so that two event streams
/// can be compared.
const WATCHERS: usize = GROUPS.len() + 1;
const KEYS: [&str; 4] = ["a", "b", "c", "d"];
/// The odds, as one in N, that a watch op moves its watcher to a random client (`MOVES`), that it restarts
/// the watcher (`RESTARTS`), and that a change is replaced by a compaction (`COMPACTIONS`).
const MOVES: u32 = 20;
const RESTARTS: u32 = 50;
const COMPACTIONS: u32 = 100;
/// The limit on how many revisions a watcher goes back when it restarts.
const MAX_REWIND: u64 = 50;
/// In the final phase, a watcher is abandoned after this many consecutive ops without progress.
const MAX_ATTEMPTS: u32 = 50;

const NO_PROGRESS_REQUESTS: Flag = Flag::new(
    "no-progress-requests",
    "Do not request progress notifications in the watch workload; older versions of etcd send them too early",
);

const NO_COMPACTION_AT_DELETIONS: Flag = Flag::new(
    "no-compaction-at-deletions",
    "Do not compact at a revision with a deletion in the watch workload; older versions of etcd lose that event",
);

pub(crate) fn definition() -> Definition<Watches> {
    let description = "puts, deletes, and watches that resume on other nodes; checks that each watch receives every \
         change once and in order, and no progress notification arrives early";
    let data_type = DataType {
        help: "Key changes with revisions, and watches on those keys",
        description: "each watch receives every change to its keys exactly once, in revision order",
    };
    Definition::new("watch", description, |choice| Watches {
        requests_progress: !choice.has(NO_PROGRESS_REQUESTS),
        compacts_at_deletions: !choice.has(NO_COMPACTION_AT_DELETIONS),
    })
    .with_flags(&[NO_PROGRESS_REQUESTS, NO_COMPACTION_AT_DELETIONS])
    .for_stores()
    .with_data_type(data_type)
}

/// A workload of watches.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Watches {
    /// Whether some watchers request a progress notification with each op.
    pub(crate) requests_progress: bool,
    /// Whether the store may be compacted at a revision that deleted a key.
    pub(crate) compacts_at_deletions: bool,
}

impl Default for Watches {
    fn default() -> Watches {
        Watches { requests_progress: true, compacts_at_deletions: true }
    }
}

impl Workload for Watches {
    type Op = Op;
    type Ret = Ret;

    fn generator(&self, seed: u64) -> Box<dyn Generator<Op = Op, Ret = Ret>> {
        Box::new(Clients::new(seed, self.compacts_at_deletions))
    }

    fn checkers(&self) -> Vec<Box<dyn Checker<Op, Ret>>> {
        vec![Box::new(Watch)]
    }
}

/// The revision of a change, and the index in `GROUPS` of the keys that it changed.
#[derive(Clone, Copy, PartialEq, Eq)]
struct Changed {
    group: usize,
    revision: u64,
}

struct Watcher {
    group: usize,
    /// The revision to resume at, or `None` to watch only future changes.
    next: Option<u64>,
    /// The client that holds the watcher's stream.
    process: Option<Process>,
    /// The number of consecutive ops without progress in the final phase.
    tries: u32,
}

/// The target of an op in flight.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Open {
    Group(usize),
    Watcher(usize),
    Compaction(Changed),
}

struct Clients {
    rng: ChaCha8Rng,
    /// The last value that was put.
    values: u64,
    /// For each group, the revision of its last acknowledged change.
    latest: [u64; GROUPS.len()],
    compacts_at_deletions: bool,
    /// The candidate revisions for the next compaction: the latest change that deleted no key, and the latest
    /// change that deleted a key.
    last_put: Option<Changed>,
    last_deletion: Option<Changed>,
    /// The last compaction. Cleared once a watcher has restarted at its revision.
    compacted: Option<Changed>,
    watchers: [Watcher; WATCHERS],
    open: BTreeMap<Process, Open>,
    concluded: bool,
}

impl Clients {
    fn new(seed: u64, compacts_at_deletions: bool) -> Clients {
        let watcher =
            |number| Watcher { group: number % GROUPS.len(), next: Some(1), process: None, tries: 0 };
        Clients {
            rng: ChaCha8Rng::seed_from_u64(seed),
            values: 0,
            latest: [0; GROUPS.len()],
            compacts_at_deletions,
            last_put: None,
            last_deletion: None,
            compacted: None,
            watchers: std::array::from_fn(watcher),
            open: BTreeMap::new(),
            concluded: false,
        }
    }

    fn is_behind(&self, watcher: &Watcher) -> bool {
        watcher.next.is_some_and(|next| next <= self.latest[watcher.group])
    }

    fn is_free(&self, watcher: usize) -> bool {
        !self.open.values().any(|open| *open == Open::Watcher(watcher))
    }

    fn invoke(&mut self, process: Process, open: Open, op: Op) -> Next<Op> {
        self.open.insert(process, open);
        let group = match open {
            Open::Group(group) | Open::Compaction(Changed { group, .. }) => group,
            Open::Watcher(number) => self.watchers[number].group,
        };
        Next::Invoke { process, key: Some(Key::new(GROUPS[group].name)), op }
    }

    fn watch(&mut self, number: usize, process: Process) -> Next<Op> {
        self.watchers[number].process = Some(process);
        self.invoke(process, Open::Watcher(number), Op::Watch(self.watchers[number].next))
    }

    /// Randomly decides whether to compact, and if so returns the change to compact at.
    fn compaction(&mut self) -> Option<Changed> {
        if !self.rng.random_ratio(1, COMPACTIONS) {
            return None;
        }
        let at_deletion = self.compacts_at_deletions && self.rng.random_bool(0.5);
        if at_deletion { self.last_deletion.take() } else { self.last_put.take() }
    }

    fn change(&mut self, process: Process) -> Next<Op> {
        if let Some(changed) = self.compaction() {
            return self.invoke(process, Open::Compaction(changed), Op::Compact(changed.revision));
        }
        let group = self.rng.random_range(0..GROUPS.len());
        let keys = if GROUPS[group].shape == Shape::OneKey { &KEYS[..1] } else { &KEYS };
        let [put, other] = [(); 2].map(|()| keys[self.rng.random_range(0..keys.len())]);
        let delete = (other != put && self.rng.random_bool(0.4)).then(|| other.to_owned());
        self.values += 1;
        let change = Change { put: put.to_owned(), value: self.values, delete };
        self.invoke(process, Open::Group(group), Op::Change(change))
    }
}

impl Generator for Clients {
    type Op = Op;
    type Ret = Ret;

    fn next(&mut self, now: Now<'_>) -> Next<Op> {
        let any = now.free.choose(&mut self.rng).copied();
        if self.concluded {
            let goes_on = |number: &usize| {
                self.is_behind(&self.watchers[*number]) && self.watchers[*number].tries < MAX_ATTEMPTS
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
            let back = self.latest[watcher.group].saturating_sub(self.rng.random_range(0..MAX_REWIND)).max(1);
            watcher.next = self.rng.random_bool(0.5).then_some(back);
        }
        if let Some(compacted) = self.compacted.take_if(|compacted| compacted.group == watcher.group) {
            watcher.next = Some(compacted.revision);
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
                let last = if deleted { &mut self.last_deletion } else { &mut self.last_put };
                *last = Some(Changed { group, revision });
            }
            (Some(Open::Compaction(changed)), Kind::Ok(_)) => self.compacted = Some(changed),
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

#[cfg(test)]
mod tests {
    use super::*;

    /// Runs the generator with one client. Returns the numbers of compactions at deletions and at other
    /// changes.
    fn compactions(compacts_at_deletions: bool) -> (usize, usize) {
        let mut clients = Clients::new(1, compacts_at_deletions);
        let (mut has_deletion, mut counts) = (BTreeMap::new(), (0, 0));
        for revision in 2..10_000 {
            let next = clients.next(Now { time: 0, free: &[Process(0)] });
            let Next::Invoke { process, key, op } = next else { panic!("{next:?}") };
            let kind = match op {
                Op::Change(change) => {
                    has_deletion.insert(revision, change.delete.is_some());
                    Kind::Ok(Ret::Changed { revision, deleted: change.delete.is_some() })
                }
                Op::Compact(at) => {
                    if has_deletion[&at] {
                        counts.0 += 1;
                    } else {
                        counts.1 += 1;
                    }
                    Kind::Ok(Ret::Done)
                }
                Op::Watch(_) => Kind::Fail(String::new()),
            };
            clients.observe(&Observation { index: 0, time: 0, process, node: None, key, kind });
        }
        counts
    }

    #[test]
    fn compacts_at_deletions_unless_disabled() {
        assert!(matches!(compactions(true), (1.., 1..)));
        assert!(matches!(compactions(false), (0, 1..)));
    }
}
