//! A client for an external Redis, which may hold other users' data.
//!
//! Every key gets the run's prefix, and the client changes nothing except those keys.

mod cleanup;
mod probe;
mod session;
mod survey;

use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::path::Path;
use std::sync::{Arc, Mutex};

use futures_util::FutureExt as _;
use futures_util::future::BoxFuture;
use nemesis::NodeId;
use workload::redis::{Command, Dialect};

use self::probe::Probe;
pub(super) use self::survey::survey;
use super::{Client, SERVER, replicas};
use crate::cluster::addresses::Endpoints;
use crate::cluster::claims::Claims;
use crate::cluster::interface::protocol::{self, NoAgreement, Protocol};
use crate::cluster::interface::protocol_spec::ProtocolSpec;
use crate::connection::Login;
use crate::settings::options::Reads;

pub(super) struct RunningRedis {
    login: Login,
    prefix: String,
    claims: Arc<Mutex<Claims>>,
    marks: replicas::TargetOffsets,
}

impl RunningRedis {
    pub(super) fn new(login: Login, prefix: &str) -> RunningRedis {
        RunningRedis {
            login,
            prefix: prefix.to_owned(),
            claims: Arc::default(),
            marks: replicas::TargetOffsets::default(),
        }
    }
}

impl Protocol for RunningRedis {
    fn spec(&self) -> ProtocolSpec {
        SERVER
    }

    fn client(&self, _: NodeId, endpoints: &Endpoints, reads: Reads) -> Box<dyn protocol::Client> {
        let client = Client::new(endpoints.client, Dialect::Redis, reads);
        Box::new(Client { login: self.login.clone(), prefix: Some(self.prefix.clone()), ..client })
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

    fn clean_up<'a>(
        &'a self,
        nodes: &'a BTreeMap<NodeId, SocketAddr>,
        _: &'a Path,
    ) -> BoxFuture<'a, Result<(), String>> {
        cleanup::delete_keys(nodes, &self.login, &self.prefix).boxed()
    }
}

/// Adds the run's prefix to every key in a command.
pub(super) fn with_prefix(mut command: Command, prefix: &str) -> Command {
    let words = &mut command.words;
    let keys = match &words[0][..] {
        b"EVAL" => {
            let count = str::from_utf8(&words[2]).ok().and_then(|count| count.parse::<usize>().ok());
            3..3 + count.expect("a script has a number of keys")
        }
        b"MGET" | b"WATCH" => 1..words.len(),
        b"GET" | b"SET" | b"INCR" | b"INCRBY" | b"SADD" | b"SMEMBERS" | b"HGETALL" => 1..2,
        // Panic on an unknown command, because guessing which arguments are keys could overwrite other users'
        // data.
        other => panic!("the keys of {} are not known", other.escape_ascii()),
    };
    for key in &mut words[keys] {
        // Wrap the key in a `{…}` hash tag unless it starts with one, so that the prefix doesn't change its
        // Redis Cluster slot.
        let has_tag = key.starts_with(b"{");
        let (open, close): (&[u8], &[u8]) = if has_tag { (b"", b"") } else { (b"{", b"}") };
        *key = [prefix.as_bytes(), open, key, close].concat().into();
    }
    command
}

#[cfg(test)]
mod tests {
    use bytes::Bytes;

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
