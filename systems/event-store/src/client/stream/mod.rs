//! `event-store delete`, `truncate` and `acl`, which change one aspect of a stream and keep the rest of its
//! metadata.

mod acl;
mod delete;
mod metadata;
mod truncate;

use tonic::Status;
use wire::event_store::client::streams::streams_client::StreamsClient;

pub(super) use self::acl::Acl;
pub(super) use self::delete::Delete;
pub(super) use self::truncate::Truncate;
use super::events::is_transient;
use super::{Channel, Node, SubcommandError, error_message};

type Client = StreamsClient<Channel>;

async fn connect(node: &Node) -> Result<Client, SubcommandError> {
    Ok(StreamsClient::new(super::connect(node).await?).max_decoding_message_size(64 << 20))
}

/// Parses a stream name argument. Rejects metadata streams (`$$NAME`), because they have no metadata of their
/// own to change.
fn stream_name(name: &str) -> Result<String, &'static str> {
    if name.is_empty() {
        return Err("the name of a stream can't be empty");
    }
    if name.starts_with("$$") {
        return Err("this is a metadata stream; name the stream itself, without the `$$`");
    }
    Ok(name.to_owned())
}

/// Rejects a computed stream such as `$all` or `$ce-order`. It has no events of its own, so deleting or
/// truncating it could report success without hiding anything.
fn reject_virtual(stream: &str, command: &str) -> Result<(), SubcommandError> {
    let has_virtual_prefix = ["$ce-", "$et-", "$idx-"].iter().any(|prefix| stream.starts_with(prefix));
    if has_virtual_prefix || stream == "$all" || stream == "$streams" {
        return Err(SubcommandError::usage(format!(
            "`{stream}` shows the events of other streams; {command} those streams instead"
        )));
    }
    Ok(())
}

fn is_exception(status: &Status, exception: &str) -> bool {
    status.metadata().get("exception").is_some_and(|name| name == exception)
}

fn tombstoned(stream: &str) -> SubcommandError {
    format!("`{stream}` is tombstoned, so it can't be read or changed").into()
}

fn no_stream(stream: &str) -> SubcommandError {
    format!("there is no stream `{stream}`").into()
}

/// Converts a write error to a `SubcommandError`. For a transient error, the message adds that the write may
/// have taken effect.
fn write_failure(status: &Status) -> SubcommandError {
    let why = error_message(status);
    if is_transient(status) {
        return format!("{why}. The change may or may not have been made: check the stream before you retry")
            .into();
    }
    why.into()
}
