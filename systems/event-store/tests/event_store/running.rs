//! Starts processes of the server, and connects to them.

use std::path::Path;

use nemesis_net::{Launch, Port};
use tonic::transport::{Channel, Endpoint};
use wire::event_store::client::streams::streams_client::StreamsClient;

use crate::fixtures::http::get;
use crate::fixtures::server::{Program, Server, free_port, free_ports, initial_cluster, launch, url};
use crate::fixtures::wait::{poll, retry};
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
    /// Starts a node that has caught up, and then lost its quorum. Keep the peer ports reserved while it
    /// runs.
    pub(crate) async fn start_without_quorum() -> (Running, Vec<Port>) {
        let peers = free_ports(2);
        let members = initial_cluster(&peers);
        let [node, other] =
            ["n1", "n2"].map(|name| Running::start_with(&["--name", name, "--initial-cluster", &members]));
        node.client().await;
        drop(other);
        poll(|| node.metric("raft_leader"), |leader| *leader == 0);
        (node, peers)
    }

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
