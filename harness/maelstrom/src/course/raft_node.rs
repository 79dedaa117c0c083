//! The course's last example: our Raft core as a node program for the workload `lin-kv`.
//!
//! The core has no I/O. This file is all that it takes to run it: lines become [`Input`]s, and an [`Output`] becomes
//! lines. The disk is left out, so a node does not survive the fault `kill`. Snapshots and sessions are left out too.

use std::collections::BTreeMap;
use std::io::{self, Write as _};
use std::sync::mpsc::{self, RecvTimeoutError};
use std::time::{Duration, Instant};
use std::{mem, thread};

use base64::prelude::{BASE64_STANDARD, Engine as _};
use raft::{
    Answer, Bugs, Config, Envelope, Index, Input, Membership, Mono, NodeId, Now, Output, Payload, Proposal,
    Raft, Request, RequestId, Restored, SessionId, Timer, Wall, Wanted, codec,
};
use serde_json::{Value, json};

const HEARTBEAT_MS: u64 = 100;
const ELECTION_MS: u64 = 300;

struct Node {
    raft: Raft,
    config: Config,
    /// The names of all nodes. The core numbers them from 1.
    names: Vec<String>,
    started: Instant,
    timers: BTreeMap<Timer, Instant>,
    /// The requests of this node's clients, until they are answered.
    requests: BTreeMap<RequestId, Value>,
    request_count: u64,
    /// The reads that wait until an index is applied.
    reads: Vec<(Index, RequestId)>,
    values: BTreeMap<String, Value>,
}

/// Runs a node until its input ends.
pub(crate) fn run(bugs: Bugs) -> io::Result<()> {
    let (sender, lines) = mpsc::sync_channel(100);
    thread::spawn(move || io::stdin().lines().try_for_each(|line| sender.send(line)));
    let Ok(first) = lines.recv() else { return Ok(()) };
    let mut node = Node::start(&serde_json::from_str(&first?)?, bugs)?;
    loop {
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
    fn start(init: &Value, bugs: Bugs) -> io::Result<Node> {
        let names: Vec<String> = serde_json::from_value(init["body"]["node_ids"].clone())?;
        let ids = || (1..).map(NodeId).zip(&names);
        let own = ids().find(|(_, name)| init["body"]["node_id"] == **name);
        let (id, _) = own.ok_or_else(|| io::Error::other("`node_id` is not among `node_ids`"))?;

        let config = Config { bugs, election_min: Duration::from_millis(ELECTION_MS), ..Config::new(id) };
        let blank = Restored::blank(Membership::of(ids().map(|(id, _)| id)));
        let mut output = Output::default();
        let raft = Raft::restart(config.clone(), blank, Now::default(), &mut output);
        let (timers, requests, reads, values) = Default::default();
        let started = Instant::now();
        let mut node =
            Node { raft, config, names, started, timers, requests, request_count: 0, reads, values };
        node.carry_out(output)?;
        reply(init, json!({ "type": "init_ok" }))?;
        Ok(node)
    }

    fn receive(&mut self, message: Value) -> io::Result<()> {
        let body = &message["body"];
        if let Some(wire) = body["wire"].as_str() {
            let bytes = BASE64_STANDARD.decode(wire).map_err(io::Error::other)?;
            return self
                .step(Input::Receive(codec::decode_envelope(bytes.into()).map_err(io::Error::other)?));
        }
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

        // Only with a bug does the core meet a contradiction. A server would stop for good. This node starts again from
        // its log, so that it is up to the clients to notice.
        if output.halt.is_some() {
            let restored = Restored { hard: self.raft.hard(), log: self.raft.log().clone() };
            output = Output::default();
            self.raft = Raft::restart(self.config.clone(), restored, now, &mut output);
            self.values.clear();
        }
        self.carry_out(output)
    }

    fn carry_out(&mut self, output: Output) -> io::Result<()> {
        for envelope in output.send_now.iter().chain(&output.send_after) {
            self.send(envelope)?;
        }
        for timer in output.arm {
            let delay = match timer {
                Timer::Heartbeat => HEARTBEAT_MS,
                Timer::Election | Timer::Transfer => rand::random_range(ELECTION_MS..2 * ELECTION_MS),
            };
            self.timers.insert(timer, Instant::now() + Duration::from_millis(delay));
        }
        for entry in output.apply {
            if let (Payload::Command(command), Some(request)) = (entry.payload, entry.request) {
                let result = self.apply(&serde_json::from_slice(&command)?);
                self.answer(request.id, result)?;
            }
        }
        for answer in output.answer {
            match answer {
                Answer::ReadAt { id, index } => self.reads.push((index, id)),
                Answer::Refused { id, why } => self.answer(id, error(11, &why.to_string()))?,
                Answer::Accepted { .. } | Answer::Forwarded { .. } | Answer::Transferred { .. } => {}
            }
        }
        for (index, id) in mem::take(&mut self.reads) {
            if index > self.raft.applied() {
                self.reads.push((index, id));
            } else if let Some(read) = self.requests.remove(&id) {
                reply(&read, self.apply(&read["body"]))?;
            }
        }
        // Without a disk, every write is done at once.
        output.persist.last().map_or(Ok(()), |write| self.step(Input::Persisted(write.id)))
    }

    /// Carries out a `read`, `write` or `cas`, and returns the body of the reply.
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

    /// Answers a request, if it came to this node.
    fn answer(&mut self, id: RequestId, body: Value) -> io::Result<()> {
        self.requests.remove(&id).map_or(Ok(()), |request| reply(&request, body))
    }

    /// The receiver reads only `wire`. The other fields are for the page of the run.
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
