//! `event-store status`: the role, term and commit index of every member.

use clap::Args;
use node::ClusterStatus;

use super::{Failure, Node, print_exactly};

#[derive(Args, Clone, Debug)]
#[command(
    after_help = "Exits with 0 if a leader and a majority of the voters respond, and with 1 otherwise."
)]
pub(crate) struct Status {
    #[command(flatten)]
    node: Node,

    /// Print one JSON object
    #[arg(long)]
    json: bool,
}

impl Status {
    /// Prints the status itself, because it is also needed if the command fails.
    pub(super) async fn run(self) -> Result<String, Failure> {
        let status = ClusterStatus::query(self.node.addresses(), self.node.tls()).await;
        let status = status.map_err(|error| format!("{error}; use --url to ask another node"))?;
        let text = if self.json { status.to_json() } else { status.to_text() };
        print_exactly(&text).map_err(|error| error.to_string())?;
        if status.is_available() {
            Ok(String::new())
        } else {
            Err("the cluster is unavailable".to_owned().into())
        }
    }
}
