//! Follows a run in real time: shows its progress, and writes the logs of the nodes.

use std::fs::{self, File};
use std::io::{self, BufWriter, Write as _};
use std::path::Path;
use std::sync::atomic::{AtomicBool, Ordering};

use history::NodeId;
use report::Board;

use crate::driver::{MILLISECOND, Notice, Observer};
use crate::output::seconds;
use crate::test::Logging;

/// The maximum size of a node's log, in bytes, so that a node that logs in a loop can't fill the disk.
const MAX_LOG: usize = 256 << 20;
/// How often the status line is updated, and the logs are flushed.
const UPDATE_INTERVAL: u64 = 200 * MILLISECOND;

pub(crate) struct Live<'a> {
    board: Board,
    nodes: &'a [NodeId],
    logging: Logging,
    /// Each node's log file, and the number of bytes written to it.
    logs: Vec<(BufWriter<File>, usize)>,
    /// The first error in writing a log. It ends the run.
    error: Option<io::Error>,
    interrupt: &'a AtomicBool,
    phase: String,
    ops: u64,
    messages: u64,
    next_update: u64,
}

impl<'a> Live<'a> {
    /// Creates the log directory, and a log file for each node.
    pub(crate) fn new(
        directory: &Path,
        nodes: &'a [NodeId],
        logging: Logging,
        interrupt: &'a AtomicBool,
    ) -> io::Result<Live<'a>> {
        fs::create_dir_all(directory)?;
        let create = |node| Ok((BufWriter::new(File::create(directory.join(format!("{node}.log")))?), 0));
        let logs = nodes.iter().map(create).collect::<io::Result<_>>()?;
        let (board, phase, ops, messages, next_update) = Default::default();
        Ok(Live { board, nodes, logging, logs, error: None, interrupt, phase, ops, messages, next_update })
    }

    /// Removes the status line, and flushes the logs.
    pub(crate) fn finish(mut self) -> io::Result<()> {
        self.board.end();
        self.flush();
        self.error.map_or(Ok(()), Err)
    }

    fn log(&mut self, node: usize, line: &str) -> io::Result<()> {
        let (log, size) = &mut self.logs[node];
        if *size > MAX_LOG {
            return Ok(());
        }
        *size += line.len() + 1;
        writeln!(log, "{line}")?;
        if *size > MAX_LOG {
            writeln!(log, "harness: the rest is left out, since this log exceeds {} MiB", MAX_LOG >> 20)?;
        }
        Ok(())
    }

    fn flush(&mut self) {
        let flushed = self.logs.iter_mut().try_for_each(|(log, _)| log.flush());
        self.error = self.error.take().or(flushed.err());
    }

    fn print(&self, time: u64, text: std::fmt::Arguments<'_>) {
        self.board.line(&format!("{:7.3} s  {text}", seconds(time)));
    }
}

impl Observer for Live<'_> {
    fn notice(&mut self, time: u64, notice: Notice<'_>) {
        match notice {
            Notice::Phase(phase) => {
                phase.clone_into(&mut self.phase);
                self.board.phase(&format!("{:7.3} s  {phase}", seconds(time)));
            }
            Notice::Invoked => self.ops += 1,
            Notice::Injected(fault) => self.print(time, format_args!("{fault}")),
            Notice::Healed(fault) => self.print(time, format_args!("end of {}", fault.name())),
            Notice::Sent(line) => {
                self.messages += 1;
                if self.logging.log_net_send {
                    self.print(time, format_args!("send {line}"));
                }
            }
            Notice::Received(line) if self.logging.log_net_recv => {
                self.print(time, format_args!("recv {line}"));
            }
            Notice::Logged(node, line) => {
                let logged = self.log(node, line);
                self.error = self.error.take().or(logged.err());
                if self.logging.log_stderr {
                    self.print(time, format_args!("{}: {line}", self.nodes[node]));
                }
            }
            Notice::Received(_) => {}
        }

        if time >= self.next_update {
            self.next_update = time + UPDATE_INTERVAL;
            self.flush();
            let Live { phase, ops, messages, .. } = self;
            self.board.state(|| format!("{:7.3} s  {phase}: {ops} ops, {messages} messages", seconds(time)));
        }
    }

    fn is_interrupted(&self) -> bool {
        self.error.is_some() || self.interrupt.load(Ordering::Relaxed)
    }
}
