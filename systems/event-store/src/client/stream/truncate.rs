//! `event-store truncate`: hides the oldest events of a stream by raising `$tb` (truncate before) in its
//! metadata.

use clap::Args;
use history::printable;
use serde_json::value::to_raw_value;

use super::metadata::{self, Last};
use super::{connect, no_stream, reject_virtual, stream_name, tombstoned};
use crate::client::{Node, SubcommandError};

const AFTER_HELP: &str = "\
The events stay in `$all` and on disk until you run `event-store scavenge`.

Example:
  event-store truncate user-1 --before 10

Exit codes:
  0    success
  254  wrong arguments
  1    anything else";

#[derive(Args, Clone, Debug)]
#[command(after_help = AFTER_HELP)]
pub(crate) struct Truncate {
    /// Stream to truncate
    #[arg(value_parser = stream_name)]
    stream: String,
    /// Hide the events before this revision
    #[arg(long, value_name = "REVISION")]
    before: u64,
    #[command(flatten)]
    node: Node,
}

impl Truncate {
    pub(crate) async fn run(self) -> Result<String, SubcommandError> {
        let Truncate { stream, before, node } = self;
        reject_virtual(&stream, "truncate")?;

        let mut client = connect(&node).await?;
        let label = printable(&stream);
        let last = match metadata::read_last(&mut client, &stream).await? {
            Last::NoStream => return Err(no_stream(&stream)),
            Last::Tombstoned => return Err(tombstoned(&stream)),
            // Truncate even if all events are hidden. If `$maxCount` or `$maxAge` hides them, raising that
            // limit would make them visible again.
            Last::Hidden { revision } => revision,
            Last::Event(event) => event.stream_revision,
        };
        if before == 0 {
            return Ok(format!(
                "{label}: nothing was changed, because there are no events before revision 0"
            ));
        }
        if before > last + 1 {
            return Err(SubcommandError::usage(format!(
                "`{stream}` ends at revision {last}, so --before {before} would hide future events; use at most {}",
                last + 1
            )));
        }

        let edited = metadata::edit(&mut client, &stream, |metadata| {
            // Never lower `$tb` (truncate before), because that would make hidden events visible again.
            let current: u64 = metadata.get("$tb").and_then(|value| value.get().parse().ok()).unwrap_or(0);
            if current >= before {
                return Ok(format!("{label}: the events before revision {before} are already hidden"));
            }
            metadata.insert("$tb".to_owned(), to_raw_value(&before).expect("a number is JSON"));
            Ok(format!("{label}: truncated before revision {before}"))
        });
        edited.await
    }
}
