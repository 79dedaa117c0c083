//! Tests of a single node on an in-memory disk: corruption, power failures, and the files read at startup.

mod damage;
mod power;
mod starts;

use std::io;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use bytes::Bytes;
use events::cursor::{Begin, Source};
use events::{
    Append, Archive, Command, Cursor, Damaged, Event as Stored, EventId, Expected, Files, Limits, NewEvent,
    Store, View, Write,
};
use raft::{Membership, NodeId, Now, SessionId, Wall};
use replica::{Call, CallId, CallOutcome, Config, Effects, Event, OpenError, Replica, Rule, Timer};
use wal::attachment::{Sums, file_name};
use wal::{Identity, MemoryDisk};

static STARTS: AtomicU64 = AtomicU64::new(7);
const ALONE: NodeId = NodeId(1);
const STREAMS: [&str; 3] = ["a", "b", "c"];

type Node = Replica<Store, MemoryDisk>;

/// Returns the configuration of a single-node cluster, with a new session ID on each call.
fn config() -> Config {
    let identity = Identity { cluster: "test".into(), name: "n1".into(), node: ALONE, members: Vec::new() };
    let mut config = Config::new(
        identity,
        Membership::from_voters([ALONE]),
        SessionId(STARTS.fetch_add(1, Ordering::Relaxed)),
    );
    config.log.segment_size = 2_000;
    config.log.zeros_ahead = 0;
    config.snapshots = Rule { entries: 12, ..Rule::default() };
    config.tail = raft::Tail { usual: 2, max: 2 };
    config
}

fn store() -> Store {
    Store::with(Limits { bytes: u64::MAX, events: 10 })
}

fn open(disk: &MemoryDisk) -> Result<(Node, Effects<events::Reply>), OpenError> {
    let mut effects = Effects::default();
    Ok((Replica::open(config(), store(), disk.clone(), Now::default(), &mut effects)?, effects))
}

/// A node driven by the test. Its disk stops after `left` more operations.
struct DrivenNode {
    node: Node,
    disk: MemoryDisk,
    left: usize,
    now: Now,
    answers: Vec<(CallId, CallOutcome<events::Reply>)>,
}

impl DrivenNode {
    /// Starts a node, which becomes the leader.
    fn new(disk: &MemoryDisk, left: usize) -> DrivenNode {
        let (node, _) = open(disk).unwrap();
        let now = Now { mono: Now::default().mono.after(Duration::from_secs(1)), ..Now::default() };
        let mut driven = DrivenNode { node, disk: disk.clone(), left, now, answers: Vec::new() };
        driven.step(Event::Timer(Timer::Raft(raft::Timer::Election)));
        driven
    }

    /// Handles an event, and the results of the disk calls that follow.
    fn step(&mut self, event: Event<()>) {
        let mut effects = Effects::default();
        self.node.step(self.now, event, &mut effects);
        self.node.flush(self.now, &mut effects);
        while self.left > 0
            && let Some((ticket, result)) = self.disk.run_one()
        {
            self.left -= 1;
            self.node.step(self.now, Event::Disk(ticket, result), &mut effects);
            self.node.flush(self.now, &mut effects);
        }
        assert_eq!(effects.halt, None);
        self.answers.extend(effects.reply);
    }

    /// Appends one event per number, choosing the streams round-robin.
    fn append(&mut self, numbers: std::ops::Range<u8>) {
        for number in numbers {
            let event = NewEvent { id: EventId([number; 16]), kind: "x".into(), ..NewEvent::default() };
            let stream = STREAMS[usize::from(number % 3)].into();
            let write = Write { stream, expected: Expected::Any, events: vec![event] };
            let command = Command::Append(Append { writes: vec![write], checks: Vec::new() }).encode(None);
            self.step(Event::Call(CallId(number.into()), Call::Write { request: None, command }));
        }
    }
}

struct OnDisk<'a>(&'a MemoryDisk);

impl Files for OnDisk<'_> {
    fn read(&self, number: u64, offset: u64, length: usize) -> Result<Bytes, Damaged> {
        let content = self.0.contents(&file_name(number)).unwrap_or_default();
        let read = |offset: u64, length: usize| {
            let begin = usize::try_from(offset).map_err(io::Error::other)?.min(content.len());
            Ok(content[begin..content.len().min(begin + length)].to_vec())
        };
        let part = Sums::read(content.len() as u64, read).and_then(|sums| sums.part(offset, length, read));
        part.map_err(|why| Damaged::new(number, why.to_string()))
    }
}

/// Reads until the end or the first error. Returns the events, and whether there was an error.
fn read(disk: &MemoryDisk, view: &View, source: &Source, is_back: bool) -> (Vec<Stored>, bool) {
    let begin = if is_back { Begin::End } else { Begin::Start };
    let mut cursor = Cursor::read(view, source.clone(), begin, is_back, u64::MAX, None).unwrap();
    let (archive, mut events) = (Archive::new(OnDisk(disk)), Vec::new());
    loop {
        let Ok(page) = cursor.page(view, &archive, Wall(0)) else { return (events, true) };
        events.extend(page.events);
        if page.is_last {
            return (events, false);
        }
    }
}
