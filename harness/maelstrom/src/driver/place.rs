//! The interfaces between a run and its environment: [`Place`] hosts the nodes, and [`Observer`] receives
//! progress updates.

use std::io;
use std::process::ExitStatus;

use crate::driver::script::Fault;

/// Hosts the nodes and provides the clock. A node is identified by its index in [`DriverSettings::nodes`].
///
/// Dropping a `Place` kills all of its nodes.
///
/// [`DriverSettings::nodes`]: crate::driver::DriverSettings::nodes
pub(crate) trait Place {
    /// Returns the nanoseconds since this `Place` was created.
    fn now(&self) -> u64;

    /// Starts the program of a node that is not running.
    fn start(&mut self, node: usize) -> io::Result<()>;

    /// Kills a node, paused or not. Its unread input is discarded, and it has no further events, not even an
    /// exit.
    fn kill(&mut self, node: usize) -> io::Result<()>;

    /// Pauses a node. Its input is queued until it resumes.
    fn pause(&mut self, node: usize) -> io::Result<()>;

    /// Lets a paused node continue.
    fn resume(&mut self, node: usize) -> io::Result<()>;

    /// Queues a newline-terminated line for a node's standard input. Never blocks. The line is dropped if the
    /// node has closed its input or exited.
    fn write(&mut self, node: usize, line: &[u8]) -> io::Result<()>;

    /// Returns the number of bytes queued for a node. The run stops if this backlog grows too large.
    fn backlog(&self, node: usize) -> usize;

    /// Closes a node's standard input. Most programs then flush their buffered output and exit.
    fn close_input(&mut self, node: usize);

    /// Runs the nodes until one produces an event, or until the clock reaches `until`. Returns the events
    /// with their node indexes. May return early with no events.
    fn wait(&mut self, until: u64) -> io::Result<Vec<(usize, Event)>>;
}

/// Output from a node, or its exit.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(crate) enum Event {
    /// The node wrote these bytes to standard output. They may contain partial lines.
    Stdout(Vec<u8>),
    /// The node wrote these bytes to standard error. They may contain partial lines.
    Stderr(Vec<u8>),
    /// The node exited unexpectedly, and its exit status is unknown. This event follows all of its output.
    /// The string, such as `exited with code 1`, is printed after the node's name.
    Exited(String),
    /// The node exited with this status. This event follows all of its output. The string is printed after
    /// the node's name.
    ExitedWith(ExitStatus, String),
}

/// Receives progress updates during a run. The implementation for `()` ignores them.
pub(crate) trait Observer {
    /// Reports an event and the time at which it happened.
    fn notice(&mut self, _time: u64, _notice: Notice<'_>) {}

    /// Whether the run should end now.
    fn is_interrupted(&self) -> bool {
        false
    }
}

impl Observer for () {}

/// An event that is reported to an [`Observer`].
#[derive(Clone, Copy, Debug)]
pub(crate) enum Notice<'a> {
    /// A phase begins, such as `final reads`.
    Phase(&'a str),
    /// A client has invoked an op.
    Invoked,
    /// A fault begins.
    Injected(&'a Fault),
    /// A fault ends.
    Healed(&'a Fault),
    /// A message was sent. The string is its JSON line.
    Sent(&'a str),
    /// A message was delivered. The string is its JSON line.
    Received(&'a str),
    /// A node wrote to standard error. The fields are the node's index and the line.
    Logged(usize, &'a str),
}
