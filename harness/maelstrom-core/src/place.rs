//! What a run needs from outside: a place for its nodes, and an observer of its progress.

use std::io;
use std::process::ExitStatus;

use crate::script::Fault;

/// Where the nodes run, and whose clock counts. A node is named by its position in [`Settings::nodes`].
///
/// Dropping a place ends all of its nodes.
///
/// [`Settings::nodes`]: crate::Settings::nodes
pub trait Place {
    /// Nanoseconds since the place was opened.
    fn now(&self) -> u64;

    /// Starts the program of a node that is not running.
    fn start(&mut self, node: usize) -> io::Result<()>;

    /// Kills a node, paused or not. Its unread input is discarded, and it has no further events, not even an exit.
    fn kill(&mut self, node: usize) -> io::Result<()>;

    /// Stops a node until it is resumed. Its input waits.
    fn pause(&mut self, node: usize) -> io::Result<()>;

    /// Lets a paused node continue.
    fn resume(&mut self, node: usize) -> io::Result<()>;

    /// Queues a line, with its line end, for the standard input of a node. Never blocks. A node that has closed its
    /// input or has exited loses the line.
    fn write(&mut self, node: usize, line: &[u8]) -> io::Result<()>;

    /// How many bytes are queued for a node. The run ends before that exceeds its limit.
    fn backlog(&self, node: usize) -> usize;

    /// Closes the standard input of a node. Most programs then exit, and flush what they have held back.
    fn close_input(&mut self, node: usize);

    /// Lets the nodes run until one has an event, or until this time. May return earlier, without an event.
    fn wait(&mut self, until: u64) -> io::Result<Vec<(usize, Event)>>;
}

/// What a node has done.
#[derive(Clone, PartialEq, Eq, Debug)]
#[non_exhaustive]
pub enum Event {
    /// It wrote these bytes to its standard output. They need not be whole lines.
    Stdout(Vec<u8>),
    /// The same for its standard error.
    Stderr(Vec<u8>),
    /// It ended by itself, after all of its output, and its exit status is unknown. The string continues its name, as in
    /// `exited with code 1`.
    Exited(String),
    /// It exited with this status, after all of its output. The string continues its name.
    ExitedWith(ExitStatus, String),
}

/// Follows a run while it goes on. `()` ignores everything.
pub trait Observer {
    /// Something has happened at this time.
    fn notice(&mut self, _time: u64, _notice: Notice<'_>) {}

    /// Whether the run should end now.
    fn is_interrupted(&self) -> bool {
        false
    }
}

impl Observer for () {}

/// What an [`Observer`] is told.
#[derive(Clone, Copy, Debug)]
#[non_exhaustive]
pub enum Notice<'a> {
    /// A phase begins, such as `final reads`.
    Phase(&'a str),
    /// A client has invoked an op.
    Invoked,
    /// A fault begins.
    Injected(&'a Fault),
    /// A fault ends.
    Healed(&'a Fault),
    /// This message enters the network.
    Sent(&'a str),
    /// This message is delivered.
    Received(&'a str),
    /// The node at this position wrote this line to its standard error.
    Logged(usize, &'a str),
}
