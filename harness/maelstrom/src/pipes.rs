//! Runs nodes as processes in real time, connected by pipes for stdin, stdout and stderr.
//!
//! One thread polls all pipes, which are non-blocking. A node that stops reading or writes endlessly
//! therefore can't stall the others. Each message gets its own `write` call, because some programs assume
//! that one `read` returns one line.

use std::collections::VecDeque;
use std::fs::File;
use std::io::{self, Read as _, Write as _};
use std::os::fd::{AsFd as _, AsRawFd as _, OwnedFd};
use std::os::unix::process::ExitStatusExt as _;
use std::path::Path;
use std::process::ExitStatus;
use std::time::{Duration, Instant};

use nemesis_net::{Launch, Process, Supervisor};
use nix::errno::Errno;
use nix::fcntl::{FcntlArg, OFlag, fcntl};
use nix::poll::{PollFd, PollFlags, ppoll};
use nix::sys::signal::Signal;

use crate::driver::{Event, MILLISECOND, Place};
use crate::program::Program;

/// The interval for checking whether a node has exited. It also limits each wait, so that the run notices
/// Ctrl-C promptly.
const TICK: u64 = 50 * MILLISECOND;
/// The size of the read buffer, which matches a pipe's default capacity.
const READ_SIZE: usize = 64 << 10;

pub(crate) struct Pipes {
    /// The nodes, with `None` for a node that isn't running. Dropping a node kills it.
    nodes: Vec<Option<Node>>,
    supervisor: Supervisor,
    launch: Launch,
    opened: Instant,
    next_tick: u64,
    buffer: Vec<u8>,
}

struct Node {
    process: Process,
    /// Each of the three pipes becomes `None` when it is closed.
    input: Option<File>,
    stdout: Option<File>,
    stderr: Option<File>,
    /// The lines that didn't fit into the pipe. `written` is the offset into the first line, and `backlog` is
    /// the total number of unwritten bytes.
    queue: VecDeque<Vec<u8>>,
    written: usize,
    backlog: usize,
}

#[derive(Clone, Copy)]
enum Pipe {
    Input,
    Stdout,
    Stderr,
}

impl Pipes {
    /// Prepares to run `count` nodes in this working directory.
    pub(crate) fn open(program: &Program, directory: &Path, count: usize) -> io::Result<Pipes> {
        let launch = Launch {
            program: program.path.clone(),
            arguments: program.arguments.iter().map(Into::into).collect(),
            directory: Some(directory.to_owned()),
            ..Launch::default()
        };
        let supervisor = Supervisor::start().map_err(io::Error::other)?;
        let nodes = (0..count).map(|_| None).collect();
        Ok(Pipes {
            nodes,
            supervisor,
            launch,
            opened: Instant::now(),
            next_tick: 0,
            buffer: vec![0; READ_SIZE],
        })
    }

    /// Waits until a pipe is ready, and returns the ready pipes with their node indexes. A node's stdin is
    /// polled only if lines are queued for it.
    fn poll(&self, timeout: Duration) -> io::Result<Vec<(usize, Pipe)>> {
        let (mut pipes, mut fds) = (Vec::new(), Vec::new());
        for (position, node) in self.nodes.iter().enumerate() {
            let Some(node) = node else { continue };
            let input = node.input.as_ref().filter(|_| !node.queue.is_empty());
            // List stderr before stdout to keep events in order, because programs usually log a message
            // before sending it.
            for (pipe, file, flags) in [
                (Pipe::Input, input, PollFlags::POLLOUT),
                (Pipe::Stderr, node.stderr.as_ref(), PollFlags::POLLIN),
                (Pipe::Stdout, node.stdout.as_ref(), PollFlags::POLLIN),
            ] {
                let Some(file) = file else { continue };
                pipes.push((position, pipe));
                fds.push(PollFd::new(file.as_fd(), flags));
            }
        }
        match ppoll(&mut fds, Some(timeout.into()), None) {
            Ok(_) | Err(Errno::EINTR) => {}
            Err(error) => return Err(error.into()),
        }
        Ok(pipes
            .into_iter()
            .zip(fds)
            .filter(|(_, fd)| fd.any() == Some(true))
            .map(|(pipe, _)| pipe)
            .collect())
    }

    /// For each node that has exited, appends its remaining output and its exit status to `events`.
    fn find_exits(&mut self, events: &mut Vec<(usize, Event)>) -> io::Result<()> {
        for (position, slot) in self.nodes.iter_mut().enumerate() {
            let Some(node) = slot else { continue };
            let Some(status) = node.process.ended()? else { continue };
            events.extend(
                read(&mut node.stderr, &mut self.buffer)?.map(|bytes| (position, Event::Stderr(bytes))),
            );
            events.extend(
                read(&mut node.stdout, &mut self.buffer)?.map(|bytes| (position, Event::Stdout(bytes))),
            );
            events.push((position, Event::ExitedWith(status, describe(status))));
            *slot = None;
        }
        Ok(())
    }
}

impl Place for Pipes {
    fn now(&self) -> u64 {
        self.opened.elapsed().as_nanos().try_into().unwrap_or(u64::MAX)
    }

    fn start(&mut self, node: usize) -> io::Result<()> {
        // The supervisor takes a path for stderr, so pass the pipe's path in `/proc`.
        let (stderr, writer) = io::pipe()?;
        let launch =
            Launch { stderr: format!("/proc/self/fd/{}", writer.as_raw_fd()).into(), ..self.launch.clone() };
        let (process, input, stdout) = self.supervisor.converse(launch).map_err(io::Error::other)?;
        self.nodes[node] = Some(Node {
            process,
            input: Some(non_blocking(input.into())?),
            stdout: Some(non_blocking(stdout.into())?),
            stderr: Some(non_blocking(stderr.into())?),
            queue: VecDeque::new(),
            written: 0,
            backlog: 0,
        });
        Ok(())
    }

    fn kill(&mut self, node: usize) -> io::Result<()> {
        self.nodes[node].take().map_or(Ok(()), |mut node| node.process.kill().map(drop))
    }

    fn pause(&mut self, node: usize) -> io::Result<()> {
        self.nodes[node].as_mut().map_or(Ok(()), |node| node.process.pause())
    }

    fn resume(&mut self, node: usize) -> io::Result<()> {
        self.nodes[node].as_mut().map_or(Ok(()), |node| node.process.resume().map(drop))
    }

    fn write(&mut self, node: usize, line: &[u8]) -> io::Result<()> {
        let Some(node) = self.nodes[node].as_mut().filter(|node| node.input.is_some()) else { return Ok(()) };
        node.backlog += line.len();
        node.queue.push_back(line.to_vec());
        // If other lines are queued, the pipe is full. Wait until it is writable again.
        if node.queue.len() == 1 { node.flush() } else { Ok(()) }
    }

    fn backlog(&self, node: usize) -> usize {
        self.nodes[node].as_ref().map_or(0, |node| node.backlog)
    }

    fn close_input(&mut self, node: usize) {
        if let Some(node) = &mut self.nodes[node] {
            node.close_input();
        }
    }

    fn wait(&mut self, until: u64) -> io::Result<Vec<(usize, Event)>> {
        let timeout = Duration::from_nanos(until.min(self.next_tick).saturating_sub(self.now()));
        let mut events = Vec::new();
        for (position, pipe) in self.poll(timeout)? {
            let node = self.nodes[position].as_mut().expect("only running nodes are polled");
            let event = match pipe {
                Pipe::Input => node.flush().map(|()| None)?,
                Pipe::Stdout => read(&mut node.stdout, &mut self.buffer)?.map(Event::Stdout),
                Pipe::Stderr => read(&mut node.stderr, &mut self.buffer)?.map(Event::Stderr),
            };
            events.extend(event.map(|event| (position, event)));
        }
        if self.now() >= self.next_tick {
            self.next_tick = self.now() + TICK;
            self.find_exits(&mut events)?;
        }
        Ok(events)
    }
}

impl Node {
    /// Writes queued lines until the pipe is full.
    fn flush(&mut self) -> io::Result<()> {
        while let (Some(input), Some(line)) = (&mut self.input, self.queue.front()) {
            match input.write(&line[self.written..]) {
                Ok(count) => {
                    self.backlog -= count;
                    self.written += count;
                    if self.written == line.len() {
                        self.queue.pop_front();
                        self.written = 0;
                    }
                }
                Err(error) if error.kind() == io::ErrorKind::WouldBlock => break,
                Err(error) if error.kind() == io::ErrorKind::BrokenPipe => self.close_input(),
                Err(error) => return Err(error),
            }
        }
        Ok(())
    }

    fn close_input(&mut self) {
        self.input = None;
        self.queue = VecDeque::new();
        self.written = 0;
        self.backlog = 0;
    }
}

/// Reads the available bytes from a pipe, and closes the pipe at EOF.
fn read(pipe: &mut Option<File>, buffer: &mut [u8]) -> io::Result<Option<Vec<u8>>> {
    let Some(file) = pipe else { return Ok(None) };
    match file.read(buffer) {
        Ok(0) => *pipe = None,
        Ok(count) => return Ok(Some(buffer[..count].to_vec())),
        Err(error) if error.kind() == io::ErrorKind::WouldBlock => {}
        Err(error) => return Err(error),
    }
    Ok(None)
}

fn non_blocking(fd: OwnedFd) -> io::Result<File> {
    fcntl(&fd, FcntlArg::F_SETFL(OFlag::O_NONBLOCK))?;
    Ok(fd.into())
}

fn describe(status: ExitStatus) -> String {
    match (status.code(), status.signal().and_then(|number| Signal::try_from(number).ok())) {
        (Some(code), _) => format!("exited with code {code}"),
        (None, Some(signal)) => format!("was ended by {signal}"),
        (None, None) => format!("ended with {status}"),
    }
}
