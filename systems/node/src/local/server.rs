//! The interface between the `cluster` command and a server.

use std::error::Error;
use std::net::{Ipv4Addr, SocketAddr};

use futures_util::future::LocalBoxFuture;
use serde::{Deserialize, Serialize};

use crate::status::BasicLogin;
use crate::status::remote::{Remote, RemoteError, Role};

/// A future that adds a node to the Raft cluster, or removes a node from it.
pub type Change = LocalBoxFuture<'static, Result<(), Box<dyn Error>>>;

/// The parts of the `cluster` command that differ between servers.
///
/// The provided methods use etcd's `Cluster` and `Maintenance` services, so they fit any server that serves
/// [`Operators`](crate::operators::Operators) on its client port.
pub trait Server {
    /// The name of the program.
    fn name(&self) -> &'static str;

    /// The port that clients connect to by default.
    fn default_port(&self) -> u16;

    /// The flags that make a node listen at its addresses. The command adds `--name`, `--data-dir` and the
    /// `--initial-cluster` flags, which all servers share.
    fn address_flags(&self, node: &Node) -> Vec<String>;

    /// True if each node of a new cluster needs a second port for clients, which is [`Node::extra_address`].
    fn needs_extra_port(&self) -> bool {
        false
    }

    /// Lines that tell the user how to write and read a value.
    fn examples(&self, clients: &Clients) -> Vec<String>;

    /// For a sharded server, the key that the example commands use. The view shows which node is that key's
    /// primary. `None` if all writes go to the Raft leader.
    fn example_key(&self) -> Option<&'static str> {
        None
    }

    /// The credentials that the provided methods send, for a cluster that has authentication on.
    fn login(&self) -> Option<BasicLogin> {
        None
    }

    /// The headings for [`Observation::cells`].
    fn columns(&self) -> &'static [&'static str] {
        &["ROLE", "TERM", "COMMIT"]
    }

    /// Asks a node for its state, with a timeout. Returns `None` if the node doesn't respond. `running` has
    /// the client addresses of all nodes that are neither down nor paused.
    fn observe(
        &self,
        node: &Node,
        _running: Vec<SocketAddr>,
    ) -> LocalBoxFuture<'static, Option<Observation>> {
        let node = node.clone();
        let login = self.login();
        Box::pin(async move {
            let status = connect(&node, login).await.ok()?.status().await.ok()?;
            let role = Role::from_status(&status);
            let summary = match role {
                // Leave the summary empty, because the supervisor logs leader changes separately.
                Role::Leader => String::new(),
                Role::Leaderless => "has no leader".to_owned(),
                Role::Follower | Role::Learner => format!("is a {}", role.name()),
            };
            Some(Observation {
                cells: vec![
                    role.name().to_owned(),
                    status.raft_term.to_string(),
                    status.raft_index.to_string(),
                ],
                summary,
                note: String::new(),
                term: status.raft_term,
                is_leader: role == Role::Leader,
                is_primary: role == Role::Leader,
                is_ready: matches!(role, Role::Leader | Role::Follower),
            })
        })
    }

    /// Asks the running node `via` to add `node` as a cluster member. This is called before `node` first
    /// starts.
    fn add(&self, via: &Node, node: &Node) -> Change {
        let via = via.clone();
        let peer_url = node.peer_url();
        let login = self.login();
        Box::pin(async move { Ok(connect(&via, login).await?.add_member(peer_url).await?) })
    }

    /// Removes `node` from the cluster, through the node `via`. The removed node exits when it is no longer
    /// needed.
    fn remove(&self, via: &Node, node: &Node) -> Change {
        let via = via.clone();
        let peer_url = node.peer_url();
        let login = self.login();
        Box::pin(async move { Ok(connect(&via, login).await?.remove_member(peer_url).await?) })
    }
}

async fn connect(node: &Node, login: Option<BasicLogin>) -> Result<Remote, RemoteError> {
    let uri = format!("http://{}", node.client_address()).parse().expect("an address makes a valid URI");
    Remote::connect(uri, None, login.as_ref()).await
}

/// The name and addresses of a node.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct Node {
    pub(super) number: u32,
    pub(super) client_port: u16,
    pub(super) peer_port: u16,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(super) extra_port: Option<u16>,
}

impl Node {
    /// The node's name, such as `n1`.
    pub fn name(&self) -> String {
        format!("n{}", self.number)
    }

    /// The address for clients.
    pub fn client_address(&self) -> SocketAddr {
        SocketAddr::from((Ipv4Addr::LOCALHOST, self.client_port))
    }

    /// The second address for clients, if the server [needs one](Server::needs_extra_port).
    pub fn extra_address(&self) -> Option<SocketAddr> {
        self.extra_port.map(|port| SocketAddr::from((Ipv4Addr::LOCALHOST, port)))
    }

    /// The address for other nodes.
    pub fn peer_url(&self) -> String {
        format!("http://{}:{}", Ipv4Addr::LOCALHOST, self.peer_port)
    }
}

/// The addresses and program path to insert into the example client commands that `cluster` prints.
#[derive(Debug)]
pub struct Clients {
    /// The client addresses of all nodes, separated by commas.
    pub addresses: String,
    /// The [extra addresses](Node::extra_address) of all nodes, separated by commas.
    pub extra_addresses: String,
    /// The address to show for clients that accept only a single address. If possible, its node is running
    /// and is not the primary, so the address still works after `kill`.
    pub running: SocketAddr,
    /// The command that starts this program from any directory, quoted for a shell.
    pub program: String,
}

/// The state that a node reports.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct Observation {
    /// The node's values for [`Server::columns`].
    pub cells: Vec<String>,
    /// A phrase such as "is a follower", which is logged after the node's name when it changes, unless it is
    /// empty.
    pub summary: String,
    /// A sentence about the whole cluster, which is logged when the cluster becomes ready and the sentence
    /// has changed.
    pub note: String,
    /// The node's Raft term.
    pub term: u64,
    /// True if the node is the Raft leader.
    pub is_leader: bool,
    /// True if the node handles the writes from [`Server::examples`]: it is the primary of the example key,
    /// or else the Raft leader.
    pub is_primary: bool,
    /// True if the node is a full member that can serve clients.
    pub is_ready: bool,
}
