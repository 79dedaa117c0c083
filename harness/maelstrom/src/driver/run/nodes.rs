//! Initializes the nodes, processes their output, and ends the run if a node crashes or violates the
//! protocol.

use std::collections::VecDeque;
use std::mem;
use std::process::ExitStatus;

use report::Crash;

use super::{Run, Stop};
use crate::driver::SECOND;
use crate::driver::check::{hints, stack_traces};
use crate::driver::clients::Connection;
use crate::driver::journal::{Entry, LogLine, Sent};
use crate::driver::json::{self, quoted};
use crate::driver::message::{Address, Message};
use crate::driver::place::{Event, Notice};
use crate::driver::record::Finding;
use crate::driver::workloads::Workload;
use crate::driver::workloads::rpc::{self, Reply, Request};

/// How long a node may take to answer `init`, and then `topology`.
const SETUP_TIMEOUT: u64 = 10 * SECOND;
/// How long a silent node gets to exit and flush its output, after its input was closed.
const FLUSH_TIMEOUT: u64 = SECOND;
/// The longest message, in bytes.
const MAX_LINE: usize = 16 << 20;
/// The number of bytes of an unfinished log line to buffer. Beyond this, the buffer is logged as its own
/// line.
const MAX_LOG_LINE: usize = 1 << 20;
/// The number of log lines to attach to a finding about a node, and the maximum bytes per line.
const LOG_TAIL: (usize, usize) = (12, 300);

pub(super) struct Node {
    /// The client connection that sends `init` and `topology`.
    pub(super) setup: Connection,
    /// The time at which to send a delayed `init`, if it is still pending.
    init_due: Option<u64>,
    pub(super) is_down: bool,
    /// The time at which the current pause began.
    pub(super) paused: Option<u64>,
    /// The start of the last message written to the node, for crash reports.
    pub(super) last_input: String,
    /// Messages from other nodes, buffered until this node sends its first message and so shows that it knows
    /// its name. Otherwise, a node that starts late and uses a thread per message could handle them before
    /// `init`.
    pub(super) early: Option<String>,
    /// The incomplete last line of standard output.
    stdout: Vec<u8>,
    stderr: Vec<u8>,
    log_tail: VecDeque<String>,
    /// The index of the first journal entry since the node's latest start.
    journal_start: usize,
}

impl Node {
    fn new(setup: Connection, journal_start: usize) -> Node {
        let (last_input, stdout, stderr, log_tail) = Default::default();
        Node {
            setup,
            init_due: None,
            is_down: false,
            paused: None,
            early: Some(String::new()),
            last_input,
            stdout,
            stderr,
            log_tail,
            journal_start,
        }
    }

    pub(super) fn is_ready(&self) -> bool {
        !self.is_down && self.init_due.is_none() && self.setup.waiting.is_none()
    }

    /// Returns the time at which the node's setup starts or times out. A node that is down or paused has no
    /// deadline.
    pub(super) fn deadline(&self) -> Option<u64> {
        if self.is_down || self.paused.is_some() {
            return None;
        }
        self.init_due.or(self.setup.deadline())
    }
}

/// Appends bytes to a buffer, and then removes and returns all complete lines, including their newlines.
fn complete_lines(buffer: &mut Vec<u8>, bytes: &[u8]) -> Vec<u8> {
    let end = bytes.iter().rposition(|byte| *byte == b'\n').map_or(0, |last| last + 1);
    if end == 0 {
        buffer.extend_from_slice(bytes);
        return Vec::new();
    }
    buffer.extend_from_slice(&bytes[..end]);
    mem::replace(buffer, bytes[end..].to_vec())
}

fn split(lines: &[u8]) -> impl Iterator<Item = &[u8]> {
    lines.split_inclusive(|byte| *byte == b'\n').map(|line| line.strip_suffix(b"\n").unwrap_or(line))
}

impl Run<'_> {
    pub(super) fn start_nodes(&mut self) -> Result<(), Stop> {
        let count = self.settings.nodes.len();
        (0..count).try_for_each(|node| self.place.start(node))?;
        self.now = self.place.now();
        for node in 0..count {
            self.nodes.push(Node::new(
                Connection::new(self.directory.add_client(), node),
                self.journal.entries.len(),
            ));
            if node + 1 == count && self.settings.init_delay > 0 {
                self.nodes[node].init_due = Some(self.now + self.settings.init_delay);
            } else {
                self.initialize(node)?;
            }
        }
        Ok(())
    }

    /// Sends the `init` that was delayed, once it is due.
    pub(super) fn initialize_late(&mut self) -> Result<(), Stop> {
        let last = self.nodes.len() - 1;
        if self.nodes[last].init_due.take_if(|due| *due <= self.now).is_some() {
            self.initialize(last)?;
        }
        Ok(())
    }

    /// Restarts a killed node. Only its files survive.
    pub(super) fn restart(&mut self, node: usize) -> Result<(), Stop> {
        self.place.start(node)?;
        self.nodes[node] =
            Node::new(Connection::new(self.directory.add_client(), node), self.journal.entries.len());
        self.initialize(node)
    }

    fn initialize(&mut self, node: usize) -> Result<(), Stop> {
        self.set_up(node, Request::init(self.settings.nodes[node], &self.settings.nodes))
    }

    fn set_up(&mut self, node: usize, request: Request) -> Result<(), Stop> {
        let message = self.nodes[node].setup.request(request, self.now + SETUP_TIMEOUT);
        self.send(message)
    }

    /// Handles the reply to `init` or `topology`.
    pub(super) fn on_setup_reply(
        &mut self,
        node: usize,
        request: &Request,
        message: &Message,
    ) -> Result<(), Stop> {
        let why = match request.reply(&message.body) {
            Reply::Ok(_) if request.kind == "init" && self.settings.workload == Workload::Broadcast => {
                return self
                    .set_up(node, Request::topology(&self.settings.topology.of(&self.settings.nodes)));
            }
            Reply::Ok(_) => return Ok(()),
            Reply::Malformed(why) => why,
            Reply::Error { code, text } => {
                format!("expected `{}_ok`, not {}", request.kind, rpc::describe_error(code, &text))
            }
        };
        let name = self.settings.nodes[node];
        let body = quoted(&message.body);
        Err(self.broken(
            node,
            Finding::new("setup", format!("{name} answered `{}` with {body}, but {why}", request.kind)),
        ))
    }

    pub(super) fn on_event(&mut self, node: usize, event: Event) -> Result<(), Stop> {
        let name = self.settings.nodes[node];
        match event {
            Event::Stdout(bytes) => {
                for line in split(&complete_lines(&mut self.nodes[node].stdout, &bytes)) {
                    let message =
                        self.directory.parse(node, line).map_err(|finding| self.blame(node, finding))?;
                    self.send(message)?;
                    self.release_early(node)?;
                }
                if self.nodes[node].stdout.len() > MAX_LINE {
                    let sentence =
                        format!("{name} wrote more than {} MiB without a line end", MAX_LINE >> 20);
                    return Err(self.blame(node, Finding::new("no-line-end", sentence)));
                }
            }
            Event::Stderr(bytes) => self.on_stderr(node, &bytes),
            Event::Exited(how) => return Err(self.crashed(node, &how, None)),
            Event::ExitedWith(status, how) => return Err(self.crashed(node, &how, Some(status))),
        }
        Ok(())
    }

    /// Ends the run because a node has exited.
    fn crashed(&mut self, node: usize, how: &str, status: Option<ExitStatus>) -> Stop {
        self.flush_log(node);
        let name = self.settings.nodes[node];
        let input = quoted(&self.nodes[node].last_input);
        let sentence =
            format!("{name} {how}, but a node must run until it is stopped; its last input was {input}");
        let crash = status.map(|status| Box::new(Crash::identify(&[&self.log_of(node)], status)));
        self.broken(node, Finding { crash, ..Finding::new("crash", sentence) })
    }

    /// Returns the node's standard error output since its latest start.
    fn log_of(&self, node: usize) -> String {
        let Node { log_tail, journal_start, .. } = &self.nodes[node];
        // If the journal has overflowed, use the node's last log lines instead, because the end of the log
        // explains a crash.
        let lines: Vec<&str> = if self.journal.left_out > 0 {
            log_tail.iter().map(String::as_str).collect()
        } else {
            let lines = stack_traces::log_lines(&self.journal.entries[*journal_start..]);
            lines.filter(|line| line.node == self.settings.nodes[node]).map(|line| &*line.text).collect()
        };
        lines.join("\n")
    }

    /// Delivers the messages that were buffered during a node's startup. Returns true if there were any.
    fn release_early(&mut self, node: usize) -> Result<bool, Stop> {
        let lines = self.nodes[node].early.take().unwrap_or_default();
        lines.lines().try_for_each(|line| self.write(node, line.to_owned()))?;
        Ok(!lines.is_empty())
    }

    fn on_stderr(&mut self, node: usize, bytes: &[u8]) {
        for line in split(&complete_lines(&mut self.nodes[node].stderr, bytes)) {
            self.log(node, line);
        }
        if self.nodes[node].stderr.len() > MAX_LOG_LINE {
            self.flush_log(node);
        }
    }

    /// Logs any buffered standard error output that has no trailing newline.
    pub(super) fn flush_log(&mut self, node: usize) {
        let rest = mem::take(&mut self.nodes[node].stderr);
        if !rest.is_empty() {
            self.log(node, &rest);
        }
    }

    fn log(&mut self, node: usize, line: &[u8]) {
        let line = String::from_utf8_lossy(line);
        let time = self.now;
        let name = self.settings.nodes[node];
        self.observer.notice(time, Notice::Logged(node, &line));
        self.journal.add(&line, |text| Entry::Log(LogLine { time, node: name, text }));

        let log_tail = &mut self.nodes[node].log_tail;
        if log_tail.len() == LOG_TAIL.0 {
            log_tail.pop_front();
        }
        log_tail.push_back(json::start_of(&line, LOG_TAIL.1).replace('\t', "    "));
    }

    /// Returns a `Stop` that attributes `finding` to this node, with the node's last log lines attached.
    fn broken(&mut self, node: usize, finding: Finding) -> Stop {
        self.flush_log(node);
        let output = self.nodes[node].log_tail.iter().cloned().collect();
        self.blame(node, Finding { output, ..finding })
    }

    /// Returns a `Stop` that attributes `finding` to this node, at the current time.
    fn blame(&self, node: usize, finding: Finding) -> Stop {
        Stop::Broken(Finding { node: Some(self.settings.nodes[node]), time: Some(self.now), ..finding })
    }

    /// Ends the run if a node has not answered its setup in time.
    pub(super) fn expire_setups(&mut self) -> Result<(), Stop> {
        let is_late = |node: &Node| node.deadline().is_some_and(|deadline| deadline <= self.now);
        let Some(node) = self.nodes.iter().position(is_late) else { return Ok(()) };
        let (request, _) = self.nodes[node].setup.waiting.take().expect("it has a deadline");
        if self.release_early(node)? {
            // The node may have been waiting for one of the buffered messages, so restart the timeout.
            self.nodes[node].setup.waiting = Some((request, self.now + SETUP_TIMEOUT));
            return Ok(());
        }
        let name = self.settings.nodes[node];
        let kind = request.kind;
        let silence = format!("{name} did not answer `{kind}` within {} s", SETUP_TIMEOUT / SECOND);

        let Connection { name: client, last_msg_id, .. } = self.nodes[node].setup;
        let client = format!("c{client}");
        let is_request = |sent: &Sent| *sent.from == *client && *sent.kind == *kind;

        let finding = if let Some(mistake) = hints::misaddressed_reply(&self.journal, is_request) {
            Finding::new("misaddressed-reply", format!("{silence}: {mistake}"))
        } else if let Some(protocol_error) = self.protocol_errors.first() {
            Finding::new(protocol_error.rule, format!("{silence}: {}", protocol_error.sentence))
        } else if !self.nodes[node].stdout.is_empty() {
            let line = quoted(&String::from_utf8_lossy(&self.nodes[node].stdout));
            Finding::new(
                "no-line-end",
                format!("{silence}: it wrote {line} without a line end, which each message needs"),
            )
        } else if let Some(line) = self.held_back(node)? {
            let hint = "read the input line by line, and flush standard output after each message";
            Finding::new(
                "not-flushed",
                format!("{silence}, and wrote {line} only when its input was closed: {hint}"),
            )
        } else {
            let body = format!(r#"{{"type":"{kind}_ok","in_reply_to":{last_msg_id}}}"#);
            let expected = format!(r#"{{"src":"{name}","dest":"{client}","body":{body}}}"#);
            Finding::new(
                "setup",
                format!("{silence}: expected the line `{expected}` on standard output, flushed"),
            )
        };
        Err(self.broken(node, finding))
    }

    /// Detects a missing flush by closing the node's input. Returns the setup reply if the node then writes
    /// it.
    fn held_back(&mut self, node: usize) -> Result<Option<String>, Stop> {
        self.place.close_input(node);
        let deadline = self.now + FLUSH_TIMEOUT;
        while self.place.now() < deadline && self.nodes[node].stdout.len() <= MAX_LINE {
            for (_, event) in self.place.wait(deadline)?.into_iter().filter(|(other, _)| *other == node) {
                match event {
                    Event::Stdout(bytes) => {
                        let lines = complete_lines(&mut self.nodes[node].stdout, &bytes);
                        if let Some(line) = split(&lines).find(|line| self.is_setup_reply(node, line)) {
                            return Ok(Some(quoted(&String::from_utf8_lossy(line))));
                        }
                    }
                    Event::Stderr(bytes) => self.on_stderr(node, &bytes),
                    Event::Exited(_) | Event::ExitedWith(..) => return Ok(None),
                }
            }
        }
        Ok(None)
    }

    /// True if the line is a message to the setup client. Other output is no evidence of a missing flush,
    /// because a node may gossip constantly and never reply.
    fn is_setup_reply(&self, node: usize, line: &[u8]) -> bool {
        let client = Address::Client(self.nodes[node].setup.name);
        self.directory.parse(node, line).is_ok_and(|message| message.dest == client)
    }
}
