//! A client for Redis, and a table of the errors that mean `fail`.
//!
//! Each command is sent once. An error means `fail` only if its code is in [`DEFINITE`]: Redis checks those
//! before it executes anything. After any other error, a command that could change something is `info`.

#[cfg(feature = "bench")]
pub mod bench;
pub mod cache;
mod kept;
mod probe;
mod replicas;
pub(crate) mod resp;
mod transaction;

#[doc(hidden)]
pub mod system {
    pub use crate::released::systems::Redis;
}

use std::collections::BTreeMap;
use std::io;
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use bytes::{Bytes, BytesMut};
use futures_util::FutureExt as _;
use futures_util::future::BoxFuture;
use nemesis::NodeId;
use tokio::net::TcpStream;
use tokio::time::{Instant, timeout_at};
use workload::redis::{Answer, Dialect, REDIRECTIONS, Reply, is_definite, moved};
use workload::registry::Entry;

use crate::plan::Reads;
use crate::protocol::{self, ClientError, NoAgreement, PendingOp, Protocol};
use crate::registry::ClientEntry;
use crate::system::addresses::{Endpoints, Ports};
use kept::Kept;

pub use workload::redis::DEFINITE;

/// Those of Redis, of the bus of Redis Cluster, and of Sentinel.
const PORTS: Ports = Ports { client: 6379, peer: 16379, metrics: 26379 };

/// The protocol of Redis, RESP2, with the commands of one dialect.
pub struct Redis(pub Dialect);

pub(crate) const CLIENT: ClientEntry = ClientEntry {
    name: "redis",
    description: "Redis, with Sentinel or as Redis Cluster",
    login: None,
    create: |_| Box::new(Redis(Dialect::Redis)),
};

impl Protocol for Redis {
    fn client(&self, _: NodeId, endpoints: &Endpoints, reads: Reads) -> Box<dyn protocol::Client> {
        let (address, connections) = (endpoints.client, BTreeMap::new());
        Box::new(Client { address, dialect: self.0, reads, connections, kept: Kept::default() })
    }

    fn serves(&self, workload: &Entry) -> bool {
        self.0.supports(workload)
    }

    fn workloads(&self) -> &'static [workload::Name] {
        self.0.workloads()
    }

    fn ports(&self) -> Ports {
        PORTS
    }

    fn probe(&self, node: NodeId, endpoints: &Endpoints) -> Arc<dyn protocol::Probe> {
        Arc::new(probe::Probe { node, redis: endpoints.client, sentinel: endpoints.metrics })
    }

    fn agreement<'a>(
        &'a self,
        nodes: &'a BTreeMap<NodeId, SocketAddr>,
    ) -> BoxFuture<'a, Result<(), NoAgreement>> {
        replicas::agreement(nodes).boxed()
    }
}

/// A client of one node.
struct Client {
    address: SocketAddr,
    dialect: Dialect,
    reads: Reads,
    /// By address: a node can redirect the client to another one.
    connections: BTreeMap<SocketAddr, Connection>,
    /// The values that it keeps, in workloads of such clients.
    kept: Kept,
}

impl protocol::Client for Client {
    fn ask<'a>(&'a mut self, pending: &'a mut dyn PendingOp) -> BoxFuture<'a, Result<(), ClientError>> {
        self.carry_out(pending).boxed()
    }
}

impl Client {
    /// Asks the client's node, and then the nodes that it redirects to.
    async fn carry_out(&mut self, pending: &mut dyn PendingOp) -> Result<(), ClientError> {
        if pending.keeps_values()
            && let Some(reply) = self.kept.reply_to(&pending.command(self.dialect), &mut self.connections)
        {
            return Ok(pending.redis_replied(reply)?);
        }
        let deadline = Instant::now() + pending.timeout();
        let mut address = self.address;
        for _ in 0..REDIRECTIONS {
            match self.ask_at(address, deadline, pending).await? {
                // The node executed nothing.
                Some(Moved(to)) => address = to,
                None => return Ok(()),
            }
        }
        pending.failed(format!("redirected {REDIRECTIONS} times"));
        Ok(())
    }

    async fn ask_at(
        &mut self,
        address: SocketAddr,
        deadline: Instant,
        pending: &mut dyn PendingOp,
    ) -> Result<Option<Moved>, ClientError> {
        let keeps_values = pending.keeps_values();
        let limit = pending.timeout();
        let open = async {
            if keeps_values {
                Connection::open_tracking(address).await
            } else {
                Connection::open(address).await
            }
        };
        let opened = match self.connections.remove(&address) {
            Some(connection) => Ok(connection),
            None => match timeout_at(deadline, open).await {
                Ok(opened) => opened.map_err(|error| error.to_string()),
                Err(_elapsed) => Err(late(limit)),
            },
        };
        let mut connection = match opened {
            Ok(connection) => connection,
            Err(why) => {
                pending.failed(format!("not sent: {why}"));
                return Ok(None);
            }
        };
        let command = pending.command(self.dialect);
        // `cache-server` refuses reads on replicas itself.
        let may_be_replica = self.dialect == Dialect::Redis && self.reads == Reads::Linearizable;
        let watches = command.words[0] == "WATCH";
        let only_at_primary = !command.changes && !watches && may_be_replica;
        let kept = &mut self.kept;
        let answer = async {
            if keeps_values {
                let (pushes, answer) = connection.call_tracking(&command.words).await?;
                for push in pushes {
                    kept.handle(address, push);
                }
                if let Answer::Reply(reply) = &answer {
                    kept.answered(&command, address, reply);
                }
                Ok(answer)
            } else if only_at_primary {
                connection.read_at_primary(&command.words).await
            } else {
                connection.call(&command.words).await
            }
        };
        match timeout_at(deadline, answer).await {
            Ok(Ok(Answer::Reply(_))) if watches => {
                return self.transact(address, connection, &command.words[1..], deadline, pending).await;
            }
            Ok(Ok(answer)) => {
                self.connections.insert(address, connection);
                match answer {
                    Answer::Error(said) if redirected(&said).is_some() => return Ok(redirected(&said)),
                    Answer::Reply(reply) => pending.redis_replied(reply)?,
                    Answer::Error(said) if is_definite(&said) => pending.failed(said),
                    Answer::Error(said) => pending.unanswered(command.changes, said),
                }
            }
            // The connection is closed, and with it the source of invalidations.
            failed if keeps_values => {
                self.kept.forget(address);
                let why = failed.map_or_else(
                    |_| late(limit),
                    |said| said.map_or_else(|why| why.to_string(), |_| late(limit)),
                );
                pending.unanswered(command.changes, why);
            }
            // The answer may still arrive. So the next command uses another connection, or it would get this
            // answer.
            Ok(Err(error)) => pending.unanswered(command.changes, error.to_string()),
            Err(_elapsed) => pending.unanswered(command.changes, late(limit)),
        }
        Ok(None)
    }
}

fn late(limit: Duration) -> String {
    format!("no answer within {limit:?}")
}

/// The address that a node redirects to.
struct Moved(SocketAddr);

fn redirected(error: &str) -> Option<Moved> {
    moved(error)?.parse().ok().map(Moved)
}

/// A connection without an open command.
struct Connection {
    stream: TcpStream,
    read: BytesMut,
}

impl Connection {
    async fn open(address: SocketAddr) -> io::Result<Connection> {
        let stream = TcpStream::connect(address).await?;
        stream.set_nodelay(true)?;
        Ok(Connection { stream, read: BytesMut::new() })
    }

    async fn call(&mut self, words: &[Bytes]) -> io::Result<Answer> {
        resp::send(&mut self.stream, words).await?;
        resp::receive(&mut self.stream, &mut self.read).await
    }

    /// Executes a read together with `ROLE`, in one transaction. A replica refuses changes but answers reads,
    /// from data that may be old; so the read only counts if the server was the primary.
    async fn read_at_primary(&mut self, words: &[Bytes]) -> io::Result<Answer> {
        let [multi, role, exec] = ["MULTI", "ROLE", "EXEC"].map(|word| [Bytes::from_static(word.as_bytes())]);
        for words in [&multi[..], &role, words, &exec] {
            resp::send(&mut self.stream, words).await?;
        }
        // A node of a cluster redirects the read when it is queued, and `EXEC` then only says that it has failed.
        let mut refusal = None;
        for _queued in 0..3 {
            if let error @ Answer::Error(_) = resp::receive(&mut self.stream, &mut self.read).await? {
                refusal.get_or_insert(error);
            }
        }
        match resp::receive(&mut self.stream, &mut self.read).await? {
            Answer::Reply(Reply::List(both)) => match <[Reply; 2]>::try_from(both) {
                Ok([Reply::List(role), reply]) if role.first() == Some(&Reply::Text("master".into())) => {
                    Ok(Answer::Reply(reply))
                }
                _ => Ok(Answer::Error("READONLY this is a replica".to_owned())),
            },
            other => Ok(refusal.unwrap_or(other)),
        }
    }
}

#[cfg(test)]
mod tests;
