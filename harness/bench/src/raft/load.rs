//! The load generator: closed-loop clients that share a dedicated thread.

use std::fmt;
use std::net::SocketAddr;
use std::sync::Arc;
use std::sync::atomic::{AtomicU8, Ordering};
use std::time::{Duration, Instant};

use futures_util::future::try_join_all;
use runner::clients::etcd;
use runner::clients::grpc::{PUT, RANGE};
use runner::results::Latencies;
use serde::Serialize;
use tonic::Status;
use wire::etcdserverpb::{PutRequest, RangeRequest};

use super::connection::Connection;

/// The kind of request that the benchmark's clients send.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug, Serialize)]
#[serde(rename_all = "kebab-case")]
pub enum Kind {
    /// Write a value.
    Put,
    /// Read a value linearizably.
    Read,
    /// Read a value from the node's local state, which may be stale.
    SerializableRead,
}

impl Kind {
    /// All request kinds that can be benchmarked.
    pub(crate) const ALL: [Kind; 3] = [Kind::Put, Kind::Read, Kind::SerializableRead];
}

impl fmt::Display for Kind {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Kind::Put => "put",
            Kind::Read => "linearizable read",
            Kind::SerializableRead => "serializable read",
        })
    }
}

/// The settings for sending requests to one node during one measurement.
pub(super) struct Load {
    pub(super) address: SocketAddr,
    pub(super) kind: Kind,
    pub(super) clients: usize,
    pub(super) keys: u64,
    pub(super) value: usize,
    /// The warm-up time before the measurement window.
    pub(super) warm: Duration,
    /// The length of the window that is measured.
    pub(super) length: Duration,
    /// The time to wait for outstanding responses after the window.
    pub(super) drain: Duration,
}

/// The results of one measurement window.
///
/// A request counts toward throughput if it completed in the window, and toward latency if it started in the
/// window. A stall at the end of the window therefore still shows in the tail latency. A request that spans
/// the entire window also counts toward latency.
#[derive(Debug, Default)]
pub(super) struct Done {
    /// The number of requests that succeeded in the window.
    pub(super) ops: u32,
    /// The number of requests that overlapped the window and failed or timed out.
    pub(super) errors: u32,
    /// The message of the first error.
    pub(super) first_error: Option<String>,
    /// The length of the window.
    pub(super) seconds: f64,
    /// The latencies of successful requests that started in the window or spanned it.
    pub(super) latencies: Latencies,
}

impl Done {
    fn error(&mut self, first_error: &str) {
        self.errors += 1;
        self.first_error.get_or_insert_with(|| first_error.to_owned());
    }

    /// Records a finished request. `begun` and `ended` are the stages (`WARMING`, `COUNTING` or `OVER`) in
    /// which it started and finished.
    fn count(&mut self, begun: u8, ended: u8, took: Duration, response: Result<(), Status>) {
        let of_the_window = begun == COUNTING || ended == OVER;
        match response {
            Ok(()) => {
                self.ops += u32::from(ended == COUNTING);
                if of_the_window {
                    self.latencies.add(took);
                }
            }
            Err(status) if of_the_window || ended == COUNTING => self.error(status.message()),
            Err(_) => {}
        }
    }

    fn add(&mut self, other: &Done) {
        self.ops += other.ops;
        self.errors += other.errors;
        self.first_error = self.first_error.take().or_else(|| other.first_error.clone());
        self.latencies.merge(&other.latencies);
    }
}

/// The stages of a measurement: before, during and after the measured window.
const WARMING: u8 = 0;
const COUNTING: u8 = 1;
const OVER: u8 = 2;

impl Load {
    /// Runs the load on a dedicated single-threaded runtime, which has the lowest overhead. Calls `mark` at
    /// the start and end of the window.
    pub(super) async fn run<M: Send + 'static>(self, mark: impl Fn() -> M + Send + 'static) -> (Done, M, M) {
        let work = move || {
            let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build();
            runtime.expect("a runtime can be built").block_on(self.drive(mark))
        };
        tokio::task::spawn_blocking(work).await.expect("clients do not panic")
    }

    async fn drive<M>(self, mark: impl Fn() -> M) -> (Done, M, M) {
        let stage = Arc::new(AtomicU8::new(WARMING));
        let path = if self.kind == Kind::Put { PUT.path() } else { RANGE.path() };
        let opening = (0..connections(self.clients)).map(|_| Connection::open(self.address, path));
        let connections = match try_join_all(opening).await {
            Ok(connections) => connections,
            Err(status) => {
                let mut failed = Done::default();
                failed.error(status.message());
                return (failed, mark(), mark());
            }
        };
        let clients: Vec<_> = (0..self.clients)
            .map(|number| {
                let client = Client {
                    node: connections[number % connections.len()].clone(),
                    kind: self.kind,
                    keys: self.keys,
                    value: vec![b'x'; self.value].into(),
                    // Each client cycles through all keys from a different offset.
                    next: number as u64 * 7919,
                };
                tokio::spawn(client.work(Arc::clone(&stage)))
            })
            .collect();
        tokio::time::sleep(self.warm).await;
        let (began, before) = (Instant::now(), mark());
        stage.store(COUNTING, Ordering::Relaxed);
        tokio::time::sleep(self.length).await;
        stage.store(OVER, Ordering::Relaxed);
        let (seconds, after) = (began.elapsed().as_secs_f64(), mark());
        let mut all = Done { seconds, ..Done::default() };
        let deadline = tokio::time::Instant::now() + self.drain;
        for client in clients {
            match tokio::time::timeout_at(deadline, client).await {
                Ok(done) => all.add(&done.expect("clients do not panic")),
                Err(_elapsed) => all.error(&format!("no response within {:?}", self.drain)),
            }
        }
        (all, before, after)
    }
}

/// Chooses the number of connections. As in real deployments, many clients share each connection.
fn connections(clients: usize) -> usize {
    match clients {
        0..=1 => 1,
        2..=16 => 4,
        17..=64 => 8,
        _ => 16,
    }
}

struct Client {
    node: Connection,
    kind: Kind,
    keys: u64,
    value: bytes::Bytes,
    next: u64,
}

impl Client {
    async fn work(mut self, stage: Arc<AtomicU8>) -> Done {
        let mut done = Done::default();
        loop {
            let (began, begun) = (Instant::now(), stage.load(Ordering::Relaxed));
            if begun == OVER {
                return done;
            }
            let response = self.ask().await;
            if response.is_err() {
                // Calls on a broken connection fail immediately. Yield so that this loop can't starve the
                // timer that ends the measurement.
                tokio::task::yield_now().await;
            }
            done.count(begun, stage.load(Ordering::Relaxed), began.elapsed(), response);
        }
    }

    async fn ask(&mut self) -> Result<(), Status> {
        self.next += 1;
        let key = key(self.next % self.keys);
        if self.kind == Kind::Put {
            let request = PutRequest { key, value: self.value.clone(), ..PutRequest::default() };
            return self.node.call(&request).await;
        }
        let serializable = self.kind == Kind::SerializableRead;
        let request = RangeRequest { key, serializable, ..RangeRequest::default() };
        self.node.call(&request).await
    }
}

fn key(number: u64) -> bytes::Bytes {
    format!("bench/{number:08}").into()
}

/// Writes every key once, so that reads find a value.
pub(super) async fn fill(address: SocketAddr, keys: u64, value: usize) -> Result<(), String> {
    const WRITERS: u64 = 64;
    let channel = etcd::channel(address);
    let writers = (0..WRITERS).map(|writer| {
        let node = channel.clone();
        let value = bytes::Bytes::from(vec![b'x'; value]);
        tokio::spawn(async move {
            for number in (writer..keys).step_by(usize::try_from(WRITERS).expect("`WRITERS` is small")) {
                let request = PutRequest { key: key(number), value: value.clone(), ..PutRequest::default() };
                PUT.call(&node, request).await.map_err(|status| status.message().to_owned())?;
            }
            Ok::<(), String>(())
        })
    });
    for writer in writers.collect::<Vec<_>>() {
        writer.await.expect("writing does not panic")?;
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn throughput_counts_completions_and_latency_counts_starts() {
        let slow = Duration::from_secs(3);
        let counted = |begun, ended| {
            let mut done = Done::default();
            done.count(begun, ended, slow, Ok(()));
            (done.ops, done.latencies.quantile(0.5).is_some())
        };
        assert_eq!(counted(WARMING, WARMING), (0, false));
        assert_eq!(counted(WARMING, COUNTING), (1, false));
        assert_eq!(counted(COUNTING, COUNTING), (1, true));
        assert_eq!(counted(COUNTING, OVER), (0, true), "slow requests are part of the latency");
        assert_eq!(counted(WARMING, OVER), (0, true), "and so are the slowest");
    }

    #[test]
    fn errors_in_the_window_count_and_the_first_is_quoted() {
        let mut done = Done::default();
        for (begun, ended) in [(WARMING, WARMING), (WARMING, COUNTING), (COUNTING, OVER), (WARMING, OVER)] {
            done.count(begun, ended, Duration::ZERO, Err(Status::unavailable(format!("{begun} {ended}"))));
        }
        assert_eq!((done.errors, done.first_error.as_deref()), (3, Some("0 1")));
    }

    #[tokio::test(start_paused = true)]
    async fn silent_server_does_not_block_the_turn() {
        let silent = std::net::TcpListener::bind("127.0.0.1:0").unwrap();
        let load = Load {
            address: silent.local_addr().unwrap(),
            kind: Kind::Put,
            clients: 2,
            keys: 1,
            value: 1,
            warm: Duration::ZERO,
            length: Duration::from_millis(1),
            drain: Duration::from_millis(5),
        };
        let (done, (), ()) = load.drive(|| ()).await;
        assert_eq!((done.ops, done.errors), (0, 2));
        assert_eq!(done.first_error.as_deref(), Some("no response within 5ms"));
    }
}
