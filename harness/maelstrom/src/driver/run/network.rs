//! Sends and delivers messages, and enforces the limits that stop a message storm.

use std::rc::Rc;
use std::sync::Arc;

use super::{Phase, Run, Stop};
use crate::driver::journal::{Entry, Fate, Sent, Traffic};
use crate::driver::json::{self, quoted};
use crate::driver::message::{Address, Message};
use crate::driver::place::Notice;
use crate::driver::router::Packet;
use crate::driver::services::Service;

/// Without `--max-messages`, a run stops after `MAX_MESSAGES` messages, plus `MAX_MESSAGES_PER_OP` for each
/// op.
const MAX_MESSAGES: u64 = 500_000;
const MAX_MESSAGES_PER_OP: u64 = 200;
/// The maximum number of bytes in flight, or queued for one node.
const MAX_BACKLOG: usize = 64 << 20;
/// The maximum number of bytes stored across all services.
const MAX_STORED: usize = 512 << 20;
/// The number of bytes of a node's last input to keep for a crash report.
const LAST_INPUT: usize = 200;

impl Run<'_> {
    /// Puts a message into the network.
    pub(super) fn send(&mut self, message: Message) -> Result<(), Stop> {
        let id = self.journal.clients.sent + self.journal.servers.sent;
        let kind = message.kind();
        self.traffic(&message).sent += 1;
        self.journal.count_type(&kind);
        if let Phase::Settle { until } = self.phase
            && self.now + self.settings.settle / 2 >= until
        {
            self.journal.unsettled += 1;
        }
        self.observer.notice(self.now, Notice::Sent(&self.directory.line(id, &message)));

        let changes_role = self.observe(&message, &kind);
        let time = self.now;
        let op = self.op_of(&message);
        let message = Rc::new(message);
        for route in self.router.route(time, &message, changes_role).into_iter().flatten() {
            let [from, src, dest] = [message.from, message.src, message.dest]
                .map(|address| Arc::clone(self.directory.name(address)));
            let entry = self.journal.add(&message.body, |body| {
                Entry::Message(Sent {
                    time,
                    id,
                    from,
                    src,
                    dest,
                    kind: Arc::clone(&kind),
                    body,
                    fate: Fate::InFlight,
                    arrived: None,
                    op,
                })
            });
            self.journal.disturbed += u64::from(route.is_disturbed);
            let message = Rc::clone(&message);
            let kind = Arc::clone(&kind);
            self.router.enqueue(time, route.arrival, Packet { id, message, kind, fate: route.fate, entry });
        }

        let limit = self.settings.max_messages.unwrap_or(MAX_MESSAGES + MAX_MESSAGES_PER_OP * self.ops);
        if id >= limit {
            return Err(self.storm(&format!("more than {limit} messages were sent (see --max-messages)")));
        }
        if self.router.bytes() > MAX_BACKLOG {
            return Err(
                self.storm(&format!("more than {} MiB of messages were in flight", MAX_BACKLOG >> 20))
            );
        }
        Ok(())
    }

    /// Returns true if a message indicates that its sender changed roles. In that case, also notifies the
    /// faults that are waiting for a role change.
    fn observe(&mut self, message: &Message, kind: &Arc<str>) -> bool {
        let (Address::Node(sender), Address::Node(_)) = (message.from, message.dest) else { return false };
        let changes_role = self.activity.count(self.now, sender, kind);
        if changes_role {
            self.router.release(self.now, sender, kind);
            self.faults.on_change_of_role(self.now);
            // Trigger a write at the sender. If it was just elected, that write is among the first entries
            // that it commits.
            if self.faults.awaits_write_at(sender) {
                self.begin_burst(sender, 1);
            }
        }
        changes_role
    }

    /// Delivers all messages that have arrived, including any zero-latency messages that they trigger.
    pub(super) fn deliver(&mut self) -> Result<(), Stop> {
        while let Some(Packet { id, message, mut fate, entry, .. }) = self.router.arrive(self.now) {
            self.journal.disturbed += u64::from(fate == Fate::Cut);
            if !self.is_listening(&message) {
                fate = Fate::Down;
            }
            if let Some(sent) = self.journal.message_mut(entry) {
                sent.fate = fate;
                sent.arrived = Some(self.now);
            }
            if !matches!(fate, Fate::Delivered | Fate::Duplicate) {
                continue;
            }

            self.traffic(&message).received += 1;
            if !message.involves_client() {
                self.faults.on_delivery(self.now);
            }
            let line = self.directory.line(id, &message);
            self.observer.notice(self.now, Notice::Received(&line));
            match message.dest {
                Address::Node(node) => match (&mut self.nodes[node].early, message.from) {
                    (Some(early), Address::Node(_)) if early.len() < MAX_BACKLOG => {
                        early.extend([&line, "\n"]);
                    }
                    _ => self.write(node, line)?,
                },
                Address::Client(name) => self.on_client_message(name, &message)?,
                Address::Service(service) => self.on_service_request(service, &message)?,
            }
        }
        Ok(())
    }

    fn on_service_request(&mut self, service: Service, request: &Message) -> Result<(), Stop> {
        let Some(reply) = self.services.answer(service, request.src, &request.body) else {
            let from = self.directory.name(request.from);
            let body = quoted(&request.body);
            let sentence =
                format!("{from} sent {body} to {service}, which answers only {}", service.requests());
            self.complain("unknown-request", sentence, request);
            return Ok(());
        };
        if self.services.bytes() > MAX_STORED {
            let limit = MAX_STORED >> 20;
            return Err(Stop::Limit(format!(
                "the services hold more than {limit} MiB: store less under each new key"
            )));
        }
        self.send(Message::new(request.dest, request.src, reply))
    }

    /// True if the destination can receive this message. A node that is down receives nothing, and a
    /// restarted node gets no client ops until its setup completes.
    fn is_listening(&self, message: &Message) -> bool {
        let Address::Node(node) = message.dest else { return true };
        let node = &self.nodes[node];
        match message.from {
            Address::Client(name) if name != node.setup.name => node.is_ready(),
            _ => !node.is_down,
        }
    }

    pub(super) fn write(&mut self, node: usize, mut line: String) -> Result<(), Stop> {
        if self.place.backlog(node) > MAX_BACKLOG {
            let name = self.settings.nodes[node];
            return Err(self.storm(&format!(
                "more than {} MiB of messages waited for {name} to read them",
                MAX_BACKLOG >> 20
            )));
        }
        self.nodes[node].last_input = json::start_of(&line, LAST_INPUT);
        line.push('\n');
        Ok(self.place.write(node, line.as_bytes())?)
    }

    fn traffic(&mut self, message: &Message) -> &mut Traffic {
        if message.involves_client() { &mut self.journal.clients } else { &mut self.journal.servers }
    }

    /// Returns the history index of the pending op of the client that sends or receives this message.
    pub(super) fn op_of(&self, message: &Message) -> Option<u64> {
        let ((Address::Client(name), _) | (_, Address::Client(name))) = (message.src, message.dest) else {
            return None;
        };
        let client = self.clients.iter().find(|client| client.connection.name == name)?;
        client.open.as_ref().map(|open| open.index)
    }

    fn storm(&self, limit: &str) -> Stop {
        let (kind, count) = self.journal.most_frequent().unwrap_or_default();
        Stop::Limit(format!(
            "a storm of messages: {limit}; the most frequent type is `{kind}`, with {count}. \
             Do nodes pass on what they already know, or retry without waiting?"
        ))
    }
}
