//! Warns that an `--as-of TIME` query may omit events, if a node's wrong clock gave them future timestamps.

use std::io::Write as _;
use std::time::{SystemTime, UNIX_EPOCH};

use wire::event_store::client::Empty;
use wire::event_store::client::streams::read_req::options::{CountOption, FilterOption, StreamOption};
use wire::event_store::client::streams::read_req::{self, ReadDirection, all_options};
use wire::event_store::client::streams::read_resp::Content;
use wire::event_store::client::streams::streams_client::StreamsClient;
use wire::event_store::client::streams::{ReadReq, ReadResp};
use wire::read_models::moment::At;

use super::Channel;
use super::events::created;
use super::time::shown;

/// The clock skew that is tolerated without a warning, in nanoseconds.
const MAX_SKEW_NANOS: u64 = 10_000_000_000;

/// Warns if the last event's timestamp is later than both `as_of` and the current time. Recent events then
/// have future timestamps, so the result omits them. Prints nothing if the last event can't be read.
pub(super) async fn warn(channel: Channel, as_of: Option<At>) {
    let Some(At::Time(asked)) = as_of else { return };
    let now = SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default().as_nanos();
    let now = u64::try_from(now).unwrap_or(u64::MAX);
    let Some(last) =
        last_time(channel).await.filter(|last| *last > asked.max(now.saturating_add(MAX_SKEW_NANOS)))
    else {
        return;
    };
    let ahead = (last - now) / 1_000_000_000;
    let last = shown(last);
    let _ = writeln!(
        std::io::stderr(),
        "warning: the timestamp of the last event is {last}, {ahead} s ahead of this machine's clock. \
         Events that were appended while a clock was wrong have timestamps that are too late, so this \
         result may omit them; --as-of with a position is exact"
    );
}

/// The time of the last event, in nanoseconds.
async fn last_time(channel: Channel) -> Option<u64> {
    let all = read_req::AllOptions { all_option: Some(all_options::AllOption::End(Empty {})) };
    let options = read_req::Options {
        stream_option: Some(StreamOption::All(all)),
        read_direction: ReadDirection::Backwards.into(),
        count_option: Some(CountOption::Count(1)),
        filter_option: Some(FilterOption::NoFilter(Empty {})),
        ..read_req::Options::default()
    };
    let mut client = StreamsClient::new(channel).max_decoding_message_size(64 << 20);
    let response = client.read(ReadReq { options: Some(options) }).await.ok()?.into_inner().message().await;
    match response.ok()?? {
        ReadResp { content: Some(Content::Event(event)) } => Some(created(&event.event?)),
        _ => None,
    }
}
