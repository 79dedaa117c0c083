//! `event-store status`: the role, term and commit index of every member.

use clap::Args;
use node::{BasicLogin, ClusterStatus};

use super::{Node, SubcommandError, print_exactly};

#[derive(Args, Clone, Debug)]
#[command(
    after_help = "Exit codes: 0 a leader and a majority of the voters respond, 1 they don't, 254 wrong arguments."
)]
pub(crate) struct Status {
    #[command(flatten)]
    node: Node,

    /// Print one JSON object
    #[arg(long)]
    json: bool,
}

impl Status {
    /// Prints the status directly instead of returning it, so that it also appears when the command fails
    /// because the cluster is unavailable.
    pub(super) async fn run(self) -> Result<String, SubcommandError> {
        let login = self.node.login().map(|login| BasicLogin::new(&login.user, &login.password.0));
        let status = ClusterStatus::query(self.node.addresses(), self.node.tls(), login.as_ref()).await;
        let status = status.map_err(|error| {
            let hint = if error.is_denied() {
                "check --user and --password-file"
            } else {
                "use --url to ask another node"
            };
            format!("{error}; {hint}")
        })?;
        let text = if self.json { status.to_json() } else { status.to_text() };
        print_exactly(&text).map_err(|error| error.to_string())?;
        if status.is_available() {
            Ok(String::new())
        } else {
            Err("the cluster is unavailable".to_owned().into())
        }
    }
}
