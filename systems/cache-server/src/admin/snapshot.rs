//! Collects the state of a cluster: the shard assignments from one node's `CACHE STATUS`, and the key counts
//! from every node's `INFO`.
//!
//! The types here are the JSON output of `cache-server status`. A value is null if its node is unreachable,
//! or if the queried node runs an earlier release that doesn't report it.

use std::str::FromStr;
use std::thread;
use std::time::Duration;

use serde::Serialize;

use super::Target;
use super::client::{self, Client, ClientError};
use super::users::{self, Users};

/// The timeout for the other nodes, which are queried concurrently.
const NODE_TIMEOUT: Duration = Duration::from_secs(2);

/// The state of a cluster or of a standalone server.
#[derive(Debug, Serialize)]
pub(super) struct Snapshot {
    pub(super) nodes: Vec<Node>,
    /// The cluster-wide state, or `None` for a standalone server.
    pub(super) cluster: Option<Cluster>,
    pub(super) warnings: Vec<String>,
}

/// One node's row in the output of `cache-server status`.
#[derive(Debug, Serialize)]
pub(super) struct Node {
    pub(super) number: Option<u16>,
    pub(super) name: Option<String>,
    pub(super) address: Option<String>,
    pub(super) state: State,
    pub(super) shards_served: Option<u64>,
    pub(super) copies_held: Option<u64>,
    /// The number of keys in the shards that the node serves. In an unsharded cluster, a replica counts the
    /// keys in its copy.
    pub(super) keys: Option<u64>,
    /// The memory used by all shard copies on the node, in bytes.
    pub(super) used_memory: Option<u64>,
    /// The reason that the node could not be queried.
    pub(super) error: Option<String>,
}

/// The condition of a node.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize)]
#[serde(rename_all = "lowercase")]
pub(super) enum State {
    Up,
    /// The node doesn't have an in-sync copy of every shard that is assigned to it yet.
    Syncing,
    /// The node has restarted, but its new process hasn't registered in the cluster map yet.
    Starting,
    /// The node is a Raft member, but has never registered in the map.
    Joining,
    Leaving,
    /// The queried node gets no acknowledgements from this node.
    Down,
    /// This command can't reach the node, but the queried node doesn't report it as down.
    Unreachable,
}

/// The values that concern the whole cluster.
#[derive(Debug, Serialize)]
pub(super) struct Cluster {
    /// The name of the Raft leader. If there is none, all values are the queried node's own view.
    pub(super) leader: Option<String>,
    pub(super) term: u64,
    /// False while a new cluster waits for its initial nodes.
    pub(super) is_founded: bool,
    /// The number of shards, which is 1 in an unsharded cluster.
    pub(super) shards: u64,
    pub(super) placement: String,
    pub(super) replication: String,
    pub(super) min_copies: u64,
    pub(super) unplaced_shards: u64,
    pub(super) moves_paused: bool,
    pub(super) lost_shards: u64,
    pub(super) lost_writes: u64,
    pub(super) last_rebalance: Option<Rebalance>,
}

/// The amount of data that was moved the last time that a node joined or left.
#[derive(Debug, Serialize)]
pub(super) struct Rebalance {
    pub(super) shards: u64,
    pub(super) copies: u64,
    pub(super) total_copies: u64,
    pub(super) primaries: u64,
}

/// A reply that consists of `name:value` lines.
#[derive(Clone)]
pub(super) struct Fields(String);

impl Fields {
    pub(super) fn fetch(client: &mut Client, words: &[&str]) -> Result<Fields, ClientError> {
        client.call(words)?.into_text().map(Fields)
    }

    pub(super) fn all<'a>(&'a self, name: &'a str) -> impl Iterator<Item = &'a str> {
        self.0.lines().filter_map(move |line| line.strip_prefix(name)?.strip_prefix(':'))
    }

    pub(super) fn get<T: FromStr>(&self, name: &str) -> Option<T> {
        self.all(name).next()?.parse().ok()
    }

    /// Returns the rest of the line `name:NUMBER,…` whose first value is this node number.
    pub(super) fn of_node<'a>(&'a self, name: &'a str, number: u16) -> Option<&'a str> {
        self.all(name).find_map(|value| {
            let (node, rest) = value.split_once(',').unwrap_or((value, ""));
            (node.parse() == Ok(number)).then_some(rest)
        })
    }

    /// Returns the number of shards in a `CACHE STATUS` reply. A release that doesn't report it is always
    /// sharded.
    pub(super) fn shards(&self) -> u64 {
        self.get("shards").unwrap_or(u64::from(cache::slots::SHARDS))
    }

    /// Returns the number of keys in all databases of an `INFO` reply.
    pub(super) fn keys(&self) -> u64 {
        let counts = self.0.lines().filter_map(|line| line.split_once(":keys=")?.1.split(',').next());
        counts.filter_map(|count| count.parse::<u64>().ok()).fold(0, u64::saturating_add)
    }
}

/// A `node` line of `CACHE STATUS`.
pub(super) struct Registration<'a> {
    pub(super) number: u16,
    pub(super) incarnation: &'a str,
    pub(super) address: &'a str,
    pub(super) shards_served: u64,
}

impl Registration<'_> {
    pub(super) fn parse(line: &str) -> Option<Registration<'_>> {
        let mut fields = line.split(',');
        Some(Registration {
            number: fields.next()?.parse().ok()?,
            incarnation: fields.next()?,
            address: fields.next()?,
            shards_served: fields.next()?.parse().ok()?,
        })
    }
}

/// Queries `--node`, and then every other node of its cluster.
pub(super) fn fetch(target: &Target) -> Result<Snapshot, ClientError> {
    let mut client = Client::connect(target)?;
    let own_info = Fields::fetch(&mut client, &["INFO"])?;
    if own_info.get::<String>("cache_version").is_none() {
        return Err(ClientError::Protocol);
    }
    let Some(own_number) = own_info.get::<u16>("cache_node") else {
        return Ok(Snapshot {
            nodes: vec![standalone_node(target, &own_info)],
            cluster: None,
            warnings: Vec::new(),
        });
    };

    let (status, has_leader) = match Fields::fetch(&mut client, &["CACHE", "STATUS"]) {
        Ok(status) => (status, true),
        // Without a Raft leader, fall back to the node's local view. Older releases don't support that, so
        // report the original error if the fallback fails too.
        Err(error @ ClientError::Server(_)) => {
            (Fields::fetch(&mut client, &["CACHE", "STATUS", "LOCAL"]).map_err(|_| error)?, false)
        }
        Err(error) => return Err(error),
    };
    let registrations: Option<Vec<Registration<'_>>> = status.all("node").map(Registration::parse).collect();
    let registrations = registrations.ok_or(ClientError::Protocol)?;

    let own_users = Users::fetch(&mut client);
    let query = |registration: &Registration<'_>| {
        let (info, users) = if registration.number == own_number {
            (Ok(own_info.clone()), own_users.clone())
        } else {
            fetch_peer(target, registration)
        };
        let node = registered_node(&status, registration, info);
        let name = node.name.clone().unwrap_or_default();
        (node, (name, users))
    };
    let (mut nodes, users): (Vec<Node>, Vec<(String, Users)>) = thread::scope(|scope| {
        let queries: Vec<_> = registrations.iter().map(|node| scope.spawn(|| query(node))).collect();
        queries.into_iter().map(|query| query.join().expect("a query doesn't panic")).collect()
    });
    nodes.extend(status.all("unregistered").filter_map(joining_node));

    let cluster = summarize(&status, &nodes, has_leader).ok_or(ClientError::Protocol)?;
    Ok(Snapshot { nodes, cluster: Some(cluster), warnings: users::warnings(&users) })
}

/// Returns another node's `INFO` and its users.
fn fetch_peer(target: &Target, registration: &Registration<'_>) -> (Result<Fields, ClientError>, Users) {
    let mut users = Users::Unknown;
    let info = connect(target, registration.address).and_then(|mut client| {
        let info = Fields::fetch(&mut client, &["INFO"])?;
        if info.get("cache_node") == Some(registration.number) {
            users = Users::fetch(&mut client);
        }
        Ok(info)
    });
    if let Err(error) = &info {
        users = Users::from_error(error);
    }
    (info, users)
}

fn connect(target: &Target, address: &str) -> Result<Client, ClientError> {
    // Add brackets to an IPv6 address, because nodes announce it without them, as Redis does.
    let address = match address.rsplit_once(':') {
        Some((host, port)) if host.contains(':') => client::resolve(&format!("[{host}]:{port}"))?,
        _ => client::resolve(address)?,
    };
    Client::connect_to(&address, target, NODE_TIMEOUT)
}

fn registered_node(
    status: &Fields,
    registration: &Registration<'_>,
    info: Result<Fields, ClientError>,
) -> Node {
    let number = registration.number;
    // Check that the expected node responded, because a replacement node often reuses the old node's address.
    let (info, error) = match info {
        Ok(info) if info.get("cache_node") == Some(number) => (Some(info), None),
        Ok(_) => (None, Some("a different server responds at this address".to_owned())),
        Err(error) => (None, Some(error.to_string())),
    };
    let copies =
        |column: usize| status.of_node("copies", number)?.split(',').nth(column)?.parse::<u64>().ok();
    let has_restarted =
        |info: &Fields| info.all("cache_incarnation").all(|own| own != registration.incarnation);

    let state = match &info {
        Some(info) if has_restarted(info) => State::Starting,
        _ if status.of_node("down", number).is_some() => State::Down,
        None => State::Unreachable,
        Some(_) if status.of_node("leaving", number).is_some() => State::Leaving,
        Some(_) if copies(1).is_some_and(|missing| missing > 0) => State::Syncing,
        Some(_) => State::Up,
    };
    Node {
        number: Some(number),
        name: Some(status.of_node("name", number).map_or_else(|| format!("n{number}"), str::to_owned)),
        address: Some(registration.address.to_owned()),
        state,
        shards_served: Some(registration.shards_served),
        copies_held: copies(0),
        keys: info.as_ref().map(Fields::keys),
        used_memory: info.and_then(|info| info.get("used_memory")),
        error,
    }
}

fn joining_node(line: &str) -> Option<Node> {
    let (number, name) = line.split_once(',')?;
    Some(Node {
        number: Some(number.parse().ok()?),
        name: Some(name.to_owned()),
        address: None,
        state: State::Joining,
        shards_served: Some(0),
        copies_held: Some(0),
        keys: None,
        used_memory: None,
        error: None,
    })
}

fn standalone_node(target: &Target, info: &Fields) -> Node {
    Node {
        number: None,
        name: None,
        address: Some(target.node.socket.to_string()),
        state: State::Up,
        shards_served: None,
        copies_held: None,
        keys: Some(info.keys()),
        used_memory: info.get("used_memory"),
        error: None,
    }
}

fn summarize(status: &Fields, nodes: &[Node], has_leader: bool) -> Option<Cluster> {
    let leader = if has_leader {
        let number: u16 = status.get("leader")?;
        let name = nodes.iter().find(|node| node.number == Some(number)).and_then(|node| node.name.clone());
        Some(name.unwrap_or_else(|| format!("n{number}")))
    } else {
        None
    };
    Some(Cluster {
        leader,
        term: status.get("term")?,
        is_founded: nodes.iter().any(|node| node.shards_served.is_some_and(|shards| shards > 0)),
        shards: status.shards(),
        // Older releases don't report a placement strategy, and always use `balanced`.
        placement: status
            .get("placement")
            .unwrap_or_else(|| cache::placement::Strategy::Balanced.name().into()),
        replication: status.get("replication")?,
        min_copies: status.get("smallest_set")?,
        unplaced_shards: status.get("unplaced")?,
        moves_paused: status.all("moves").any(|moves| moves == "paused"),
        lost_shards: status.get("losses")?,
        lost_writes: status.get("lost_writes")?,
        last_rebalance: last_rebalance(status),
    })
}

pub(super) fn last_rebalance(status: &Fields) -> Option<Rebalance> {
    Some(Rebalance {
        shards: status.get("moved_shards")?,
        copies: status.get("moved_copies")?,
        total_copies: status.get("total_copies")?,
        primaries: status.get("moved_primaries")?,
    })
}
