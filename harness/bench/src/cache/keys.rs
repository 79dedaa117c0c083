//! The keys of the benchmark, and the node that serves each of them.

use std::collections::BTreeMap;
use std::io;
use std::net::SocketAddr;

use bytes::{Bytes, BytesMut};
use runner::clients::redis::{Connection, resp};
use tokio::io::AsyncWriteExt as _;
use tokio::net::TcpStream;
use workload::redis::{RedisResponse, Reply, moved};

/// Maps each address to the IDs of the keys that it serves.
pub(super) type Routes = BTreeMap<SocketAddr, Vec<u32>>;

/// The number of writes per pipelined batch.
const BATCH_SIZE: usize = 500;
/// The maximum number of attempts to write a key. It can be redirected repeatedly while shards are moving.
const REDIRECTIONS: usize = 20;

/// Formats `number` as a 16-byte key, such as `key:000000000007`.
pub(super) fn key(number: u32) -> String {
    format!("key:{number:012}")
}

/// Writes keys `0..count` with values of `value` bytes. Sends each key to `address` first and follows `MOVED`
/// redirections. Returns the keys that each node accepted.
pub(super) async fn fill(address: SocketAddr, count: u32, value: usize) -> io::Result<Routes> {
    let mut routes = Routes::new();
    let mut left = Routes::from([(address, (0..count).collect())]);
    for _ in 0..REDIRECTIONS {
        let mut redirected = Routes::new();
        for (address, keys) in left {
            let mut stream = TcpStream::connect(address).await?;
            let mut read = BytesMut::new();
            for part in keys.chunks(BATCH_SIZE) {
                write(&mut stream, part, value).await?;
                for key in part {
                    match resp::receive(&mut stream, &mut read).await? {
                        RedisResponse::Reply(_) => routes.entry(address).or_default().push(*key),
                        RedisResponse::Error(why) => match moved(&why).and_then(|to| to.parse().ok()) {
                            Some(to) => redirected.entry(to).or_default().push(*key),
                            None => return Err(io::Error::other(why)),
                        },
                    }
                }
            }
        }
        if redirected.is_empty() {
            return Ok(routes);
        }
        left = redirected;
    }
    Err(io::Error::other(format!("keys were redirected {REDIRECTIONS} times")))
}

/// The number of replicas that are connected to this server.
pub(super) async fn replicas(address: SocketAddr) -> io::Result<i64> {
    match Connection::open(address).await?.call(&["WAIT".into(), "1".into(), "1".into()]).await? {
        RedisResponse::Reply(Reply::Integer(replicas)) => Ok(replicas),
        other => Err(io::Error::other(format!("unexpected response to WAIT: {other:?}"))),
    }
}

async fn write(stream: &mut TcpStream, keys: &[u32], value: usize) -> io::Result<()> {
    let (mut commands, value) = (BytesMut::new(), Bytes::from(vec![b'v'; value]));
    for number in keys {
        resp::encode(&["SET".into(), key(*number).into(), value.clone()], &mut commands);
    }
    stream.write_all(&commands).await
}
