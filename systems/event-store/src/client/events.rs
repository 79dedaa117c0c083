//! The `event-store append` and `event-store read` subcommands, for experiments, scripts and debugging.

use std::error::Error as _;
use std::io::{self, BufRead as _, Write as _};
use std::time::Duration;

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use bytes::Bytes;
use clap::Args;
use events::EventId;
use futures_util::stream;
use history::printable;
use serde::de::IgnoredAny;
use serde_json::{Value, json};
use tokio::sync::mpsc;
use tokio::time::{Instant, sleep, sleep_until};
use tonic::{Code, Request, Status};
use wire::event_store::client::streams::append_req::options::ExpectedStreamRevision;
use wire::event_store::client::streams::read_req::options::{CountOption, FilterOption, StreamOption};
use wire::event_store::client::streams::read_req::stream_options::RevisionOption;
use wire::event_store::client::streams::read_req::{self, all_options, filter_options};
use wire::event_store::client::streams::read_resp::{Content, RecordedEvent};
use wire::event_store::client::streams::streams_client::StreamsClient;
use wire::event_store::client::streams::{AppendReq, Pair, ProposedMessage, ReadReq, append_req};
use wire::event_store::client::{AllStreamPosition, Empty, StreamIdentifier, uuid};
use wire::read_models::moment::At;
use wire::read_models::queries_client::QueriesClient;
use wire::read_models::{LocateRequest, Moment};

use super::time::{moment, shown};
use super::{Channel, Node, REQUEST_TIMEOUT, ahead, connect, error_message, print, print_warnings};
use crate::auth::typos;
use crate::convert;

/// The name of the stream that contains every event.
const ALL: &str = "$all";
/// The delay before an append or a read is retried.
const RETRY_DELAY: Duration = Duration::from_millis(100);
/// The time for which a read is retried if `--url` lists several nodes.
const FAILOVER_TIMEOUT: Duration = Duration::from_secs(3);
/// The maximum number of input lines per append. The next constant limits their approximate total size, in
/// bytes.
const MAX_BATCH_EVENTS: usize = 100;
const MAX_BATCH_BYTES: usize = 256 << 10;

#[derive(Args, Clone, Debug)]
pub(crate) struct Append {
    /// Stream to append to
    stream: String,
    /// Event type
    #[arg(value_name = "TYPE")]
    kind: String,
    /// Data of a single event, usually JSON [default: one event per line of standard input]
    #[arg(allow_hyphen_values = true)]
    data: Option<String>,
    #[command(flatten)]
    node: Node,
}

#[derive(Args, Clone, Debug)]
pub(crate) struct Read {
    /// Stream to read; `$all` reads all events, `$ce-order` a category, `$et-placed` a type, and a prefix
    /// such as `order-*` all matching streams, including deleted ones
    stream: String,
    /// Start at this revision, or at this position when reading several streams
    #[arg(long, value_name = "REVISION")]
    from: Option<u64>,
    /// Stop at this revision or position
    #[arg(long, value_name = "REVISION", conflicts_with = "follow")]
    to: Option<u64>,
    /// Read the stream as it was at this time, such as 2026-11-22T10:00:00Z, or just after the event at this
    /// position in `$all`
    #[arg(long, value_name = "TIME|POSITION", value_parser = moment, conflicts_with = "follow")]
    as_of: Option<At>,
    /// Keep printing new events until interrupted
    #[arg(long)]
    follow: bool,
    #[command(flatten)]
    node: Node,
}

/// The error of a failed append.
struct Failed {
    why: String,
    /// True if the server rejected the append. False if the outcome is unknown.
    is_rejected: bool,
}

/// The reason why a read ended early.
enum ReadError {
    Request(Status),
    Other(String),
}

/// Prefixes an error message with the number of events that were already appended, if any.
fn after(count: usize, why: &str) -> String {
    if count == 0 { why.to_owned() } else { format!("after {count} events: {why}") }
}

fn is_json(text: &str) -> bool {
    serde_json::from_str::<IgnoredAny>(text).is_ok()
}

/// True if the error is transient, so a retry may succeed. The failed request may or may not have taken
/// effect.
pub(super) fn is_transient(status: &Status) -> bool {
    // `not-leader` means that the node can't reach a leader right now, which is transient.
    if status.metadata().get("exception").is_some_and(|name| name == "not-leader") {
        return true;
    }
    matches!(status.code(), Code::Unavailable | Code::DeadlineExceeded | Code::Cancelled | Code::Unknown)
}

pub(super) fn name(stream: &str) -> StreamIdentifier {
    StreamIdentifier { stream_name: stream.to_owned().into() }
}

/// Builds the messages of one append. Each event gets a new ID.
pub(super) fn append_requests(
    stream: &str,
    expected: ExpectedStreamRevision,
    kind: &str,
    data: Vec<String>,
) -> Vec<AppendReq> {
    let options = append_req::Options {
        stream_identifier: Some(name(stream)),
        expected_stream_revision: Some(expected),
    };
    let event = |data: String| {
        let content = if is_json(&data) { "application/json" } else { "application/octet-stream" };
        let metadata = [("type", kind), ("content-type", content)];
        append_req::Content::ProposedMessage(ProposedMessage {
            id: Some(convert::shown(EventId(rand::random()), true)),
            metadata: metadata
                .map(|(key, value)| Pair { key: key.into(), value: value.to_owned().into() })
                .into(),
            custom_metadata: Bytes::new(),
            data: data.into(),
        })
    };
    let events = data.into_iter().map(event);
    std::iter::once(append_req::Content::Options(options))
        .chain(events)
        .map(|content| AppendReq { content: Some(content) })
        .collect()
}

impl Append {
    pub(super) async fn run(self) -> Result<String, String> {
        let mut client = StreamsClient::new(connect(&self.node).await?);
        if let Some(data) = &self.data {
            let position = self.append(&mut client, vec![data.clone()]).await.map_err(|failed| failed.why)?;
            return Ok(format!("{}: appended at position {position}", self.stream));
        }
        // Read standard input on a separate thread, so that blocking on it doesn't stall the connection.
        let (sender, mut input) = mpsc::channel(MAX_BATCH_EVENTS);
        std::thread::spawn(move || {
            let mut lines = io::stdin().lock().lines();
            while let Some(line) = lines.next()
                && sender.blocking_send(line).is_ok()
            {}
        });
        let mut count = 0;
        let mut position = 0;
        let mut non_json_count = 0;
        let mut next = None;
        loop {
            let first = match next.take() {
                Some(line) => Some(line),
                None => input.recv().await,
            };
            let Some(first) = first else { break };
            let mut lines = Vec::new();
            let mut size = 0;
            let mut line = Some(first);
            while let Some(found) = line {
                let found: String = found.map_err(|why| after(count, &format!("standard input: {why}")))?;
                size += found.len();
                if !lines.is_empty() && size > MAX_BATCH_BYTES {
                    next = Some(Ok(found));
                    break;
                }
                // Strip the byte order mark that some editors put at the start of a file.
                let data = found.strip_prefix('\u{feff}').unwrap_or(&found).trim_end_matches('\r');
                if !data.trim().is_empty() {
                    non_json_count += usize::from(!is_json(data));
                    lines.push(data.to_owned());
                }
                line = if lines.len() < MAX_BATCH_EVENTS { input.try_recv().ok() } else { None };
            }
            if lines.is_empty() {
                continue;
            }
            let more = lines.len();
            position = match self.append(&mut client, lines.clone()).await {
                // The batch may have exceeded the server's size limit, so retry its events one at a time.
                Err(failed) if failed.is_rejected && more > 1 => {
                    for (place, line) in lines.into_iter().enumerate() {
                        let appended = self.append(&mut client, vec![line]).await;
                        position = appended.map_err(|failed| after(count + place, &failed.why))?;
                    }
                    position
                }
                Ok(position) => position,
                Err(failed) => return Err(after(count, &failed.why)),
            };
            count += more;
        }
        if non_json_count > 0 {
            // Ignore a failure to print the note, because the events are already stored.
            let _ = writeln!(io::stderr(), "{non_json_count} of them are not JSON, and were stored as text");
        }
        Ok(match count {
            0 => format!("{}: standard input has no events", self.stream),
            _ => format!("{}: {count} events appended, up to position {position}", self.stream),
        })
    }

    /// Appends some events, and returns the position of the last one.
    async fn append(&self, client: &mut StreamsClient<Channel>, data: Vec<String>) -> Result<u64, Failed> {
        use wire::event_store::client::streams::append_resp::{Result as Done, success::PositionOption};
        let warnings: Vec<String> = data
            .iter()
            .filter_map(|event| typos::in_event(self.stream.as_bytes(), event.as_bytes()))
            .collect();
        let parts = append_requests(&self.stream, ExpectedStreamRevision::Any(Empty {}), &self.kind, data);
        // Retries are safe: they reuse the event IDs, so the server deduplicates an append whose response was
        // lost.
        let deadline = Instant::now() + REQUEST_TIMEOUT;
        let response = loop {
            match client.append(stream::iter(parts.clone())).await {
                Ok(response) => break response.into_inner(),
                Err(status) if !is_transient(&status) => {
                    return Err(Failed { why: error_message(&status), is_rejected: true });
                }
                Err(_) if Instant::now() < deadline => {
                    sleep(RETRY_DELAY).await;
                    if self.node.has_alternatives()
                        && let Ok(channel) = connect(&self.node).await
                    {
                        *client = StreamsClient::new(channel);
                    }
                }
                Err(status) => {
                    let why = format!(
                        "{}. The events may or may not have been appended: check the stream before you retry",
                        error_message(&status)
                    );
                    return Err(Failed { why, is_rejected: false });
                }
            }
        };
        print_warnings(warnings);
        match response.result {
            Some(Done::Success(done)) => Ok(match done.position_option {
                Some(PositionOption::Position(position)) => position.commit_position,
                _ => 0,
            }),
            _ => Err(Failed { why: format!("{}: the stream is deleted", self.stream), is_rejected: true }),
        }
    }
}

impl Read {
    /// True if the read goes through `$all`, either directly or with a prefix filter such as `order-*`.
    fn is_of_all(&self) -> bool {
        self.stream == ALL || self.stream.ends_with('*')
    }

    /// True for a server-generated stream of links, such as `$ce-order`. The command prints the events that
    /// they link to.
    fn is_of_links(&self) -> bool {
        let prefixes = ["$ce-", "$et-", "$streams", events::group::STREAM_PREFIX];
        !self.is_of_all() && prefixes.iter().any(|prefix| self.stream.starts_with(prefix))
    }

    fn filter(&self) -> FilterOption {
        let Some(prefix) = self.stream.strip_suffix('*') else { return FilterOption::NoFilter(Empty {}) };
        let expression = filter_options::Expression { prefix: vec![prefix.to_owned()], regex: String::new() };
        FilterOption::Filter(read_req::FilterOptions {
            filter: Some(filter_options::Filter::StreamIdentifier(expression)),
            checkpoint_interval_multiplier: 1,
            window: Some(filter_options::Window::Max(1000)),
        })
    }

    fn source(&self) -> StreamOption {
        if self.is_of_all() {
            use all_options::AllOption::{Position, Start};
            let from = match self.from {
                // `--from` is inclusive, but a subscription starts after the given position, so subtract one
                // with `--follow`.
                Some(from) if from > u64::from(self.follow) => {
                    let from = from - u64::from(self.follow);
                    Position(AllStreamPosition { commit_position: from, prepare_position: from })
                }
                _ => Start(Empty {}),
            };
            return StreamOption::All(read_req::AllOptions { all_option: Some(from) });
        }
        let from = match self.from {
            Some(from) if from > 0 => RevisionOption::Revision(from - u64::from(self.follow)),
            _ => RevisionOption::Start(Empty {}),
        };
        StreamOption::Stream(read_req::StreamOptions {
            stream_identifier: Some(name(&self.stream)),
            revision_option: Some(from),
        })
    }

    pub(super) async fn run(mut self) -> Result<String, String> {
        let mut channel = connect(&self.node).await?;
        let last = match self.as_of {
            Some(at) => {
                ahead::warn(channel.clone(), self.as_of).await;
                let request = LocateRequest { moment: Some(Moment { at: Some(at) }) };
                let located = QueriesClient::new(channel.clone()).locate(request).await;
                located.map_err(|status| error_message(&status))?.into_inner().position
            }
            None => u64::MAX,
        };
        let mut next = None;
        let deadline = Instant::now() + FAILOVER_TIMEOUT;
        loop {
            let started = Instant::now();
            let status = match self.print_events(channel, last, &mut next).await {
                Ok(()) => return Ok(String::new()),
                Err(ReadError::Other(why)) => return Err(why),
                Err(ReadError::Request(status)) => status,
            };
            let why = match next {
                Some(next) if self.follow => {
                    format!("{}; continue with --from {next}", error_message(&status))
                }
                _ => error_message(&status),
            };
            // Fail over on a transient error or a broken connection. Only transport errors have a `source`.
            let has_node_failed = is_transient(&status) || status.source().is_some();
            // `--follow` can always resume. A plain read is retried only until the deadline, and only if it
            // hasn't received an event yet.
            let may_retry = self.follow || (next.is_none() && Instant::now() < deadline);
            if !(may_retry && has_node_failed && self.node.has_alternatives()) {
                return Err(why);
            }
            sleep_until(started + RETRY_DELAY).await;
            channel = connect(&self.node).await.map_err(|error| format!("{error}; {why}"))?;
            self.from = next.or(self.from);
        }
    }

    /// Prints the events up to position `last`, and keeps `next` at the revision or position at which to
    /// continue.
    async fn print_events(
        &self,
        channel: Channel,
        last: u64,
        next: &mut Option<u64>,
    ) -> Result<(), ReadError> {
        let subscription = CountOption::Subscription(read_req::SubscriptionOptions {});
        let options = read_req::Options {
            stream_option: Some(self.source()),
            count_option: Some(if self.follow { subscription } else { CountOption::Count(u64::MAX) }),
            filter_option: Some(self.filter()),
            resolve_links: self.is_of_links(),
            ..read_req::Options::default()
        };
        let mut client = StreamsClient::new(channel).max_decoding_message_size(64 << 20);
        let request = Request::new(ReadReq { options: Some(options) });
        let mut messages = client.read(request).await.map_err(ReadError::Request)?.into_inner();
        loop {
            let message = messages.message().await.map_err(ReadError::Request)?;
            let Some(message) = message else { break };
            let (event, link) = match message.content {
                Some(Content::CaughtUp(_)) if next.is_none() => {
                    // Print the note to stderr, so that stdout contains only JSON events.
                    let _ = writeln!(io::stderr(), "{}: no events yet", printable(&self.stream));
                    continue;
                }
                Some(Content::Event(event)) => (event.event, event.link),
                Some(Content::StreamNotFound(_)) => {
                    return Err(ReadError::Other(format!("there is no stream `{}`", self.stream)));
                }
                _ => continue,
            };
            let Some(read) = link.as_ref().or(event.as_ref()) else { continue };
            let place = if self.is_of_all() { read.commit_position } else { read.stream_revision };
            if read.commit_position > last || self.to.is_some_and(|to| place > to) {
                break;
            }
            *next = Some(place + 1);
            // The target of a link may be hidden or deleted. If the link reports a deletion, print the link
            // itself.
            let Some(event) = event.or(link.filter(is_deletion_link)) else { continue };
            if !print(&line(event).to_string()).map_err(|why| ReadError::Other(why.to_string()))? {
                break;
            }
        }
        Ok(())
    }
}

fn is_deletion_link(link: &RecordedEvent) -> bool {
    serde_json::from_slice::<Value>(&link.custom_metadata)
        .is_ok_and(|metadata| metadata.get("$deleted").is_some())
}

/// Returns the value of the event's metadata field `name`, or an empty string if it is missing.
fn find(event: &RecordedEvent, name: &str) -> String {
    let pair = event.metadata.iter().find(|pair| pair.key == name);
    pair.map_or_else(String::new, |pair| String::from_utf8_lossy(&pair.value).into_owned())
}

/// The time of an event, in nanoseconds.
pub(super) fn created(event: &RecordedEvent) -> u64 {
    find(event, "created").parse::<u64>().unwrap_or(0) * 100
}

/// Converts an event to the JSON object that `event-store read` prints.
fn line(event: RecordedEvent) -> Value {
    let id = match event.id.as_ref().and_then(|id| id.value.as_ref()) {
        Some(uuid::Value::String(id)) => id.clone(),
        _ => String::new(),
    };
    let kind = find(&event, "type");
    let nanoseconds = created(&event);
    let mut line = json!({
        "position": event.commit_position,
        "stream": String::from_utf8_lossy(&event.stream_identifier.unwrap_or_default().stream_name),
        "revision": event.stream_revision,
        "time": shown(nanoseconds),
        "type": kind,
        "id": id,
    });
    add(&mut line, "data", &event.data);
    if !event.custom_metadata.is_empty() {
        add(&mut line, "metadata", &event.custom_metadata);
    }
    line
}

/// Sets the field `name` to `bytes`, as JSON if they parse and as a string otherwise. Invalid UTF-8 is
/// converted lossily, and the exact bytes are added as `{name}_base64`.
fn add(line: &mut Value, name: &str, bytes: &[u8]) {
    line[name] =
        serde_json::from_slice(bytes).unwrap_or_else(|_| Value::from(String::from_utf8_lossy(bytes)));
    if std::str::from_utf8(bytes).is_err() {
        line[format!("{name}_base64")] = STANDARD.encode(bytes).into();
    }
}
