//! The ops of a run: when they are invoked, and how replies and timeouts end them.

use std::collections::VecDeque;
use std::sync::Arc;

use history::{Completion, Invocation, Kind, Line, Observation, Outcome, Plain, Process};
use rand::RngExt as _;
use rand::seq::IndexedRandom as _;
use rand_chacha::ChaCha8Rng;
use serde_json::json;

use super::{Phase, Run, Stop};
use crate::driver::check::progress;
use crate::driver::clients::{Client, Connection, OpenOp};
use crate::driver::json::{self, quoted};
use crate::driver::message::Message;
use crate::driver::place::Notice;
use crate::driver::random::{Stream, real, whole};
use crate::driver::script::{PlannedOp, Script};
use crate::driver::settings::DriverSettings;
use crate::driver::variation::Choice;
use crate::driver::workloads::rpc::{self, Reply, Request, Step};
use crate::driver::workloads::{Generator, Op, Positions, Workload};
use crate::driver::{MILLISECOND, SECOND};

/// How long a client waits for a reply, except in `lin-kv`.
const TIMEOUT: u64 = 5 * SECOND;
/// The time limit for the `kafka` workload's final polls, and the interval between a client's polls.
pub(super) const FINAL_POLLS: u64 = 10 * SECOND;
const FINAL_POLL_INTERVAL: u64 = 200 * MILLISECOND;
/// An op can be this late without delaying later ops. This keeps wakeup latency from lowering the rate.
const CATCH_UP: u64 = 5 * MILLISECOND;
/// The maximum total size of all replies, in bytes. The in-memory history takes many times as much.
const MAX_REPLY_BYTES: usize = 100 << 20;

/// The source of the ops before the final reads. Times are relative to the end of the setup.
pub(super) enum Source<'a> {
    Generated(Box<Generated<'a>>),
    /// The remaining ops of each client.
    Planned(Vec<VecDeque<&'a PlannedOp>>),
}

pub(super) struct Generated<'a> {
    generator: Generator<'a>,
    pace: ChaCha8Rng,
    due: u64,
    /// The idle clients that should write immediately.
    burst: VecDeque<usize>,
}

impl<'a> Source<'a> {
    pub(super) fn new(settings: &'a DriverSettings, script: &'a Script) -> Source<'a> {
        if script.ops.is_none() && settings.rate > 0.0 {
            let generator = Generator::new(settings);
            let pace = Stream::Pace.of(settings.seed);
            return Source::Generated(Box::new(Generated {
                generator,
                pace,
                due: 0,
                burst: VecDeque::new(),
            }));
        }
        let mut queues = vec![VecDeque::new(); settings.concurrency];
        for op in script.ops.iter().flatten() {
            queues[op.client % settings.concurrency].push_back(op);
        }
        Source::Planned(queues)
    }

    pub(super) fn is_generated(&self) -> bool {
        matches!(self, Source::Generated(_))
    }

    pub(super) fn on_heal(&mut self) {
        if let Source::Generated(generated) = self {
            generated.generator.read_back.on_heal();
        }
    }

    fn on_served(&mut self, op: &Op) {
        if let Source::Generated(generated) = self {
            generated.generator.read_back.on_served(op);
        }
    }
}

impl Run<'_> {
    pub(super) fn open_clients(&mut self) {
        for number in 0..self.settings.concurrency {
            let connection = Connection::new(self.directory.add_client(), number % self.nodes.len());
            self.clients.push(Client::new(connection, Process(number as u64)));
        }
    }

    fn idle_clients(&self) -> impl Iterator<Item = usize> {
        (0..self.clients.len()).filter(|client| self.clients[*client].open.is_none())
    }

    /// Makes up to `limit` of this node's idle clients write immediately. Only applies to `lin-kv` in
    /// read-back mode, and only if the user hasn't set `--rate`.
    pub(super) fn begin_burst(&mut self, node: usize, limit: usize) {
        let DriverSettings { workload, reads_back, ref choices, .. } = *self.settings;
        if workload != Workload::LinKv || !reads_back || !choices.contains(&Choice::Rate) {
            return;
        }
        let is_writer = |client: &usize| *client >= self.nodes.len() && client % self.nodes.len() == node;
        let mut writers: Vec<usize> = self.idle_clients().filter(is_writer).take(limit).collect();
        if let Source::Generated(generated) = &mut self.source {
            writers.retain(|writer| !generated.burst.contains(writer));
            generated.burst.extend(writers);
        }
    }

    /// Returns the time at which the next op for an idle client is due.
    pub(super) fn next_op(&self) -> Option<u64> {
        let due = match &self.source {
            Source::Generated(generated) if !generated.burst.is_empty() => Some(0),
            Source::Generated(generated) => self.idle_clients().next().map(|_| generated.due),
            Source::Planned(queues) => {
                self.idle_clients().filter_map(|client| Some(queues[client].front()?.time)).min()
            }
        };
        due.map(|due| self.began.saturating_add(due))
    }

    pub(super) fn invoke_ops(&mut self) -> Result<(), Stop> {
        match self.phase {
            Phase::Ops { until } | Phase::Recovery { until } if self.now < until => {
                while self.next_op().is_some_and(|due| due <= self.now) {
                    let (client, op) = self.take_op();
                    let Invocation { f, value } = op.asked.clone();
                    let planned =
                        PlannedOp { time: self.now - self.began, client, key: op.key.clone(), f, value };
                    self.played.ops.get_or_insert_default().push(planned);
                    self.await_service(&op);
                    self.invoke(client, op)?;
                }
            }
            Phase::FinalReads { until } => {
                for client in self.idle_clients().collect::<Vec<_>>() {
                    if self.clients[client].next_final.is_some_and(|due| due <= self.now) {
                        self.poll_to_end(client, until)?;
                    }
                }
            }
            _ => {}
        }
        Ok(())
    }

    /// If `needs_progress` is set, keeps the run going until an op of this kind is served. Does nothing in a
    /// replay, whose fixed list of ops can't be extended.
    fn await_service(&mut self, op: &Op) {
        let can_go_on = matches!((self.phase, &self.source), (Phase::Ops { .. }, Source::Generated(_)));
        if self.settings.needs_progress && can_go_on {
            self.recovery.require(progress::kind_of(&op.asked));
        }
    }

    /// Takes the next op that is due, and returns it with the index of the client that should invoke it.
    fn take_op(&mut self) -> (usize, Op) {
        let idle = self.idle_clients().collect::<Vec<_>>();
        let time = self.now - self.began;
        match &mut self.source {
            Source::Generated(generated) => {
                if let Some(client) = generated.burst.pop_front() {
                    return (client, generated.generator.read_back.write_once());
                }
                let gap = whole(generated.pace.random::<f64>() * 2.0 * real(SECOND) / self.settings.rate);
                generated.due = generated.due.max(time.saturating_sub(CATCH_UP)).saturating_add(gap.max(1));
                let client = *idle.choose(&mut generated.pace).expect("a client is idle");
                (client, generated.generator.next(time, client, self.clients[client].process, &self.ends))
            }
            Source::Planned(queues) => {
                let due = |client: &usize| queues[*client].front().map_or(u64::MAX, |op| op.time);
                let client = idle.into_iter().min_by_key(due).expect("a client is idle");
                let PlannedOp { key, f, value, .. } = queues[client].pop_front().expect("an op is due");
                (client, Op { key: key.clone(), ..Op::new(f, value.clone()) })
            }
        }
    }

    pub(super) fn begin_final_reads(&mut self) -> Result<(), Stop> {
        for client in 0..self.clients.len() {
            if self.settings.workload == Workload::Kafka {
                self.invoke(client, Op::new("crash", ()))?;
                self.clients[client].next_final = Some(self.now);
            } else {
                self.invoke(client, rpc::final_read())?;
            }
        }
        Ok(())
    }

    /// Invokes the next final poll of a fresh `kafka` client, which reads every log from the start.
    fn poll_to_end(&mut self, client: usize, until: u64) -> Result<(), Stop> {
        let Client { positions, next_final, .. } = &mut self.clients[client];
        if self.now >= until || self.ends.are_reached_by(positions) {
            *next_final = None;
            return Ok(());
        }
        *next_final = Some(self.now + FINAL_POLL_INTERVAL);
        if positions.is_empty() {
            self.invoke(client, Op::new("assign", self.ends.keys()))?;
        }
        self.invoke(client, Op::new("poll", json!([["poll"]])))
    }

    fn invoke(&mut self, client: usize, op: Op) -> Result<(), Stop> {
        self.ops += 1;
        self.observer.notice(self.now, Notice::Invoked);
        let index = self.record(client, &op, Kind::Invoke(Plain(op.asked.clone())));
        let is_final = matches!(self.phase, Phase::FinalReads { .. });
        let step = rpc::begin(self.settings.workload, &op, &mut self.clients[client].positions, is_final);
        self.clients[client].open = Some(OpenOp { op, index, pending: None });
        self.take_step(client, step)
    }

    fn take_step(&mut self, client: usize, step: Step) -> Result<(), Stop> {
        let deadline = self.now + self.timeout();
        let Client { connection, open, .. } = &mut self.clients[client];
        let message = match step {
            Step::Send(request) => connection.request(request, deadline),
            Step::SendThen(request, value) => {
                open.as_mut().expect("a step belongs to an op").pending = Some(value);
                connection.request(request, deadline)
            }
            Step::End(outcome) => {
                self.complete(client, outcome);
                return Ok(());
            }
        };
        self.send(message)
    }

    fn timeout(&self) -> u64 {
        let DriverSettings { workload, latency, min_timeout, .. } = *self.settings;
        let usual = if workload == Workload::LinKv { SECOND.max(10 * latency) } else { TIMEOUT };
        usual.max(min_timeout)
    }

    fn complete(&mut self, client: usize, outcome: Outcome<Completion>) {
        let OpenOp { op, index, .. } = self.clients[client].open.take().expect("only an open op ends");
        if let (Outcome::Ok(answered), Workload::Kafka) = (&outcome, self.settings.workload) {
            self.ends.observe(&answered.value);
        }
        if progress::is_served(&op.asked, &outcome, self.error_codes.get(&index).copied()) {
            self.source.on_served(&op);
            if let Some(kind) = progress::kind_of(&op.asked) {
                self.recovery.on_served(index, kind);
            }
        }
        if matches!(outcome, Outcome::Ok(_)) && op.asked.f == "write" {
            self.faults.on_write(self.now, self.clients[client].connection.node, index);
        }
        let is_unknown = matches!(outcome, Outcome::Info(_));
        self.record(client, &op, outcome.into());

        // After an unknown outcome, switch to a new process ID, because the old process's op may still take
        // effect.
        if is_unknown {
            let client = &mut self.clients[client];
            client.process.0 += self.settings.concurrency as u64;
            if !self.settings.workload.keeps_names() {
                client.connection = Connection::new(self.directory.add_client(), client.connection.node);
                client.positions = Positions::default();
            }
        }
    }

    /// Adds a line to the history, and returns its index.
    fn record(&mut self, client: usize, op: &Op, kind: Kind<Plain, Completion>) -> u64 {
        let index = self.next_line();
        let Client { process, connection, .. } = &self.clients[client];
        let node = Some(self.settings.nodes[connection.node]);
        let key = op.key.clone();
        self.history.push(Line::Client(Observation {
            index,
            time: self.now,
            process: *process,
            node,
            key,
            kind,
        }));
        index
    }

    pub(super) fn expire_ops(&mut self) {
        for client in 0..self.clients.len() {
            if self.clients[client]
                .connection
                .waiting
                .take_if(|(_, deadline)| *deadline <= self.now)
                .is_some()
            {
                self.fail(client, None, format!("no reply within {} s", real(self.timeout()) / real(SECOND)));
            }
        }
    }

    fn fail(&mut self, client: usize, code: Option<i64>, why: String) {
        let OpenOp { op, index, .. } =
            self.clients[client].open.as_ref().expect("a request belongs to an op");
        if let Some(code) = code {
            self.error_codes.insert(*index, code);
        }
        self.complete(client, rpc::failed(self.settings.workload, op, code, why));
    }

    /// Handles a message to a client. `name` is the number in the client's address.
    pub(super) fn on_client_message(&mut self, name: usize, message: &Message) -> Result<(), Stop> {
        let client = self.clients.iter().position(|client| client.connection.name == name);
        let connection = match client {
            Some(client) => Some(&mut self.clients[client].connection),
            None => self.nodes.iter_mut().map(|node| &mut node.setup).find(|setup| setup.name == name),
        };
        if connection.is_none() && self.journal.to_closed_client.is_none() {
            self.journal.to_closed_client =
                Some((Arc::clone(self.directory.name(message.from)), name, self.now));
        }
        // Ignore a reply that nobody is waiting for. Being late is not a protocol error.
        let Some(connection) = connection.filter(|connection| connection.waiting.is_some()) else {
            return Ok(());
        };
        let node = connection.node;
        let expected = connection.last_msg_id;
        let in_reply_to = json::member(&message.body, "in_reply_to");
        let (rule, mistake) = match in_reply_to.map(str::parse::<u64>) {
            Some(Ok(id)) if id == expected => {
                let (request, _) = connection.waiting.take().expect("the connection has a pending request");
                return match client {
                    Some(client) => self.on_reply(client, &request, message),
                    None => self.on_setup_reply(node, &request, message),
                };
            }
            Some(Ok(id)) if (1..expected).contains(&id) => return Ok(()),
            Some(_) => ("wrong-in-reply-to", "whose `in_reply_to` matches no request"),
            None => ("no-in-reply-to", "which has no `in_reply_to`"),
        };
        let from = self.directory.name(message.from);
        let body = quoted(&message.body);
        let expected =
            format!(r#"expected `"in_reply_to": {expected}` in the body, the `msg_id` of the request"#);
        self.complain(rule, format!("{from} sent {body} to c{name}, {mistake}: {expected}"), message);
        Ok(())
    }

    fn on_reply(&mut self, client: usize, request: &Request, message: &Message) -> Result<(), Stop> {
        self.answer_bytes += message.body.len();
        if self.answer_bytes > MAX_REPLY_BYTES {
            let limit = MAX_REPLY_BYTES >> 20;
            return Err(Stop::Limit(format!(
                "the replies to clients exceed {limit} MiB: lower --rate or --time-limit"
            )));
        }
        if let Some(open) = &self.clients[client].open {
            self.recovery.on_reply(open.index, self.clients[client].connection.node);
        }
        match request.reply(&message.body) {
            Reply::Ok(response) => {
                let Client { open, positions, .. } = &mut self.clients[client];
                let OpenOp { op, pending, .. } = open.as_mut().expect("a request belongs to an op");
                let step = rpc::succeeded(op, response, pending.take(), positions);
                self.take_step(client, step)?;
            }
            Reply::Error { code, text } => self.fail(client, code, rpc::describe_error(code, &text)),
            Reply::Malformed(why) => {
                let from = self.directory.name(message.from);
                let body = quoted(&message.body);
                self.complain(
                    "malformed-reply",
                    format!("{from} answered `{}` with {body}, but {why}", request.kind),
                    message,
                );
                self.complete(client, Outcome::Info(format!("malformed reply: {why}")));
            }
        }
        Ok(())
    }
}
