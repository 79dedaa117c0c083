//! Tests the link proxies with real sockets.
#![expect(clippy::unwrap_used, reason = "test helpers may panic")]

use std::collections::BTreeSet;
use std::io::ErrorKind;
use std::net::SocketAddr;
use std::time::{Duration, Instant};

use nemesis::{ConnectionCounts, Link, LinkConditions, NodeId, Sever, Span};
use nemesis_net::{Network, Port};
use nix::sys::resource::{Resource, getrlimit, setrlimit};
use socket2::SockRef;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::{TcpListener, TcpStream};
use tokio::runtime::Builder;
use tokio::time::timeout;

use crate::own_process::in_own_process;

/// A timeout that only a hang can exceed.
const DEADLINE: Duration = Duration::from_mins(2);

const N1_TO_N2: Link = Link { from: NodeId(1), to: NodeId(2) };
const N2_TO_N1: Link = Link { from: NodeId(2), to: NodeId(1) };

/// Starts a TCP echo server, and returns its address.
async fn echo() -> SocketAddr {
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let address = listener.local_addr().unwrap();
    tokio::spawn(async move {
        while let Ok((mut stream, _)) = listener.accept().await {
            tokio::spawn(async move {
                let (mut from, mut to) = stream.split();
                let _ = tokio::io::copy(&mut from, &mut to).await;
                let _ = to.shutdown().await;
            });
        }
    });
    address
}

async fn network() -> Network {
    Network::open([(N1_TO_N2, echo().await), (N2_TO_N1, echo().await)]).await.unwrap()
}

async fn connect(network: &Network, link: Link) -> TcpStream {
    TcpStream::connect(network.local_addr(link).unwrap()).await.unwrap()
}

async fn receives(stream: &mut TcpStream, expected: &[u8]) {
    let mut received = vec![0; expected.len()];
    timeout(DEADLINE, stream.read_exact(&mut received)).await.expect("an answer in time").unwrap();
    assert_eq!(received, expected);
}

async fn echoes(stream: &mut TcpStream, message: &[u8]) {
    stream.write_all(message).await.unwrap();
    receives(stream, message).await;
}

/// Checks that nothing can be read now. The proxy must already have received the bytes.
fn receives_nothing(stream: &TcpStream) {
    let mut buffer = [0; 1];
    assert_eq!(stream.try_read(&mut buffer).unwrap_err().kind(), ErrorKind::WouldBlock);
}

async fn is_reset(stream: &mut TcpStream) {
    let mut buffer = [0; 1];
    let read = timeout(DEADLINE, stream.read(&mut buffer)).await.expect("an end in time");
    assert_eq!(read.unwrap_err().kind(), ErrorKind::ConnectionReset);
}

fn only(link: Link) -> BTreeSet<Link> {
    [link].into()
}

#[tokio::test]
async fn open_link_carries_bytes_and_the_end() {
    let network = network().await;
    let mut stream = connect(&network, N1_TO_N2).await;
    echoes(&mut stream, b"hello").await;
    let sent = vec![7; 3_000_000]; // more than all buffers hold: must not deadlock
    let (mut from, mut to) = stream.split();
    let send = async {
        to.write_all(&sent).await.unwrap();
        to.shutdown().await.unwrap();
    };
    let mut received = Vec::new();
    let both = async { tokio::join!(send, from.read_to_end(&mut received)) };
    timeout(DEADLINE, both).await.expect("all of it in time").1.unwrap();
    assert_eq!(received, sent);
}

/// The delay of links in these tests.
const LONG: Duration = Duration::from_millis(40);

#[tokio::test]
async fn delayed_link_delivers_in_order_and_on_time() {
    let network = network().await;
    network.lengthen(LONG);
    let mut stream = connect(&network, N1_TO_N2).await;
    let began = Instant::now();
    echoes(&mut stream, b"hello").await;
    assert!(began.elapsed() >= 2 * LONG, "there and back");
    let sent: Vec<u8> = (0..3_000_000_u32).map(|number| number.to_le_bytes()[0]).collect();
    let (mut from, mut to) = stream.split();
    let send = async {
        to.write_all(&sent).await.unwrap();
        to.shutdown().await.unwrap();
    };
    let mut received = Vec::new();
    let both = async { tokio::join!(send, from.read_to_end(&mut received)) };
    timeout(DEADLINE, both).await.expect("all of it in time").1.unwrap();
    assert!(received == sent, "{} bytes of {}", received.len(), sent.len());
}

#[tokio::test]
async fn data_in_flight_is_held_or_lost_with_its_link() {
    let network = network().await;
    network.lengthen(LONG);
    let mut stream = connect(&network, N1_TO_N2).await;
    stream.write_all(b"held").await.unwrap();
    network.partition(&only(N1_TO_N2), Sever::Hold).unwrap();
    let mut other = connect(&network, N2_TO_N1).await;
    echoes(&mut other, b"time passes").await;
    echoes(&mut other, b"more than it takes").await;
    receives_nothing(&stream);
    network.heal_partition(&only(N1_TO_N2)).unwrap();
    receives(&mut stream, b"held").await;
    stream.write_all(b"lost").await.unwrap();
    network.partition(&only(N1_TO_N2), Sever::Cut).unwrap();
    network.heal_partition(&only(N1_TO_N2)).unwrap();
    is_reset(&mut stream).await;
}

/// Data that was sent before a failure is still delivered.
#[tokio::test]
async fn delayed_link_delivers_data_of_a_failed_client() {
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let network = Network::open([(N1_TO_N2, listener.local_addr().unwrap())]).await.unwrap();
    network.lengthen(LONG);
    let mut near = connect(&network, N1_TO_N2).await;
    let (mut far, _) = timeout(DEADLINE, listener.accept()).await.expect("a connection in time").unwrap();
    near.write_all(b"last words").await.unwrap();
    SockRef::from(&near).set_linger(Some(Duration::ZERO)).unwrap();
    drop(near);
    receives(&mut far, b"last words").await;
    is_reset(&mut far).await;
}

#[tokio::test]
async fn held_link_delivers_in_order_after_the_heal() {
    let network = network().await;
    let mut old = connect(&network, N1_TO_N2).await;
    echoes(&mut old, b"before").await;
    network.partition(&only(N1_TO_N2), Sever::Hold).unwrap();

    old.write_all(b"first ").await.unwrap();
    let mut new = connect(&network, N1_TO_N2).await;
    new.write_all(b"elsewhere").await.unwrap();
    // Run traffic on another link, to give the held link's proxy time to read the bytes. Both proxies run on
    // this thread.
    let mut other = connect(&network, N2_TO_N1).await;
    for _ in 0..50 {
        echoes(&mut other, b"tick").await;
    }
    receives_nothing(&old);
    receives_nothing(&new);

    old.write_all(b"second").await.unwrap();
    let kept = network.heal_partition(&only(N1_TO_N2)).unwrap()[&N1_TO_N2];
    assert_eq!((kept.rejected, kept.held), (0, 2));
    let (read, first_words) = (b"first ".len() as u64, b"elsewhere".len() as u64);
    assert_eq!(kept.bytes, read + first_words, "what comes after the first read waits in the kernel");
    receives(&mut old, b"first second").await;
    receives(&mut new, b"elsewhere").await;
    echoes(&mut old, b"after").await;
}

#[tokio::test]
async fn held_end_arrives_after_the_bytes() {
    let network = network().await;
    let mut stream = connect(&network, N1_TO_N2).await;
    echoes(&mut stream, b"before").await;
    network.partition(&only(N1_TO_N2), Sever::Hold).unwrap();
    stream.write_all(b"last words").await.unwrap();
    stream.shutdown().await.unwrap();
    network.heal_partition(&only(N1_TO_N2)).unwrap();
    let mut received = Vec::new();
    timeout(DEADLINE, stream.read_to_end(&mut received)).await.expect("an end in time").unwrap();
    assert_eq!(received, b"last words");
}

#[tokio::test]
async fn cut_link_resets_connections_in_one_direction() {
    let network = network().await;
    let (mut forth, mut back) = (connect(&network, N1_TO_N2).await, connect(&network, N2_TO_N1).await);
    echoes(&mut forth, b"hello").await;
    echoes(&mut back, b"hello").await;
    network.partition(&only(N1_TO_N2), Sever::Cut).unwrap();

    is_reset(&mut forth).await;
    is_reset(&mut connect(&network, N1_TO_N2).await).await;
    echoes(&mut back, b"still here").await;

    let kept = network.heal_partition(&only(N1_TO_N2)).unwrap()[&N1_TO_N2];
    assert_eq!((kept.rejected, kept.held, kept.bytes), (2, 0, 0));
    let mut again = connect(&network, N1_TO_N2).await;
    echoes(&mut again, b"healed").await;
}

#[tokio::test]
async fn short_cut_still_breaks_open_connections() {
    let network = network().await;
    let mut stream = connect(&network, N1_TO_N2).await;
    echoes(&mut stream, b"hello").await;
    network.partition(&only(N1_TO_N2), Sever::Cut).unwrap();
    network.heal_partition(&only(N1_TO_N2)).unwrap();
    is_reset(&mut stream).await;
}

#[tokio::test]
async fn counts_restart_with_each_cut() {
    let network = network().await;
    let mut stream = connect(&network, N1_TO_N2).await;
    echoes(&mut stream, b"hello").await;
    network.partition(&only(N1_TO_N2), Sever::Hold).unwrap();
    assert_eq!(network.heal_partition(&only(N1_TO_N2)).unwrap()[&N1_TO_N2].held, 1);
    drop(stream);
    network.partition(&only(N1_TO_N2), Sever::Cut).unwrap();
    let kept = network.heal_partition(&only(N1_TO_N2)).unwrap()[&N1_TO_N2];
    assert_eq!((kept.held, kept.bytes), (0, 0));
}

#[tokio::test]
async fn unreachable_target_resets_the_client() {
    let port = Port::reserve().unwrap();
    let network = Network::open([(N1_TO_N2, port.address())]).await.unwrap();
    is_reset(&mut connect(&network, N1_TO_N2).await).await;
}

#[tokio::test]
async fn unknown_link_is_rejected_and_nothing_is_severed() {
    let network = network().await;
    let stranger = Link::new(NodeId(1), NodeId(9));
    let message = network.partition(&[N1_TO_N2, stranger].into(), Sever::Cut).unwrap_err().to_string();
    assert_eq!(message, "there is no link n1→n9");
    echoes(&mut connect(&network, N1_TO_N2).await, b"untouched").await;
}

// --- shared proxy addresses -------------------------------------------------------------------------

/// A PID that no real process can have.
const NO_PROCESS: u32 = u32::MAX;
const N3_TO_N2: Link = Link { from: NodeId(3), to: NodeId(2) };

/// Opens a network of three nodes with one shared proxy address each. A test acts as a node by passing its
/// own PID to `owns`.
async fn shared() -> Network {
    let mut nodes = std::collections::BTreeMap::new();
    for node in nemesis::cluster(3) {
        nodes.insert(node, echo().await);
    }
    Network::open_shared(&nodes).await.unwrap()
}

#[tokio::test]
async fn cut_affects_only_its_link_of_a_shared_address() {
    let network = shared().await;
    assert_eq!(network.local_addr(N1_TO_N2), network.local_addr(N3_TO_N2));
    assert_ne!(network.local_addr(N1_TO_N2), network.local_addr(N2_TO_N1));
    network.owns(N1_TO_N2.from, std::process::id());
    let mut stream = connect(&network, N1_TO_N2).await;
    echoes(&mut stream, b"hello").await;
    network.partition(&only(N1_TO_N2), Sever::Cut).unwrap();
    is_reset(&mut stream).await;
    is_reset(&mut connect(&network, N1_TO_N2).await).await;

    // Register this process as n3 instead of n1, as if the PID had been reused after a restart.
    network.owns(N1_TO_N2.from, NO_PROCESS);
    network.owns(N3_TO_N2.from, std::process::id());
    let mut other = connect(&network, N3_TO_N2).await;
    echoes(&mut other, b"from elsewhere").await;

    let kept = network.heal_partition(&[N1_TO_N2, N3_TO_N2].into()).unwrap();
    assert_eq!((kept[&N1_TO_N2].rejected, kept[&N3_TO_N2].rejected), (2, 0));
}

#[tokio::test]
async fn unannounced_process_cannot_pass_a_cut() {
    loop {
        let network = shared().await;
        network.partition(&only(N1_TO_N2), Sever::Cut).unwrap();
        let began = Instant::now();
        let mut stream = connect(&network, N1_TO_N2).await;
        stream.write_all(b"too early").await.unwrap();
        // Let the proxy's lookup of the connection's owner fail a few times before registering this process.
        tokio::time::sleep(Duration::from_millis(50)).await;
        network.owns(N1_TO_N2.from, std::process::id());
        // Retry the test if the registration took over a second. The proxy then treats the client as
        // unrelated to the cluster, and lets it through.
        if began.elapsed() < Duration::from_secs(1) {
            is_reset(&mut stream).await;
            assert_eq!(network.heal_partition(&only(N1_TO_N2)).unwrap()[&N1_TO_N2].rejected, 1);
            return;
        }
    }
}

#[tokio::test]
async fn strangers_pass_any_cut() {
    let network = shared().await;
    for node in nemesis::cluster(3) {
        network.owns(node, NO_PROCESS);
    }
    network.partition(&[N1_TO_N2, N2_TO_N1, N3_TO_N2].into(), Sever::Cut).unwrap();
    echoes(&mut connect(&network, N1_TO_N2).await, b"a person with a tool").await;
}

#[tokio::test]
async fn only_strangers_during_a_cut_are_counted() {
    let network = shared().await;
    for node in nemesis::cluster(3) {
        network.owns(node, NO_PROCESS);
    }
    let mut before = connect(&network, N1_TO_N2).await;
    echoes(&mut before, b"before").await;
    before.shutdown().await.unwrap();
    before.read_to_end(&mut Vec::new()).await.unwrap();
    drop(before);
    let counted = |links: &BTreeSet<Link>| {
        let kept = network.heal_partition(links).unwrap();
        links.iter().map(|link| kept[link].strangers).collect::<Vec<u64>>()
    };
    let both: BTreeSet<Link> = [N1_TO_N2, N2_TO_N1].into();
    // Wait until the proxy has dropped the closed connection, which happens shortly after the client sees
    // EOF.
    let forgotten = async {
        loop {
            network.partition(&both, Sever::Hold).unwrap();
            if counted(&both) == [0, 0] {
                return;
            }
            tokio::time::sleep(Duration::from_millis(5)).await;
        }
    };
    timeout(DEADLINE, forgotten).await.expect("the former stranger is removed");

    let mut stays = connect(&network, N1_TO_N2).await;
    echoes(&mut stays, b"stays").await;
    network.partition(&both, Sever::Hold).unwrap();
    echoes(&mut connect(&network, N1_TO_N2).await, b"comes").await;
    assert_eq!(counted(&both), [2, 0], "no stranger connected to n1");
}

#[test]
fn data_of_an_unidentified_closed_client_is_dropped() {
    let runtime = Builder::new_current_thread().enable_all().build().unwrap();
    in_own_process(|| runtime.block_on(closed_client_then_stranger()));
}

async fn closed_client_then_stranger() {
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let nodes =
        [(N1_TO_N2.from, listener.local_addr().unwrap()), (N1_TO_N2.to, listener.local_addr().unwrap())];
    let network = Network::open_shared(&nodes.into()).await.unwrap();
    network.owns(N1_TO_N2.from, std::process::id());
    network.partition(&only(N1_TO_N2), Sever::Hold).unwrap();
    // No other task runs between these lines, so the proxy sees the connection after it has closed.
    let mut gone = std::net::TcpStream::connect(network.local_addr(N1_TO_N2).unwrap()).unwrap();
    std::io::Write::write_all(&mut gone, b"last words").unwrap();
    drop(gone);
    // Now connect as an unknown process. The proxy waits longer before forwarding such a connection, so the
    // closed client's data would arrive first if it weren't dropped.
    network.owns(N1_TO_N2.from, NO_PROCESS);
    let mut stranger = connect(&network, N1_TO_N2).await;
    stranger.write_all(b"stranger").await.unwrap();
    let (mut arrived, _) = timeout(DEADLINE, listener.accept()).await.expect("someone in time").unwrap();
    receives(&mut arrived, b"stranger").await;
}

#[tokio::test]
async fn full_held_link_leaves_room_for_others() {
    // Each of the 256 connections takes four descriptors here, which exceeds the usual soft limit of 1,024.
    let (_, hard) = getrlimit(Resource::RLIMIT_NOFILE).unwrap();
    setrlimit(Resource::RLIMIT_NOFILE, hard, hard).unwrap();

    let network = shared().await;
    network.owns(N1_TO_N2.from, std::process::id());
    network.partition(&only(N1_TO_N2), Sever::Hold).unwrap();
    let mut waiting = Vec::new();
    for _ in 0..257 {
        waiting.push(connect(&network, N1_TO_N2).await);
    }
    let turned_away = |stream: &TcpStream| {
        let read = stream.try_read(&mut [0]);
        read.is_err_and(|error| error.kind() == ErrorKind::ConnectionReset)
    };
    let one_is = async {
        loop {
            if let Some(at) = waiting.iter().position(turned_away) {
                return at;
            }
            tokio::time::sleep(Duration::from_millis(5)).await;
        }
    };
    let at = timeout(DEADLINE, one_is).await.expect("one too many");
    waiting.remove(at);

    network.owns(N1_TO_N2.from, NO_PROCESS);
    network.owns(N3_TO_N2.from, std::process::id());
    echoes(&mut connect(&network, N3_TO_N2).await, b"there is room").await;
    assert_eq!(network.heal_partition(&only(N1_TO_N2)).unwrap()[&N1_TO_N2].held, 256);
    for stream in &mut waiting {
        echoes(stream, b"let in").await;
    }
}

// --- conditions -------------------------------------------------------------------------------------

#[tokio::test]
async fn conditions_apply_to_open_connections_until_the_heal() {
    let network = network().await;
    let mut stream = connect(&network, N1_TO_N2).await;
    echoes(&mut stream, b"before").await;
    let slow = LinkConditions { delay: Span::millis(40), ..LinkConditions::default() };
    network.disturb(&only(N1_TO_N2), &slow).unwrap();
    let began = Instant::now();
    echoes(&mut stream, b"hello").await;
    assert!(began.elapsed() >= 2 * LONG, "there and back");
    let mut other = connect(&network, N2_TO_N1).await;
    echoes(&mut other, b"untouched").await;

    let stopped = LinkConditions { rate: Some(0), ..LinkConditions::default() };
    network.disturb(&only(N1_TO_N2), &stopped).unwrap();
    stream.write_all(b"waits").await.unwrap();
    for _ in 0..50 {
        echoes(&mut other, b"tick").await;
    }
    receives_nothing(&stream);
    let counts = network.calm(&only(N1_TO_N2)).unwrap()[&N1_TO_N2];
    assert_eq!((counts.held, counts.reset), (b"waits".len() as u64, 0));
    receives(&mut stream, b"waits").await;
    echoes(&mut stream, b"after").await;
}

#[tokio::test]
async fn connection_is_reset_after_its_next_bytes() {
    let network = network().await;
    let mut stream = connect(&network, N1_TO_N2).await;
    echoes(&mut stream, b"before").await;
    let resets = LinkConditions { reset: Some(Span::millis(5)), ..LinkConditions::default() };
    network.disturb(&only(N1_TO_N2), &resets).unwrap();
    stream.write_all(b"lost").await.unwrap();
    is_reset(&mut stream).await;
    let counts = network.calm(&only(N1_TO_N2)).unwrap()[&N1_TO_N2];
    assert_eq!((counts.reset, counts.bytes), (1, 0));
    echoes(&mut connect(&network, N1_TO_N2).await, b"after").await;
}

#[tokio::test]
async fn late_end_of_a_connection_is_counted() {
    let network = network().await;
    let mut stream = connect(&network, N1_TO_N2).await;
    let late = LinkConditions { close: Span::millis(40), ..LinkConditions::default() };
    network.disturb(&only(N1_TO_N2), &late).unwrap();
    let began = Instant::now();
    echoes(&mut stream, b"hello").await;
    stream.shutdown().await.unwrap();
    assert_eq!(stream.read(&mut [0]).await.unwrap(), 0);
    assert!(began.elapsed() >= 2 * LONG, "there and back");
    let counts = network.calm(&only(N1_TO_N2)).unwrap()[&N1_TO_N2];
    assert_eq!(counts, ConnectionCounts { ended_late: 2, ..ConnectionCounts::default() });
}

#[tokio::test]
async fn usual_delay_of_a_link_does_not_count_as_a_disturbance() {
    let network = network().await;
    network.lengthen(LONG);
    let limited = LinkConditions { rate: Some(u32::MAX), ..LinkConditions::default() };
    let mut stream = connect(&network, N1_TO_N2).await;
    echoes(&mut stream, b"hello").await;
    network.disturb(&only(N1_TO_N2), &LinkConditions::default()).unwrap();
    echoes(&mut stream, b"hello").await;
    assert_eq!(network.calm(&only(N1_TO_N2)).unwrap()[&N1_TO_N2], ConnectionCounts::default());
    network.disturb(&only(N1_TO_N2), &limited).unwrap();
    echoes(&mut stream, b"hello").await;
    assert_eq!(network.calm(&only(N1_TO_N2)).unwrap()[&N1_TO_N2].bytes, 0, "it was fast enough");
}
