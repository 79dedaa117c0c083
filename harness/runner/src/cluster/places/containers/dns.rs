//! Resolves the names of containers, as Docker's embedded DNS server does.
//!
//! Like that server, it stops resolving a container's names while the container is down. A `hosts` file would
//! be simpler, but would hide real failures. For example, Redis Sentinel can't fail over if its primary's
//! name stops resolving.

use std::collections::BTreeSet;
use std::io;
use std::net::Ipv4Addr;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex, PoisonError};

use itertools::Itertools as _;
use rand::seq::SliceRandom as _;
use simple_dns::rdata::{PTR, RData};
use simple_dns::{CLASS, Name, Packet, PacketFlag, QTYPE, RCODE, ResourceRecord, TYPE};
use tokio::net::UdpSocket;

use super::hosts::Host;

/// The TTL of DNS records, in seconds. Docker's DNS server uses the same value.
const TTL: u32 = 600;
const MAX_UNKNOWN_NAMES: usize = 10;

pub(super) struct DnsEntry {
    pub(super) host: Host,
    pub(super) resolves: Arc<AtomicBool>,
}

pub(super) struct Dns {
    entries: Vec<DnsEntry>,
    /// The queried names that match no container, for a hint in startup errors.
    unknown: Mutex<BTreeSet<String>>,
}

impl Dns {
    pub(super) fn new(entries: Vec<DnsEntry>) -> Dns {
        Dns { entries, unknown: Mutex::default() }
    }

    /// Returns a task that serves one container's DNS queries. `links` holds the `(service, alias)` pairs of
    /// its Compose links, which other containers can't resolve.
    pub(super) fn serve(
        self: Arc<Dns>,
        socket: std::net::UdpSocket,
        links: Vec<(String, String)>,
    ) -> io::Result<impl Future<Output = ()>> {
        socket.set_nonblocking(true)?;
        let socket = UdpSocket::from_std(socket)?;
        Ok(async move {
            let mut query = [0; 1500];
            while let Ok((length, sender)) = socket.recv_from(&mut query).await {
                if let Some(response) = self.respond(&query[..length], &links) {
                    // Ignore send errors, because the resolver retries.
                    let _ = socket.send_to(&response, sender).await;
                }
            }
        })
    }

    pub(super) fn respond(&self, query: &[u8], links: &[(String, String)]) -> Option<Vec<u8>> {
        let query = Packet::parse(query).ok()?;
        let question = query.questions.first()?.clone();
        let name = question.qname.to_string().to_lowercase();
        // Check the Compose link aliases first, because an alias takes precedence over a container with the
        // same name.
        let link = links.iter().find(|(_, alias)| alias.eq_ignore_ascii_case(&name));
        let is_named = |entry: &&DnsEntry| match link {
            Some((service, _)) => entry.host.service == *service,
            None => entry.host.names.contains(&name) || reverse_name(entry.host.address()) == name,
        };
        let named = self.entries.iter().filter(is_named).collect_vec();
        if named.is_empty() && question.qtype == QTYPE::TYPE(TYPE::A) {
            let mut unknown = self.unknown.lock().unwrap_or_else(PoisonError::into_inner);
            if unknown.len() < MAX_UNKNOWN_NAMES {
                unknown.insert(name.clone());
            }
        }

        let mut response = Packet::new_reply(query.id());
        response.set_flags(PacketFlag::RECURSION_DESIRED | PacketFlag::RECURSION_AVAILABLE);
        let mut running = named.iter().filter(|entry| entry.resolves.load(Ordering::Relaxed)).collect_vec();
        if running.is_empty() {
            *response.rcode_mut() = RCODE::NameError;
        }
        // Shuffle the addresses to spread connections across replicas, because most programs use only the
        // first.
        running.shuffle(&mut rand::rng());
        // Only A and PTR queries get records. Other types, such as AAAA, get an empty response.
        for DnsEntry { host, .. } in running {
            let data = match question.qtype {
                QTYPE::TYPE(TYPE::A) => RData::A(host.address().into()),
                QTYPE::TYPE(TYPE::PTR) => RData::PTR(PTR(Name::new_unchecked(&host.hostname))),
                _ => continue,
            };
            response.answers.push(ResourceRecord::new(question.qname.clone(), CLASS::IN, TTL, data));
        }
        response.questions.push(question);
        response.build_bytes_vec_compressed().ok()
    }

    /// Returns a note for startup errors that lists the unknown names that services looked up. Empty if there
    /// were none.
    pub(super) fn hint(&self) -> String {
        let unknown = self.unknown.lock().unwrap_or_else(PoisonError::into_inner);
        if unknown.is_empty() {
            return String::new();
        }
        let names = unknown.iter().map(|name| history::printable(name)).join(", ");
        format!("\n  note: containers can only reach each other, so these names did not resolve: {names}")
    }
}

fn reverse_name(address: Ipv4Addr) -> String {
    format!("{}.in-addr.arpa", address.octets().iter().rev().join("."))
}
