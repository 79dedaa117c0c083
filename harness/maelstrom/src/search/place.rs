//! Runs node processes in virtual time. Only one node runs at any moment, and the clock jumps to the next
//! event.

use std::cell::Cell;
use std::collections::BTreeMap;
use std::io;
use std::os::unix::process::ExitStatusExt as _;
use std::time::Duration;

use virtual_time::{End, OneCore, Process, Program, Stream};

use crate::driver::{Event, Place};

/// How many bytes of a node's last input are kept for a report.
const MAX_INPUT_BYTES: usize = 200;

/// A node that exited unexpectedly, or that the tracer killed for exceeding a limit.
pub(crate) struct Ended {
    pub(crate) position: usize,
    pub(crate) end: End,
    pub(crate) last_input: String,
}

/// Tracer statistics for a run.
#[derive(Default)]
pub(crate) struct Usage {
    pub(crate) calls: u64,
    pub(crate) starts: u64,
    pub(crate) leaks: BTreeMap<&'static str, u64>,
    /// The first node whose exit event `wait` returned.
    pub(crate) ended: Option<Ended>,
}

/// The number of traced calls so far, and the virtual time that the run has reached.
#[derive(Clone, Copy, Default)]
pub(crate) struct Meter {
    pub(crate) calls: u64,
    pub(crate) now: u64,
}

struct Node {
    process: Process,
    is_paused: bool,
    last_input: Vec<u8>,
    /// The events from the node's last step, held until the global clock reaches the end of that step.
    /// Otherwise, other nodes could see a timestamp from their future.
    held: Vec<Event>,
}

pub(crate) struct VirtualPlace<'a> {
    program: Program,
    seed: u64,
    now: Duration,
    nodes: Vec<Option<Node>>,
    usage: Usage,
    meter: &'a Cell<Meter>,
    _core: Option<OneCore>,
}

impl<'a> VirtualPlace<'a> {
    pub(crate) fn new(
        program: Program,
        seed: u64,
        node_count: usize,
        meter: &'a Cell<Meter>,
    ) -> VirtualPlace<'a> {
        let nodes = (0..node_count).map(|_| None).collect();
        VirtualPlace {
            program,
            seed,
            now: Duration::ZERO,
            nodes,
            usage: Usage::default(),
            meter,
            _core: OneCore::claim(),
        }
    }

    /// Kills all nodes, and returns the statistics.
    pub(crate) fn finish(mut self) -> Usage {
        for node in 0..self.nodes.len() {
            self.remove(node);
        }
        self.usage
    }

    fn remove(&mut self, position: usize) {
        let Some(Node { process, .. }) = self.nodes[position].take() else { return };
        self.usage.calls += process.calls();
        for (name, count) in process.leaks() {
            *self.usage.leaks.entry(name).or_default() += count;
        }
    }

    fn set_paused(&mut self, position: usize, is_paused: bool) {
        if let Some(node) = &mut self.nodes[position] {
            node.is_paused = is_paused;
        }
    }
}

impl Node {
    fn due(&self) -> Option<Duration> {
        if !self.held.is_empty() {
            return Some(self.process.now());
        }
        if self.is_paused { None } else { self.process.next_wakeup() }
    }

    fn step(&mut self, now: Duration) -> io::Result<()> {
        self.process.run(now)?;
        for output in self.process.take_output() {
            // Treat any stream other than standard output as log output.
            self.held.push(match output.stream {
                Stream::Stdout => Event::Stdout(output.bytes),
                Stream::Stderr => Event::Stderr(output.bytes),
            });
        }
        if let Some(end) = self.process.end() {
            self.held.push(exit_event(end));
        }
        Ok(())
    }
}

fn exit_event(end: End) -> Event {
    let End::Exited(status) = end else { return Event::Exited(format!("{end}, and was killed")) };
    let how = match (status.code(), status.signal()) {
        (Some(code), _) => format!("exited with code {code}"),
        (_, signal) => format!("was ended by signal {}", signal.unwrap_or_default()),
    };
    Event::ExitedWith(status, how)
}

impl Place for VirtualPlace<'_> {
    fn now(&self) -> u64 {
        u64::try_from(self.now.as_nanos()).unwrap_or(u64::MAX)
    }

    fn start(&mut self, position: usize) -> io::Result<()> {
        // Give every process start in every run its own seed. The multiplier is odd, and much larger than any
        // number of starts.
        let seed = self.seed.wrapping_mul(0x9e37_79b9_7f4a_7c15).wrapping_add(self.usage.starts);
        self.usage.starts += 1;
        self.remove(position);
        let process = Process::start(&self.program, seed, self.now)?;
        self.nodes[position] =
            Some(Node { process, is_paused: false, last_input: Vec::new(), held: Vec::new() });
        Ok(())
    }

    fn kill(&mut self, position: usize) -> io::Result<()> {
        self.remove(position);
        Ok(())
    }

    fn pause(&mut self, position: usize) -> io::Result<()> {
        self.set_paused(position, true);
        Ok(())
    }

    fn resume(&mut self, position: usize) -> io::Result<()> {
        self.set_paused(position, false);
        Ok(())
    }

    fn write(&mut self, position: usize, line: &[u8]) -> io::Result<()> {
        if let Some(node) = &mut self.nodes[position] {
            node.process.write(line);
            line[..line.len().min(MAX_INPUT_BYTES)].clone_into(&mut node.last_input);
        }
        Ok(())
    }

    fn backlog(&self, position: usize) -> usize {
        self.nodes[position].as_ref().map_or(0, |node| node.process.backlog())
    }

    fn close_input(&mut self, position: usize) {
        if let Some(node) = &mut self.nodes[position] {
            node.process.close_input();
        }
    }

    fn wait(&mut self, until: u64) -> io::Result<Vec<(usize, Event)>> {
        let until = Duration::from_nanos(until).max(self.now);
        let running =
            self.nodes.iter_mut().enumerate().filter_map(|(position, node)| Some((position, node.as_mut()?)));
        let waiting = running.filter_map(|(position, node)| Some((node.due()?, position, node)));
        let Some((due, position, node)) =
            waiting.filter(|(due, ..)| *due <= until).min_by_key(|(due, ..)| *due)
        else {
            self.now = until;
            return Ok(Vec::new());
        };
        self.now = self.now.max(due);
        if node.held.is_empty() {
            let calls_before = node.process.calls();
            node.step(self.now)?;
            let calls = self.meter.get().calls + node.process.calls() - calls_before;
            self.meter.set(Meter { calls, now: self.now() });
            return Ok(Vec::new());
        }
        if let Some(end) = node.process.end() {
            let last_input = String::from_utf8_lossy(&node.last_input).trim_end().to_owned();
            self.usage.ended.get_or_insert(Ended { position, end, last_input });
        }
        Ok(node.held.drain(..).map(|event| (position, event)).collect())
    }
}
