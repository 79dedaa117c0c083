//! Guesses which role of a Compose project clients should connect to, and with which port and protocol.
//!
//! An application with a port usually outranks a database. A proxy ranks just below the service behind it,
//! unless it is the only published way to reach an application, or a web server next to a single database
//! server. Tools and read replicas come last, and are dropped if anything else exists.

use std::cmp::Reverse;

use itertools::Itertools as _;

use super::evidence::{
    APPLICATION_WORDS, COMMAND, Evidence, HTTP, INTERFACE_WORDS, Purpose, WEB_PORTS, has_word, is_replica,
    protocol_on,
};
use crate::systems::compose::databases::Inspected;

/// The score difference that the best candidate needs over the second best. A smaller difference counts as a
/// tie.
const CLEAR_LEAD: i32 = 10;
/// The protocols of coordination services, and words in the names of those that have no built-in client.
const COORDINATION_PROTOCOLS: [&str; 1] = ["etcd"];
const COORDINATION_WORDS: &str = "consul keeper zookeeper";
/// Common gRPC ports.
const RPC_PORTS: [u16; 2] = [7233, 50051];
const WORKER_WORDS: &str = "beat celery consumer cron job jobs queue scheduler sidekiq test tests worker";

/// A way for clients to connect to the system.
#[derive(Clone, Copy)]
pub(super) struct Candidate {
    /// An index into the list of roles.
    pub(super) role: usize,
    pub(super) port: u16,
    pub(super) protocol: &'static str,
    score: i32,
    /// The reason why this candidate may be wrong.
    pub(super) doubt: Option<&'static str>,
}

/// Returns the candidates, the best first. There is at least one if there is a role.
pub(super) fn rank(roles: &[(String, Vec<&Inspected<'_>>)]) -> Vec<Candidate> {
    let all = roles.iter().map(|(_, members)| Evidence::new(members[0])).collect_vec();
    let mut candidates = Vec::new();
    let mut proxies = Vec::new();
    for (role, evidence) in all.iter().enumerate() {
        match evidence.purpose() {
            Purpose::Application => candidates.push(application(role, &all)),
            Purpose::Store(protocol, port) => {
                candidates.push(store(role, &all, &roles[role].1, protocol, port));
            }
            Purpose::Tool => candidates.push(last_resort(role, evidence)),
            Purpose::Proxy => proxies.push(role),
        }
    }

    // A proxy has no protocol of its own, so it is ranked once the best of the other services is known.
    let backend = candidates.iter().copied().filter(|one| one.score > 0).min_by_key(|one| Reverse(one.score));
    candidates.extend(proxies.into_iter().map(|role| proxy(role, &all, backend)));

    candidates.sort_by_key(|candidate| Reverse(candidate.score));
    if candidates.iter().any(|candidate| candidate.score > 0) {
        candidates.retain(|candidate| candidate.score > 0);
    }
    if let [best, second, ..] = &mut candidates[..]
        && best.score - second.score < CLEAR_LEAD
    {
        best.doubt = Some("several services are about equally likely");
    }
    candidates
}

fn points(clues: &[(bool, i32)]) -> i32 {
    clues.iter().filter(|(applies, _)| *applies).map(|(_, points)| *points).sum()
}

fn application(role: usize, all: &[Evidence<'_>]) -> Candidate {
    let evidence = &all[role];
    let service = evidence.inspected.service;
    let known_port = evidence.web_port();
    let port = known_port.unwrap_or(80);
    let uses_store =
        all.iter().any(|other| matches!(other.purpose(), Purpose::Store(..)) && evidence.uses(other));
    let is_worker = has_word(&service.name, WORKER_WORDS);
    let score = 28
        + points(&[
            (known_port.is_some(), 16),
            (evidence.publishes(port), 12),
            (uses_store, 10),
            (service.build.is_some(), 8),
            (has_word(&service.name, APPLICATION_WORDS), 6),
            // Rank a user interface lower, because it usually only serves files while an API holds the state.
            (evidence.is_named(INTERFACE_WORDS) || evidence.is_named("frontend"), -8),
            (is_worker, -20),
        ]);
    let doubt = if known_port.is_none() {
        Some("the file shows no HTTP port for this service")
    } else if !WEB_PORTS.contains(&port) {
        Some("the port doesn't show which protocol this service uses")
    } else if service.build.is_none() && !evidence.is_named(APPLICATION_WORDS) && has_cluster(all) {
        Some("this service may only be a tool for the database cluster")
    } else {
        None
    };
    let protocol = if RPC_PORTS.contains(&port) { COMMAND } else { HTTP };
    Candidate { role, port, protocol, score, doubt }
}

/// True if a database or broker appears to have several servers.
fn has_cluster(all: &[Evidence<'_>]) -> bool {
    let stores = all.iter().filter(|one| matches!(one.purpose(), Purpose::Store(..)));
    stores
        .map(|store| store.inspected.service)
        .any(|service| service.replicas > 1 || service.name.ends_with(['0', '1']) || is_replica(service))
}

fn store(
    role: usize,
    all: &[Evidence<'_>],
    members: &[&Inspected<'_>],
    protocol: &'static str,
    port: u16,
) -> Candidate {
    let evidence = &all[role];
    if members.iter().all(|member| is_replica(member.service)) {
        return Candidate { port, protocol, ..last_resort(role, evidence) };
    }
    // Rank a coordination service such as etcd or Consul lower if there is another database, because it
    // probably only coordinates that database's servers.
    let can_coordinate = COORDINATION_PROTOCOLS.contains(&protocol) || evidence.is_named(COORDINATION_WORDS);
    let is_other_store =
        |other: &Evidence<'_>| matches!(other.purpose(), Purpose::Store(_, other_port) if other_port != port);
    let score = 30
        + points(&[
            (members.len() > 1 || members[0].service.replicas > 1, 10),
            (evidence.publishes(port), 2),
            (can_coordinate && all.iter().any(is_other_store), -20),
        ]);
    let doubt = if all.iter().any(|other| other.purpose() == Purpose::Application) {
        Some("another service may be your application")
    } else if protocol == COMMAND {
        Some("the harness has no built-in client for this server")
    } else if has_cluster(all) {
        None
    } else {
        Some("the file shows neither an application nor a cluster")
    };
    Candidate { role, port, protocol, score, doubt }
}

fn proxy(role: usize, all: &[Evidence<'_>], backend: Option<Candidate>) -> Candidate {
    let evidence = &all[role];
    let own = Candidate { score: 1, ..last_resort(role, evidence) };
    let Some(backend) = backend else { return own };
    let below = backend.score - CLEAR_LEAD;
    let above = backend.score + CLEAR_LEAD;
    if own.protocol != HTTP {
        return Candidate { score: below, ..own };
    }
    if all[backend.role].purpose() == Purpose::Application {
        let is_only_route = evidence.publishes(own.port) && !all[backend.role].publishes(backend.port);
        if is_only_route && (own.port == 80 || !has_cluster(all)) {
            return Candidate { score: above, doubt: None, ..own };
        }
        return Candidate { score: below, ..own };
    }
    // Rank a web server above a single database server, because it more likely hosts an application than
    // balances database connections.
    if evidence.web_port().is_some() && !has_cluster(all) {
        return Candidate { score: above, ..own };
    }
    let port = evidence.ports.first().copied().unwrap_or(backend.port);
    Candidate { role, port, score: below, ..backend }
}

/// Returns a candidate that is based only on the service's ports.
fn last_resort(role: usize, evidence: &Evidence<'_>) -> Candidate {
    let store_port = evidence.ports.iter().copied().find(|port| protocol_on(*port).is_some());
    let port = store_port.or(evidence.web_port()).unwrap_or(80);
    let protocol = protocol_on(port).unwrap_or(HTTP);
    Candidate {
        role,
        port,
        protocol,
        score: 0,
        doubt: Some("no service is clearly an application or a primary database"),
    }
}
