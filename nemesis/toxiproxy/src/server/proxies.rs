//! All proxies of a server, by name.

use std::collections::BTreeMap;
use std::fmt::Display;

use tokio::sync::{Mutex, MutexGuard};

use super::proxy::LiveProxy;
use super::requests::ProxyFields;
use crate::error::ApiError;
use crate::types::{Proxy, Toxic, ToxicFields};

/// The maximum number of proxies. Each needs file descriptors for its listener and its connections.
const MAX_PROXIES: usize = 1000;

/// The longest name or address, in bytes.
const MAX_STRING: usize = 1000;

/// The server's proxies, by name. A mutex serializes the API requests that access them.
#[derive(Debug)]
pub(super) struct Proxies {
    seed: u64,
    all: Mutex<BTreeMap<String, LiveProxy>>,
}

/// A lock guard for the map of proxies.
type All<'a> = MutexGuard<'a, BTreeMap<String, LiveProxy>>;

impl Proxies {
    /// Creates an empty set. `seed` determines all random behavior of its proxies.
    pub(super) fn new(seed: u64) -> Proxies {
        Proxies { seed, all: Mutex::default() }
    }

    /// Locks and returns all proxies.
    pub(super) async fn lock(&self) -> All<'_> {
        self.all.lock().await
    }

    /// Calls `action` on the named proxy.
    pub(super) async fn with<T>(
        &self,
        name: &str,
        action: impl FnOnce(&mut LiveProxy) -> Result<T, ApiError>,
    ) -> Result<T, ApiError> {
        action(self.lock().await.get_mut(name).ok_or(ApiError::ProxyNotFound)?)
    }

    /// Adds a proxy, and starts listening unless the request sets `enabled` to false.
    pub(super) async fn create(&self, fields: ProxyFields) -> Result<Proxy, ApiError> {
        let (mut proxy, open) = new_proxy(self.seed, fields, "")?;
        let mut all = self.lock().await;
        let name = proxy.describe().name;
        if all.contains_key(&name) {
            return Err(ApiError::ProxyExists);
        }
        has_room(&all)?;
        if open {
            proxy.open().await?;
        }
        let created = proxy.describe();
        all.insert(name, proxy);
        Ok(created)
    }

    /// Adds or replaces several proxies. An unchanged proxy keeps running, and keeps its toxics unless the
    /// request specifies others. Stops at the first failure, and returns the proxies so far with the error.
    pub(super) async fn populate(
        &self,
        list: Result<Vec<ProxyFields>, ApiError>,
    ) -> (Vec<Proxy>, Option<ApiError>) {
        let numbered = list.map(|list| list.into_iter().zip(1..));
        let valid = numbered.and_then(|list| {
            list.map(|(fields, number)| new_proxy(self.seed, fields, &format!(" at proxy {number}")))
                .collect()
        });
        let valid: Vec<(LiveProxy, bool)> = match valid {
            Ok(valid) => valid,
            Err(error) => return (Vec::new(), Some(error)),
        };
        let mut all = self.lock().await;
        let mut done = Vec::new();
        for (proxy, open) in valid {
            match add_or_replace(&mut all, proxy, open).await {
                Ok(proxy) => done.push(proxy),
                Err(error) => return (done, Some(error)),
            }
        }
        (done, None)
    }

    /// Updates a proxy's addresses and enabled state. Omitted fields stay unchanged.
    pub(super) async fn update(
        &self,
        name: &str,
        fields: Result<ProxyFields, ApiError>,
    ) -> Result<Proxy, ApiError> {
        let mut all = self.lock().await;
        let proxy = all.get_mut(name).ok_or(ApiError::ProxyNotFound)?;
        let fields = fields?;
        let now = proxy.describe();
        let listen = check_length(fields.listen.unwrap_or(now.listen))?;
        let upstream = check_length(fields.upstream.unwrap_or(now.upstream))?;
        proxy.update(listen, upstream, fields.enabled.unwrap_or(now.enabled)).await?;
        Ok(proxy.describe())
    }

    /// Closes and removes a proxy.
    pub(super) async fn remove(&self, name: &str) -> Result<(), ApiError> {
        let mut all = self.lock().await;
        let proxy = all.get_mut(name).ok_or(ApiError::ProxyNotFound)?;
        proxy.close().await;
        all.remove(name);
        Ok(())
    }

    /// Adds a toxic to a proxy.
    pub(super) async fn add_toxic(
        &self,
        proxy: &str,
        fields: Result<ToxicFields, ApiError>,
    ) -> Result<Toxic, ApiError> {
        self.with(proxy, |proxy| proxy.add_toxic(new_toxic(fields?)?)).await
    }

    /// Opens all proxies, and removes their toxics.
    pub(super) async fn reset(&self) -> Result<(), ApiError> {
        for proxy in self.lock().await.values_mut() {
            proxy.open().await?;
            proxy.clear_toxics();
        }
        Ok(())
    }

    /// Closes and removes all proxies.
    pub(super) async fn close(&self) {
        let mut all = self.lock().await;
        for proxy in all.values_mut() {
            proxy.close().await;
        }
        all.clear();
    }
}

/// Builds a proxy from a request, without listening yet. The returned flag is true if the proxy should be
/// enabled. `place` is a suffix for error messages, such as ` at proxy 2`.
fn new_proxy(seed: u64, fields: ProxyFields, place: &str) -> Result<(LiveProxy, bool), ApiError> {
    let required = |field: Option<String>, name: &str| match field {
        Some(text) if !text.is_empty() => check_length(text),
        _ => Err(ApiError::MissingField(format!("{name}{place}"))),
    };
    let name = required(fields.name, "name")?;
    let upstream = required(fields.upstream, "upstream")?;
    let listen = check_length(fields.listen.unwrap_or_default())?;
    let wrong = |why: &dyn Display| ApiError::BadBody(format!("toxics of proxy {name}: {why}"));
    let toxics = fields.toxics.map(serde_json::from_value::<Vec<ToxicFields>>).transpose();
    let toxics = toxics.map_err(|why| wrong(&why))?.unwrap_or_default();
    let mut proxy = LiveProxy::new(seed, name.clone(), listen, upstream);
    for toxic in toxics {
        let added = new_toxic(toxic).and_then(|toxic| proxy.add_toxic(toxic));
        added.map_err(|why| wrong(&why))?;
    }
    Ok((proxy, fields.enabled.unwrap_or(true)))
}

fn new_toxic(fields: ToxicFields) -> Result<Toxic, ApiError> {
    let toxic = Toxic::try_from(fields)?;
    check_length(toxic.name.clone())?;
    Ok(toxic)
}

async fn add_or_replace(all: &mut All<'_>, mut proxy: LiveProxy, open: bool) -> Result<Proxy, ApiError> {
    let Proxy { name, listen, upstream, toxics, .. } = proxy.describe();
    if let Some(old) = all.get_mut(&name) {
        if !old.differs(&listen, &upstream).await? {
            if !toxics.is_empty() {
                old.clear_toxics();
                toxics.into_iter().try_for_each(|toxic| old.add_toxic(toxic).map(drop))?;
            }
            return Ok(old.describe());
        }
        old.close().await;
    } else {
        has_room(all)?;
    }
    if open {
        proxy.open().await?;
    }
    let added = proxy.describe();
    all.insert(name, proxy);
    Ok(added)
}

fn has_room(all: &All<'_>) -> Result<(), ApiError> {
    if all.len() < MAX_PROXIES {
        return Ok(());
    }
    Err(ApiError::Limit(format!("this server supports at most {MAX_PROXIES} proxies")))
}

fn check_length(text: String) -> Result<String, ApiError> {
    if text.len() <= MAX_STRING {
        return Ok(text);
    }
    Err(ApiError::Limit(format!("names and addresses are limited to {MAX_STRING} bytes")))
}
