//! Measures how long a network takes to open, and compares the round-trip times through the switch and
//! through a proxy:
//!
//! ```console
//! cargo run --release -p private-net --features measure --example cost
//! ```
#![expect(clippy::print_stdout, clippy::unwrap_used, reason = "an example prints its results")]

use std::io::{Read as _, Write as _};
use std::net::{Ipv4Addr, SocketAddr, TcpListener, TcpStream};
use std::process::ExitCode;
use std::time::{Duration, Instant};
use std::{env, thread};

use nemesis::{Link, NodeId};
use private_net::{Network, NetworkSettings, address};

const LINK: Link = Link { from: NodeId(1), to: NodeId(2) };

/// Starts an echo server for a single client, and returns its address.
fn echo(host: Ipv4Addr) -> SocketAddr {
    let listener = TcpListener::bind((host, 0)).unwrap();
    let address = listener.local_addr().unwrap();
    thread::spawn(move || {
        let (mut stream, _) = listener.accept().unwrap();
        let mut buffer = vec![0; 1 << 16];
        stream.set_nodelay(true).unwrap();
        while let Ok(length @ 1..) = stream.read(&mut buffer) {
            stream.write_all(&buffer[..length]).unwrap();
        }
    });
    address
}

fn round_trip(mut stream: &TcpStream, size: usize) -> Duration {
    stream.set_nodelay(true).unwrap();
    let began = Instant::now();
    let mut data = vec![7; size];
    for _ in 0..1000 {
        stream.write_all(&data).and_then(|()| stream.read_exact(&mut data)).unwrap();
    }
    began.elapsed() / 1000
}

fn main() -> ExitCode {
    if let Some(code) = private_net::helper(&env::args_os().collect::<Vec<_>>()) {
        return code;
    }
    let directory = tempfile::tempdir().unwrap();
    let began = Instant::now();
    private_net::enter().unwrap();
    let network = Network::open(&nemesis::cluster(7), directory.path(), NetworkSettings::default()).unwrap();
    let server = network.within(LINK.to, || echo(address(LINK.to))).unwrap();
    let switched = network.within(LINK.from, || TcpStream::connect(server)).unwrap().unwrap();
    println!("seven nodes, until the first connection: {:.1?}", began.elapsed());

    // Give the proxy two worker threads, as in a real run.
    let runtime = tokio::runtime::Builder::new_multi_thread().worker_threads(2).enable_all().build().unwrap();
    let proxies = runtime.block_on(nemesis_net::Network::open([(LINK, echo(Ipv4Addr::LOCALHOST))])).unwrap();
    let proxied = TcpStream::connect(proxies.local_addr(LINK).unwrap()).unwrap();
    for size in [64, 1024, 16_384] {
        let mut turns = [(); 31].map(|()| (round_trip(&switched, size), round_trip(&proxied, size)));
        turns.sort_by(|a, b| a.0.div_duration_f64(a.1).total_cmp(&b.0.div_duration_f64(b.1)));
        let (switch, proxy) = turns[turns.len() / 2];
        println!(
            "{size} bytes: switch {switch:.1?}, proxy {proxy:.1?}, ratio {:.2}",
            switch.div_duration_f64(proxy)
        );
    }
    ExitCode::SUCCESS
}
