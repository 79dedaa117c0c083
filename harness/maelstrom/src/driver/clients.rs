//! The state of the simulated Maelstrom clients. Each client has at most one op in progress, and at most one
//! request awaiting a reply.

use history::Process;
use serde_json::Value;

use crate::driver::message::{Address, Message};
use crate::driver::workloads::rpc::Request;
use crate::driver::workloads::{Op, Positions};

/// A client address, such as `c3`, that sends requests to one node.
pub(crate) struct Connection {
    /// The number in the address: 3 for `c3`.
    pub(crate) name: usize,
    pub(crate) node: usize,
    pub(crate) last_msg_id: u64,
    /// The pending request and its deadline. Its ID is `last_msg_id`.
    pub(crate) waiting: Option<(Request, u64)>,
}

impl Connection {
    pub(crate) fn new(name: usize, node: usize) -> Connection {
        Connection { name, node, last_msg_id: 0, waiting: None }
    }

    /// Records a request as pending, and returns the message to send.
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

/// A simulated client that invokes one op at a time. `--concurrency` sets the number of clients.
pub(crate) struct Client {
    pub(crate) connection: Connection,
    pub(crate) process: Process,
    pub(crate) open: Option<OpenOp>,
    pub(crate) positions: Positions,
    /// The earliest time for the client's next final op. `None` before the final reads start and after the
    /// client has finished them.
    pub(crate) next_final: Option<u64>,
}

/// An op in progress.
pub(crate) struct OpenOp {
    pub(crate) op: Op,
    /// The history index of the invocation.
    pub(crate) index: u64,
    /// The op's result, held until the reply to its last request arrives.
    pub(crate) pending: Option<Value>,
}

impl Client {
    pub(crate) fn new(connection: Connection, process: Process) -> Client {
        Client { connection, process, open: None, positions: Positions::default(), next_final: None }
    }
}
