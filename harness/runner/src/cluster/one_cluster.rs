//! Confirms that the servers that clients use form one cluster.
//!
//! Unrelated servers, such as three Redis primaries, would look like a cluster that loses writes. Their
//! configuration can't rule that out, so each running server is asked for its [`Identity`]. Servers can also
//! share data without a common ID, for example behind a proxy. If the IDs don't match, the harness therefore
//! writes a marker key at one server, and looks for it at the others.
//!
//! Servers that are shown to be unrelated are an error. If there is no evidence either way, the run goes on,
//! but a violation makes it only *unknown*. The check happens before the first fault, so it never discounts a
//! split brain that a fault causes.

use std::io;
use std::net::SocketAddr;
use std::time::{Duration, Instant};

use futures_util::future::join_all;
use itertools::Itertools as _;

use super::Cluster;
use super::foreign_data::new_prefix;
use crate::cluster::interface::client_entry::{Identity, IdentityCheck, MarkerRequest};
use crate::error::Error;

/// How long to wait for servers to discover each other after they start serving clients.
const DISCOVERY_TIMEOUT: Duration = Duration::from_secs(10);
const POLL: Duration = Duration::from_millis(500);
const COMPOSE_HINT: &str = "draft a system file with `init`, and list the services of only one cluster in the \
    role that clients use";
const EXTERNAL_HINT: &str = "list the hosts of only one cluster";
const FILE_HINT: &str = "set `nodes = 1` to test a single server, or make the servers replicate; if they only \
    need more time, raise --start-timeout";

/// The result of writing a marker key at one server, and reading it at the others.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
enum Marker {
    /// The protocol has no marker, or a request failed.
    Undecided,
    Everywhere,
    /// The servers are identified by their positions in the list of addresses.
    Missing {
        writer: usize,
        reader: usize,
    },
}

/// The conclusion from the servers' identities and the marker.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
enum Relation {
    OneCluster,
    Unrelated,
    Unconfirmed,
}

impl Cluster {
    /// Fails if the servers are unrelated. Returns an explanation if nothing shows whether they form one
    /// cluster. This may write a key, so an external cluster must have passed its safety checks.
    pub(crate) async fn confirm_one_cluster(&self) -> Result<Option<String>, Error> {
        let Some(check) = &self.identity_check else { return Ok(None) };
        let servers = self.addresses().into_values().collect_vec();
        if servers.len() < 2 {
            return Ok(None);
        }
        let prefix = self.foreign_data.as_ref().map_or_else(new_prefix, |data| data.prefix.clone());
        let mut marker_key = MarkerKey { check, servers: &servers, key: prefix + "marker", writer: None };

        // Ask repeatedly, because the servers may still be discovering each other.
        let began = Instant::now();
        let (responses, marker, relation) = loop {
            let requests = servers.iter().map(|address| (check.client.identify)(&check.login, *address));
            let responses = join_all(requests).await;
            let marker =
                if have_one_id(&responses) { Marker::Undecided } else { marker_key.write_and_read().await };
            let relation = relation(&responses, marker, check.is_guessed);
            let may_change = are_unrelated(&responses) || responses.iter().any(Result::is_err);
            let limit = match relation {
                Relation::Unrelated => self.time_to_join(check),
                Relation::Unconfirmed if may_change || marker_key.writer.is_some() => DISCOVERY_TIMEOUT,
                Relation::Unconfirmed | Relation::OneCluster => Duration::ZERO,
            };
            if began.elapsed() >= limit {
                break (responses, marker, relation);
            }
            tokio::time::sleep(POLL).await;
        };
        marker_key.delete().await;

        match relation {
            Relation::OneCluster => Ok(None),
            Relation::Unconfirmed => Ok(Some(format!(
                "nothing shows that the servers form one cluster ({})",
                self.describe_evidence(&responses, marker)
            ))),
            Relation::Unrelated => {
                let hint = if check.is_guessed {
                    COMPOSE_HINT
                } else if self.controls_all(&self.layout.clients) {
                    FILE_HINT
                } else {
                    EXTERNAL_HINT
                };
                let evidence = self.describe_evidence(&responses, marker);
                Err(Error::Plan(format!("the servers do not form one cluster: {evidence}\n  hint: {hint}")))
            }
        }
    }

    /// How long to wait for servers that look unrelated to join each other. External servers have already had
    /// time, and Compose services need more only if another service, such as a setup job, joins them.
    fn time_to_join(&self, check: &IdentityCheck) -> Duration {
        let Self { layout, .. } = self;
        let has_only_servers = layout.roles.nodes() == layout.clients;
        if !self.controls_all(&layout.clients) {
            layout.timeouts.start.unwrap_or(DISCOVERY_TIMEOUT)
        } else if check.is_guessed && has_only_servers {
            layout.timeouts.for_start().min(DISCOVERY_TIMEOUT)
        } else {
            layout.timeouts.for_start()
        }
    }

    fn describe_evidence(&self, responses: &[io::Result<Identity>], marker: Marker) -> String {
        let stack = self.layout.containers.as_ref();
        let names =
            self.layout.clients.iter().map(|node| match stack.and_then(|stack| stack.nodes.get(node)) {
                Some((service, _)) => format!("{node} ({service})"),
                None => node.to_string(),
            });
        let names = names.collect_vec();
        let mut facts =
            names.iter().zip(responses).map(|(name, response)| describe(name, response)).collect_vec();
        if let Marker::Missing { writer, reader } = marker {
            facts.insert(
                0,
                format!("a key that was written at {} never reached {}", names[writer], names[reader]),
            );
        }
        self.layout.secrets.concealed(&facts.join("; "))
    }
}

/// A key that shows whether servers share their data.
struct MarkerKey<'a> {
    check: &'a IdentityCheck,
    servers: &'a [SocketAddr],
    key: String,
    /// The position of the server that accepted the write.
    writer: Option<usize>,
}

impl MarkerKey<'_> {
    /// Returns `None` if the request fails, or if the protocol has no marker.
    async fn send(&self, server: usize, request: MarkerRequest) -> Option<bool> {
        let IdentityCheck { client, login, .. } = self.check;
        (client.marker?)(login, self.servers[server], &self.key, request).await
    }

    /// Writes the key unless it was already written, and reads it at the other servers.
    async fn write_and_read(&mut self) -> Marker {
        // Try each server, because replicas reject writes.
        for server in 0..self.servers.len() {
            if self.writer.is_none() && self.send(server, MarkerRequest::Write).await.is_some() {
                self.writer = Some(server);
            }
        }
        let Some(writer) = self.writer else { return Marker::Undecided };

        let mut marker = Marker::Everywhere;
        for reader in (0..self.servers.len()).filter(|server| *server != writer) {
            match self.send(reader, MarkerRequest::Read).await {
                Some(true) => {}
                Some(false) => return Marker::Missing { writer, reader },
                None => marker = Marker::Undecided,
            }
        }
        marker
    }

    /// Deletes the key. If that fails on an external cluster, the run's cleanup removes it.
    async fn delete(&self) {
        if let Some(writer) = self.writer {
            self.send(writer, MarkerRequest::Delete).await;
        }
    }
}

/// Weighs the evidence. Different IDs alone reject only a group that the harness guessed, because a user may
/// know that the servers share their data, as in Citus or logical replication.
fn relation(responses: &[io::Result<Identity>], marker: Marker, is_guessed: bool) -> Relation {
    match marker {
        Marker::Everywhere => Relation::OneCluster,
        Marker::Missing { .. } => Relation::Unrelated,
        Marker::Undecided if have_one_id(responses) => Relation::OneCluster,
        Marker::Undecided if is_guessed && are_unrelated(responses) => Relation::Unrelated,
        Marker::Undecided => Relation::Unconfirmed,
    }
}

/// True if every server either reports the same ID or is a replica.
fn have_one_id(responses: &[io::Result<Identity>]) -> bool {
    let has_unknown = responses.iter().any(|response| matches!(response, Ok(Identity::Unknown) | Err(_)));
    !has_unknown && !are_unrelated(responses)
}

/// True if the servers report more than one cluster. Each independent server counts as its own cluster.
fn are_unrelated(responses: &[io::Result<Identity>]) -> bool {
    let identities = || responses.iter().flatten();
    let clusters = identities().filter(|identity| matches!(identity, Identity::Cluster(_))).unique().count();
    let independent = identities().filter(|identity| matches!(identity, Identity::Independent)).count();
    clusters + independent > 1
}

fn describe(name: &str, response: &io::Result<Identity>) -> String {
    match response {
        Ok(Identity::Cluster(id)) => format!("{name} reports {}", history::printable(id)),
        Ok(Identity::Independent) => format!("{name} replicates no other server"),
        Ok(Identity::Replica) => format!("{name} is a replica"),
        Ok(Identity::Unknown) => format!("{name} reports no cluster ID"),
        Err(why) => format!("{name} could not be queried ({})", history::printable(&why.to_string())),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn cluster(id: &str) -> Identity {
        Identity::Cluster(id.to_owned())
    }

    #[test]
    fn servers_must_have_one_source_of_data() {
        let of_guess = |first, second| relation(&[Ok(first), Ok(second)], Marker::Undecided, true);
        assert_eq!(of_guess(cluster("a"), cluster("a")), Relation::OneCluster);
        assert_eq!(of_guess(Identity::Independent, Identity::Replica), Relation::OneCluster);
        assert_eq!(of_guess(cluster("a"), cluster("b")), Relation::Unrelated);
        assert_eq!(of_guess(cluster("a"), Identity::Independent), Relation::Unrelated);
        assert_eq!(of_guess(Identity::Independent, Identity::Independent), Relation::Unrelated);
        assert_eq!(of_guess(cluster("a"), Identity::Unknown), Relation::Unconfirmed);
        let with_timeout = [Ok(cluster("a")), Err(io::ErrorKind::TimedOut.into())];
        assert_eq!(relation(&with_timeout, Marker::Undecided, true), Relation::Unconfirmed);
    }

    #[test]
    fn marker_decides_if_the_ids_do_not_match() {
        for ids in [[Ok(cluster("a")), Ok(cluster("b"))], [Ok(Identity::Unknown), Ok(Identity::Unknown)]] {
            assert_eq!(relation(&ids, Marker::Everywhere, false), Relation::OneCluster);
            assert_eq!(relation(&ids, Marker::Missing { writer: 0, reader: 1 }, false), Relation::Unrelated);
            assert_eq!(relation(&ids, Marker::Undecided, false), Relation::Unconfirmed);
        }
    }
}
