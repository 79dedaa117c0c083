//! Measures the overhead of a link's proxy, and the accuracy of its delays:
//!
//! ```console
//! cargo run --release -p nemesis-net --features measure --example proxy_cost
//! ```
//!
//! Direct and proxied connections are measured alternately, so that changes in load affect both.
#![expect(clippy::print_stdout, clippy::unwrap_used, reason = "an example prints its results")]

use std::net::SocketAddr;
use std::time::{Duration, Instant};

use nemesis::{Link, NodeId};
use nemesis_net::Network;
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::net::{TcpListener, TcpStream};

const LINK: Link = Link { from: NodeId(1), to: NodeId(2) };
const ROUNDS: usize = 9;
const ROUND: Duration = Duration::from_millis(400);

/// Starts a TCP echo server, and returns its address.
async fn echo() -> SocketAddr {
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let address = listener.local_addr().unwrap();
    tokio::spawn(async move {
        while let Ok((mut stream, _)) = listener.accept().await {
            tokio::spawn(async move {
                stream.set_nodelay(true).unwrap();
                let (mut from, mut to) = stream.split();
                tokio::io::copy(&mut from, &mut to).await
            });
        }
    });
    address
}

/// Measures the total round trips per second of `clients` concurrent clients, with messages of `size` bytes.
async fn round_trips(address: SocketAddr, clients: usize, size: usize) -> f64 {
    let begin = Instant::now();
    let clients = (0..clients).map(|_| {
        tokio::spawn(async move {
            let mut stream = TcpStream::connect(address).await.unwrap();
            stream.set_nodelay(true).unwrap();
            let sent = vec![7; size];
            let mut received = vec![0; size];
            let mut count = 0_u32;
            while begin.elapsed() < ROUND {
                stream.write_all(&sent).await.unwrap();
                stream.read_exact(&mut received).await.unwrap();
                count += 1;
            }
            count
        })
    });
    let mut total = 0;
    for client in clients.collect::<Vec<_>>() {
        total += client.await.unwrap();
    }
    f64::from(total) / begin.elapsed().as_secs_f64()
}

fn median(mut values: Vec<f64>) -> f64 {
    values.sort_by(f64::total_cmp);
    values[values.len() / 2]
}

#[tokio::main(flavor = "current_thread")]
async fn main() {
    let server = echo().await;
    let network = Network::open([(LINK, server)]).await.unwrap();
    let proxy = network.local_addr(LINK).unwrap();
    for (clients, size) in [(1, 64), (16, 64), (4, 65_536)] {
        let (mut direct, mut proxied) = (Vec::new(), Vec::new());
        for _ in 0..ROUNDS {
            direct.push(round_trips(server, clients, size).await);
            proxied.push(round_trips(proxy, clients, size).await);
        }
        let (direct, proxied) = (median(direct), median(proxied));
        println!(
            "{clients} clients, {size} bytes: {direct:.0}/s direct, {proxied:.0}/s proxied, ratio {:.3}",
            proxied / direct
        );
    }
    network.lengthen(Duration::from_millis(25));
    let mut stream = TcpStream::connect(proxy).await.unwrap();
    let mut took = Vec::new();
    for _ in 0..40 {
        let begin = Instant::now();
        stream.write_all(b"hello").await.unwrap();
        stream.read_exact(&mut [0; 5]).await.unwrap();
        took.push(begin.elapsed().as_secs_f64() * 1000.0);
    }
    let longest = took.iter().copied().fold(0.0, f64::max);
    println!("25 ms in each direction: {:.1} ms there and back, {longest:.1} ms at most", median(took));
}
