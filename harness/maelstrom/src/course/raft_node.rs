//! Runs our Raft core as a Maelstrom node for the `lin-kv` workload. This is the last example in the course.
//!
//! The core does no I/O, and this file is all the code that is needed to run it. Each line on standard input
//! and each expired timer becomes an [`Input`]. The core returns an [`Output`], which lists the messages to
//! send, the timers to set and the log entries to apply.
//!
//! Writes and compare-and-set operations go through the Raft log. Reads bypass the log. For a read, the core
//! returns a log index, and the node responds once it has applied the log up to that index.
//!
//! The node has no disk, so it doesn't survive the `kill` fault. Snapshots and client sessions are also out
//! of scope.

use std::collections::BTreeMap;
use std::io::{self, Write as _};
use std::sync::mpsc::{self, RecvTimeoutError};
use std::time::{Duration, Instant};
use std::{mem, thread};

use base64::prelude::{BASE64_STANDARD, Engine as _};
use raft::{
    Bugs, ClientResponse, Config, Envelope, Index, Input, Membership, Mono, NodeId, Now, Output, Payload,
    Proposal, Raft, Request, RequestId, Restored, SessionId, Timer, Wall, Wanted, codec,
};
use serde_json::{Value, json};

const HEARTBEAT_MS: u64 = 100;
const ELECTION_MS: u64 = 300;

struct Node {
    raft: Raft,
    config: Config,
    /// The names of all nodes. The first name belongs to Raft node ID 1, the second to ID 2, and so on.
    names: Vec<String>,
    started: Instant,
    timers: BTreeMap<Timer, Instant>,
    /// The client requests that this node has received but not yet responded to.
    requests: BTreeMap<RequestId, Value>,
    request_count: u64,
    /// Pending reads, each with the log index that must be applied before it can be served.
    reads: Vec<(Index, RequestId)>,
    values: BTreeMap<String, Value>,
}

/// Runs a node until standard input is closed.
pub(crate) fn run(bugs: Bugs) -> io::Result<()> {
    // Read on a separate thread, so that the main loop can wait for input with a timeout.
    let (sender, lines) = mpsc::sync_channel(100);
    thread::spawn(move || io::stdin().lines().try_for_each(|line| sender.send(line)));
    // Maelstrom always sends `init` first.
    let Ok(first) = lines.recv() else { return Ok(()) };
    let mut node = Node::start(&serde_json::from_str(&first?)?, bugs)?;
    loop {
        // Wait for a message or for the earliest timer, whichever comes first.
        let next = node.timers.iter().map(|(timer, due)| (*due, *timer)).min();
        let (due, timer) = next.expect("the election timer always runs");
        match lines.recv_timeout(due.saturating_duration_since(Instant::now())) {
            Ok(line) => node.receive(serde_json::from_str(&line?)?)?,
            Err(RecvTimeoutError::Timeout) => {
                node.timers.remove(&timer);
                node.step(Input::Timeout(timer))?;
            }
            Err(RecvTimeoutError::Disconnected) => return Ok(()),
        }
    }
}

impl Node {
    /// Creates a node with an empty log, and responds to Maelstrom's `init` message.
    fn start(init: &Value, bugs: Bugs) -> io::Result<Node> {
        let names: Vec<String> = serde_json::from_value(init["body"]["node_ids"].clone())?;
        let ids = || (1..).map(NodeId).zip(&names);
        let own = ids().find(|(_, name)| init["body"]["node_id"] == **name);
        let (id, _) = own.ok_or_else(|| io::Error::other("`node_id` is not among `node_ids`"))?;

        let config = Config { bugs, election_min: Duration::from_millis(ELECTION_MS), ..Config::new(id) };
        let blank = Restored::blank(Membership::from_voters(ids().map(|(id, _)| id)));
        let mut output = Output::default();
        let raft = Raft::restart(config.clone(), blank, Now::default(), &mut output);
        let (timers, requests, reads, values) = Default::default();
        let started = Instant::now();
        let mut node =
            Node { raft, config, names, started, timers, requests, request_count: 0, reads, values };
        node.execute(output)?;
        reply(init, json!({ "type": "init_ok" }))?;
        Ok(node)
    }

    /// Passes a message from another node, or a request from a client, to the core.
    fn receive(&mut self, message: Value) -> io::Result<()> {
        let body = &message["body"];
        // Only messages from other nodes have a `wire` field.
        if let Some(wire) = body["wire"].as_str() {
            let bytes = BASE64_STANDARD.decode(wire).map_err(io::Error::other)?;
            return self
                .step(Input::Receive(codec::decode_envelope(bytes.into()).map_err(io::Error::other)?));
        }

        // Give the client request a unique ID, so that its result can be matched to it later.
        self.request_count += 1;
        let id = RequestId { session: SessionId(self.raft.id().0.into()), seq: self.request_count };
        let input = if body["type"] == "read" {
            Input::Read(vec![id])
        } else {
            let wanted = Wanted::Command(body.to_string().into());
            Input::Propose(vec![Proposal { request: Request { id, floor: 0 }, wanted }])
        };
        self.requests.insert(id, message);
        self.step(input)
    }

    fn step(&mut self, input: Input) -> io::Result<()> {
        let elapsed = u64::try_from(self.started.elapsed().as_nanos()).unwrap_or(u64::MAX);
        let now = Now { mono: Mono(elapsed), wall: Wall(0) };
        let mut output = Output::default();
        self.raft.step(now, input, &mut output);

        // The core halts if it detects a broken invariant, which only happens when a bug is enabled. A real
        // server would stop permanently. This node restarts from its log instead, so that the run continues
        // and the checker can detect the bug in the clients' history.
        if output.halt.is_some() {
            let restored = Restored { hard: self.raft.hard(), log: self.raft.log().clone() };
            output = Output::default();
            self.raft = Raft::restart(self.config.clone(), restored, now, &mut output);
            self.values.clear();
        }
        self.execute(output)
    }

    /// Performs the actions that the core requested.
    fn execute(&mut self, output: Output) -> io::Result<()> {
        // Messages in `send_after` normally wait until the state is on disk. This node has no disk, so it
        // sends them immediately.
        for envelope in output.send_now.iter().chain(&output.send_after) {
            self.send(envelope)?;
        }

        // Election timeouts are random, so that nodes rarely become candidates at the same time and split the
        // vote.
        for timer in output.arm {
            let delay = match timer {
                Timer::Heartbeat => HEARTBEAT_MS,
                Timer::Election | Timer::Transfer => rand::random_range(ELECTION_MS..2 * ELECTION_MS),
            };
            self.timers.insert(timer, Instant::now() + Duration::from_millis(delay));
        }

        // Every node applies each committed command, but only the node that received the request responds to
        // it.
        for entry in output.apply {
            if let (Payload::Command(command), Some(request)) = (entry.payload, entry.request) {
                let result = self.apply(&serde_json::from_slice(&command)?);
                self.respond(request.id, result)?;
            }
        }

        // Error 11 (temporarily unavailable) tells the client that a rejected request definitely had no
        // effect.
        for response in output.answer {
            match response {
                ClientResponse::ReadAt { id, index } => self.reads.push((index, id)),
                ClientResponse::Rejected { id, why } => self.respond(id, error(11, &why.to_string()))?,
                ClientResponse::Accepted { .. }
                | ClientResponse::Forwarded { .. }
                | ClientResponse::Transferred { .. } => {}
            }
        }

        // A read must wait until its index has been applied, or it could return a stale value.
        for (index, id) in mem::take(&mut self.reads) {
            if index > self.raft.applied() {
                self.reads.push((index, id));
            } else if let Some(read) = self.requests.remove(&id) {
                reply(&read, self.apply(&read["body"]))?;
            }
        }
        // Without a disk, every write completes immediately.
        output.persist.last().map_or(Ok(()), |write| self.step(Input::Persisted(write.id)))
    }

    /// Executes a `read`, `write` or `cas`, and returns the body of the reply.
    fn apply(&mut self, request: &Value) -> Value {
        let key = request["key"].to_string();
        let (new, kind) = match (request["type"].as_str(), self.values.get(&key)) {
            (Some("write"), _) => (&request["value"], "write_ok"),
            (Some("cas"), Some(value)) if *value == request["from"] => (&request["to"], "cas_ok"),
            (Some("cas"), Some(_)) => return error(22, "the key has another value"),
            (Some("read"), Some(value)) => return json!({ "type": "read_ok", "value": value }),
            (Some("read" | "cas"), None) => return error(20, "no such key"),
            _ => return error(10, "only read, write and cas are supported"),
        };
        self.values.insert(key, new.clone());
        json!({ "type": kind })
    }

    /// Responds to a client request. Does nothing if the client sent the request to another node.
    fn respond(&mut self, id: RequestId, body: Value) -> io::Result<()> {
        self.requests.remove(&id).map_or(Ok(()), |request| reply(&request, body))
    }

    /// Sends a Raft message. The receiver reads only the `wire` field. The other fields are shown in the HTML
    /// report.
    fn send(&self, envelope: &Envelope) -> io::Result<()> {
        let name = |id: NodeId| &self.names[usize::from(id.0) - 1];
        let text = envelope.message.to_string();
        let (kind, fields) = text.split_once(' ').unwrap_or((&text, ""));
        let wire = BASE64_STANDARD.encode(codec::encode_envelope(envelope));
        let body = json!({ "type": kind, "term": envelope.term.0, "fields": fields, "wire": wire });
        print(&json!({ "src": name(envelope.from), "dest": name(envelope.to), "body": body }))
    }
}

fn error(code: u32, text: &str) -> Value {
    json!({ "type": "error", "code": code, "text": text })
}

fn reply(request: &Value, mut body: Value) -> io::Result<()> {
    body["in_reply_to"] = request["body"]["msg_id"].clone();
    print(&json!({ "src": request["dest"], "dest": request["src"], "body": body }))
}

fn print(message: &Value) -> io::Result<()> {
    io::stdout().write_all(format!("{message}\n").as_bytes())
}
