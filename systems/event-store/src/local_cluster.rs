//! Tells the shared `cluster` subcommand how to run a local cluster of event store nodes.

use std::env;

use node::BasicLogin;
use node::local::{Clients, Node, Server};

use crate::auth::Secret;
use crate::client::{PASSWORD_FILE_VARIABLE, USER_VARIABLE};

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

    /// Reads the login for adding and removing members from the environment. Returns `None` if a variable is
    /// unset or the password file is unreadable.
    fn login(&self) -> Option<BasicLogin> {
        let user = env::var(USER_VARIABLE).ok()?;
        let password = Secret::from_file(&env::var(PASSWORD_FILE_VARIABLE).ok()?).ok()?;
        Some(BasicLogin::new(&user, &password.0))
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
