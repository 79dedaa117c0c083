//! Sends the same random requests to `raft-node` and etcd, and checks that they allow and deny the same
//! requests.
//!
//! `RECENT_ETCD` names the program. It must be etcd 3.5.30 or later, because earlier releases lack several
//! checks.

use std::collections::BTreeMap;
use std::process::{Child, Command, Stdio};

use bytes::Bytes;
use nemesis_net::Port;
use prost::Message;
use rand::rngs::StdRng;
use rand::seq::IndexedRandom as _;
use rand::{RngExt as _, SeedableRng as _};
use tonic::transport::Endpoint;
use wire::etcdserverpb::permission::Type;
use wire::etcdserverpb::request_op::Request as Op;
use wire::{etcdserverpb as pb, v3electionpb, v3lockpb};

use super::client::{
    Client, DENIED, INVALID_TOKEN, NO_CREDENTIALS, bytes, outcome, put, range, watch, watch_outcome,
};
use crate::cluster::Cluster;
use crate::fixtures::wait::eventually;

const REQUESTS: usize = 5000;
/// The names of the test users. Each user starts with a role of the same name.
const USERS: [&str; 4] = ["u0", "u1", "u2", "u3"];
/// The keys that requests use. No key sorts between `a` and `a\0`, so that pair tests adjacent ranges.
const KEYS: [&str; 10] = ["a", "a\0", "a/1", "b", "b/1", "c", "d", "d/1", "e", "f"];

struct Etcd(Child);

impl Drop for Etcd {
    fn drop(&mut self) {
        let _ = self.0.kill();
        let _ = self.0.wait();
    }
}

/// Two clients with the same identity. The first calls `raft-node`, and the second calls etcd.
struct Pair([Client; 2]);

impl Pair {
    async fn call(&self, method: &str, request: impl Message + Clone + 'static) -> Outcomes {
        let [ours, theirs] = &self.0;
        let description = format!("{method} {:?}", Bytes::from(request.encode_to_vec()));
        let ours = outcome(ours.call(method, request.clone()).await);
        // etcd 3.5 gives the errors of some maintenance methods a different prefix.
        let theirs = outcome(theirs.call(method, request).await).replace("auth: ", "etcdserver: ");
        Outcomes { description, ours, theirs, may_be_stricter: false }
    }

    async fn watch(&self, key: &str, end: &str) -> Outcomes {
        let create = async |client: &Client| {
            watch_outcome(&client.fetch("Watch/Watch", watch(key, end)).await.unwrap())
        };
        Outcomes {
            description: format!("Watch/Watch {key:?} {end:?}"),
            ours: create(&self.0[0]).await,
            theirs: create(&self.0[1]).await,
            // etcd 3.5.30 checks only the first key of an open-ended watch (GHSA-xg4h-6gfc-h4m8).
            may_be_stricter: end == "\0",
        }
    }
}

#[derive(Debug)]
struct Outcomes {
    description: String,
    ours: String,
    theirs: String,
    may_be_stricter: bool,
}

fn has_no_keys(txn: &pb::TxnRequest) -> bool {
    let is_empty =
        |step: &pb::RequestOp| matches!(&step.request, Some(Op::RequestTxn(nested)) if has_no_keys(nested));
    txn.compare.is_empty() && txn.success.iter().chain(&txn.failure).all(is_empty)
}

struct Generator(StdRng);

impl Generator {
    fn pick<T: Copy>(&mut self, choices: &[T]) -> T {
        *choices.choose(&mut self.0).unwrap()
    }

    /// Returns one key, a range, or an open-ended range.
    fn keys(&mut self, single_key_share: f64) -> (&'static str, &'static str) {
        let first = self.0.random_range(0..KEYS.len());
        if self.0.random_bool(single_key_share) {
            return (KEYS[first], "");
        }
        let end = first + self.0.random_range(1..=4);
        (KEYS[first], KEYS.get(end).unwrap_or(&"\0"))
    }

    fn lease(&mut self) -> i64 {
        self.0.random_range(1..=4)
    }

    fn range(&mut self) -> pb::RangeRequest {
        let (key, end) = self.keys(0.5);
        pb::RangeRequest { serializable: self.0.random(), ..range(key, end) }
    }

    fn put(&mut self) -> pb::PutRequest {
        let lease = if self.0.random_bool(0.4) { self.lease() } else { 0 };
        pb::PutRequest { lease, prev_kv: self.0.random_bool(0.3), ..put(self.pick(&KEYS)) }
    }

    fn delete(&mut self) -> pb::DeleteRangeRequest {
        let (key, end) = self.keys(0.6);
        pb::DeleteRangeRequest { key: bytes(key), range_end: bytes(end), prev_kv: self.0.random_bool(0.3) }
    }

    fn txn(&mut self, depth: u32) -> pb::TxnRequest {
        let mut txn = pb::TxnRequest::default();
        if self.0.random_bool(0.4) {
            let (key, end) = self.keys(0.6);
            txn.compare.push(pb::Compare { key: bytes(key), range_end: bytes(end), ..Default::default() });
        }
        // A branch has at most one step, so that no key is written twice.
        for (branch, share) in [(&mut txn.success, 0.9), (&mut txn.failure, 0.3)] {
            let op = match self.0.random_range(0..5) {
                0 | 1 if depth > 0 => Op::RequestTxn(self.txn(depth - 1)),
                0 | 2 => Op::RequestPut(self.put()),
                3 => Op::RequestDeleteRange(self.delete()),
                _ => Op::RequestRange(self.range()),
            };
            if self.0.random_bool(share) {
                branch.push(pb::RequestOp { request: Some(op) });
            }
        }
        txn
    }

    async fn request(&mut self, caller: &Pair) -> Outcomes {
        let id = self.lease();
        let name = self.pick(&USERS).to_owned();
        match self.0.random_range(0..34) {
            0 => {
                let request = range(self.pick(&KEYS), self.pick(&KEYS));
                // Let `raft-node` be stricter about a range that ends before it starts. etcd's decision there
                // depends on the shape of an internal tree.
                let may_be_stricter = request.range_end < request.key;
                Outcomes { may_be_stricter, ..caller.call("KV/Range", request).await }
            }
            1..5 => caller.call("KV/Range", self.range()).await,
            5..11 => caller.call("KV/Put", self.put()).await,
            11..13 => caller.call("KV/DeleteRange", self.delete()).await,
            13..20 => {
                let txn = self.txn(2);
                // Let `raft-node` be stricter about a transaction without keys, which etcd accepts from
                // anyone.
                Outcomes { may_be_stricter: has_no_keys(&txn), ..caller.call("KV/Txn", txn).await }
            }
            20..23 => {
                let (key, end) = self.keys(0.4);
                caller.watch(key, end).await
            }
            23 | 24 => caller.call("Lease/LeaseGrant", pb::LeaseGrantRequest { id, ttl: 3600 }).await,
            25 => caller.call("Lease/LeaseRevoke", pb::LeaseRevokeRequest { id }).await,
            26 => caller.call("Lease/LeaseKeepAlive", pb::LeaseKeepAliveRequest { id }).await,
            27 => {
                caller
                    .call("Lease/LeaseTimeToLive", pb::LeaseTimeToLiveRequest { id, keys: self.0.random() })
                    .await
            }
            28 => caller.call("Auth/UserGet", pb::AuthUserGetRequest { name }).await,
            29 => caller.call("Auth/RoleGet", pb::AuthRoleGetRequest { role: name }).await,
            30 => {
                let request = v3electionpb::LeaderRequest { name: bytes(self.pick(&KEYS)) };
                caller.call("/v3electionpb.Election/Leader", request).await
            }
            31 => {
                caller
                    .call("/v3lockpb.Lock/Unlock", v3lockpb::UnlockRequest { key: bytes(self.pick(&KEYS)) })
                    .await
            }
            _ => caller.call(self.pick(&METHODS_WITHOUT_ARGUMENTS), ()).await,
        }
    }

    /// Changes a role or the roles of a user on both servers, and checks that they agree.
    async fn change_permissions(&mut self, root: &Pair) {
        let role = self.pick(&USERS);
        let user = self.pick(&USERS).to_owned();
        let (key, end) = self.keys(0.3);
        let mode = self.pick(&[Type::Read, Type::Write, Type::Readwrite, Type::Readwrite]);
        let action = self.0.random_range(0..16);
        let mut outcomes = Vec::new();
        for root in &root.0 {
            let role_name = role.to_owned();
            outcomes.push(outcome(match action {
                0 => {
                    let request = pb::AuthUserGrantRoleRequest { user: user.clone(), role: role_name };
                    root.call("Auth/UserGrantRole", request).await
                }
                1 if user != role => {
                    let request = pb::AuthUserRevokeRoleRequest { name: user.clone(), role: role_name };
                    root.call("Auth/UserRevokeRole", request).await
                }
                // Recreate the role occasionally, or it would accumulate permissions for every key.
                2 => {
                    let request = pb::AuthRoleDeleteRequest { role: role_name.clone() };
                    root.call("Auth/RoleDelete", request).await.unwrap();
                    root.call("Auth/RoleAdd", pb::AuthRoleAddRequest { name: role_name.clone() })
                        .await
                        .unwrap();
                    let request = pb::AuthUserGrantRoleRequest { user: role_name.clone(), role: role_name };
                    root.call("Auth/UserGrantRole", request).await
                }
                3 => root.revoke(role, key, end).await,
                // etcd sometimes keeps an earlier permission for the same range, so remove it first.
                _ => {
                    let _ = root.revoke(role, key, end).await;
                    root.grant(role, mode, key, end).await
                }
            }));
        }
        assert_eq!(outcomes[0], outcomes[1], "change {action} of {user}, {role}, {key:?}, {end:?}");
    }
}

/// The methods that are called with an empty request. `Maintenance/Status` is omitted, because etcd 3.5.30
/// reserves it for admins and later releases don't.
const METHODS_WITHOUT_ARGUMENTS: [&str; 12] = [
    "Lease/LeaseLeases",
    "Cluster/MemberList",
    "Cluster/MemberRemove",
    "Maintenance/Alarm",
    "Maintenance/Hash",
    "Maintenance/HashKV",
    "Maintenance/Snapshot",
    "KV/Compact",
    "Auth/AuthStatus",
    "Auth/AuthDisable",
    "Auth/UserList",
    "Auth/RoleList",
];

#[tokio::test]
#[ignore = "night: needs a recent etcd"]
async fn decisions_match_etcd() {
    let Some(program) = std::env::var_os("RECENT_ETCD") else {
        eprintln!("skipped: RECENT_ETCD does not name etcd 3.5.30 or later");
        return;
    };
    let cluster = Cluster::start(1).await;
    let ports = [Port::reserve().unwrap(), Port::reserve().unwrap()];
    let [client_url, peer_url] = ports.each_ref().map(|port| format!("http://{}", port.address()));
    let mut command = Command::new(program);
    command.args(["--listen-client-urls", &client_url, "--advertise-client-urls", &client_url]);
    command.args(["--listen-peer-urls", &peer_url, "--initial-advertise-peer-urls", &peer_url]);
    command.args(["--initial-cluster", &format!("default={peer_url}"), "--auth-token-ttl", "3600"]);
    let _etcd = Etcd(command.current_dir(&cluster.directory).stderr(Stdio::null()).spawn().unwrap());
    let etcd = Client::new(Endpoint::from_shared(client_url).unwrap().connect_lazy());
    eventually("etcd serves", || async { etcd.call("KV/Range", range("a", "")).await.ok() }).await;

    let servers = [Client::new(cluster.nodes[0].channel()), etcd];
    for server in &servers {
        for user in USERS {
            server.add_user(user).await;
        }
        server.enable_auth().await;
    }
    let log_in = async |user| Pair([servers[0].logged_in(user).await, servers[1].logged_in(user).await]);
    let root = log_in("root").await;
    let mut callers = vec![
        Pair(servers.clone()),
        Pair(servers.each_ref().map(|server| server.with_header("token", "a.1"))),
    ];
    for user in USERS {
        callers.push(log_in(user).await);
    }

    let seed = std::env::var("PROPTEST_RNG_SEED").map_or(1, |seed| seed.parse().unwrap());
    let mut generator = Generator(StdRng::seed_from_u64(seed));
    let mut counts: BTreeMap<&str, usize> = BTreeMap::new();
    for number in 0..REQUESTS {
        if number < 30 || generator.0.random_bool(0.1) {
            generator.change_permissions(&root).await;
        }
        // Send one request in ten without a valid token. Never call as `root`, who passes every check.
        let choices = if generator.0.random_bool(0.1) { &callers[..2] } else { &callers[2..] };
        let caller = choices.choose(&mut generator.0).unwrap();
        let outcomes = generator.request(caller).await;

        let is_denied = [NO_CREDENTIALS, INVALID_TOKEN, DENIED].contains(&&outcomes.ours[..]);
        let kind = if outcomes.may_be_stricter && is_denied && outcomes.theirs == "ok" {
            "denied only by raft-node"
        } else {
            assert_eq!(
                outcomes.ours, outcomes.theirs,
                "seed {seed}, request {number}: {}",
                outcomes.description
            );
            if is_denied { "denied" } else { "allowed" }
        };
        *counts.entry(kind).or_default() += 1;
    }
    eprintln!("{counts:?}");
    assert!(counts["allowed"] > REQUESTS / 3 && counts["denied"] > REQUESTS / 5, "{counts:?}");

    // Both servers accepted the same writes, so they must now have the same data.
    let [ours, theirs] = &root.0;
    let data = async |root: &Client| {
        root.fetch::<pb::RangeResponse>("KV/Range", range("\0", "\0")).await.unwrap().kvs
    };
    assert_eq!(data(ours).await, data(theirs).await);
}
