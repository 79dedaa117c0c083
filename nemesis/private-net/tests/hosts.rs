//! Tests the private network with real sockets and programs on its hosts.
#![expect(
    clippy::unwrap_used,
    clippy::print_stdout,
    reason = "tests may panic, and this runner prints their names"
)]

use std::collections::BTreeSet;
use std::io::{self, ErrorKind, Read as _, Write as _};
use std::net::{Ipv4Addr, Shutdown, TcpListener, TcpStream, UdpSocket};
use std::os::unix::process::{CommandExt as _, ExitStatusExt as _};
use std::path::Path;
use std::process::{Command, ExitCode, Output};
use std::time::Duration;
use std::{env, fs, thread};

use nemesis::{Link, LinkConditions, NodeId, Sever, Span};
use private_net::{HELPER, Network, NetworkSettings, address, on_host};

const N1: NodeId = NodeId(1);
const N2: NodeId = NodeId(2);
/// A timeout that only a hang can exceed.
const DEADLINE: Option<Duration> = Some(Duration::from_mins(1));

macro_rules! named {
    ($($test:ident),*) => { [$((stringify!($test), $test as fn(&Network, &Path))),*] };
}

fn main() -> ExitCode {
    if let Some(code) = private_net::helper(&env::args_os().collect::<Vec<_>>()) {
        return code;
    }
    // This binary has no ignored tests, so run nothing if only those are requested.
    if env::args().any(|word| word == "--ignored") {
        return ExitCode::SUCCESS;
    }
    // `cargo nextest` uses this flag to list the tests.
    if env::args().any(|word| word == "--list") {
        println!("hosts: test");
        return ExitCode::SUCCESS;
    }
    if let Err(error) = private_net::enter() {
        assert_eq!(error.kind(), ErrorKind::Unsupported, "{error}");
        println!("skipped: a private network is needed, and {error}");
        return ExitCode::SUCCESS;
    }
    for (name, test) in named![
        stream_is_intact_under_all_conditions,
        heal_delivers_what_the_sender_does_not_repeat,
        cut_resets_open_connections_and_rejects_new_ones,
        multicast_reaches_other_hosts,
        program_has_a_machine_of_its_own
    ] {
        let directory = tempfile::tempdir_in("/tmp").unwrap();
        test(
            &Network::open(&nemesis::cluster(2), directory.path(), NetworkSettings::default()).unwrap(),
            directory.path(),
        );
        println!("test {name} ... ok");
    }
    ExitCode::SUCCESS
}

fn both_ways() -> BTreeSet<Link> {
    [Link::new(N1, N2), Link::new(N2, N1)].into()
}

fn connect(network: &Network) -> io::Result<TcpStream> {
    network.within(N1, || TcpStream::connect("n2:80"))?
}

/// A connection's ends on n1 and n2, and the listener on n2.
fn connection(network: &Network) -> (TcpStream, TcpStream, TcpListener) {
    let listener = network.within(N2, || TcpListener::bind((address(N2), 80))).unwrap().unwrap();
    assert_eq!(network.listening(N2).unwrap(), [listener.local_addr().unwrap()].into());
    let near = connect(network).unwrap();
    let (far, from) = listener.accept().unwrap();
    assert_eq!(from.ip(), address(N1));
    near.set_read_timeout(DEADLINE).and(far.set_read_timeout(DEADLINE)).unwrap();
    (near, far, listener)
}

fn stream_is_intact_under_all_conditions(network: &Network, _: &Path) {
    let (mut near, mut far, _) = connection(network);
    let (delay, close) = (Span::millis(1), Span::millis(1));
    let conditions = LinkConditions {
        delay,
        close,
        loss: 3,
        duplicate: 10,
        reorder: 10,
        slice: 333,
        ..LinkConditions::default()
    };
    network.disturb(&both_ways(), &conditions).unwrap();
    let sent = (0..100_000).flat_map(u32::to_be_bytes).collect::<Vec<u8>>();
    let mut received = Vec::new();
    thread::scope(|scope| {
        scope.spawn(|| near.write_all(&sent).and_then(|()| near.shutdown(Shutdown::Write)).unwrap());
        far.read_to_end(&mut received).unwrap();
    });
    assert!(sent == received);
    let counts = network.disturbed(&both_ways()).unwrap()[&Link::new(N1, N2)];
    assert!(
        counts.packets.lost > 0 && counts.packets.duplicated > 0 && counts.packets.overtaken > 0,
        "{counts:?}"
    );
    assert!(counts.connections.pieces >= 400_000 / 333 && counts.connections.ended_late > 0, "{counts:?}");
}

fn heal_delivers_what_the_sender_does_not_repeat(network: &Network, _: &Path) {
    let (mut near, mut far, _) = connection(network);
    network.partition(&both_ways(), Sever::Hold).unwrap();
    socket2::SockRef::from(&near).set_tcp_user_timeout(Some(Duration::from_millis(500))).unwrap();
    near.write_all(b"x").unwrap();
    assert_eq!(near.read(&mut [0]).unwrap_err().kind(), ErrorKind::TimedOut);
    assert_eq!(network.heal_partition(&[Link::new(N1, N2)].into()).unwrap()[&Link::new(N1, N2)].held, 1);
    assert_eq!(far.read(&mut [0; 2]).unwrap(), 1);
}

fn cut_resets_open_connections_and_rejects_new_ones(network: &Network, _: &Path) {
    let (open, _far, _listener) = connection(network);
    let error = |mut stream: TcpStream| {
        stream.set_read_timeout(DEADLINE).and_then(|()| stream.write_all(b"x")).unwrap();
        stream.read(&mut [0]).unwrap_err().kind()
    };
    network.partition(&both_ways(), Sever::Cut).unwrap();
    assert_eq!(error(open), ErrorKind::ConnectionReset);
    assert_eq!(connect(network).unwrap_err().kind(), ErrorKind::ConnectionRefused);
    assert!(network.heal_partition(&both_ways()).unwrap()[&Link::new(N1, N2)].rejected > 0);
    network
        .disturb(&both_ways(), &LinkConditions { reset: Some(Span(0)), ..LinkConditions::default() })
        .unwrap();
    assert_eq!(error(connect(network).unwrap()), ErrorKind::ConnectionReset);
}

fn multicast_reaches_other_hosts(network: &Network, _: &Path) {
    let group = Ipv4Addr::new(239, 1, 1, 1);
    let [one, other] =
        [N1, N2].map(|host| network.within(host, || UdpSocket::bind("0.0.0.0:99")).unwrap().unwrap());
    other.join_multicast_v4(&group, &Ipv4Addr::UNSPECIFIED).and(other.set_read_timeout(DEADLINE)).unwrap();
    one.send_to(&[7; 5000], (group, 99)).unwrap();
    assert_eq!(other.recv_from(&mut [0; 9000]).unwrap(), (5000, (address(N1), 99).into()));
}

fn program_has_a_machine_of_its_own(network: &Network, directory: &Path) {
    let run = |host: NodeId, script: &str| -> Output {
        let own = directory.join(host.to_string());
        fs::create_dir_all(&own).unwrap();
        let mut helper = Command::new("/proc/self/exe");
        helper
            .arg0(HELPER)
            .args(on_host(host, &own, "sh".as_ref(), "sh".as_ref()))
            .args(["-c", script])
            .arg(directory);
        network.within(host, || helper.output()).unwrap().unwrap()
    };
    let printed = |host, script| String::from_utf8(run(host, script).stdout).unwrap();
    assert_eq!(
        printed(N1, "echo $(uname -n) $(getent hosts n2) /proc/[0-9]*"),
        "n1 10.77.0.2 n2 /proc/1 /proc/2\n"
    );
    assert_eq!(
        printed(N1, "[ $(id -u) != 0 ] && grep CapEff /proc/$$/status"),
        "CapEff:\t0000000000000000\n"
    );
    assert!(run(N1, "echo one >/tmp/own && echo all >$0/shared").status.success());
    assert_eq!([N1, N2].map(|host| printed(host, "cat /tmp/own $0/shared")), ["one\nall\n", "all\n"]);
    assert_eq!(run(N1, "kill -PIPE $$").status.signal(), Some(13));
    // Check that a daemon is killed when the program exits. A surviving daemon would print `daemon`.
    let ended = run(N1, "setsid sh -c 'sleep 60; echo daemon' & exit 3");
    assert_eq!((ended.status.code(), ended.stdout), (Some(3), Vec::new()));
}
