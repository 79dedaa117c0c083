//! One proxy: its port, which is open while the proxy is enabled, and its toxics.

use nemesis_net::proxy::engine::{LinkGate, ProxyListener, Routing, Traffic};

use super::addresses::{await_free, cause, resolve};
use crate::effects::applied;
use crate::error::ApiError;
use crate::types::{Proxy, Toxic, ToxicFields};

/// The maximum number of toxics per proxy. Each uses memory on every connection.
const MAX_TOXICS: usize = 32;

/// A proxy's settings and toxics, and its listener while it is enabled. Dropping the proxy closes the
/// listener.
#[derive(Debug)]
pub(super) struct LiveProxy {
    name: String,
    /// The requested listen address, replaced by the bound address when the proxy is opened.
    listen: String,
    upstream: String,
    /// The toxics, each with an ID that lets it keep its state on open connections when the list changes.
    toxics: Vec<(u64, Toxic)>,
    latest_toxic: u64,
    gate: LinkGate,
    listener: Option<ProxyListener>,
}

impl LiveProxy {
    /// Creates a closed proxy. `seed` and `name` determine its random behavior.
    pub(super) fn new(seed: u64, name: String, listen: String, upstream: String) -> LiveProxy {
        let toxics = Vec::new();
        let gate = LinkGate::open();
        gate.seed(hash(seed, &name));
        LiveProxy { name, listen, upstream, toxics, latest_toxic: 0, gate, listener: None }
    }

    /// Returns the proxy's API representation.
    pub(super) fn describe(&self) -> Proxy {
        Proxy {
            name: self.name.clone(),
            listen: self.listen.clone(),
            upstream: self.upstream.clone(),
            enabled: self.listener.is_some(),
            toxics: self.toxics(),
        }
    }

    /// Returns the proxy's byte counts as `[upstream, downstream]`.
    pub(super) fn traffic(&self) -> [Traffic; 2] {
        self.gate.traffic()
    }

    /// True if switching to these addresses requires reopening the proxy.
    pub(super) async fn differs(&self, listen: &str, upstream: &str) -> Result<bool, ApiError> {
        Ok(self.listen != resolve(listen).await?.to_string() || self.upstream != upstream)
    }

    /// Starts listening, unless the proxy is already open.
    pub(super) async fn open(&mut self) -> Result<(), ApiError> {
        if self.listener.is_some() {
            return Ok(());
        }
        let address = resolve(&self.listen).await?;
        let routing = Routing::One(self.gate.entry());
        let opened = ProxyListener::open_at(address, &self.upstream, routing).await;
        let listener =
            opened.map_err(|error| ApiError::Listen(format!("{address}: bind: {}", cause(&error))))?;
        self.listen = listener.local_addr().to_string();
        self.listener = Some(listener);
        tracing::info!(name = self.name, listen = self.listen, upstream = self.upstream, "proxy opened");
        Ok(())
    }

    /// Closes the listener and all connections, and waits for the port to become free.
    pub(super) async fn close(&mut self) {
        if let Some(listener) = self.listener.take() {
            let address = listener.local_addr();
            drop(listener);
            await_free(address).await;
            tracing::info!(name = self.name, listen = self.listen, "proxy closed");
        }
    }

    /// Updates the addresses and the enabled state. Changing an address closes all connections.
    pub(super) async fn update(
        &mut self,
        listen: String,
        upstream: String,
        open: bool,
    ) -> Result<(), ApiError> {
        if self.differs(&listen, &upstream).await? {
            self.close().await;
            self.listen = listen;
            self.upstream = upstream;
        }
        if open {
            self.open().await
        } else {
            self.close().await;
            Ok(())
        }
    }

    // --- Toxics ---------------------------------------------------------------------------------------

    /// Returns all toxics, upstream before downstream, and oldest first within each direction.
    pub(super) fn toxics(&self) -> Vec<Toxic> {
        self.toxics.iter().map(|(_, toxic)| toxic.clone()).collect()
    }

    /// The toxic of this name.
    pub(super) fn toxic(&self, name: &str) -> Result<Toxic, ApiError> {
        Ok(self.toxics[self.place(name)?].1.clone())
    }

    /// Adds a toxic after the existing toxics in the same direction.
    pub(super) fn add_toxic(&mut self, toxic: Toxic) -> Result<Toxic, ApiError> {
        if self.place(&toxic.name).is_ok() {
            return Err(ApiError::ToxicExists);
        }
        if self.toxics.len() >= MAX_TOXICS {
            return Err(ApiError::Limit(format!("a proxy is limited to {MAX_TOXICS} toxics")));
        }
        self.latest_toxic += 1;
        self.toxics.push((self.latest_toxic, toxic.clone()));
        self.toxics.sort_by_key(|(_, toxic)| toxic.stream); // stable: the older ones stay first
        self.apply_toxics();
        Ok(toxic)
    }

    /// Changes the settings and the toxicity of a toxic.
    pub(super) fn update_toxic(
        &mut self,
        name: &str,
        fields: Result<ToxicFields, ApiError>,
    ) -> Result<Toxic, ApiError> {
        let place = self.place(name)?;
        let toxic = self.toxics[place].1.updated(fields?)?;
        self.toxics[place].1 = toxic.clone();
        self.apply_toxics();
        Ok(toxic)
    }

    /// Removes a toxic.
    pub(super) fn remove_toxic(&mut self, name: &str) -> Result<(), ApiError> {
        self.toxics.remove(self.place(name)?);
        self.apply_toxics();
        Ok(())
    }

    /// Removes all toxics.
    pub(super) fn clear_toxics(&mut self) {
        self.toxics.clear();
        self.apply_toxics();
    }

    fn place(&self, name: &str) -> Result<usize, ApiError> {
        self.toxics.iter().position(|(_, toxic)| toxic.name == name).ok_or(ApiError::ToxicNotFound)
    }

    fn apply_toxics(&self) {
        let toxics = self.toxics.iter();
        self.gate.set_toxics(toxics.filter_map(|(number, toxic)| Some((*number, applied(toxic)?))).collect());
    }
}

/// Derives a proxy's seed from the server's seed and the proxy's name. Uses FNV-1a, so that the result is
/// stable across releases.
fn hash(seed: u64, name: &str) -> u64 {
    let start = seed ^ 0xcbf2_9ce4_8422_2325;
    name.bytes().fold(start, |hash, byte| (hash ^ u64::from(byte)).wrapping_mul(0x0100_0000_01b3))
}
