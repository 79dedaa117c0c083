//! Benchmarks projections on a real server:
//! `cargo run --release -p event-store --features measure --example projection_speed -- [EVENTS] [KEYS]`.
//!
//! It fills a store with 256-byte events, and times how long new projections take to process them all. If
//! `sqlite3` is installed, it also times an equivalent SQL query for comparison.
#![expect(clippy::print_stdout, reason = "a measurement, not a part of the product")]
#![expect(clippy::unwrap_used, reason = "a measurement that fails has no result")]
#![expect(clippy::cast_precision_loss, clippy::cast_possible_truncation, reason = "figures for people")]
#![expect(clippy::cast_sign_loss, reason = "figures for people")]

use std::fs::File;
use std::io::{BufWriter, Write as _};
use std::path::Path;
use std::process::{Child, Command, ExitCode, Stdio};
use std::time::{Duration, Instant};

use events::{Event, EventId};
use projections::{Changes, Codes, Projection};
use serde::Deserialize;
use tokio::time::{sleep, sleep_until};
use tonic::Request;
use tonic::metadata::MetadataValue;
use tonic::transport::{Channel, Endpoint};
use wire::event_store::client::streams::append_req::options::ExpectedStreamRevision;
use wire::event_store::client::streams::streams_client::StreamsClient;
use wire::event_store::client::streams::{AppendReq, Pair, ProposedMessage, append_req, append_resp};
use wire::event_store::client::{Empty, StreamIdentifier, Uuid, uuid};
use wire::read_models::moment::At;
use wire::read_models::projections_client::ProjectionsClient;
use wire::read_models::queries_client::QueriesClient;
use wire::read_models::{Action, ChangeRequest, CreateRequest, GetRequest, ListRequest, Moment, Wanted};

const PORT: &str = "21139";
const BATCH_SIZE: u64 = 1_000;
const RULES: &str =
    "name = 'rules'\n[[rule]]\ntype = 'paid'\nkey = 'data.account'\nsum.total = 'data.amount'";

/// Reads every event, and does nothing with it.
struct Scan;

impl Projection for Scan {
    fn apply(&self, _: &Event, _: &mut Changes<'_>) -> Result<(), String> {
        Ok(())
    }
}

/// The Rust equivalent of `RULES`: sums the paid amounts per account.
struct Sum;

#[derive(Deserialize)]
struct Paid<'a> {
    account: &'a str,
    amount: i64,
}

impl Projection for Sum {
    fn apply(&self, event: &Event, changes: &mut Changes<'_>) -> Result<(), String> {
        if event.sent.kind == "paid" {
            let paid: Paid<'_> = serde_json::from_slice(&event.sent.data).map_err(|why| why.to_string())?;
            changes.add(paid.account, "total", paid.amount);
        }
        Ok(())
    }
}

fn data(number: u64, keys: u64) -> String {
    let account = number.wrapping_mul(0x9E37_79B9_7F4A_7C15) % keys;
    let start = format!(r#"{{"account":"a{account:07}","amount":{},"note":""#, number % 1_000);
    format!("{start}{}\"}}", "x".repeat(254 - start.len()))
}

fn main() -> ExitCode {
    let arguments: Vec<_> = std::env::args_os().collect();
    if arguments.get(1).is_some_and(|word| word == "--port") {
        return event_store::main_with(Codes::default().with("scan", Scan).with("sum", Sum), arguments);
    }
    let number = |place: usize, usual| {
        arguments.get(place).and_then(|given| given.to_str()).map_or(usual, |given| given.parse().unwrap())
    };
    let (events, keys) = (number(1, 1_000_000), number(2, 10_000));
    tokio::runtime::Runtime::new().unwrap().block_on(measure(events, keys));
    ExitCode::SUCCESS
}

fn serve(directory: &Path) -> Child {
    let mut command = Command::new(std::env::current_exe().unwrap());
    let data = directory.join("data");
    command.args(["--port", PORT, "--data-dir"]).arg(data).stderr(Stdio::null()).spawn().unwrap()
}

async fn measure(events: u64, keys: u64) {
    let directory = tempfile::tempdir().unwrap();
    let mut server = serve(directory.path());
    let channel = Endpoint::from_shared(format!("http://127.0.0.1:{PORT}")).unwrap().connect_lazy();
    let mut store = Store { streams: StreamsClient::new(channel.clone()), keys };
    while store.append("warm-up", 0..1).await.is_none() {
        sleep(Duration::from_millis(20)).await;
    }
    let begin = Instant::now();
    for first in (0..events).step_by(BATCH_SIZE as usize) {
        store.append("payments", first..events.min(first + BATCH_SIZE)).await.unwrap();
    }
    let rate = |begin: Instant| format!("{:.0} events/s", events as f64 / begin.elapsed().as_secs_f64());
    println!("append, {BATCH_SIZE} per batch   {}", rate(begin));
    let mut projections = ProjectionsClient::new(channel.clone());
    let all =
        [("scan", "name = 'scan'\ncode = 'scan'"), ("Rust", "name = 'rust'\ncode = 'sum'"), ("rules", RULES)];
    // Run the scan twice, because the first run only warms the cache.
    for (what, definition) in [all[0]].into_iter().chain(all) {
        let begin = Instant::now();
        let name = projections.create(CreateRequest { definition: definition.to_owned() }).await.unwrap();
        until_complete(&mut projections, events).await;
        println!("{what:<24} {}", rate(begin));
        if what != "rules" {
            let request = ChangeRequest { name: name.into_inner().name, action: Action::Delete.into() };
            projections.change(request).await.unwrap();
        }
    }
    sqlite(directory.path(), events, keys);
    let mut queries = QueriesClient::new(channel.clone());
    let mut took = Vec::new();
    for number in 0..200 {
        let position = 1 + number * 0x9E37_79B9 % events;
        let at = Some(Moment { at: Some(At::Position(position)) });
        let begin = Instant::now();
        queries.get(get(position, keys, 0, at)).await.unwrap();
        took.push(begin.elapsed());
    }
    println!("query about the past     {}", quantiles(took));
    println!("lag at 10,000 events/s   {}", quantiles(lag(&mut store, channel).await));
    server.kill().unwrap();
    server.wait().unwrap();
    let begin = Instant::now();
    server = serve(directory.path());
    while queries.get(get(1, keys, 0, None)).await.is_err() {
        sleep(Duration::from_millis(5)).await;
    }
    println!("start until a query      {:?}", begin.elapsed());
    let status = std::fs::read_to_string(format!("/proc/{}/status", server.id())).unwrap();
    println!(
        "memory                  {}",
        status.lines().find_map(|line| line.strip_prefix("VmRSS:")).unwrap()
    );
    let size =
        Command::new("du").args(["-sh"]).arg(directory.path().join("data/projections")).output().unwrap();
    println!(
        "state files              {}",
        String::from_utf8_lossy(&size.stdout).split('\t').next().unwrap()
    );
    server.kill().unwrap();
    server.wait().unwrap();
}

fn get(number: u64, keys: u64, after: u64, as_of: Option<Moment>) -> GetRequest {
    let account = number.wrapping_mul(0x9E37_79B9_7F4A_7C15) % keys;
    let state = Some(Wanted { projection: "rules".to_owned(), after, as_of });
    GetRequest { state, key: format!("a{account:07}") }
}

async fn until_complete(projections: &mut ProjectionsClient<Channel>, events: u64) {
    loop {
        let list = projections.list(ListRequest::default()).await.unwrap().into_inner();
        if !list.projections.is_empty() && list.projections.iter().all(|one| one.position >= events) {
            return;
        }
        sleep(Duration::from_millis(10)).await;
    }
}

/// Measures the delay from each append's acknowledgement until a query sees it, at 10,000 events per second.
async fn lag(store: &mut Store, channel: Channel) -> Vec<Duration> {
    let (mut queries, mut took) = (QueriesClient::new(channel), Vec::new());
    let begin = tokio::time::Instant::now();
    for number in 0..1_000 {
        sleep_until(begin + Duration::from_millis(5) * number).await;
        let position = store.append("live", 0..50).await.unwrap();
        let acknowledged = Instant::now();
        let mut request = Request::new(get(1, store.keys, position, None));
        request.metadata_mut().insert("requires-leader", MetadataValue::from_static("false"));
        queries.get(request).await.unwrap();
        took.push(acknowledged.elapsed());
    }
    took
}

fn quantiles(mut all: Vec<Duration>) -> String {
    all.sort_unstable();
    let at = |share: f64| all[((all.len() - 1) as f64 * share) as usize];
    format!("median {:.1?}, p99 {:.1?}, max {:.1?}", at(0.5), at(0.99), at(1.0))
}

/// Loads the same events into `sqlite3`, and times the per-account sum as a baseline.
fn sqlite(directory: &Path, events: u64, keys: u64) {
    let run = |sql: &str| {
        let output =
            Command::new("sqlite3").arg(directory.join("events.db")).arg(sql).stderr(Stdio::null()).output();
        output.is_ok_and(|output| output.status.success())
    };
    let mut lines = BufWriter::new(File::create(directory.join("events.txt")).unwrap());
    for number in 0..events {
        writeln!(lines, "{}", data(number, keys)).unwrap();
    }
    lines.flush().unwrap();
    let file = directory.join("events.txt");
    let import = format!(".separator \"\\t\" \"\\n\"\n.import '{}' events", file.display());
    let import = ["CREATE TABLE events (data TEXT)", ".mode ascii", &import].map(str::to_owned);
    let sqlite = Command::new("sqlite3").arg(directory.join("events.db")).stdin(Stdio::piped()).spawn();
    let Ok(mut child) = sqlite else { return println!("SQLite                   not installed") };
    child
        .stdin
        .take()
        .unwrap()
        .write_all((import[0].clone() + ";\n" + &import[1..].join("\n")).as_bytes())
        .unwrap();
    child.wait().unwrap();
    let sum = "SELECT count(*), sum(total) FROM (SELECT sum(json_extract(data, '$.amount')) AS total FROM events GROUP BY json_extract(data, '$.account'))";
    // The first run warms the cache.
    run(sum);
    let begin = Instant::now();
    assert!(run(sum));
    println!("SQLite, full scan        {:.0} events/s", events as f64 / begin.elapsed().as_secs_f64());
}

struct Store {
    streams: StreamsClient<Channel>,
    keys: u64,
}

impl Store {
    /// Appends one generated `paid` event for each number in `numbers`. Returns the position of the last
    /// event, or `None` if the append fails.
    async fn append(&mut self, stream: &str, numbers: std::ops::Range<u64>) -> Option<u64> {
        let options = append_req::Options {
            stream_identifier: Some(StreamIdentifier { stream_name: stream.to_owned().into() }),
            expected_stream_revision: Some(ExpectedStreamRevision::Any(Empty {})),
        };
        let event = |number| {
            let metadata = [("type", "paid"), ("content-type", "application/json")];
            append_req::Content::ProposedMessage(ProposedMessage {
                id: Some(Uuid { value: Some(uuid::Value::String(EventId(rand::random()).to_string())) }),
                metadata: metadata.map(|(key, value)| Pair { key: key.into(), value: value.into() }).into(),
                custom_metadata: bytes::Bytes::new(),
                data: data(number, self.keys).into(),
            })
        };
        let parts: Vec<AppendReq> = std::iter::once(append_req::Content::Options(options))
            .chain(numbers.map(event))
            .map(|content| AppendReq { content: Some(content) })
            .collect();
        let response = self.streams.append(futures_util::stream::iter(parts)).await.ok()?.into_inner();
        let Some(append_resp::Result::Success(done)) = response.result else { return None };
        match done.position_option? {
            append_resp::success::PositionOption::Position(position) => Some(position.commit_position),
            append_resp::success::PositionOption::NoPosition(_) => None,
        }
    }
}
