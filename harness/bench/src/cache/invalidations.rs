//! Measures the latency of client-side cache invalidations.
//!
//! One client reads a key with tracking enabled, and another overwrites it. The benchmark repeats this,
//! cycling through one key per node.

use std::fmt;
use std::path::PathBuf;
use std::time::{Duration, Instant};

use bytes::Bytes;
use futures_util::future::BoxFuture;
use runner::Error;
use runner::clients::redis::Connection;
use serde::Serialize;
use tokio::time::timeout;
use workload::redis::RedisResponse;

use super::keys::key;
use super::{Subject, System};

/// The number of nodes.
const NODES: u16 = 3;
/// How long one invalidation may take.
const TIMEOUT: Duration = Duration::from_secs(10);

/// The settings of the benchmark.
#[derive(Clone, Debug)]
pub(crate) struct Invalidations {
    /// The number of writes to measure. Each write causes one invalidation.
    pub(crate) changes: usize,
    /// The directory for the nodes' data.
    pub(crate) out: PathBuf,
}

/// Latencies, measured from when each write was sent.
#[derive(Clone, PartialEq, Debug, Serialize)]
pub(crate) struct Delays {
    /// The number of writes that were measured.
    pub(crate) changes: usize,
    /// The time until the reader received the invalidation.
    pub(crate) invalidation: Delay,
    /// The time until the writer received its response.
    pub(crate) reply: Delay,
}

/// Latency statistics in milliseconds.
#[derive(Clone, Copy, PartialEq, Debug, Serialize)]
#[expect(clippy::struct_field_names, reason = "the names are JSON keys")]
pub(crate) struct Delay {
    /// The median.
    pub(crate) median_ms: f64,
    /// The 99th percentile.
    pub(crate) p99_ms: f64,
    /// The maximum.
    pub(crate) max_ms: f64,
}

/// Starts a `cache-server` cluster and measures its invalidation latency.
pub(crate) fn invalidations<'a>(
    asked: &'a Invalidations,
    progress: impl Fn(&str) + Send + Sync + 'a,
) -> BoxFuture<'a, Result<Delays, Error>> {
    Box::pin(async move {
        progress("starting 3 nodes");
        let plan = System::Cache.plan(NODES, &asked.out, None)?;
        let mut subject = Subject::start(System::Cache, &plan).await?;
        let addresses: Vec<_> = subject.cluster().addresses().into_values().collect();
        progress(&format!("changing {} values", asked.changes));
        let lost = |source| Error::Machine { what: "a connection to cache-server", source };
        let (mut invalidations, mut replies) = (Vec::new(), Vec::new());
        let mut pairs = Vec::new();
        for address in addresses {
            let open = async {
                let (mut reader, mut writer) = (
                    Connection::open(address).await?.with_tracking().await?,
                    Connection::open(address).await?,
                );
                // Find a key whose primary is this node, by writing keys until a write isn't rejected or
                // redirected.
                for number in 0.. {
                    let words: [Bytes; 3] = ["SET".into(), key(number).into(), "1".into()];
                    if let RedisResponse::Reply(_) = writer.call(&words).await? {
                        reader.call_tracking(&["GET".into(), words[1].clone()]).await?;
                        return Ok((words, reader, writer));
                    }
                }
                Err(std::io::Error::other("the node serves no keys"))
            };
            pairs.push(open.await.map_err(lost)?);
        }
        for change in 0..asked.changes {
            let at = change % pairs.len();
            let (words, reader, writer) = &mut pairs[at];
            let sent = Instant::now();
            let invalidated = async {
                reader.pushed().await?;
                Ok(sent.elapsed())
            };
            let answered = async {
                writer.call(words).await?;
                Ok(sent.elapsed())
            };
            let both = timeout(TIMEOUT, async { tokio::try_join!(invalidated, answered) });
            let (invalidated, answered) = both.await.map_err(|late| lost(late.into()))?.map_err(lost)?;
            invalidations.push(invalidated);
            replies.push(answered);
            reader.call_tracking(&["GET".into(), words[1].clone()]).await.map_err(lost)?;
        }
        subject.stop();
        Ok(Delays {
            changes: asked.changes,
            invalidation: Delay::from_samples(invalidations),
            reply: Delay::from_samples(replies),
        })
    })
}

impl Delay {
    fn from_samples(mut all: Vec<Duration>) -> Delay {
        all.sort_unstable();
        let rank = |percent: usize| {
            let place = (all.len() * percent).div_ceil(100).saturating_sub(1);
            all.get(place).map_or(0.0, |delay| delay.as_secs_f64() * 1e3)
        };
        Delay { median_ms: rank(50), p99_ms: rank(99), max_ms: rank(100) }
    }
}

impl fmt::Display for Delays {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let mut rows = vec![["from the change until", "median ms", "p99 ms", "max ms"].map(String::from)];
        for (what, delay) in
            [("another client is notified", self.invalidation), ("the change is acknowledged", self.reply)]
        {
            let Delay { median_ms, p99_ms, max_ms } = delay;
            rows.push([
                what.to_owned(),
                format!("{median_ms:.2}"),
                format!("{p99_ms:.2}"),
                format!("{max_ms:.2}"),
            ]);
        }
        writeln!(f, "{}", history::text::table(rows, &[1, 2, 3]).join("\n"))?;
        write!(f, "\n{} changes on {NODES} nodes", self.changes)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn delays_have_a_median_and_a_high_percentile() {
        let delay = Delay::from_samples((1..=200).rev().map(Duration::from_millis).collect());
        assert_eq!((delay.median_ms, delay.p99_ms, delay.max_ms), (100.0, 198.0, 200.0));
    }
}
