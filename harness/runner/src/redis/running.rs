//! Redis that already runs, with data of others in it.
//!
//! Every key gets the prefix of the run. No command is sent that changes anything but these keys.

use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::path::Path;
use std::sync::{Arc, Mutex, PoisonError};

use bytes::Bytes;
use futures_util::FutureExt as _;
use futures_util::future::BoxFuture;
use nemesis::NodeId;
use tokio::time::timeout;
use workload::redis::{Answer, Command, Dialect, Reply, moved};
use workload::registry::Entry;

use super::probe::{Fields, text};
use super::{Client, Connection, PORTS, late, replicas, resp};
use crate::cluster::claims::Claims;
use crate::login::Login;
use crate::plan::{Plan, Reads};
use crate::protocol::{self, NoAgreement, NodeStatus, Protocol};
use crate::system::addresses::{Endpoints, Ports};

/// A server that evicts keys must have this much free memory, in bytes.
const MIN_FREE_MEMORY: u64 = 64 << 20;

pub(super) struct RunningRedis {
    login: Login,
    prefix: String,
    claims: Arc<Mutex<Claims>>,
    marks: replicas::Marks,
}

impl RunningRedis {
    pub(super) fn new(login: Login, prefix: &str) -> RunningRedis {
        RunningRedis {
            login,
            prefix: prefix.to_owned(),
            claims: Arc::default(),
            marks: replicas::Marks::default(),
        }
    }

    async fn find_obstacle(&self, nodes: &BTreeMap<NodeId, SocketAddr>) -> Option<String> {
        for address in nodes.values() {
            // A node that does not answer is reported later.
            if let Ok(Some(why)) = self.obstacle_at(*address, nodes.len()).await {
                return Some(format!("{} {why}", self.login.transport.host(*address)));
            }
        }
        None
    }

    async fn obstacle_at(&self, address: SocketAddr, listed: usize) -> Result<Option<String>, String> {
        let mut session = Session::open(address, &self.login).await?;
        let info = session.info().await?;

        // A cache that is full evicts a key for each new one, of the run or of others.
        let limit = info.number("maxmemory").filter(|limit| *limit > 0);
        let policy = info.get("maxmemory_policy").filter(|policy| *policy != "noeviction");
        if let (Some(limit), Some(policy), Some(used)) = (limit, policy, info.number("used_memory"))
            && limit.saturating_sub(used) < MIN_FREE_MEMORY
        {
            return Ok(Some(format!(
                "has less than {} MiB free, so {policy} could evict other keys",
                MIN_FREE_MEMORY >> 20
            )));
        }

        if info.get("cluster_enabled") != Some("1") {
            return Ok(None);
        }
        let cluster = session.call(&["CLUSTER".into(), "INFO".into()]).await?;
        let primaries = Fields::of_lines(&text(&cluster).unwrap_or_default()).number("cluster_size");
        let too_many = primaries.filter(|primaries| *primaries > listed as u64);
        Ok(too_many.map(|primaries| {
            format!("belongs to a cluster with {primaries} primaries; list all of its nodes")
        }))
    }

    /// In a cluster, each primary has some of the keys.
    async fn delete_keys(&self, nodes: &BTreeMap<NodeId, SocketAddr>) -> Result<(), String> {
        let mut outcome = Ok(());
        let mut has_primary = false;
        for address in nodes.values() {
            match self.delete_keys_at(*address).await {
                Ok(is_primary) => has_primary |= is_primary,
                Err(why) => outcome = Err(format!("{}: {why}", self.login.transport.host(*address))),
            }
        }
        if has_primary { outcome } else { outcome.and(Err("no node is a primary".to_owned())) }
    }

    /// Returns whether the node is a primary. A replica gets the deletions from its primary.
    async fn delete_keys_at(&self, address: SocketAddr) -> Result<bool, String> {
        let mut session = Session::open(address, &self.login).await?;
        if session.info().await?.get("role") == Some("slave") {
            return Ok(false);
        }
        // Before the run there is no key, and only this shows whether the user may delete one.
        match session.call(&["DEL".into(), self.prefix.clone().into()]).await {
            Err(why) if moved(&why).is_none() => return Err(why),
            _ => {}
        }
        let pattern = Bytes::from(format!("{}*", self.prefix));
        let mut cursor = Bytes::from("0");
        loop {
            let scan =
                ["SCAN".into(), cursor, "MATCH".into(), pattern.clone(), "COUNT".into(), "1000".into()];
            let Reply::List(page) = session.call(&scan).await? else { return Err(NO_PAGE.to_owned()) };
            let [Reply::Text(next), Reply::List(keys)] = &page[..] else { return Err(NO_PAGE.to_owned()) };
            session.delete(keys).await?;
            if next == "0" {
                return Ok(true);
            }
            cursor = next.clone();
        }
    }
}

const NO_PAGE: &str = "the answer to SCAN is not a cursor and a list";

impl Protocol for RunningRedis {
    fn client(&self, _: NodeId, endpoints: &Endpoints, reads: Reads) -> Box<dyn protocol::Client> {
        let client = Client::new(endpoints.client, Dialect::Redis, reads);
        Box::new(Client { login: self.login.clone(), prefix: Some(self.prefix.clone()), ..client })
    }

    fn serves(&self, workload: &Entry) -> bool {
        Dialect::Redis.supports(workload)
    }

    fn workloads(&self) -> &'static [workload::Name] {
        Dialect::Redis.workloads()
    }

    fn ports(&self) -> Ports {
        PORTS
    }

    fn probe(&self, node: NodeId, endpoints: &Endpoints) -> Arc<dyn protocol::Probe> {
        let key = format!("{}health", self.prefix).into();
        let (login, claims) = (self.login.clone(), Arc::clone(&self.claims));
        Arc::new(Probe { node, address: endpoints.client, login, key, claims })
    }

    fn agreement<'a>(
        &'a self,
        nodes: &'a BTreeMap<NodeId, SocketAddr>,
    ) -> BoxFuture<'a, Result<(), NoAgreement>> {
        replicas::agreement(nodes, &self.login, &self.marks).boxed()
    }

    fn obstacle<'a>(
        &'a self,
        nodes: &'a BTreeMap<NodeId, SocketAddr>,
        _: &'a Plan,
    ) -> BoxFuture<'a, Option<String>> {
        self.find_obstacle(nodes).boxed()
    }

    fn clean_up<'a>(
        &'a self,
        nodes: &'a BTreeMap<NodeId, SocketAddr>,
        _: &'a Path,
    ) -> BoxFuture<'a, Result<(), String>> {
        self.delete_keys(nodes).boxed()
    }
}

/// The same command on the keys of the run.
pub(super) fn with_prefix(mut command: Command, prefix: &str) -> Command {
    let words = &mut command.words;
    let keys = match &words[0][..] {
        b"EVAL" => {
            let count = str::from_utf8(&words[2]).ok().and_then(|count| count.parse::<usize>().ok());
            3..3 + count.expect("a script has a number of keys")
        }
        b"MGET" | b"WATCH" => 1..words.len(),
        b"GET" | b"SET" | b"INCR" | b"INCRBY" | b"SADD" | b"SMEMBERS" | b"HGETALL" => 1..2,
        // A guess could change the data of others.
        other => panic!("the keys of {} are not known", other.escape_ascii()),
    };
    for key in &mut words[keys] {
        // The braces keep each key in the slot of a cluster in which the workload expects it.
        let has_tag = key.starts_with(b"{");
        let (open, close): (&[u8], &[u8]) = if has_tag { (b"", b"") } else { (b"{", b"}") };
        *key = [prefix.as_bytes(), open, key, close].concat().into();
    }
    command
}

/// A connection for probes and for the cleanup. Each error is a sentence.
struct Session<'a> {
    connection: Connection,
    login: &'a Login,
}

impl<'a> Session<'a> {
    async fn open(address: SocketAddr, login: &'a Login) -> Result<Session<'a>, String> {
        Ok(Session { connection: in_time(login, Connection::open_as(address, login)).await?, login })
    }

    async fn call(&mut self, words: &[Bytes]) -> Result<Reply, String> {
        reply_of(in_time(self.login, self.connection.call(words)).await?)
    }

    async fn info(&mut self) -> Result<Fields, String> {
        Ok(Fields::of_lines(&text(&self.call(&["INFO".into()]).await?).unwrap_or_default()))
    }

    /// Each key needs a command of its own, since it may be in another slot.
    async fn delete(&mut self, keys: &[Reply]) -> Result<(), String> {
        let Connection { stream, read } = &mut self.connection;
        for key in keys {
            let Reply::Text(key) = key else { return Err(NO_PAGE.to_owned()) };
            in_time(self.login, resp::send(stream, &["DEL".into(), key.clone()])).await?;
        }
        for _ in keys {
            reply_of(in_time(self.login, resp::receive(stream, read)).await?)?;
        }
        Ok(())
    }
}

async fn in_time<T>(login: &Login, work: impl Future<Output = std::io::Result<T>>) -> Result<T, String> {
    let limit = login.transport.probe_timeout();
    timeout(limit, work).await.map_err(|_| late(limit))?.map_err(|error| error.to_string())
}

fn reply_of(answer: Answer) -> Result<Reply, String> {
    match answer {
        Answer::Reply(reply) => Ok(reply),
        Answer::Error(why) => Err(why),
    }
}

/// The addresses of the Sentinels are not known. So the leader is the node that became a primary last.
struct Probe {
    node: NodeId,
    address: SocketAddr,
    login: Login,
    /// A key of the run that does not exist.
    key: Bytes,
    claims: Arc<Mutex<Claims>>,
}

impl Probe {
    async fn read_status(&self) -> Result<NodeStatus, String> {
        let info = Session::open(self.address, &self.login).await?.info().await?;
        let version = info.get("valkey_version").or(info.get("redis_version")).unwrap_or_default().to_owned();
        let is_primary = info.get("role") == Some("master");
        let term = self.claims.lock().unwrap_or_else(PoisonError::into_inner).update(self.node, is_primary);
        let member = self.node.0.into();
        Ok(NodeStatus { member, term: term.unwrap_or(0), leader: term.map_or(0, |_| member), version })
    }

    async fn check(&self) -> Result<(), String> {
        let mut session = Session::open(self.address, &self.login).await?;
        match session.call(&["GET".into(), self.key.clone()]).await {
            Err(why) if moved(&why).is_none() => return Err(why),
            _ => {}
        }
        match session.info().await?.get("master_link_status") {
            Some("down") => Err("it is a replica without a connection to its primary".to_owned()),
            _ => Ok(()),
        }
    }
}

impl protocol::Probe for Probe {
    fn status(&self) -> BoxFuture<'_, Option<NodeStatus>> {
        self.read_status().map(Result::ok).boxed()
    }

    fn serves(&self) -> BoxFuture<'_, bool> {
        self.check().map(|checked| checked.is_ok()).boxed()
    }

    fn refusal(&self) -> BoxFuture<'_, Option<String>> {
        self.check().map(Result::err).boxed()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_keys_get_the_prefix_and_keep_their_slots() {
        let prefixed = |line: &'static str| {
            let command = Command { words: line.split(' ').map(Bytes::from).collect(), changes: true };
            itertools::join(with_prefix(command, "p_").words.iter().map(|word| word.escape_ascii()), " ")
        };
        assert_eq!(prefixed("SET k 1 NX"), "SET p_{k} 1 NX");
        assert_eq!(prefixed("EVAL script 2 k {k}-holders 7"), "EVAL script 2 p_{k} p_{k}-holders 7");
        assert_eq!(prefixed("MGET {b}1 {b}2"), "MGET p_{b}1 p_{b}2");
    }
}
