//! `event-store verify`: checks all data of a node.

use std::io::Write as _;
use std::path::PathBuf;
use std::time::{Duration, Instant};

use clap::Args;
use projections::Codes;
use wire::read_models::VerifyRequest;
use wire::read_models::projections_client::ProjectionsClient;

use super::{Node, SubcommandError, connect, error_message};
use crate::verify;

/// The minimum interval between progress messages.
const PROGRESS_INTERVAL: Duration = Duration::from_secs(1);

#[derive(Args, Clone, Debug)]
pub(crate) struct Verify {
    /// Data directory of a stopped node [default: verify the running node at --url]
    #[arg(long, value_name = "DIR", conflicts_with = "url")]
    data_dir: Option<PathBuf>,
    #[command(flatten)]
    node: Node,
}

/// Returns a callback that prints the verified position to stderr, at most once per `PROGRESS_INTERVAL`.
fn progress() -> impl FnMut(u64) {
    let mut shown = Instant::now();
    move |position| {
        if shown.elapsed() >= PROGRESS_INTERVAL {
            shown = Instant::now();
            // Keep verifying even if the progress can't be printed.
            let _ = writeln!(std::io::stderr(), "no damage so far, up to position {position}");
        }
    }
}

impl Verify {
    pub(super) async fn run(self, codes: &Codes) -> Result<String, SubcommandError> {
        if let Some(directory) = self.data_dir {
            let mut show = progress();
            let checked = verify::check_directory(&directory, codes, |position| {
                show(position);
                true
            });
            return checked.map_err(|fault| SubcommandError::of_check(&fault));
        }
        let mut client = ProjectionsClient::new(connect(&self.node).await?);
        let messages = client.verify(VerifyRequest {}).await.map_err(|status| error_message(&status))?;
        let mut messages = messages.into_inner();
        let mut show = progress();
        while let Some(message) = messages.message().await.map_err(|status| error_message(&status))? {
            if let Some(fault) = message.fault {
                return Err(SubcommandError::damaged(fault));
            }
            if let Some(report) = message.report {
                return Ok(report);
            }
            show(message.position);
        }
        Err("the node has stopped".to_owned().into())
    }
}
