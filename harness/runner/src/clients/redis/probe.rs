//! Probes Redis nodes: a standalone server, a primary with replicas and Sentinels, or Redis Cluster.
//!
//! A partitioned primary still claims to be the primary. The probe therefore asks each node's Sentinel, and
//! the response with the highest configuration epoch wins. Redis Cluster has several primaries, so the most
//! recently elected one counts as the leader.

use std::collections::{BTreeMap, BTreeSet};
use std::hash::{BuildHasher as _, BuildHasherDefault, DefaultHasher, Hash};
use std::io;
use std::net::SocketAddr;
use std::sync::Mutex;

use bytes::Bytes;
use futures_util::FutureExt as _;
use futures_util::future::BoxFuture;
use nemesis::NodeId;
use tokio::net::lookup_host;
use tokio::time::timeout;
use workload::redis::{RedisResponse, Reply, moved};

use super::Connection;
use crate::cluster::interface::protocol::{self, NodeStatus};
use crate::connection::Login;

/// Checks the status and readiness of one Redis node.
pub(super) struct Probe {
    node: NodeId,
    redis: Server,
    /// The node's Sentinel, which may not be running.
    sentinel: Server,
    /// True for a Compose service. Its stack may have no Sentinels, or too few nodes for a failover.
    in_compose: bool,
}

#[derive(Debug, thiserror::Error)]
enum NotReadyError {
    #[error(transparent)]
    Io(#[from] io::Error),
    #[error("{0}")]
    Rejected(String),
    #[error("it is a replica without a connection to its primary")]
    Disconnected,
    #[error("it announces port {0}, but no Sentinel responds for it")]
    NoSentinel(u16),
    #[error("its Sentinel flags the primary as {0}")]
    Flagged(String),
    #[error("its Sentinel has {field} {known}, but needs {expected}")]
    TooFewNodes { field: &'static str, known: u64, expected: u64 },
}

/// A server with a reusable connection. It is polled many times a second, and connecting costs more than a
/// query.
struct Server {
    address: SocketAddr,
    login: Login,
    idle: Mutex<Option<Connection>>,
}

impl Server {
    /// Sends a command. Returns `None` on an error or a timeout.
    async fn call(&self, words: &[&'static str]) -> Option<Reply> {
        if let Ok(RedisResponse::Reply(reply)) = self.send(words).await { Some(reply) } else { None }
    }

    async fn send(&self, words: &[&'static str]) -> io::Result<RedisResponse> {
        let words: Vec<Bytes> = words.iter().map(|word| Bytes::from_static(word.as_bytes())).collect();
        let login = &self.login;
        let idle = self.idle.lock().expect("no panic while locked").take();
        let call = async {
            // Try the idle connection first, and reconnect if the server has closed it.
            if let Some(mut connection) = idle
                && let Ok(response) = connection.call(&words).await
            {
                return Ok((connection, response));
            }
            let mut connection = Connection::open_as(self.address, login).await?;
            let response = connection.call(&words).await?;
            io::Result::Ok((connection, response))
        };
        let (connection, response) = timeout(login.transport.probe_timeout(), call).await??;
        *self.idle.lock().expect("no panic while locked") = Some(connection);
        Ok(response)
    }

    async fn info(&self) -> Option<Fields> {
        Some(Fields::of_lines(&text(&self.call(&["INFO"]).await?)?))
    }
}

impl protocol::Probe for Probe {
    fn status(&self) -> BoxFuture<'_, Option<NodeStatus>> {
        self.read_status().boxed()
    }

    fn serves(&self) -> BoxFuture<'_, bool> {
        self.check().map(|result| result.is_ok()).boxed()
    }

    fn rejection(&self) -> BoxFuture<'_, Option<String>> {
        self.check().map(|result| result.err().map(|error| error.to_string())).boxed()
    }
}

impl Probe {
    /// Creates a probe. `login` applies only to Redis itself, because Sentinels rarely have a password.
    pub(super) fn new(node: NodeId, redis: SocketAddr, sentinel: SocketAddr, login: Login) -> Probe {
        let server = |address, login| Server { address, login, idle: Mutex::default() };
        Probe {
            node,
            redis: server(redis, login),
            sentinel: server(sentinel, Login::default()),
            in_compose: false,
        }
    }

    pub(super) fn for_compose(self) -> Probe {
        Probe { in_compose: true, ..self }
    }

    async fn read_status(&self) -> Option<NodeStatus> {
        let info = self.redis.info().await?;
        // Prefer `valkey_version`. Valkey's `redis_version` is only the Redis release that it is compatible
        // with.
        let version = info.get("valkey_version").or(info.get("redis_version"))?.to_owned();
        if info.get("cluster_enabled") == Some("1") {
            let member = member_id(text(&self.redis.call(&["CLUSTER", "MYID"]).await?)?);
            let latest = primaries(self.redis.address, &self.redis.login).await?.pop_last();
            let (term, leader) = latest.map_or((0, 0), |primary| (primary.epoch, member_id(primary.id)));
            return Some(NodeStatus { member, term, leader, version });
        }
        let announced = self.announced().await.ok()?;
        let Some(watched) = self.watched().await else {
            let member = self.node.0.into();
            let leader = if info.get("role") == Some("master") { member } else { 0 };
            return (announced == 0 || self.in_compose).then_some(NodeStatus {
                member,
                term: 0,
                leader,
                version,
            });
        };
        // Derive member IDs from addresses, because that is how Sentinels identify nodes.
        let own = SocketAddr::new(
            self.redis.address.ip(),
            if announced == 0 { self.redis.address.port() } else { announced },
        );
        let primary = lookup_host(self.primary_of(&watched).await?).await.ok()?.next()?;
        Some(NodeStatus {
            member: member_id(own),
            term: watched.number("config-epoch")?,
            leader: member_id(primary),
            version,
        })
    }

    /// Returns the host and port of the primary in the Sentinel's current epoch.
    async fn primary_of(&self, watched: &Fields) -> Option<(String, u16)> {
        if !watched.get("flags")?.contains("failover_in_progress") {
            return Some((watched.get("ip")?.to_owned(), watched.get("port")?.parse().ok()?));
        }
        // Ask for the address explicitly. During a failover, `SENTINEL MASTERS` already shows the new epoch,
        // but still lists the old primary.
        let words = ["SENTINEL", "GET-MASTER-ADDR-BY-NAME", watched.get("name")?];
        let Reply::List(address) = ask(self.sentinel.address, words).await?.ok()? else { return None };
        Some((text(address.first()?)?, text(address.get(1)?)?.parse().ok()?))
    }

    /// Returns the node's `replica-announce-port` setting, or 0 if it isn't set.
    async fn announced(&self) -> io::Result<u16> {
        let response = self.redis.send(&["CONFIG", "GET", "replica-announce-port"]).await?;
        // Treat an error as "not set", because a hardened server has no `CONFIG` command.
        let RedisResponse::Reply(reply) = response else { return Ok(0) };
        let port =
            Fields::of_list(&reply).and_then(|fields| fields.get("replica-announce-port")?.parse().ok());
        Ok(port.unwrap_or(0))
    }

    /// Returns the primary's state as seen by this node's Sentinel.
    async fn watched(&self) -> Option<Fields> {
        let Reply::List(all) = self.sentinel.call(&["SENTINEL", "MASTERS"]).await? else { return None };
        Fields::of_list(all.first()?)
    }

    /// Checks that the node is ready: it serves a `GET`, it is connected to its primary if it is a replica,
    /// and its Sentinel is ready. Works even if the server has disabled all other commands.
    async fn check(&self) -> Result<(), NotReadyError> {
        // Use a new connection, to check that clients can connect too.
        let fresh =
            Server { address: self.redis.address, login: self.redis.login.clone(), idle: Mutex::default() };
        let response = fresh.send(&["GET", "health"]).await?;
        drop(fresh);
        if let RedisResponse::Error(error) = response
            && moved(&error).is_none()
        {
            return Err(NotReadyError::Rejected(error));
        }
        let info = self.redis.info().await.unwrap_or_default();
        if info.get("master_link_status") == Some("down") {
            return Err(NotReadyError::Disconnected);
        }
        if let Some(watched) = self.watched().await {
            return self.check_sentinel(&watched, &info).await;
        }
        if self.in_compose {
            return Ok(());
        }
        match self.announced().await? {
            0 => Ok(()),
            port => Err(NotReadyError::NoSentinel(port)),
        }
    }

    /// Checks that the Sentinel sees a healthy primary, and has discovered enough nodes for a failover.
    async fn check_sentinel(&self, watched: &Fields, info: &Fields) -> Result<(), NotReadyError> {
        let flags = watched.get("flags").unwrap_or_default();
        if flags != "master" {
            return Err(NotReadyError::Flagged(flags.to_owned()));
        }
        let mut replicas = watched.number("quorum").unwrap_or(0).saturating_sub(1);
        let mut sentinels = replicas;
        if self.in_compose {
            // A Compose stack may have fewer nodes than the quorum needs, so expect only the nodes that
            // exist.
            let is_replica = info.get("role") == Some("slave");
            let existing = if is_replica { 1 } else { info.number("connected_slaves").unwrap_or(0) };
            replicas = replicas.min(existing);
            sentinels = sentinels.min(self.connected_sentinels().await.unwrap_or(0).saturating_sub(1));
        }
        for (field, expected) in [("num-slaves", replicas), ("num-other-sentinels", sentinels)] {
            let known = watched.number(field).unwrap_or(0);
            if known < expected {
                return Err(NotReadyError::TooFewNodes { field, known, expected });
            }
        }
        Ok(())
    }

    /// Counts the subscribers of the channel on which Sentinels discover each other.
    async fn connected_sentinels(&self) -> Option<u64> {
        let reply = self.redis.call(&["PUBSUB", "NUMSUB", "__sentinel__:hello"]).await?;
        let Reply::List(pair) = reply else { return None };
        let Reply::Integer(count) = pair.last()? else { return None };
        u64::try_from(*count).ok()
    }
}

fn member_id(name: impl Hash) -> u64 {
    BuildHasherDefault::<DefaultHasher>::new().hash_one(name)
}

/// A Redis Cluster node that owns hash slots.
#[derive(PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Primary {
    epoch: u64,
    id: String,
    slots: String,
}

/// Lists the primaries of a Redis Cluster, as seen by the node at `address`.
pub(super) async fn primaries(address: SocketAddr, login: &Login) -> Option<BTreeSet<Primary>> {
    let primary = |line: &str| match line.splitn(9, ' ').collect::<Vec<_>>()[..] {
        [id, _address, _flags, _primary, _ping, _pong, epoch, _link, slots] => {
            Some(Primary { epoch: epoch.parse().ok()?, id: id.to_owned(), slots: slots.to_owned() })
        }
        _ => None,
    };
    let nodes = ask_as(address, login, ["CLUSTER", "NODES"]).await?.ok()?;
    Some(text(&nodes)?.lines().filter_map(primary).collect())
}

/// Sends a command on a new connection. Returns `None` on an error or a timeout.
pub(super) async fn call(address: SocketAddr, words: &[&'static str]) -> Option<Reply> {
    ask(address, words.iter().copied()).await?.ok()
}

/// Sends a command on a new connection, and returns the server's reply or error. Returns `None` if there is
/// no response.
pub(super) async fn ask<'a>(
    address: SocketAddr,
    words: impl IntoIterator<Item = &'a str>,
) -> Option<Result<Reply, String>> {
    ask_as(address, &Login::default(), words).await
}

/// Like [`ask`], but logs in first.
pub(super) async fn ask_as<'a>(
    address: SocketAddr,
    login: &Login,
    words: impl IntoIterator<Item = &'a str>,
) -> Option<Result<Reply, String>> {
    let words: Vec<Bytes> = words.into_iter().map(|word| Bytes::copy_from_slice(word.as_bytes())).collect();
    let call = async { Connection::open_as(address, login).await?.call(&words).await };
    match timeout(login.transport.probe_timeout(), call).await {
        Ok(Ok(RedisResponse::Reply(reply))) => Some(Ok(reply)),
        Ok(Ok(RedisResponse::Error(why))) => Some(Err(why)),
        _ => None,
    }
}

pub(super) fn text(reply: &Reply) -> Option<String> {
    if let Reply::Text(text) = reply { Some(String::from_utf8_lossy(text).into_owned()) } else { None }
}

/// The named fields of a response, such as the output of `INFO`.
#[derive(Default)]
pub(super) struct Fields(BTreeMap<String, String>);

impl Fields {
    /// Parses lines such as `role:master`.
    pub(super) fn of_lines(text: &str) -> Fields {
        let pairs = text.lines().filter_map(|line| line.split_once(':'));
        Fields(pairs.map(|(name, value)| (name.to_owned(), value.to_owned())).collect())
    }

    /// Parses a list of alternating names and values.
    fn of_list(reply: &Reply) -> Option<Fields> {
        let Reply::List(all) = reply else { return None };
        all.as_chunks::<2>()
            .0
            .iter()
            .map(|pair| Some((text(&pair[0])?, text(&pair[1])?)))
            .collect::<Option<_>>()
            .map(Fields)
    }

    pub(super) fn get(&self, name: &str) -> Option<&str> {
        self.0.get(name).map(String::as_str)
    }

    pub(super) fn set(&mut self, name: &str, value: String) {
        self.0.insert(name.to_owned(), value);
    }

    pub(super) fn number(&self, name: &str) -> Option<u64> {
        self.get(name)?.parse().ok()
    }
}

#[cfg(test)]
mod tests {
    use bytes::BytesMut;
    use tokio::io::AsyncWriteExt as _;
    use tokio::net::TcpListener;

    use super::*;
    use crate::clients::redis::resp;
    use crate::testing::stop_clock;

    /// Starts a server that rejects every command except `GET`.
    async fn hardened_server() -> SocketAddr {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let address = listener.local_addr().unwrap();
        tokio::spawn(async move {
            while let Ok((mut stream, _)) = listener.accept().await {
                tokio::spawn(async move {
                    let mut read = BytesMut::new();
                    while let Ok(RedisResponse::Reply(Reply::List(words))) =
                        resp::receive(&mut stream, &mut read).await
                    {
                        let is_get = words[0] == Reply::Text("GET".into());
                        let response = if is_get { "$-1\r\n" } else { "-ERR unknown command\r\n" };
                        stream.write_all(response.as_bytes()).await.unwrap();
                    }
                });
            }
        });
        address
    }

    #[tokio::test]
    async fn readiness_needs_only_get() {
        let _clock = stop_clock();
        let address = hardened_server().await;
        Probe::new(NodeId(1), address, address, Login::default()).check().await.unwrap();
    }

    #[tokio::test]
    async fn compose_sentinel_waits_only_for_existing_replicas() {
        let _clock = stop_clock();
        let address = hardened_server().await;
        let watched = Fields::of_lines("flags:master\nquorum:2\nnum-slaves:0\nnum-other-sentinels:0");
        let alone = Fields::of_lines("connected_slaves:0");
        let replicated = Fields::of_lines("connected_slaves:1");

        let compose = Probe::new(NodeId(1), address, address, Login::default()).for_compose();
        compose.check_sentinel(&watched, &alone).await.unwrap();
        assert!(compose.check_sentinel(&watched, &replicated).await.is_err());
        let native = Probe::new(NodeId(1), address, address, Login::default());
        assert!(native.check_sentinel(&watched, &alone).await.is_err());
    }
}
