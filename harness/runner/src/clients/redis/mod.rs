//! A client for Redis and compatible servers. It also decides whether an unsuccessful op is recorded as
//! `fail` (no effect) or `info` (unknown outcome).
//!
//! Each command is sent once. Outside a transaction, an error reply to a write means `fail` only if its code
//! is in [`workload::redis::DEFINITE`]: Redis checks those before it executes anything. The errors with which
//! `cache-server` rejects new commands during an upgrade count too. After any other error, a command that
//! could change something is `info`.

pub mod cache;
mod client_cache;
mod identity;
mod probe;
mod replicas;
pub mod resp;
mod running;
mod transaction;

use std::collections::BTreeMap;
use std::io;
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use bytes::{Bytes, BytesMut};
use client_cache::ClientCache;
use futures_util::FutureExt as _;
use futures_util::future::BoxFuture;
use nemesis::NodeId;
use tokio::time::{Instant, timeout_at};
use workload::redis::{Command, Dialect, REDIRECTIONS, RedisResponse, Reply, is_definite, moved};
use workload::store::InvalidResponse;

use crate::cluster::addresses::Endpoints;
use crate::cluster::interface::client_entry::{ClientEntry, ForRunning};
use crate::cluster::interface::pending_op::PendingOp;
use crate::cluster::interface::protocol::{self, ClientError, NoAgreement, Protocol};
use crate::cluster::interface::protocol_spec::ProtocolSpec;
use crate::cluster::plan::Plan;
use crate::connection::{Login, Stream};
use crate::settings::layout::Ports;
use crate::settings::options::Reads;

/// The default ports of Redis, the Redis Cluster bus and Sentinel.
const PORTS: Ports = Ports { client: 6379, peer: 16379, metrics: 26379 };

/// The properties that every Redis server has, even an external one.
const SERVER: ProtocolSpec = ProtocolSpec::new(PORTS, |workload| Dialect::Redis.supports(workload));

const REQUESTS: &[(&str, &str)] = &[
    ("register", "write: SET key value\nread: GET key"),
    ("cas-register", "write: SET key value\nread: GET key\ncas: EVAL of a script with GET and SET"),
    ("set", "add: SADD key element\nread: SMEMBERS key"),
    ("counter", "add: INCRBY key number\nread: GET key"),
    ("unique-ids", "generate: INCR key"),
    ("bank", "transfer: EVAL of a script that changes two fields of a hash\nread: HGETALL key"),
    ("list-append", "txn: EVAL of one script with all its appends and reads"),
];

/// The Redis protocol (RESP2). Clients skip `AUTH` if the login is empty.
struct Redis(Login);

pub(crate) const CLIENT: ClientEntry = ClientEntry {
    name: "redis",
    description: "Redis, with Sentinel or as Redis Cluster",
    login: None,
    create: |login| Box::new(Redis(login)),
    identify: |login, address| identity::identify(login, address).boxed(),
    marker: Some(|login, address, key, request| identity::marker(login, address, key, request).boxed()),
    compose_probe: Some(|login, node, endpoints| {
        Arc::new(probe::Probe::new(node, endpoints.client, endpoints.metrics, login).for_compose())
    }),
    for_running: Some(ForRunning {
        create: |login, prefix| Box::new(running::RunningRedis::new(login, prefix)),
        survey: |login, node| running::survey(login, node).boxed(),
    }),
    for_sql: None,
};

impl Protocol for Redis {
    fn spec(&self) -> ProtocolSpec {
        ProtocolSpec { requests: REQUESTS, ..SERVER }
    }

    fn client(&self, _: NodeId, endpoints: &Endpoints, reads: Reads) -> Box<dyn protocol::Client> {
        Box::new(Client { login: self.0.clone(), ..Client::new(endpoints.client, Dialect::Redis, reads) })
    }

    fn probe(&self, node: NodeId, endpoints: &Endpoints) -> Arc<dyn protocol::Probe> {
        Arc::new(probe::Probe::new(node, endpoints.client, endpoints.metrics, self.0.clone()))
    }

    fn obstacle<'a>(
        &'a self,
        nodes: &'a BTreeMap<NodeId, SocketAddr>,
        plan: &'a Plan,
    ) -> BoxFuture<'a, Option<String>> {
        obstacle(nodes, plan, &self.0).boxed()
    }

    fn agreement<'a>(
        &'a self,
        nodes: &'a BTreeMap<NodeId, SocketAddr>,
    ) -> BoxFuture<'a, Result<(), NoAgreement>> {
        async { replicas::agreement(nodes, &self.0, &replicas::TargetOffsets::default()).await }.boxed()
    }
}

async fn obstacle(nodes: &BTreeMap<NodeId, SocketAddr>, plan: &Plan, login: &Login) -> Option<String> {
    let why = "Redis Cluster can't run the workload list-append, because its transactions span hash slots";
    let is_unsupported = plan.workload.name() == "list-append" && replicas::is_cluster(nodes, login).await;
    is_unsupported.then(|| why.to_owned())
}

/// A Redis client that sends each op to its assigned node, and follows redirects from there.
struct Client {
    address: SocketAddr,
    dialect: Dialect,
    reads: Reads,
    /// True if the cluster must look like a standalone Redis, so that a redirect is an invalid response.
    is_standalone: bool,
    /// The open connections by address. Redirects can lead the client to several nodes.
    connections: BTreeMap<SocketAddr, Connection>,
    /// The client-side cache, for workloads that use one.
    kept: ClientCache,
    login: Login,
    /// The prefix for all keys, if the server is external and holds other keys too.
    prefix: Option<String>,
}

impl protocol::Client for Client {
    fn perform<'a>(&'a mut self, pending: &'a mut PendingOp) -> BoxFuture<'a, Result<(), ClientError>> {
        self.execute(pending).boxed()
    }
}

impl Client {
    fn new(address: SocketAddr, dialect: Dialect, reads: Reads) -> Client {
        Client {
            address,
            dialect,
            reads,
            is_standalone: false,
            connections: BTreeMap::new(),
            kept: ClientCache::default(),
            login: Login::default(),
            prefix: None,
        }
    }

    fn on_own_keys(&self, command: Command) -> Command {
        match &self.prefix {
            Some(prefix) => running::with_prefix(command, prefix),
            None => command,
        }
    }

    /// Sends the op to the client's node, and follows redirects.
    async fn execute(&mut self, pending: &mut PendingOp) -> Result<(), ClientError> {
        let command = self.on_own_keys(pending.typed.redis().command(self.dialect));
        if pending.typed.redis().keeps_values()
            && let Some(reply) = self.kept.reply_to(&command, &mut self.connections)
        {
            return Ok(pending.typed.redis().replied(reply)?);
        }
        let deadline = Instant::now() + pending.timeout;
        let mut address = self.address;
        for _ in 0..REDIRECTIONS {
            // Resending after a `MOVED` redirect is safe, because the redirecting node didn't execute the
            // command.
            let Some(Moved(to)) = self.ask_at(address, &command, deadline, pending).await? else {
                return Ok(());
            };
            if self.is_standalone {
                return Err(InvalidResponse(format!(
                    "a redirect to {to}, although the cluster is unsharded"
                ))
                .into());
            }
            let Some(next) = self.login.transport.address_of(&to) else {
                pending.failed(format!("redirected to {to}, which is not one of the system's addresses"));
                return Ok(());
            };
            address = next;
        }
        pending.failed(format!("redirected {REDIRECTIONS} times"));
        Ok(())
    }

    async fn ask_at(
        &mut self,
        address: SocketAddr,
        command: &Command,
        deadline: Instant,
        pending: &mut PendingOp,
    ) -> Result<Option<Moved>, ClientError> {
        let keeps_values = pending.typed.redis().keeps_values();
        let limit = pending.timeout;
        let opened = match self.connections.remove(&address) {
            Some(connection) => Ok(connection),
            None => {
                match timeout_at(deadline, Connection::open_for(address, &self.login, keeps_values)).await {
                    Ok(opened) => opened.map_err(|error| error.to_string()),
                    Err(_elapsed) => Err(late(limit)),
                }
            }
        };
        let mut connection = match opened {
            Ok(connection) => connection,
            Err(why) => {
                pending.failed(format!("not sent: {why}"));
                return Ok(None);
            }
        };
        // Redis replicas serve stale reads, so a linearizable read must also check the server's role.
        // `cache-server` needs no such check, because its replicas reject reads.
        let may_be_replica = self.dialect == Dialect::Redis && self.reads == Reads::Linearizable;
        let watches = command.words[0] == "WATCH";
        let only_at_primary = !command.changes && !watches && may_be_replica;
        let kept = &mut self.kept;
        let response = async {
            if keeps_values {
                let (pushes, response) = connection.call_tracking(&command.words).await?;
                for push in pushes {
                    kept.handle(address, push);
                }
                if let RedisResponse::Reply(reply) = &response {
                    kept.answered(command, address, reply);
                }
                Ok(response)
            } else if only_at_primary {
                connection.read_at_primary(&command.words).await
            } else {
                connection.call(&command.words).await
            }
        };
        let mut response = timeout_at(deadline, response).await;
        // If an older `cache-server` release doesn't support the command, send the workload's fallback
        // command. This is safe, because the node has executed nothing.
        if self.dialect == Dialect::Cache
            && let Ok(Ok(RedisResponse::Error(error))) = &response
            && let Some(fallback) = pending.typed.redis().fallback(error)
        {
            let fallback = self.on_own_keys(fallback);
            response = timeout_at(deadline, connection.call(&fallback.words)).await;
        }
        match response {
            Ok(Ok(RedisResponse::Reply(_))) if watches => {
                return self.transact(address, connection, &command.words[1..], deadline, pending).await;
            }
            // Drop the connection. The node may be about to close it, which would leave the next write's
            // outcome unknown.
            Ok(Ok(RedisResponse::Error(error))) if self.is_standalone && is_failover(&error) => {
                self.kept.forget(address);
                pending.failed(error);
            }
            Ok(Ok(response)) => {
                self.connections.insert(address, connection);
                match response {
                    RedisResponse::Error(said) if redirected(&said).is_some() => {
                        return Ok(redirected(&said));
                    }
                    RedisResponse::Reply(reply) => pending.typed.redis().replied(reply)?,
                    RedisResponse::Error(said) if is_definite(&said) => pending.failed(said),
                    RedisResponse::Error(said) => pending.unanswered(command.changes, said),
                }
            }
            // Evict the values cached from this server, because their invalidations would have arrived on the
            // failed connection.
            failed if keeps_values => {
                self.kept.forget(address);
                let why = failed.map_or_else(
                    |_| late(limit),
                    |said| said.map_or_else(|why| why.to_string(), |_| late(limit)),
                );
                pending.unanswered(command.changes, why);
            }
            // Drop the connection. Otherwise the next command could receive this command's late response.
            Ok(Err(error)) => pending.unanswered(command.changes, error.to_string()),
            Err(_elapsed) => pending.unanswered(command.changes, late(limit)),
        }
        Ok(None)
    }
}

/// True if a node rejected the command because the connection doesn't lead to a working primary.
fn is_failover(error: &str) -> bool {
    matches!(error.split(' ').next(), Some("READONLY" | "MASTERDOWN" | "LOADING"))
}

fn late(limit: Duration) -> String {
    format!("no response within {limit:?}")
}

/// The address that a node redirects to.
struct Moved(String);

fn redirected(error: &str) -> Option<Moved> {
    moved(error).map(|address| Moved(address.to_owned()))
}

/// A connection to a Redis server. It can be reused only if no command is in flight.
pub struct Connection {
    stream: Stream,
    read: BytesMut,
}

impl Connection {
    /// Opens a connection without a login.
    pub async fn open(address: SocketAddr) -> io::Result<Connection> {
        Connection::open_as(address, &Login::default()).await
    }

    /// Opens a connection, with tracking turned on if the client caches values.
    async fn open_for(address: SocketAddr, login: &Login, keeps_values: bool) -> io::Result<Connection> {
        let connection = Connection::open_as(address, login).await?;
        if keeps_values { connection.with_tracking().await } else { Ok(connection) }
    }

    async fn open_as(address: SocketAddr, login: &Login) -> io::Result<Connection> {
        let Login { user, password, database, transport, .. } = login;
        let mut connection = Connection { stream: transport.connect(address).await?, read: BytesMut::new() };
        if !user.is_empty() || !password.is_empty() {
            let user = Some(user.as_str()).filter(|user| !user.is_empty());
            let words: Vec<&str> = ["AUTH"].into_iter().chain(user).chain([password.expose()]).collect();
            // Replace an "unknown command" error, because it echoes the arguments, which include the
            // password.
            let without_password = |error: io::Error| match error.to_string() {
                said if said.starts_with("ERR unknown") => {
                    io::Error::other("the server does not support AUTH")
                }
                _ => error,
            };
            connection.configure(&words).await.map_err(without_password)?;
        }
        if !matches!(database.as_str(), "" | "0") {
            connection.configure(&["SELECT", database]).await?;
        }
        Ok(connection)
    }

    /// Sends a connection setup command, such as `AUTH` or `SELECT`. An error reply becomes an I/O error.
    async fn configure(&mut self, words: &[&str]) -> io::Result<()> {
        let words: Vec<Bytes> = words.iter().map(|word| Bytes::copy_from_slice(word.as_bytes())).collect();
        match self.call(&words).await? {
            RedisResponse::Reply(_) => Ok(()),
            RedisResponse::Error(why) => Err(io::Error::other(why)),
        }
    }

    /// Sends a command, and waits for its response.
    pub async fn call(&mut self, words: &[Bytes]) -> io::Result<RedisResponse> {
        resp::send(&mut self.stream, words).await?;
        resp::receive(&mut self.stream, &mut self.read).await
    }

    /// Executes a read and `ROLE` in one transaction. A replica rejects writes but serves possibly stale
    /// reads, so the read counts only if the server was the primary.
    async fn read_at_primary(&mut self, words: &[Bytes]) -> io::Result<RedisResponse> {
        let [multi, role, exec] = ["MULTI", "ROLE", "EXEC"].map(|word| [Bytes::from_static(word.as_bytes())]);
        for words in [&multi[..], &role, words, &exec] {
            resp::send(&mut self.stream, words).await?;
        }
        // Keep the first error. Redis Cluster redirects the read when it is queued, and `EXEC` then reports
        // only that the transaction was aborted.
        let mut rejection = None;
        for _queued in 0..3 {
            if let error @ RedisResponse::Error(_) = resp::receive(&mut self.stream, &mut self.read).await? {
                rejection.get_or_insert(error);
            }
        }
        match resp::receive(&mut self.stream, &mut self.read).await? {
            RedisResponse::Reply(Reply::List(both)) => match <[Reply; 2]>::try_from(both) {
                Ok([Reply::List(role), reply]) if role.first() == Some(&Reply::Text("master".into())) => {
                    Ok(RedisResponse::Reply(reply))
                }
                _ => Ok(RedisResponse::Error("READONLY this is a replica".to_owned())),
            },
            other => Ok(rejection.unwrap_or(other)),
        }
    }
}

#[cfg(test)]
mod tests;
