//! Confirms that the Compose services that clients use form one cluster.
//!
//! Unrelated servers, such as a cache and a queue, would look like a cluster that loses writes. Their configuration
//! can't rule that out, so each running server is asked for its [`Identity`].

use std::collections::BTreeMap;
use std::net::SocketAddr;

use connection::Login;
use futures_util::future::join_all;
use itertools::Itertools as _;
use nemesis::NodeId;

use super::{Described, client};
use crate::cluster::interface::client_entry::Identity;

const HINT: &str = "if they are unrelated, set `connect-to` in a system file to a role with the services of only one \
     cluster; if the cluster is still forming, raise --start-timeout; if they share data in another way, add an \
     `agree` command, which replaces this check";

/// Asks each server once. The error says what each one reported.
pub(super) async fn confirm(system: &Described, nodes: &BTreeMap<NodeId, SocketAddr>) -> Result<(), String> {
    let Some(services) = &system.services else { return Ok(()) };
    let Some(protocol) = system.file.protocol.built_in() else { return Ok(()) };
    if nodes.len() < 2 || system.file.agree.is_some() {
        return Ok(());
    }

    let login: Login = system.file.login.clone().unwrap_or_default().into();
    let mut requests = Vec::new();
    for address in nodes.values() {
        requests.push((client(protocol).identify)(&login, *address));
    }
    let responses = join_all(requests).await;

    let current = system.current();
    let role = &current.roster.roles[current.roster.client_role];
    let deployment = services.deployment(std::iter::once((&role.spec, &role.nodes)), &role.nodes);
    let names = deployment.nodes.iter().map(|(node, (service, _))| format!("{node} ({service})"));
    let reports = names.zip(&responses).map(|(name, response)| describe(&name, response)).join("; ");
    if !can_be_one_cluster(&responses) {
        return Err(format!("the servers do not form one cluster: {reports}\n  hint: {HINT}"));
    }
    if responses.contains(&Ok(Identity::Unknown)) {
        tracing::warn!("cannot confirm that the servers form one cluster: {reports}");
    }
    Ok(())
}

fn can_be_one_cluster(responses: &[Result<Identity, String>]) -> bool {
    let identities = || responses.iter().flatten();
    let clusters = identities().filter(|identity| matches!(identity, Identity::Cluster(_))).unique().count();
    let independent = identities().filter(|identity| matches!(identity, Identity::Independent)).count();
    responses.iter().all(Result::is_ok) && clusters + independent <= 1
}

fn describe(name: &str, response: &Result<Identity, String>) -> String {
    match response {
        Ok(Identity::Cluster(id)) => format!("{name} reports {id}"),
        Ok(Identity::Independent) => format!("{name} replicates no other server"),
        Ok(Identity::Replica) => format!("{name} is a replica"),
        Ok(Identity::Unknown) => format!("{name} reports no cluster ID"),
        Err(why) => format!("{name} could not be queried ({})", history::printable(why)),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn servers_must_have_one_source_of_data() {
        let cluster = |id: &str| Identity::Cluster(id.to_owned());
        let accepts = |first, second| can_be_one_cluster(&[Ok(first), Ok(second)]);
        assert!(accepts(cluster("a"), cluster("a")));
        assert!(accepts(Identity::Independent, Identity::Replica));
        assert!(!accepts(cluster("a"), cluster("b")));
        assert!(!accepts(cluster("a"), Identity::Independent));
        assert!(!accepts(Identity::Independent, Identity::Independent));
        assert!(!can_be_one_cluster(&[Ok(cluster("a")), Err("no response".to_owned())]));
    }
}
