//! Benchmarks watches: event latency, memory per idle watch, and the effect of idle watches on put
//! throughput.
//!
//! Watchers and writers talk to the leader. Writers are open-loop, so they keep their rate regardless of
//! responses. Each value identifies when its put was scheduled, so event latency includes the commit.

use std::fmt;
use std::time::Duration;

use bytes::{Buf as _, Bytes};
use futures_util::future::{BoxFuture, try_join_all};
use futures_util::{StreamExt as _, stream};
use runner::Error;
use runner::clients::etcd::channel;
use runner::clients::grpc::PUT;
use runner::results::Latencies;
use runner::results::figures::median;
use serde::Serialize;
use tokio::task::block_in_place;
use tokio::time::{Instant, sleep_until};
use tonic::transport::Channel;
use tonic::{Status, Streaming};
use wire::etcdserverpb::watch_client::WatchClient;
use wire::etcdserverpb::watch_request::RequestUnion;
use wire::etcdserverpb::{PutRequest, WatchCreateRequest, WatchRequest, WatchResponse};

use super::{Bench, Kind, Subject, await_leader};
use crate::turns::order;
use crate::usage::Usage;

/// The number of watches per gRPC stream, and the number of streams per connection.
const PER_STREAM: u32 = 100;
const PER_CONNECTION: usize = 10;
/// The numbers of idle watches and clients in the put throughput comparison.
const IDLE: u32 = 1000;
const CLIENTS: usize = 64;

/// A load for measuring event latency: the numbers of watches and keys, and the total write rate.
#[derive(Clone, Copy, Debug, Serialize)]
struct Scenario {
    watches: u32,
    keys: u32,
    changes_per_second: u32,
}

const SCENARIOS: [Scenario; 2] = [
    Scenario { watches: 10_000, keys: 10_000, changes_per_second: 1000 },
    Scenario { watches: 100, keys: 1, changes_per_second: 100 },
];

#[derive(Clone, Copy, Debug, Serialize)]
struct Delivery {
    #[serde(flatten)]
    scenario: Scenario,
    expected: u32,
    received: u32,
    p99_ms: f64,
}

/// The watch benchmark results for one system.
#[derive(Clone, Debug, Serialize)]
pub(crate) struct WatchFigures {
    system: String,
    bytes_per_idle_watch: u64,
    deliveries: Vec<Delivery>,
    /// Put throughput with idle watches, divided by throughput without them.
    puts_beside_idle_watches: Option<f64>,
}

impl fmt::Display for WatchFigures {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        writeln!(f, "{}", self.system)?;
        for Delivery {
            scenario: Scenario { watches, keys, changes_per_second },
            expected,
            received,
            p99_ms,
        } in &self.deliveries
        {
            let whose = if *keys == 1 { "of one key" } else { "of a key each" };
            writeln!(
                f,
                "  {watches} watches {whose}, {changes_per_second} changes/s: {received} of {expected} events, p99 {p99_ms:.1} ms"
            )?;
        }
        let ratio =
            self.puts_beside_idle_watches.map_or("no figure".to_owned(), |ratio| format!("{ratio:.2}"));
        writeln!(f, "  memory of an idle watch: {} bytes", self.bytes_per_idle_watch)?;
        writeln!(f, "  puts with {IDLE} idle watches, relative to none: {ratio}")
    }
}

/// Runs the watch benchmark on one system at a time. Each scenario measures event latency for
/// `bench.turn * bench.rounds`.
pub(crate) fn watches<'a>(
    bench: &'a Bench,
    progress: impl Fn(&str) + Send + Sync + 'a,
) -> BoxFuture<'a, Result<Vec<WatchFigures>, Error>> {
    Box::pin(async move {
        let mut all = Vec::new();
        for plan in bench.plans()? {
            progress(&format!("measuring the watches of {}", plan.source()));
            let mut subject = Subject::start(plan, 0).await?;
            let figures = measure(&mut subject, bench).await;
            block_in_place(|| subject.cluster.stop());
            all.push(figures?);
        }
        Ok(all)
    })
}

async fn measure(subject: &mut Subject, bench: &Bench) -> Result<WatchFigures, Error> {
    let system = subject.plan.source().to_owned();
    let failed =
        |status: Status| Error::Machine { what: "measuring watches", source: std::io::Error::other(status) };
    let leader = await_leader(&mut subject.cluster, &system).await?.leader;
    let address = subject.cluster.addresses()[&leader];
    let pids: Vec<u32> = subject.cluster.table().filter_map(|node| node.pid).collect();
    let memory = || {
        Usage::measure(&pids)
            .map_err(|source| Error::Machine { what: "the resource usage of a node", source })
    };
    let (mut deliveries, mut bytes_per_idle_watch) = (Vec::new(), None);
    for scenario in SCENARIOS {
        let before = memory()?.memory;
        let streams = open(address, scenario.watches, scenario.keys).await.map_err(failed)?;
        bytes_per_idle_watch
            .get_or_insert(memory()?.memory.saturating_sub(before) / u64::from(scenario.watches));
        deliveries.push(deliver(channel(address), streams, scenario, bench).await.map_err(failed)?);
    }
    let mut ratios = Vec::new();
    for round in 0..bench.rounds {
        let mut speeds = [None; 2];
        for with in order(round, 2) {
            let _idle = open(address, [0, IDLE][with], IDLE).await.map_err(failed)?;
            speeds[with] =
                subject.counted_turn(Kind::Put, CLIENTS, bench, drop).await?.map(|turn| turn.ops_per_second);
        }
        ratios.extend(speeds[1].zip(speeds[0]).map(|(with, without)| with / without));
    }
    let bytes_per_idle_watch = bytes_per_idle_watch.unwrap_or(0);
    Ok(WatchFigures { system, bytes_per_idle_watch, deliveries, puts_beside_idle_watches: median(ratios) })
}

fn key(number: u32) -> Bytes {
    format!("watched/{number:06}").into()
}

/// Creates `watches` watches, spread evenly over `keys` keys.
async fn open(
    address: std::net::SocketAddr,
    watches: u32,
    keys: u32,
) -> Result<Vec<Streaming<WatchResponse>>, Status> {
    let (mut streams, mut node) = (Vec::new(), channel(address));
    for first in (0..watches).step_by(PER_STREAM as usize) {
        let create =
            move |number| WatchCreateRequest { key: key(number % keys), ..WatchCreateRequest::default() };
        let requests = (first..first + PER_STREAM).map(create).map(RequestUnion::CreateRequest);
        let requests = stream::iter(requests.map(|request| WatchRequest { request_union: Some(request) }));
        let mut responses =
            WatchClient::new(node.clone()).watch(requests.chain(stream::pending())).await?.into_inner();
        for _ in 0..PER_STREAM {
            responses.message().await?;
        }
        streams.push(responses);
        if streams.len() % PER_CONNECTION == 0 {
            node = channel(address);
        }
    }
    Ok(streams)
}

async fn deliver(
    node: Channel,
    streams: Vec<Streaming<WatchResponse>>,
    scenario: Scenario,
    bench: &Bench,
) -> Result<Delivery, Status> {
    let began = Instant::now();
    let gap = Duration::from_secs(1) / scenario.changes_per_second;
    let length = bench.turn.saturating_mul(bench.rounds.try_into().unwrap_or(u32::MAX));
    let changes = u32::try_from(length.as_nanos() / gap.as_nanos()).unwrap_or(u32::MAX);
    let writer = tokio::spawn(async move {
        let mut puts = Vec::new();
        for number in 0..changes {
            sleep_until(began + gap * number).await;
            let (node, value) = (node.clone(), Bytes::copy_from_slice(&number.to_be_bytes()));
            let request = PutRequest { key: key(number % scenario.keys), value, ..PutRequest::default() };
            puts.push(tokio::spawn(async move { PUT.call(&node, request).await }));
        }
        try_join_all(puts).await
    });
    let mut responses =
        stream::select_all(streams).take_until(Box::pin(sleep_until(began + length + bench.drain_timeout)));
    let expected = changes.saturating_mul(scenario.watches / scenario.keys);
    let mut received = 0;
    let mut delays = Latencies::default();
    while received < expected
        && let Some(response) = responses.next().await
    {
        for number in response?.events.into_iter().filter_map(|event| event.kv?.value.try_get_u32().ok()) {
            delays.add((began + gap * number).elapsed());
            received += 1;
        }
    }
    for response in writer.await.and_then(|puts| puts).expect("writers do not panic") {
        response?;
    }
    Ok(Delivery {
        scenario,
        expected,
        received,
        p99_ms: delays.quantile(0.99).unwrap_or_default().as_secs_f64() * 1e3,
    })
}
