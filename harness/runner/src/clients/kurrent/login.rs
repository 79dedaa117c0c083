//! Basic authentication for `KurrentDB`, which expects the credentials with every call. Used if the system
//! file sets a password.

use std::sync::Arc;

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use nemesis::NodeId;
use tonic::metadata::AsciiMetadataValue;
use tonic::service::Interceptor;
use tonic::service::interceptor::InterceptedService;
use tonic::transport::Channel;
use tonic::{Request, Status};

use super::probe::Probe;
use super::{Client, Kurrent};
use crate::cluster::addresses::Endpoints;
use crate::cluster::interface::protocol::{self, Protocol};
use crate::cluster::interface::protocol_spec::ProtocolSpec;
use crate::connection::Login;
use crate::settings::options::Reads;

/// A connection that sends the credentials with every call.
pub(super) type AuthorizedChannel = InterceptedService<Channel, Credentials>;

/// The value of the `authorization` header, if there is a password.
#[derive(Clone, Default)]
pub(super) struct Credentials(Option<AsciiMetadataValue>);

impl Credentials {
    fn new(login: &Login) -> Credentials {
        let encoded = STANDARD.encode(format!("{}:{}", login.user, login.password.expose()));
        let mut header: AsciiMetadataValue = format!("Basic {encoded}").parse().expect("Base64 is ASCII");
        header.set_sensitive(true);
        Credentials(Some(header))
    }

    pub(super) fn authorize(&self, channel: Channel) -> AuthorizedChannel {
        InterceptedService::new(channel, self.clone())
    }
}

impl Interceptor for Credentials {
    fn call(&mut self, mut request: Request<()>) -> Result<Request<()>, Status> {
        if let Some(header) = &self.0 {
            request.metadata_mut().insert("authorization", header.clone());
        }
        Ok(request)
    }
}

/// The [`Kurrent::KURRENT`] protocol, with credentials that are sent on every call.
pub(super) struct LoggedIn(Credentials);

impl LoggedIn {
    pub(super) fn new(login: &Login) -> LoggedIn {
        LoggedIn(Credentials::new(login))
    }
}

impl Protocol for LoggedIn {
    fn spec(&self) -> ProtocolSpec {
        Kurrent::KURRENT.spec()
    }

    fn client(&self, _: NodeId, endpoints: &Endpoints, reads: Reads) -> Box<dyn protocol::Client> {
        Box::new(Client::new(endpoints.client, &self.0, reads))
    }

    fn probe(&self, _: NodeId, endpoints: &Endpoints) -> Arc<dyn protocol::Probe> {
        Arc::new(Probe::new(endpoints.client, self.0.clone()))
    }
}
