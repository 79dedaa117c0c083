//! Confirms that the Compose services that clients use form one cluster.
//!
//! Unrelated servers, such as a cache and a queue, would look like a cluster that loses writes. Their
//! configuration can't rule that out, so each running server is asked for its [`Identity`].
//!
//! Servers can also share data without a common ID, as in Citus or logical replication. So the harness only
//! rejects a group that it has guessed itself. A group from a system file gets a warning.
//! So does a server without an ID, because nothing shows whether it shares its data.

use std::io;
use std::time::{Duration, Instant};

use futures_util::future::join_all;
use itertools::Itertools as _;

use super::Cluster;
use crate::cluster::interface::client_entry::{Identity, IdentityCheck};
use crate::error::Error;

/// How long to wait for servers to discover each other after they start serving clients.
const DISCOVERY_TIMEOUT: Duration = Duration::from_secs(10);
const POLL: Duration = Duration::from_millis(500);
const HINT: &str = "draft a system file with `init`, and list the services of only one cluster in the role that clients \
    use; with a system file, this error is only a warning";

impl Cluster {
    /// Checks that all servers report the same cluster. Call this after all nodes are serving and all
    /// one-shot services have finished.
    pub(super) async fn confirm_one_cluster(&mut self) -> Result<(), Error> {
        let Some(IdentityCheck { client, login, is_guessed }) = &self.identity_check else { return Ok(()) };
        let Some(stack) = &self.layout.containers else { return Ok(()) };
        let servers = self.addresses();
        if servers.len() < 2 {
            return Ok(());
        }

        // Another service, such as a setup job, may still join the servers into a cluster. If there is no
        // other service, a shorter timeout is enough.
        let mut limit = self.layout.timeouts.for_start();
        if stack.nodes.len() == servers.len() {
            limit = limit.min(DISCOVERY_TIMEOUT);
        }
        let began = Instant::now();
        let responses = loop {
            let mut requests = Vec::new();
            for address in servers.values() {
                requests.push((client.identify)(login, *address));
            }
            let responses = join_all(requests).await;
            let is_settled = responses.iter().all(Result::is_ok) && !are_unrelated(&responses);
            if is_settled || !is_guessed || began.elapsed() >= limit {
                break responses;
            }
            tokio::time::sleep(POLL).await;
        };

        let services = stack.nodes.iter().filter(|(node, _)| servers.contains_key(node));
        let names = services.map(|(node, (service, _))| format!("{node} ({service})"));
        let reports = names.zip(&responses).map(|(name, response)| describe(&name, response)).join("; ");
        let reports = self.layout.secrets.concealed(&reports);
        if *is_guessed && are_unrelated(&responses) {
            return Err(Error::Plan(format!(
                "the servers do not form one cluster: {reports}\n  hint: {HINT}"
            )));
        }
        let has_unknown = responses.iter().any(|response| matches!(response, Ok(Identity::Unknown) | Err(_)));
        if has_unknown || are_unrelated(&responses) {
            let warning = format!(
                "cannot confirm that the servers form one cluster: {reports}; unless they share their data, \
                 this run can report violations that are not bugs"
            );
            tracing::warn!("{warning}");
            self.closing_notes.push(warning);
        }
        Ok(())
    }
}

/// True if the servers belong to more than one cluster. Each independent server counts as its own cluster.
fn are_unrelated(responses: &[io::Result<Identity>]) -> bool {
    let identities = || responses.iter().flatten();
    let clusters = identities().filter(|identity| matches!(identity, Identity::Cluster(_))).unique().count();
    let independent = identities().filter(|identity| matches!(identity, Identity::Independent)).count();
    clusters + independent > 1
}

fn describe(name: &str, response: &io::Result<Identity>) -> String {
    match response {
        Ok(Identity::Cluster(id)) => format!("{name} reports {id}"),
        Ok(Identity::Independent) => format!("{name} replicates no other server"),
        Ok(Identity::Replica) => format!("{name} is a replica"),
        Ok(Identity::Unknown) => format!("{name} reports no cluster ID"),
        Err(why) => format!("{name} could not be queried ({})", history::printable(&why.to_string())),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn servers_must_have_one_source_of_data() {
        let cluster = |id: &str| Identity::Cluster(id.to_owned());
        let accepts = |first, second| !are_unrelated(&[Ok(first), Ok(second)]);
        assert!(accepts(cluster("a"), cluster("a")));
        assert!(accepts(Identity::Independent, Identity::Replica));
        assert!(!accepts(cluster("a"), cluster("b")));
        assert!(!accepts(cluster("a"), Identity::Independent));
        assert!(!accepts(Identity::Independent, Identity::Independent));
        assert!(!are_unrelated(&[Ok(cluster("a")), Err(io::ErrorKind::TimedOut.into())]));
    }
}
