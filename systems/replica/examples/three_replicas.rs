//! Three replicas in one process: a write survives the loss of the leader.
//!
//! A [`Replica`] has no sockets and no clock: it gets events, and returns effects. Here, the network is a
//! queue of events, and time passes when the program says so. The `node` crate adds real sockets, disks and
//! timers.
#![expect(clippy::print_stdout, reason = "an example says what happens")]

use std::collections::{BTreeMap, VecDeque};
use std::iter::{Once, once};
use std::time::Duration;

use bytes::{Buf, BufMut, Bytes};
use raft::machine::Unreadable;
use raft::{Command, Entry, Membership, NodeId, Now, Role, SessionId, StateMachine};
use replica::{Call, CallId, CallOutcome, Config, Effects, Event, OpenError, Replica, Timer};
use wal::{Identity, MemoryDisk};

/// The replicated state: a counter. Each command adds 1, and each reply is the current value.
#[derive(Default)]
struct Counter(u64);

impl StateMachine for Counter {
    type Query = ();
    type Reply = u64;
    type Frozen = Once<Bytes>;

    fn apply(&mut self, _: &Entry, _: &Command) -> u64 {
        self.0 += 1;
        self.0
    }

    fn membership(&mut self, _: &Entry, _: &Membership) -> u64 {
        self.0
    }

    fn query(&self, (): &()) -> u64 {
        self.0
    }

    // The remaining methods serialize the state and replies for snapshots.
    fn freeze(&self) -> Once<Bytes> {
        once(Bytes::copy_from_slice(&self.0.to_le_bytes()))
    }

    fn restore(&mut self, pieces: &mut dyn Iterator<Item = Bytes>) -> Result<(), Unreadable> {
        self.0 = Counter::decode_reply(&mut pieces.flatten().collect())?;
        Ok(())
    }

    fn encode_reply(reply: &u64, out: &mut Vec<u8>) {
        out.put_u64_le(*reply);
    }

    fn decode_reply(from: &mut Bytes) -> Result<u64, Unreadable> {
        from.try_get_u64_le().map_err(|error| Unreadable(error.to_string()))
    }
}

#[derive(Default)]
struct Cluster {
    replicas: BTreeMap<NodeId, (Replica<Counter, MemoryDisk>, MemoryDisk)>,
    now: Now,
}

impl Cluster {
    /// Delivers an event to a replica, and then processes all resulting messages and disk writes. Returns the
    /// outcomes of the client calls that completed.
    fn run(&mut self, id: NodeId, event: Event<()>) -> Vec<CallOutcome<u64>> {
        let (mut events, mut outcomes) = (VecDeque::from([(id, event)]), Vec::new());
        while let Some((id, event)) = events.pop_front() {
            // Drop messages to a replica that has been removed.
            let Some((replica, disk)) = self.replicas.get_mut(&id) else { continue };
            let mut effects = Effects::default();
            replica.step(self.now, event, &mut effects);
            replica.flush(self.now, &mut effects);
            events.extend(effects.send.into_iter().map(|message| (message.to, Event::Peer(message))));
            outcomes.extend(effects.reply.into_iter().map(|(_, outcome)| outcome));
            // Complete the queued disk writes. The replica holds back votes and acknowledgments until their
            // writes are durable.
            while let Some((ticket, result)) = disk.run_one() {
                events.push_back((id, Event::Disk(ticket, result)));
            }
        }
        outcomes
    }

    /// Makes `id` the leader by firing its election timer. The clock advances first, because replicas don't
    /// vote while they have recently heard from a leader.
    fn elect(&mut self, id: NodeId) {
        self.now.mono = self.now.mono.after(Duration::from_millis(600));
        self.run(id, Event::Timer(Timer::Raft(raft::Timer::Election)));
        let status = self.replicas[&id].0.status();
        assert_eq!(status.role, Role::Leader);
        println!("{id} is elected in term {}", status.term.0);
    }
}

fn main() -> Result<(), OpenError> {
    let ids @ [n1, n2, n3] = [NodeId(1), NodeId(2), NodeId(3)];
    let mut cluster = Cluster::default();
    for id in ids {
        let identity = Identity { cluster: "demo".into(), name: id.to_string(), node: id, members: vec![] };
        // A replica needs a unique session ID each time it starts. A real server uses a random number.
        let config = Config::new(identity, Membership::from_voters(ids), SessionId(id.0.into()));
        let (disk, mut effects) = (MemoryDisk::new(), Effects::default());
        let replica = Replica::open(config, Counter::default(), disk.clone(), cluster.now, &mut effects)?;
        // Ignore `effects`, which only asks to arm timers. This example fires timers by hand.
        cluster.replicas.insert(id, (replica, disk));
    }

    cluster.elect(n1);
    let write = Call::Write { request: None, command: Bytes::from_static(b"add 1") };
    // Any replica accepts calls, and forwards them to the leader.
    assert_eq!(cluster.run(n2, Event::Call(CallId(1), write)), [CallOutcome::Done(1)]);
    println!("a write through {n2} is done: the counter is 1");

    cluster.replicas.remove(&n1);
    println!("{n1} is lost");
    cluster.elect(n3);
    assert_eq!(cluster.run(n2, Event::Call(CallId(2), Call::Read(()))), [CallOutcome::Done(1)]);
    println!("a read through {n2} returns 1: the write is still there");
    Ok(())
}
