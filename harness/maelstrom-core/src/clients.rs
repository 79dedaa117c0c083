//! The state of clients: a connection with at most one open request, and a process with at most one open op.

use history::Process;
use serde_json::Value;

use crate::message::{Address, Message};
use crate::workloads::rpc::Request;
use crate::workloads::{Op, Positions};

/// A name such as `c3`, from which requests go to one node.
pub(crate) struct Connection {
    /// The number in its name.
    pub(crate) name: usize,
    pub(crate) node: usize,
    pub(crate) last_msg_id: u64,
    /// The request with that id and its deadline, until it is answered.
    pub(crate) waiting: Option<(Request, u64)>,
}

impl Connection {
    pub(crate) fn new(name: usize, node: usize) -> Connection {
        Connection { name, node, last_msg_id: 0, waiting: None }
    }

    /// Begins to wait for the reply to a request, and returns its message.
    pub(crate) fn request(&mut self, request: Request, deadline: u64) -> Message {
        self.last_msg_id += 1;
        let body = request.body(self.last_msg_id);
        self.waiting = Some((request, deadline));
        Message::new(Address::Client(self.name), Address::Node(self.node), body)
    }

    pub(crate) fn deadline(&self) -> Option<u64> {
        self.waiting.as_ref().map(|(_, deadline)| *deadline)
    }
}

/// One of the `--concurrency` clients.
pub(crate) struct Client {
    pub(crate) connection: Connection,
    pub(crate) process: Process,
    pub(crate) open: Option<OpenOp>,
    pub(crate) positions: Positions,
    /// When it may invoke its next final op; none before the final reads, and after its last one.
    pub(crate) next_final: Option<u64>,
}

/// An op that has not ended.
pub(crate) struct OpenOp {
    pub(crate) op: Op,
    /// The line of the history that invokes it.
    pub(crate) index: u64,
    /// Its value, if only the reply to a last request is missing.
    pub(crate) pending: Option<Value>,
}

impl Client {
    pub(crate) fn new(connection: Connection, process: Process) -> Client {
        Client { connection, process, open: None, positions: Positions::default(), next_final: None }
    }
}
