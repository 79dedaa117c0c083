//! Injects network faults through a Toxiproxy server that the user runs.
//!
//! Each link passes through the harness's own proxy and then through a Toxiproxy proxy. Our proxy identifies
//! the node that opened a connection, and counts traffic, which Toxiproxy doesn't report. If the server
//! fails, our proxy bypasses it. The nodes can then reach each other again, but the verdict can't be *valid*.

use std::collections::{BTreeMap, BTreeSet};
use std::io;
use std::net::SocketAddr;
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use nemesis::{ConnectionCounts, Link, LinkConditions, LinkCounts, Sever};
use nemesis_net::Network;
use nemesis_net::proxy::LinkUse;
use nemesis_net::proxy::conditions::toxics;
use nemesis_net::proxy::toxic::Effect;
use nemesis_net::proxy::ways::Ways;
use tokio::net::TcpStream;
use tokio::runtime::{Builder, Handle};
use tokio::time::{sleep, timeout};
use tokio_util::task::AbortOnDropHandle;
use toxiproxy::Client;
use toxiproxy::client::Error;
use toxiproxy::effects::{UNTIL_REMOVED, described};
use toxiproxy::types::{Proxy, Stream, Toxic};

/// The interval between health checks of the Toxiproxy server.
const CHECK_EVERY: Duration = Duration::from_millis(250);

/// How long it may take to remove all proxies.
const CLOSE: Duration = Duration::from_secs(3);

/// The name prefix of the toxics that hold traffic on a partitioned link.
const HELD: &str = "held_";

/// The proxies of a run on a Toxiproxy server.
pub(super) struct Toxiproxy {
    client: Client,
    runtime: Handle,
    /// The names of the proxies of each link: one for each port of its target.
    proxies: BTreeMap<Link, Vec<String>>,
    /// Each affected link's traffic counters at the start of the fault.
    before: BTreeMap<(Work, Link), LinkUse>,
    /// The number of toxics added to each proxy of a degraded link.
    toxics: BTreeMap<Link, usize>,
    breakdown: Breakdown,
    _watch: AbortOnDropHandle<()>,
}

/// The kind of fault on a link. A link can be cut and degraded at the same time.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
enum Work {
    Hold,
    Reject,
    Conditions,
}

/// The Toxiproxy server's first failure, if any, and the routes to change in order to bypass that server.
#[derive(Clone, Debug)]
struct Breakdown {
    cause: Arc<OnceLock<String>>,
    ways: Vec<Ways>,
}

impl Breakdown {
    /// Records the first failure, and routes all links around the server.
    fn because(&self, error: &Error) {
        if self.cause.set(format!("{error}; the nodes were connected without it")).is_ok() {
            tracing::warn!(
                "network faults can no longer be injected, so the verdict can't be valid: {error}"
            );
            self.ways.iter().for_each(Ways::straighten);
        }
    }
}

impl Toxiproxy {
    /// Creates a proxy on the server for each link and target port, and routes the links through them.
    pub(super) async fn open(
        url: &str,
        run: &str,
        network: &Network,
        links: Vec<(Link, SocketAddr)>,
    ) -> Result<Toxiproxy, crate::error::Error> {
        let client = Client::new(url)?;
        client.version().await?;
        let breakdown = Breakdown { cause: Arc::default(), ways: network.ways() };
        let watch = tokio::spawn(watch(client.clone(), breakdown.clone()));
        let mut toxiproxy = Toxiproxy {
            client,
            runtime: Handle::current(),
            proxies: BTreeMap::new(),
            before: BTreeMap::new(),
            toxics: BTreeMap::new(),
            breakdown,
            _watch: AbortOnDropHandle::new(watch),
        };
        for (link, target) in links {
            if let Err(error) = toxiproxy.add(run, network, link, target).await {
                toxiproxy.close().await;
                return Err(error);
            }
        }
        Ok(toxiproxy)
    }

    async fn add(
        &mut self,
        run: &str,
        network: &Network,
        link: Link,
        target: SocketAddr,
    ) -> Result<(), crate::error::Error> {
        let names = self.proxies.entry(link).or_default();
        let name = format!("{run}-{}-{}-{}", link.from, link.to, names.len() + 1);
        // Record the name first, so that the proxy is removed even if the response is lost.
        names.push(name.clone());
        let proxy = self.client.create(&Proxy::new(&name, "127.0.0.1:0", &target.to_string())).await?;
        // Check that the new proxy is reachable. Tolerate a connection reset, because the node behind the
        // proxy isn't listening yet.
        let reached = TcpStream::connect(&proxy.listen).await;
        if let Err(error) = reached
            && error.kind() != io::ErrorKind::ConnectionReset
        {
            return Err(crate::error::Error::Plan(format!(
                "--toxiproxy {}: its proxy at {} cannot be reached ({error}); it must run on this machine",
                self.client.url(),
                proxy.listen
            )));
        }
        network.route_via(link, target, &proxy.listen).expect("the network has all links");
        Ok(())
    }

    /// Removes the run's proxies from the server, on a best-effort basis.
    async fn close(&mut self) {
        let names = std::mem::take(&mut self.proxies);
        remove(self.client.clone(), names).await;
    }

    /// Returns the error after which the Toxiproxy server was bypassed, if there was one.
    pub(super) fn breakdown(&self) -> Option<&str> {
        self.breakdown.cause.get().map(String::as_str)
    }

    /// Cuts these links. Like the other fault methods, this blocks.
    pub(super) fn partition(
        &mut self,
        network: &Network,
        links: &BTreeSet<Link>,
        how: Sever,
    ) -> io::Result<()> {
        let work = if how == Sever::Hold { Work::Hold } else { Work::Reject };
        self.begin(work, network, links)?;
        self.on_each(links, &async |client, proxy| match how {
            Sever::Cut => client.enable(proxy, false).await.map(drop),
            Sever::Hold => {
                for stream in [Stream::Upstream, Stream::Downstream] {
                    let name = format!("{HELD}{}", stream.name());
                    let toxic = Toxic { name, ..Toxic::new(stream, UNTIL_REMOVED) };
                    client.add_toxic(proxy, &toxic).await?;
                }
                Ok(())
            }
        });
        Ok(())
    }

    /// Restores these links, and returns how much traffic was blocked on each.
    pub(super) fn heal_partition(
        &mut self,
        network: &Network,
        links: &BTreeSet<Link>,
    ) -> io::Result<BTreeMap<Link, LinkCounts>> {
        let (held, rejected) =
            (self.end(Work::Hold, network, links)?, self.end(Work::Reject, network, links)?);
        self.on_each(links, &async |client, proxy| {
            let found = client.proxy(proxy).await?;
            let mut holds = false;
            for toxic in found.toxics.iter().filter(|toxic| toxic.name.starts_with(HELD)) {
                client.remove_toxic(proxy, &toxic.name).await?;
                holds = true;
            }
            match (found.enabled, holds) {
                (false, _) => client.enable(proxy, true).await.map(drop),
                (true, true) => Ok(()),
                (true, false) => Err(changed(client, proxy)),
            }
        });
        let counts = |link: &Link| {
            let (held, rejected) = (held.get(link).copied(), rejected.get(link).copied());
            let (held, rejected) = (held.unwrap_or_default(), rejected.unwrap_or_default());
            LinkCounts {
                rejected: rejected.connections,
                held: held.connections,
                bytes: held.bytes,
                ..LinkCounts::default()
            }
        };
        Ok(links.iter().map(|link| (*link, counts(link))).collect())
    }

    /// Degrades these links with the given conditions, such as delay or packet loss.
    pub(super) fn disturb(
        &mut self,
        network: &Network,
        links: &BTreeSet<Link>,
        conditions: &LinkConditions,
    ) -> io::Result<()> {
        self.begin(Work::Conditions, network, links)?;
        // Toxiproxy can't simulate packet loss, and resets only new connections, so our own proxies handle
        // both.
        let toxics = toxics(conditions).into_iter();
        let toxics = toxics.filter(|(_, toxic)| !matches!(toxic.effect, Effect::ResetPeer { .. }));
        // Give each toxic a unique name, because two may have the same type.
        let named = |(number, toxic)| {
            let toxic = described(&toxic)?;
            Some(Toxic { name: format!("{}_{number}", toxic.name), ..toxic })
        };
        let toxics: Vec<Toxic> = toxics.filter_map(named).collect();
        self.toxics.extend(links.iter().map(|link| (*link, toxics.len())));
        self.on_each(links, &async |client, proxy| {
            for toxic in &toxics {
                client.add_toxic(proxy, toxic).await?;
            }
            Ok(())
        });
        let LinkConditions { loss, reset, connections, .. } = *conditions;
        network.disturb(links, &LinkConditions { loss, reset, connections, ..LinkConditions::default() })
    }

    /// Removes the injected conditions, and returns how much traffic they affected on each link.
    pub(super) fn calm(
        &mut self,
        network: &Network,
        links: &BTreeSet<Link>,
    ) -> io::Result<BTreeMap<Link, ConnectionCounts>> {
        let used = self.end(Work::Conditions, network, links)?;
        let mut counts = network.calm(links)?;
        // Get the number of toxics that each proxy should still have. All of these links got the same number,
        // so take the maximum.
        let expected = links.iter().filter_map(|link| self.toxics.remove(link)).max().unwrap_or_default();
        self.on_each(links, &async |client, proxy| {
            let found = client.proxy(proxy).await?.toxics;
            let ours = || found.iter().filter(|toxic| !toxic.name.starts_with(HELD));
            if ours().count() < expected {
                return Err(changed(client, proxy));
            }
            for toxic in ours() {
                client.remove_toxic(proxy, &toxic.name).await?;
            }
            Ok(())
        });
        if expected > 0 {
            for (link, used) in used {
                counts.entry(link).or_default().bytes = used.bytes;
            }
        }
        Ok(counts)
    }

    fn begin(&mut self, work: Work, network: &Network, links: &BTreeSet<Link>) -> io::Result<()> {
        for link in links {
            self.before.insert((work, *link), network.usage(*link)?);
        }
        Ok(())
    }

    /// Returns the traffic since the fault began, for each link that has this kind of fault. After a server
    /// failure, all counts are zero.
    fn end(
        &mut self,
        work: Work,
        network: &Network,
        links: &BTreeSet<Link>,
    ) -> io::Result<BTreeMap<Link, LinkUse>> {
        let mut used = BTreeMap::new();
        for link in links {
            let Some(before) = self.before.remove(&(work, *link)) else { continue };
            let after = network.usage(*link)?;
            let connections = before.open + after.connections - before.connections;
            let since = LinkUse { connections, open: after.open, bytes: after.bytes - before.bytes };
            used.insert(*link, if self.breakdown().is_none() { since } else { LinkUse::default() });
        }
        Ok(used)
    }

    /// Applies `work` to each proxy of these links, unless the server has failed.
    fn on_each(&self, links: &BTreeSet<Link>, work: &impl AsyncFn(&Client, &str) -> Result<(), Error>) {
        if self.breakdown().is_some() {
            return;
        }
        let names = links.iter().flat_map(|link| self.proxies.get(link).into_iter().flatten());
        let all = async {
            for name in names {
                work(&self.client, name).await?;
            }
            Ok(())
        };
        if let Err(error) = self.runtime.block_on(all) {
            self.breakdown.because(&error);
            // Remove the proxies, or connections that are already open would stay blocked.
            self.runtime.block_on(remove(self.client.clone(), self.proxies.clone()));
        }
    }
}

/// Removes the proxies on a new runtime, because a failed run's runtime is about to shut down.
impl Drop for Toxiproxy {
    fn drop(&mut self) {
        let names = std::mem::take(&mut self.proxies);
        if names.is_empty() {
            return;
        }
        let client = self.client.clone();
        let remove = || match Builder::new_current_thread().enable_all().build() {
            Ok(runtime) => runtime.block_on(remove(client, names)),
            Err(error) => tracing::warn!("could not remove the proxies from the Toxiproxy server: {error}"),
        };
        std::thread::scope(|scope| drop(scope.spawn(remove).join()));
    }
}

/// The error for a fault that another Toxiproxy client removed early, which makes the run inconclusive.
fn changed(client: &Client, proxy: &str) -> Error {
    let (url, request) = (client.url().to_owned(), format!("GET /proxies/{proxy}"));
    Error::InvalidResponse { url, request, cause: "another client has changed the proxy".to_owned() }
}

/// Removes these proxies, with a timeout. Failures are only logged.
async fn remove(client: Client, names: BTreeMap<Link, Vec<String>>) {
    let all = async {
        for name in names.into_values().flatten() {
            if let Err(error) = client.delete(&name).await {
                tracing::debug!(%error, "a proxy may stay on the Toxiproxy server");
            }
        }
    };
    if timeout(CLOSE, all).await.is_err() {
        tracing::warn!("timed out while removing the proxies from the Toxiproxy server at {}", client.url());
    }
}

/// Polls the server, so that a failure is detected even between faults.
async fn watch(client: Client, breakdown: Breakdown) {
    loop {
        sleep(CHECK_EVERY).await;
        if let Err(error) = client.version().await {
            return breakdown.because(&error);
        }
    }
}
