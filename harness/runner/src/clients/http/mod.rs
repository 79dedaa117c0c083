//! The `http` protocol. Each op sends one or more requests that the system file defines.
//!
//! The client doesn't retry requests or follow redirects. An op is `fail` only if none of its requests can
//! have changed anything. That holds for a request that was never sent, is read-only, or got a status that
//! the file declares to have no effect. After an unexpected status, a timeout, a broken connection or a
//! truncated body, a write's outcome is unknown.

mod client;
mod cookies;
mod login_pages;
mod request;
mod response;
#[cfg(test)]
mod tests;

use std::sync::{Arc, OnceLock};
use std::time::Duration;

use nemesis::NodeId;
use system_file::{HttpApi, Placeholders};
use workload::application;

use self::client::Client;
use crate::cluster::addresses::Endpoints;
use crate::cluster::interface::pagination::LatestPages;
use crate::cluster::interface::protocol::{self, Protocol};
use crate::cluster::interface::protocol_spec::ProtocolSpec;
use crate::cluster::probe::Listening;
use crate::connection::Transport;
use crate::settings::layout::Ports;
use crate::settings::options::Reads;
use crate::settings::secrets::Secrets;

type AnyError = Box<dyn std::error::Error + Send + Sync>;

/// Returns the values of the system file's options for a node.
pub(crate) type OptionsOf = Box<dyn Fn(NodeId, &Endpoints) -> Placeholders + Send + Sync>;

/// The HTTP protocol, configured with the requests that a system file defines.
pub(crate) struct Http {
    pub(crate) service: Arc<Service>,
    /// The node that is assumed to lead.
    pub(crate) primary: NodeId,
    pub(crate) options: OptionsOf,
}

/// The configuration and state that all HTTP clients of a run share.
pub(crate) struct Service {
    pub(crate) api: Arc<HttpApi>,
    pub(crate) transport: Transport,
    pub(crate) secrets: Arc<Secrets>,
    /// The minimum timeout for a login. Password checks are deliberately slow, and all clients log in
    /// concurrently.
    pub(crate) login_timeout: Duration,
    pub(crate) latest_pages: LatestPages,
    /// The hint about the first cookie that was ignored because of its domain. It is printed once.
    pub(crate) cookie_hint: OnceLock<String>,
}

impl Protocol for Http {
    fn spec(&self) -> ProtocolSpec {
        let lacks_cookies = self.service.api.keeps_cookies && !cfg!(feature = "cookies");
        ProtocolSpec {
            reads_locally: false,
            missing_feature: lacks_cookies.then_some("cookies"),
            ..ProtocolSpec::new(Ports::starting_at(8000), |workload| workload.name() == application::NAME)
        }
    }

    fn client(&self, node: NodeId, endpoints: &Endpoints, _: Reads) -> Box<dyn protocol::Client> {
        Box::new(Client::new(Arc::clone(&self.service), endpoints.client, (self.options)(node, endpoints)))
    }

    fn probe(&self, node: NodeId, endpoints: &Endpoints) -> Arc<dyn protocol::Probe> {
        Arc::new(
            Listening::new(node, Some(self.primary), endpoints.client).by(self.service.transport.clone()),
        )
    }
}
