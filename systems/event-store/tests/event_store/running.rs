//! Starts processes of the server, and connects to them.

use std::path::Path;

use nemesis_net::{Launch, Port};
use tonic::transport::{Channel, Endpoint};
use wire::event_store::client::streams::streams_client::StreamsClient;

use crate::fixtures::http::get;
use crate::fixtures::server::{Program, Server, free_port, launch, url};
use crate::fixtures::wait::retry;
use crate::{AllFrom, all, read};

pub(crate) type Running = Server<EventStore>;

pub(crate) struct EventStore {
    pub(crate) admin: Port,
}

impl Default for EventStore {
    fn default() -> EventStore {
        EventStore { admin: free_port() }
    }
}

impl Program for EventStore {
    fn command(&self, directory: &Path) -> Launch {
        let data = directory.join("data");
        let flags = ["--data-dir", data.to_str().unwrap(), "--listen-metrics-urls", &url(&self.admin)];
        launch(env!("CARGO_BIN_EXE_event-store"), &flags, directory)
    }
}

impl Running {
    pub(crate) fn endpoint(&self) -> Endpoint {
        Endpoint::from_shared(format!("http://{}", self.address)).unwrap()
    }

    /// Waits until the node serves reads, and returns a client.
    pub(crate) async fn client(&self) -> StreamsClient<Channel> {
        let mut client = StreamsClient::new(self.endpoint().connect_lazy());
        retry(async || read(&mut client, all(AllFrom::Start, 1)).await).await;
        client
    }

    pub(crate) fn metric(&self, name: &str) -> u64 {
        let page = get(self.program.admin.address(), "/metrics");
        page.metric(name).unwrap_or_else(|| panic!("no {name} in {page:?}")).parse().unwrap()
    }
}
