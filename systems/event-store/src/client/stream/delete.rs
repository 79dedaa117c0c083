//! `event-store delete`: soft-deletes or tombstones a stream.

use clap::Args;
use history::printable;
use tonic::Status;
use wire::event_store::client::Empty;
use wire::event_store::client::streams::{DeleteReq, TombstoneReq, delete_req, tombstone_req};

use super::{Client, connect, is_exception, no_stream, reject_virtual, stream_name, write_failure};
use crate::client::events::name;
use crate::client::{Node, SubcommandError};

const AFTER_HELP: &str = "\
A delete can't be undone. The events stay in `$all` and on disk until you run `event-store scavenge`.

Examples:
  event-store delete user-1
  event-store delete user-1 --tombstone

Exit codes:
  0    success
  254  wrong arguments
  1    anything else";

#[derive(Args, Clone, Debug)]
#[command(after_help = AFTER_HELP)]
pub(crate) struct Delete {
    /// Stream to delete
    #[arg(value_parser = stream_name)]
    stream: String,
    /// Also reject all future appends to the stream
    #[arg(long)]
    tombstone: bool,
    #[command(flatten)]
    node: Node,
}

impl Delete {
    pub(crate) async fn run(self) -> Result<String, SubcommandError> {
        reject_virtual(&self.stream, "delete")?;
        let mut client = connect(&self.node).await?;
        let result = if self.tombstone {
            self.write_tombstone(&mut client).await
        } else {
            self.soft_delete(&mut client).await
        };
        let stream = printable(&self.stream);
        let action = if self.tombstone { "tombstoned" } else { "deleted" };
        match result {
            Ok(()) => Ok(format!("{stream}: {action}")),
            Err(status) if is_exception(&status, "stream-deleted") => {
                Ok(format!("{stream}: already {action}"))
            }
            Err(status) if is_exception(&status, "wrong-expected-version") => Err(no_stream(&self.stream)),
            // Don't retry. If the first attempt succeeded, a second one could delete newer events.
            Err(status) => Err(write_failure(&status)),
        }
    }

    async fn soft_delete(&self, client: &mut Client) -> Result<(), Status> {
        let expected = delete_req::options::ExpectedStreamRevision::StreamExists(Empty {});
        let options = delete_req::Options {
            stream_identifier: Some(name(&self.stream)),
            expected_stream_revision: Some(expected),
        };
        client.delete(DeleteReq { options: Some(options) }).await.map(drop)
    }

    async fn write_tombstone(&self, client: &mut Client) -> Result<(), Status> {
        use tombstone_req::options::ExpectedStreamRevision::{Any, StreamExists};
        let request = |expected| TombstoneReq {
            options: Some(tombstone_req::Options {
                stream_identifier: Some(name(&self.stream)),
                expected_stream_revision: Some(expected),
            }),
        };
        // Require the stream to exist. Otherwise, the command would report success for a misspelled name.
        match client.tombstone(request(StreamExists(Empty {}))).await {
            // `StreamExists` fails for a soft-deleted stream, which can still be tombstoned. Retry without
            // that expectation.
            Err(status) if is_exception(&status, "stream-deleted") => {
                client.tombstone(request(Any(Empty {}))).await.map(drop)
            }
            result => result.map(drop),
        }
    }
}
