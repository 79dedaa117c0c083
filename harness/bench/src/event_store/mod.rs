//! A benchmark of `event-store`, compared with Redis streams on the same machine.
//!
//! Both systems fsync before responding. The speed of a shared machine varies from minute to minute, so they
//! take turns under load, and we report the median ratio of adjacent turns.

pub(crate) mod flags;

use std::collections::BTreeMap;
use std::fmt;
use std::net::SocketAddr;
use std::path::PathBuf;
use std::time::Duration;

use bytes::{Bytes, BytesMut};
use futures_util::future::{BoxFuture, join_all};
use history::text::count;
use runner::Error;
use runner::clients::etcd::channel;
use runner::clients::kurrent;
use runner::clients::redis::resp;
use runner::cluster::Cluster;
use runner::results::figures::median;
use serde::Serialize;
use tokio::io::AsyncWriteExt as _;
use tokio::net::TcpStream;
use tokio::sync::mpsc;
use tokio::task::block_in_place;
use tokio::time::Instant;
use wire::event_store::client::streams::batch_append_req::options::ExpectedStreamPosition;
use wire::event_store::client::streams::streams_client::StreamsClient;
use wire::event_store::client::streams::{
    BatchAppendReq, Pair, ProposedMessage, batch_append_req, batch_append_resp,
};
use wire::event_store::client::{Empty, StreamIdentifier, Uuid, uuid};
use workload::redis::RedisResponse;

/// The size of an event's data, in bytes.
const DATA: usize = 256;
/// The number of event streams that the appends are spread over.
const STREAMS: u64 = 1000;
/// The number of event IDs that are reserved for each turn. The store would treat a reused ID as a retry.
const IDS_PER_TURN: u64 = 1 << 40;

/// The settings of the benchmark.
#[derive(Clone, Debug)]
pub(crate) struct Bench {
    /// The number of nodes of the event store.
    pub nodes: u16,
    /// Whether Redis is measured too.
    pub with_redis: bool,
    /// The duration of each append measurement.
    pub turn: Duration,
    /// The number of measurements per system for each row of the results.
    pub rounds: usize,
    /// The directory for the nodes' data.
    pub out: PathBuf,
}

/// The results of the benchmark.
#[derive(Clone, PartialEq, Debug, Serialize)]
pub(crate) struct Table {
    /// The number of nodes of the event store.
    pub(crate) nodes: u16,
    /// One row per measured load, such as single-event appends or reading all events.
    pub(crate) rows: Vec<Row>,
}

/// The medians for one load, in events per second.
#[derive(Clone, PartialEq, Debug, Serialize)]
pub(crate) struct Row {
    /// A description of the load, such as `reading all events`.
    pub(crate) load: String,
    /// The event store's throughput.
    pub(crate) event_store: f64,
    /// Redis's throughput, if it was measured.
    pub(crate) redis: Option<f64>,
    /// The event store's throughput divided by Redis's, as the median over back-to-back measurements.
    pub(crate) ratio: Option<f64>,
}

/// A load of `open` concurrent appends with `events` events each.
#[derive(Clone, Copy, Debug)]
struct Load {
    events: u64,
    open: usize,
}

const LOADS: [Load; 2] = [Load { events: 1, open: 64 }, Load { events: 100, open: 16 }];

impl fmt::Display for Load {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "appends of {}, {} concurrently", count(self.events, "event"), self.open)
    }
}

impl fmt::Display for Table {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let nodes = count(self.nodes, "node");
        let mut rows =
            vec![[format!("events/s, {nodes}").as_str(), "event-store", "redis", "ratio"].map(String::from)];
        let shown = |number: Option<f64>, digits: usize| {
            number.map_or_else(|| "-".to_owned(), |number| format!("{number:.digits$}"))
        };
        for Row { load, event_store, redis, ratio } in &self.rows {
            rows.push([load.clone(), format!("{event_store:.0}"), shown(*redis, 0), shown(*ratio, 2)]);
        }
        writeln!(f, "{}", history::text::table(rows, &[1, 2, 3]).join("\n"))
    }
}

async fn start(bench: &Bench, system: &str, nodes: u16) -> Result<(Cluster, SocketAddr), Error> {
    // The system's settings for tests apply, which make Redis fsync before each response.
    let plan = crate::turns::plan(system, nodes, BTreeMap::new(), &bench.out)?;
    let cluster = crate::turns::start(&plan).await?;
    let leader = cluster.probes().current_leader().await.map(|seen| seen.leader);
    let addresses = cluster.addresses();
    let address = leader.and_then(|leader| addresses.get(&leader)).or(addresses.values().next());
    let address = *address.expect("a cluster has a node");
    Ok((cluster, address))
}

/// Runs the benchmark, reporting progress to `progress` before each row.
pub(crate) fn bench<'a>(
    bench: &'a Bench,
    progress: impl Fn(&str) + Send + Sync + 'a,
) -> BoxFuture<'a, Result<Table, Error>> {
    Box::pin(async move {
        progress("starting event-store");
        let (ours, store) = start(bench, "event-store", bench.nodes).await?;
        let peer = if bench.with_redis { Some(start(bench, "redis", 1).await?) } else { None };
        let mut rows = Vec::new();
        let failed = |what: String| Error::Fill { system: "event-store".to_owned(), what };
        let mut first = 0;
        for load in LOADS {
            progress(&load.to_string());
            let (mut own, mut others, mut ratios) = (Vec::new(), Vec::new(), Vec::new());
            for round in 0..bench.rounds {
                let redis_turn = async || {
                    let Some((_, address)) = &peer else { return Ok(None) };
                    let speed = on_worker(add(*address, load, bench.turn)).await;
                    speed.map(Some).map_err(|source| Error::Machine { what: "a connection to Redis", source })
                };
                // Alternate which system goes first, because a turn leaves background work behind.
                let is_redis_first = round % 2 == 1;
                let before = if is_redis_first { redis_turn().await? } else { None };
                let speed = on_worker(append(store, load, bench.turn, first)).await.map_err(failed)?;
                first += IDS_PER_TURN;
                let other = if is_redis_first { before } else { redis_turn().await? };
                own.push(speed);
                others.extend(other);
                ratios.extend(other.map(|other| speed / other));
            }
            let (redis, ratio) = (median(others), median(ratios));
            rows.push(Row { load: load.to_string(), event_store: median(own).unwrap_or(0.0), redis, ratio });
        }
        progress("reading all events");
        let mut speeds = Vec::new();
        for _ in 0..bench.rounds {
            speeds.push(on_worker(read(store)).await.map_err(failed)?);
        }
        let event_store = median(speeds).unwrap_or(0.0);
        rows.push(Row { load: "reading all events".to_owned(), event_store, redis: None, ratio: None });
        for mut cluster in std::iter::once(ours).chain(peer.map(|(cluster, _)| cluster)) {
            block_in_place(|| cluster.stop());
        }
        Ok(Table { nodes: bench.nodes, rows })
    })
}

/// Runs a client on the runtime's worker thread, which also serves its sockets. On another thread, each
/// response would cost a wakeup, and the client would take CPU time from the server.
async fn on_worker<T: Send + 'static>(client: impl Future<Output = T> + Send + 'static) -> T {
    tokio::spawn(client).await.expect("a client doesn't panic")
}

fn id(number: u64) -> Uuid {
    let halves = uuid::Structured { most_significant_bits: 1, least_significant_bits: number.cast_signed() };
    Uuid { value: Some(uuid::Value::Structured(halves)) }
}

fn request(load: Load, first: u64, data: &Bytes) -> BatchAppendReq {
    let pair = |(key, value): (&'static str, &'static str)| Pair { key: key.into(), value: value.into() };
    let event = |event| ProposedMessage {
        id: Some(id(event)),
        metadata: [("type", "measured"), ("content-type", "application/json")].map(pair).into(),
        custom_metadata: Bytes::new(),
        data: data.clone(),
    };
    let stream = format!("s{}", first / load.events % STREAMS);
    BatchAppendReq {
        correlation_id: Some(id(first)),
        options: Some(batch_append_req::Options {
            stream_identifier: Some(StreamIdentifier { stream_name: stream.into() }),
            expected_stream_position: Some(ExpectedStreamPosition::Any(Empty {})),
            absolute_deadline: None,
            deadline: None,
        }),
        proposed_messages: (first..first + load.events).map(event).collect(),
        is_final: true,
    }
}

/// Appends over a single streaming call for the duration `turn`, and returns the acknowledged events per
/// second. `first` is the ID of the next event.
async fn append(address: SocketAddr, load: Load, turn: Duration, mut first: u64) -> Result<f64, String> {
    let data = Bytes::from(vec![b'1'; DATA]);
    let (requests, sent) = mpsc::channel(load.open);
    let mut next = async || {
        let request = request(load, first, &data);
        first += load.events;
        requests.send(request).await.map_err(|_| "the call has ended".to_owned())
    };
    for _ in 0..load.open {
        next().await?;
    }
    let sent = futures_util::stream::unfold(sent, |mut sent| async { Some((sent.recv().await?, sent)) });
    let mut client = StreamsClient::new(channel(address));
    let responses = client.batch_append(sent).await.map_err(|why| why.to_string())?;
    let mut responses = responses.into_inner();
    let (began, mut done) = (Instant::now(), 0_u32);
    while began.elapsed() < turn {
        match responses.message().await.map_err(|why| why.to_string())?.and_then(|response| response.result) {
            Some(batch_append_resp::Result::Success(_)) => done += 1,
            other => return Err(format!("unexpected response to an append: {other:?}")),
        }
        next().await?;
    }
    let events = f64::from(done) * f64::from(u32::try_from(load.events).unwrap_or(u32::MAX));
    Ok(events / began.elapsed().as_secs_f64())
}

/// Runs the load against Redis streams, with one connection per concurrent append. Returns events per second.
async fn add(address: SocketAddr, load: Load, turn: Duration) -> std::io::Result<f64> {
    let data = Bytes::from(vec![b'1'; DATA]);
    let began = Instant::now();
    let clients = (0..load.open).map(async |client| {
        let mut stream = TcpStream::connect(address).await?;
        stream.set_nodelay(true)?;
        let key = Bytes::from(format!("s{client}"));
        let mut read = BytesMut::new();
        let mut done = 0_u32;
        let words = [Bytes::from("XADD"), key, Bytes::from("*"), Bytes::from("data"), data.clone()];
        let mut commands = BytesMut::new();
        (0..load.events).for_each(|_| resp::encode(&words, &mut commands));
        while began.elapsed() < turn {
            stream.write_all(&commands).await?;
            for _ in 0..load.events {
                match resp::receive(&mut stream, &mut read).await? {
                    RedisResponse::Reply(_) => done += 1,
                    RedisResponse::Error(why) => return Err(std::io::Error::other(why)),
                }
            }
        }
        Ok::<u32, std::io::Error>(done)
    });
    let done: u32 = join_all(clients).await.into_iter().sum::<std::io::Result<u32>>()?;
    Ok(f64::from(done) / began.elapsed().as_secs_f64())
}

/// Reads all events, and returns how many arrived per second.
async fn read(address: SocketAddr) -> Result<f64, String> {
    let mut client = StreamsClient::new(channel(address));
    let began = Instant::now();
    let request = kurrent::read(&history::Key::new(checker::events::ALL), None);
    let response = client.read(request).await.map_err(|why| why.to_string())?;
    let (mut messages, mut count) = (response.into_inner(), 0_u32);
    while messages.message().await.map_err(|why| why.to_string())?.is_some() {
        count += 1;
    }
    Ok(f64::from(count) / began.elapsed().as_secs_f64())
}
