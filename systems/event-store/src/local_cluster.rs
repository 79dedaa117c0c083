//! The event store's part of the `cluster` subcommand.

use node::local::{Clients, Node, Server};

pub(crate) struct EventStore;

impl Server for EventStore {
    fn name(&self) -> &'static str {
        "event-store"
    }

    fn default_port(&self) -> u16 {
        crate::args::DEFAULT_PORT
    }

    fn address_flags(&self, node: &Node) -> Vec<String> {
        let address = node.client_address();
        vec![format!("--bind={}", address.ip()), format!("--port={}", address.port())]
    }

    fn examples(&self, clients: &Clients) -> Vec<String> {
        let url = format!("kurrentdb://{}?tls=false", clients.addresses);
        let program = &clients.program;
        vec![
            format!(r#"{program} append greetings said '{{"text": "hello"}}' --url '{url}'"#),
            format!("{program} read greetings --url '{url}'"),
            "# KurrentDB's clients take the same URL.".to_owned(),
        ]
    }
}
