//! The subcommands `cluster` and `status`.

use std::io::Write as _;
use std::process::ExitCode;

use node::ClusterStatus;
use node::local::{Clients, ClusterCommand, Node, Server};
use node::tls::ClientFlags;
use tonic::transport::Uri;

/// Commands for a running cluster. [`Offline`](crate::args::Offline) is released, so they have their own type.
#[derive(clap::Subcommand, Debug)]
pub(crate) enum Command {
    /// Run a cluster on this machine, and kill, pause, add or remove its nodes
    Cluster(ClusterCommand),
    /// Show the role, term and commit index of every member
    Status(Status),
}

#[derive(clap::Args, Debug)]
#[command(
    after_help = "Exits with 0 if a leader and a majority of the voters respond, and with 1 otherwise."
)]
pub(crate) struct Status {
    /// Client addresses of one or more nodes
    #[arg(long, value_name = "URL,…", value_delimiter = ',', default_value = "127.0.0.1:2379", value_parser = endpoint)]
    endpoints: Vec<Uri>,

    /// Print one JSON object
    #[arg(long)]
    json: bool,

    #[command(flatten)]
    certificates: ClientFlags,
}

/// Accepts an address without a scheme too, as `etcdctl` does.
fn endpoint(text: &str) -> Result<Uri, String> {
    if text.contains("://") { node::urls::uri(text) } else { node::urls::uri(&format!("http://{text}")) }
}

impl Command {
    pub(crate) fn run(self) -> ExitCode {
        match self {
            Command::Cluster(command) => command.run(&RaftNode),
            Command::Status(status) => status.run().unwrap_or_else(|error| {
                node::logs::last_words(&format!("raft-node: {error}"));
                ExitCode::FAILURE
            }),
        }
    }
}

impl Status {
    fn run(&self) -> Result<ExitCode, Box<dyn std::error::Error>> {
        let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build()?;
        let status = runtime.block_on(ClusterStatus::query(&self.endpoints, self.certificates.tls()));
        let status = status.map_err(|error| format!("{error}; use --endpoints to ask another node"))?;
        let text = if self.json { status.to_json() } else { status.to_text() };
        writeln!(std::io::stdout(), "{text}")?;
        Ok(if status.is_available() { ExitCode::SUCCESS } else { ExitCode::FAILURE })
    }
}

struct RaftNode;

impl Server for RaftNode {
    fn name(&self) -> &'static str {
        "raft-node"
    }

    fn default_port(&self) -> u16 {
        2379
    }

    fn address_flags(&self, node: &Node) -> Vec<String> {
        vec![
            format!("--listen-client-urls=http://{}", node.client_address()),
            format!("--listen-peer-urls={}", node.peer_url()),
        ]
    }

    fn examples(&self, clients: &Clients) -> Vec<String> {
        let etcdctl = format!("etcdctl --endpoints {}", clients.addresses);
        vec![format!("{etcdctl} put greeting hello"), format!("{etcdctl} get greeting")]
    }
}
