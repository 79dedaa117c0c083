//! The load generator: closed-loop connections that each send a batch of commands and wait for the replies.
//!
//! The server must be the bottleneck, so all requests are encoded before the measurement starts. Replies have
//! known lengths, so they are matched against expected prefixes in a reused buffer instead of being parsed.

use std::cell::RefCell;
use std::net::SocketAddr;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::sync::mpsc;
use std::time::{Duration, Instant};
use std::{io, thread};

use bytes::{Bytes, BytesMut};
use futures_util::StreamExt as _;
use futures_util::stream::FuturesUnordered;
use nemesis_net::Cores;
use runner::clients::redis::resp;
use runner::results::Latencies;
use serde::Serialize;
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::net::TcpStream;
use tokio::time::timeout;

use super::keys::{Routes, key};
use super::table::{Sample, VALUE};
use crate::usage::Usage;

/// The time before the measurement, in which connections and caches warm up.
const WARM: Duration = Duration::from_millis(100);
/// The time to wait for outstanding replies after the measurement.
const DRAIN_TIMEOUT: Duration = Duration::from_secs(10);
/// The time to wait for the rest of an error message.
const ERROR_READ_TIMEOUT: Duration = Duration::from_secs(1);
/// The limit on client threads. One thread on a dedicated core can already saturate a single-core server.
const MAX_THREADS: usize = 4;

/// The command that is measured.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize)]
#[serde(rename_all = "UPPERCASE")]
pub(crate) enum Command {
    /// Writes a value.
    Set,
    /// Reads a value.
    Get,
}

impl Command {
    fn words(self, number: u32) -> Vec<Bytes> {
        let key = Bytes::from(key(number));
        match self {
            Command::Set => vec!["SET".into(), key, vec![b'w'; VALUE].into()],
            Command::Get => vec!["GET".into(), key],
        }
    }

    fn reply(self) -> Expected {
        match self {
            Command::Set => Expected { start: b"+OK\r\n", length: 5 },
            Command::Get => Expected { start: b"$64\r\n", length: 5 + VALUE + 2 },
        }
    }
}

/// The expected prefix and total length of a reply.
#[derive(Clone, Copy, Debug)]
struct Expected {
    start: &'static [u8],
    length: usize,
}

/// The client settings for one measurement, which lasts for `turn`.
#[derive(Clone, Copy, Debug)]
pub(super) struct Load {
    pub(super) command: Command,
    /// The number of commands per pipelined batch.
    pub(super) pipeline: usize,
    pub(super) clients: usize,
    /// Whether each batch ends with `WAIT 1 0`, which waits for a replica to acknowledge it.
    pub(super) wait: bool,
    pub(super) turn: Duration,
    /// The cores that the clients use.
    pub(super) cores: Cores,
}

/// The pre-encoded batches for one node, and the replies expected for each batch.
struct Requests {
    address: SocketAddr,
    /// The pipelined batches of commands.
    batches: Vec<Bytes>,
    replies: Vec<Expected>,
}

/// The stride through the keys. A prime larger than the key count visits every key. It also avoids sequential
/// access, which could benefit from memory locality in the server.
const STEP: usize = 1_000_000_007;

impl Requests {
    fn new(load: &Load, address: SocketAddr, keys: &[u32]) -> Requests {
        let mut replies = vec![load.command.reply(); load.pipeline];
        if load.wait {
            replies.push(Expected { start: b":1\r\n", length: 4 });
        }
        let mut order = (0..).map(|number: usize| keys[number * STEP % keys.len()]);
        let mut bytes = BytesMut::new();
        let mut batch = || {
            for key in order.by_ref().take(load.pipeline) {
                resp::encode(&load.command.words(key), &mut bytes);
            }
            if load.wait {
                resp::encode(&["WAIT".into(), "1".into(), "0".into()], &mut bytes);
            }
            bytes.split().freeze()
        };
        let batches = (0..(keys.len() / load.pipeline).max(1)).map(|_| batch()).collect();
        Requests { address, batches, replies }
    }
}

/// State shared by all clients.
#[derive(Default)]
struct Shared {
    answered: AtomicU64,
    /// True once the warm-up is over and latencies are recorded.
    measuring: AtomicBool,
    stopped: AtomicBool,
}

/// The request and CPU counters at the start or end of a measurement.
struct Moment {
    at: Instant,
    answered: u64,
    /// CPU time of the servers, and of this process.
    cpu: [Duration; 2],
}

impl Moment {
    fn now(shared: &Shared, pids: &[u32]) -> io::Result<Moment> {
        let cpu = [Usage::measure(pids)?.cpu, Usage::measure(&[std::process::id()])?.cpu];
        Ok(Moment { at: Instant::now(), answered: shared.answered.load(Ordering::Relaxed), cpu })
    }
}

impl Load {
    /// Runs the clients for one measurement, blocking until it ends. An error reply aborts the measurement
    /// immediately.
    pub(super) fn run(&self, routes: &Routes, pids: &[u32]) -> io::Result<Sample> {
        let nodes = routes.iter().filter(|(_, keys)| !keys.is_empty());
        let nodes: Vec<Requests> = nodes.map(|(address, keys)| Requests::new(self, *address, keys)).collect();
        let shared = Shared::default();
        let threads = self.cores.count().min(MAX_THREADS).min(self.clients);
        let (failures, failure) = mpsc::channel();
        thread::scope(|scope| {
            let load = |thread: usize| {
                let (nodes, shared, failures) = (&nodes, &shared, failures.clone());
                scope.spawn(move || {
                    let done = self.on_this_thread(nodes, (thread..self.clients).step_by(threads), shared);
                    if done.is_err() {
                        let _ = failures.send(());
                    }
                    done
                })
            };
            let loading: Vec<_> = (0..threads).map(load).collect();
            let failed = |within| failure.recv_timeout(within).is_ok();
            let measured = || -> io::Result<Option<[Moment; 2]>> {
                if failed(WARM) {
                    return Ok(None);
                }
                shared.measuring.store(true, Ordering::Relaxed);
                let first = Moment::now(&shared, pids)?;
                if failed(self.turn) {
                    return Ok(None);
                }
                Ok(Some([first, Moment::now(&shared, pids)?]))
            };
            let moments = measured();
            shared.stopped.store(true, Ordering::Relaxed);
            let mut latencies = Latencies::default();
            for thread in loading {
                latencies.merge(&thread.join().expect("clients do not panic")?);
            }
            let [first, last] = moments?.expect("a client that fails returns its error");
            if last.answered == first.answered {
                return Err(io::Error::other("no command completed during a turn"));
            }
            Ok(sample(&first, &last, &latencies))
        })
    }

    fn on_this_thread(
        &self,
        nodes: &[Requests],
        clients: impl Iterator<Item = usize>,
        shared: &Shared,
    ) -> io::Result<Latencies> {
        self.cores.restrict_thread()?;
        let latencies = RefCell::default();
        let mut running: FuturesUnordered<_> = clients
            .map(|client| {
                let requests = &nodes[client % nodes.len()];
                // Start each client at a different batch, so that clients don't access the same keys in
                // lockstep.
                let first = client * requests.batches.len() / self.clients;
                self.client(requests, first, shared, &latencies)
            })
            .collect();
        let all = async move {
            while let Some(done) = running.next().await {
                done?;
            }
            Ok(())
        };
        let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build()?;
        // Disable Tokio's cooperative yielding, since this is the runtime's only task.
        runtime.block_on(tokio::task::unconstrained(all)).map(|()| latencies.into_inner())
    }

    async fn client(
        &self,
        requests: &Requests,
        first: usize,
        shared: &Shared,
        latencies: &RefCell<Latencies>,
    ) -> io::Result<()> {
        let commands = u64::try_from(self.pipeline).expect("a number of commands fits");
        let work = async {
            let mut connection = Connection::open(requests).await?;
            for batch in requests.batches.iter().cycle().skip(first) {
                if shared.stopped.load(Ordering::Relaxed) {
                    break;
                }
                let counts = shared.measuring.load(Ordering::Relaxed);
                let began = Instant::now();
                connection.stream.write_all(batch).await?;
                connection.receive(&requests.replies).await?;
                shared.answered.fetch_add(commands, Ordering::Relaxed);
                if counts {
                    latencies.borrow_mut().add(began.elapsed());
                }
            }
            Ok(())
        };
        let silent = || io::Error::other(format!("{} did not respond in time", requests.address));
        timeout(WARM + self.turn + DRAIN_TIMEOUT, work).await.unwrap_or_else(|_elapsed| Err(silent()))
    }
}

fn sample(first: &Moment, last: &Moment, latencies: &Latencies) -> Sample {
    let micros = |time: Duration| time.as_secs_f64() * 1e6;
    let share = |quantile| micros(latencies.quantile(quantile).unwrap_or_default());
    let answered = u32::try_from(last.answered - first.answered).map_or(f64::INFINITY, f64::from);
    let cpu = |whose: usize| micros(last.cpu[whose].saturating_sub(first.cpu[whose])) / answered;
    Sample {
        commands_per_second: answered / (last.at - first.at).as_secs_f64(),
        p50_us: share(0.5),
        p99_us: share(0.99),
        cpu_per_command_us: cpu(0),
        client_cpu_per_command_us: cpu(1),
    }
}

/// A connection, and the buffer for the replies to one batch.
struct Connection {
    stream: TcpStream,
    read: Vec<u8>,
}

impl Connection {
    async fn open(requests: &Requests) -> io::Result<Connection> {
        let stream = TcpStream::connect(requests.address).await?;
        stream.set_nodelay(true)?;
        Ok(Connection { stream, read: vec![0; requests.replies.iter().map(|reply| reply.length).sum()] })
    }

    /// Reads the expected replies. An unexpected reply causes an error that quotes it.
    async fn receive(&mut self, replies: &[Expected]) -> io::Result<()> {
        let (mut end, mut at) = (0, 0);
        for reply in replies {
            loop {
                let seen = &self.read[at..end];
                let start = &reply.start[..reply.start.len().min(seen.len())];
                if !seen.starts_with(start) {
                    let seen = seen.to_vec();
                    return Err(self.unexpected(seen).await);
                }
                if seen.len() >= reply.length {
                    break;
                }
                end += match self.stream.read(&mut self.read[end..]).await? {
                    0 => return Err(io::ErrorKind::UnexpectedEof.into()),
                    more => more,
                };
            }
            at += reply.length;
        }
        Ok(())
    }

    /// Builds an error that quotes the first line of an unexpected reply. `seen` holds the bytes of the reply
    /// received so far.
    async fn unexpected(&mut self, mut seen: Vec<u8>) -> io::Error {
        let rest = async {
            while !seen.contains(&b'\n') && self.stream.read_buf(&mut seen).await.is_ok_and(|more| more > 0) {
            }
        };
        let _ = timeout(ERROR_READ_TIMEOUT, rest).await;
        let line = seen.split(|byte| *byte == b'\r').next().unwrap_or_default();
        io::Error::other(format!("a command returned `{}`", String::from_utf8_lossy(line)))
    }
}

#[cfg(test)]
mod tests {
    use tokio::net::TcpListener;

    use super::*;

    const TURN: Duration = Duration::from_millis(50);
    const NO_RESPONSE: &str = "no command completed during a turn";

    /// Exponentially growing durations, for retrying when the test process stalls.
    fn doubling_durations() -> impl Iterator<Item = Duration> {
        (0..8).map(|doublings| TURN * (1 << doublings))
    }

    /// Runs a load against a mock server that responds to each read with `response`, after `delay`.
    fn load(pipeline: usize, response: &'static str, turn: Duration, delay: Duration) -> io::Result<Sample> {
        let runtime = tokio::runtime::Runtime::new().unwrap();
        let listener = runtime.block_on(TcpListener::bind("127.0.0.1:0")).unwrap();
        let address = listener.local_addr().unwrap();
        runtime.spawn(async move {
            loop {
                let mut stream = listener.accept().await.unwrap().0;
                tokio::spawn(async move {
                    let mut commands = [0; 4096];
                    while stream.read(&mut commands).await.is_ok_and(|read| read > 0) {
                        tokio::time::sleep(delay).await;
                        let _ = stream.write_all(response.as_bytes()).await;
                    }
                });
            }
        });
        let cores = Cores::allowed().unwrap();
        let load = Load { command: Command::Set, pipeline, clients: 3, wait: false, turn, cores };
        load.run(&[(address, vec![1, 2, 3])].into(), &[std::process::id()])
    }

    #[test]
    fn expected_replies_are_counted() {
        for (pipeline, response) in [(1, "+OK\r\n"), (3, "+OK\r\n+OK\r\n+OK\r\n")] {
            let mut results = doubling_durations().map(|turn| load(pipeline, response, turn, Duration::ZERO));
            let is_empty = |result: &io::Result<Sample>| {
                result.as_ref().is_err_and(|error| error.to_string() == NO_RESPONSE)
            };
            let sample = results.find(|result| !is_empty(result)).expect(NO_RESPONSE).unwrap();
            assert!(sample.commands_per_second > 0.0 && sample.p50_us <= sample.p99_us, "{sample:?}");
        }
    }

    #[test]
    fn unexpected_reply_aborts_the_load() {
        for response in ["-ERR no space\r\n", "+OK\r\n-ERR no space\r\n", "+OK\r\n+OK\r\n-ERR no space\r\n"] {
            let error = load(3, response, Duration::from_mins(2), Duration::ZERO).unwrap_err();
            assert_eq!(error.to_string(), "a command returned `-ERR no space`");
        }
    }

    #[test]
    fn turn_without_a_response_is_an_error() {
        let slow = |late| load(1, "+OK\r\n", TURN, WARM + 2 * TURN + late).err();
        let error = doubling_durations().find_map(slow).expect("answers after the turn are counted");
        assert_eq!(error.to_string(), NO_RESPONSE);
    }

    #[test]
    fn requests_contain_every_key_once() {
        let load = Load {
            command: Command::Get,
            pipeline: 2,
            clients: 1,
            wait: true,
            turn: Duration::ZERO,
            cores: Cores::allowed().unwrap(),
        };
        let address = SocketAddr::from(([127, 0, 0, 1], 1));
        let requests = Requests::new(&load, address, &[0, 1, 2, 3]);
        let text = String::from_utf8(requests.batches.concat()).unwrap();
        for number in 0..4 {
            assert_eq!(text.matches(&key(number)).count(), 1, "{text}");
        }
        assert_eq!((requests.batches.len(), text.matches("WAIT").count(), requests.replies.len()), (2, 2, 3));
    }
}
