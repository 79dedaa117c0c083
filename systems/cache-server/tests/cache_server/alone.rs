//! Tests of a standalone server.

use std::io::{Read as _, Write as _};
use std::net::TcpStream;
use std::time::Duration;

use nemesis_net::Port;

use crate::client::Client;
use crate::fixtures::server::{launch, spawn};
use crate::fixtures::wait::{TIMEOUT, until};
use crate::running::Running;

#[test]
fn invalid_request_ends_the_connection_after_earlier_replies() {
    let server = Running::start();
    assert_eq!(
        server.ask(b"SET a 1\r\nINCR a\r\n*2\r\n$3\r\nGET\r\n$1\r\na\r\n"),
        "+OK\r\n:2\r\n$1\r\n2\r\n"
    );
    assert_eq!(
        server.ask(b"PING\r\n*x\r\nPING\r\n"),
        "+PONG\r\n-ERR Protocol error: invalid multibulk length\r\n"
    );
    assert_eq!(server.ask(b"*1\r\nfoo\r\n"), "-ERR Protocol error: expected '$', got 'f'\r\n");
    assert_eq!(server.ask(b"GET a\r\nQUIT\r\nPING\r\n"), "$1\r\n2\r\n+OK\r\n", "others are served as before");
    assert!(server.ask(b"INFO\r\n").contains("\r\nrole:master\r\n"));
}

/// Commands that are pipelined after a failed `SELECT` must not run in the previous database.
#[test]
fn commands_after_a_failed_select_are_rejected() {
    let server = Running::start();
    let replies = server.ask(b"select 16\r\nSET a 2\r\nGET a\r\nSELECT 0\r\nGET a\r\n");
    let kinds: Vec<&str> = replies.lines().map(|line| line.split(' ').next().unwrap()).collect();
    assert_eq!(kinds, ["-ERR", "-ERR", "-ERR", "+OK", "$-1"], "{replies}");
    let replies = server.ask(b"SELECT x\r\nSET a 3\r\nRESET\r\nGET a\r\n");
    assert!(replies.ends_with("+RESET\r\n$-1\r\n"), "{replies}");
}

/// `CLIENT REPLY OFF` and `SKIP` aren't supported. If the connection stayed open, the client would match the
/// unexpected replies to the wrong commands.
#[test]
fn unsupported_client_reply_closes_the_connection() {
    let server = Running::start();
    for silence in ["OFF", "SKIP"] {
        let said = server.ask(format!("CLIENT REPLY {silence}\r\nSET a 1\r\nGET b\r\n").as_bytes());
        assert_eq!(said, "-ERR unknown subcommand 'REPLY'. Try CLIENT HELP.\r\n");
    }
    assert_eq!(server.ask(b"GET a\r\n"), "$-1\r\n");
}

/// A web page can make a browser send an HTTP request to the server. Commands in its body must not be
/// executed.
#[test]
fn request_of_a_web_page_changes_nothing() {
    let server = Running::start();
    assert_eq!(server.ask(b"SET a 1\r\n"), "+OK\r\n");
    for method in ["POST", "PUT"] {
        let request =
            format!("{method} / HTTP/1.1\r\nHost: 127.0.0.1\r\nContent-Length: 10\r\n\r\nFLUSHALL\r\n");
        let response = server.ask(request.as_bytes());
        assert!(response.ends_with("-ERR Protocol error: this is not an HTTP server\r\n"), "{response}");
    }
    assert_eq!(server.ask(b"GET a\r\n"), "$1\r\n1\r\n");
}

#[test]
fn info_has_the_sections_that_are_asked_for() {
    let server = Running::start();
    assert_eq!(server.ask(b"SET a 1 EX 10000\r\nMSET b 1 c 1\r\nMGET a b x\r\n").lines().count(), 8);
    let info = server.ask(b"INFO keyspace\r\nINFO STATS Cluster\r\n");
    assert!(info.contains("# Keyspace\r\ndb0:keys=3,expires=1,avg_ttl=0\r\n\r\n"), "{info}");
    assert!(info.contains("\r\nkeyspace_hits:2\r\nkeyspace_misses:1\r\n"), "{info}");
    assert!(info.contains("\r\ntotal_commands_processed:5\r\n"), "{info}");
    assert!(info.ends_with("# Cluster\r\ncluster_enabled:0\r\n\r\n") && !info.contains("# Memory"), "{info}");
    let plain = server.ask(b"*2\r\n$3\r\nGET\r\n$1\r\na\r\n*2\r\n$3\r\nGET\r\n$1\r\nx\r\nINFO stats\r\n");
    assert!(plain.contains("\r\nkeyspace_hits:3\r\nkeyspace_misses:2\r\n"), "{plain}");
}

#[test]
fn client_that_closes_its_side_gets_all_replies() {
    let server = Running::start();
    assert_eq!(server.ask(&[b"SET big ".to_vec(), vec![b'x'; 20_000], b"\r\n".to_vec()].concat()), "+OK\r\n");
    let replies = server.ask(&b"GET big\r\n".repeat(1_000));
    assert_eq!(replies.matches("$20000\r\n").count(), 1_000);
}

/// The server must not deadlock when a pipeline's requests and replies both exceed the socket buffers.
#[test]
fn pipeline_may_be_sent_whole_before_any_reply_is_read() {
    let server = Running::start();
    let word = "x".repeat(1_000);
    let replies = server.ask(format!("ECHO {word}\r\n").repeat(30_000).as_bytes());
    assert!(replies == format!("$1000\r\n{word}\r\n").repeat(30_000), "{} bytes", replies.len());
}

#[test]
fn client_that_reads_no_replies_is_closed_at_the_limit() {
    let limit = ["--client-query-buffer-limit".to_owned(), "1mb".to_owned()];
    let server = Running::start_with(&limit);
    assert_eq!(server.ask(&[b"SET big ".to_vec(), vec![b'x'; 60_000], b"\r\n".to_vec()].concat()), "+OK\r\n");
    let mut greedy = server.connect();
    greedy.set_write_timeout(Some(Duration::from_millis(200))).unwrap();
    // Send many requests with long replies, and read nothing. The server must stop reading, so the write
    // fails.
    let many = b"GET big\r\n".repeat(4_000_000);
    assert!(greedy.write_all(&many).is_err());
    assert_eq!(server.ask(b"PING\r\n"), "+PONG\r\n");
    assert!(server.resident_kib() < 50_000, "{} kB", server.resident_kib());
    server.until_logged("reads no replies");
}

#[test]
fn listed_client_can_be_killed() {
    let server = Running::start();
    let mut victim = Client::connect(server.address);
    let id = victim.ask("CLIENT SETNAME victim; CLIENT ID").replace(':', "");
    let list = server.ask(b"CLIENT LIST\r\n");
    assert!(list.contains(&format!("id={id} addr=")) && list.contains(" name=victim "), "{list}");
    assert_eq!(server.ask(format!("CLIENT KILL ID {id}\r\n").as_bytes()), ":1\r\n");
    assert!(!server.ask(b"CLIENT LIST\r\n").contains("victim"));
}

#[test]
fn port_in_use_is_reported_and_sigterm_ends_the_process() {
    let mut server = Running::start();
    assert_eq!(server.ask(b"PING\r\n"), "+PONG\r\n", "it has started, and handles signals");
    let directory = tempfile::tempdir().unwrap();
    let flags = ["--port", &server.address.port().to_string()];
    let mut second = spawn(launch(env!("CARGO_BIN_EXE_cache-server"), &flags, directory.path()));
    let ending = second.wait(false).unwrap();
    assert_eq!(ending.status.code(), Some(254));
    let said = std::fs::read_to_string(directory.path().join("stderr")).unwrap();
    assert!(said.contains("Address already in use"), "{said}");
    assert_eq!(server.process.stop(TIMEOUT).unwrap().status.code(), Some(0));
}

#[test]
fn empty_requests_are_ignored() {
    let server = Running::start();
    for empty in [&b"\r\n"[..], b"*0\r\n"] {
        assert_eq!(server.ask(&[&empty.repeat(1_000_000), &b"PING\r\n"[..]].concat()), "+PONG\r\n");
    }
    assert!(server.resident_kib() < 50_000, "{} kB", server.resident_kib());
}

#[test]
fn oversized_value_is_rejected_before_it_is_sent() {
    let server = Running::start();
    let rejected = "-ERR Protocol error: invalid bulk length\r\n";
    assert_eq!(server.ask(b"*3\r\n$3\r\nSET\r\n$1\r\na\r\n$629145600\r\n"), rejected);
    assert_eq!(server.ask(b"PING\r\n"), "+PONG\r\n");
}

#[test]
fn memory_limit_is_kept_and_reported() {
    let flags = ["--maxmemory", "20mb", "--maxmemory-policy", "allkeys-lru"].map(str::to_owned);
    let server = Running::start_with(&flags);
    assert_eq!(server.ask(b"PING\r\n"), "+PONG\r\n", "it has started");
    let before = server.resident_kib();
    // Write about 60 MB, in values of varying lengths.
    let mut requests = Vec::new();
    for key in 0..30_000 {
        let value = vec![b'x'; key * 7919 % 4000];
        requests.extend(format!("*3\r\n$3\r\nSET\r\n$5\r\n{key:05}\r\n${}\r\n", value.len()).bytes());
        requests.extend([&value[..], b"\r\n"].concat());
    }
    assert_eq!(server.ask(&requests), "+OK\r\n".repeat(30_000));
    let grown = server.resident_kib() - before;
    assert!((15_000..27_000).contains(&grown), "{grown} kB");
    let info = server.ask(b"INFO\r\n");
    let value = |name: &str| info.lines().find_map(|line| line.strip_prefix(name)).unwrap();
    assert_eq!((value("maxmemory:"), value("maxmemory_policy:")), ("20971520", "allkeys-lru"));
    assert!((20_000_000..21_000_000).contains(&value("used_memory:").parse().unwrap()), "{info}");
    assert!(value("evicted_keys:").parse::<u64>().unwrap() > 10_000, "{info}");
    let config = server.ask(b"CONFIG GET maxmemory maxmemory-policy\r\n");
    assert!(config.contains("\r\n20971520\r\n") && config.contains("\r\nallkeys-lru\r\n"), "{config}");
}

#[test]
fn idle_connections_keep_no_reply_buffers() {
    let server = Running::start();
    assert_eq!(server.ask(&[b"SET big ".to_vec(), vec![b'x'; 50_000], b"\r\n".to_vec()].concat()), "+OK\r\n");
    let before = server.resident_kib();
    let mut clients: Vec<TcpStream> = (0..400).map(|_| server.connect()).collect();
    for client in &mut clients {
        client.write_all(b"GET big\r\n").unwrap();
        client.read_exact(&mut vec![0; 50_010]).unwrap();
    }
    let grown = server.resident_kib() - before;
    assert!(grown < 5_000, "{grown} kB");
}

#[test]
fn client_beyond_the_limit_gets_an_error() {
    let port = Port::reserve().unwrap();
    let directory = tempfile::tempdir().unwrap();
    let program = env!("CARGO_BIN_EXE_cache-server");
    let command = format!("ulimit -n 40; exec {program} --port {}", port.address().port());
    let _process = spawn(launch("sh", &["-c", &command], directory.path()));
    let mut first = until("it listens", || TcpStream::connect(port.address()).ok());
    // Exceed the client limit, which is half of the 40 file descriptors.
    let clients: Vec<TcpStream> = (0..40).map(|_| TcpStream::connect(port.address()).unwrap()).collect();
    let mut said = String::new();
    (&clients[39]).read_to_string(&mut said).unwrap();
    assert_eq!(said, "-ERR max number of clients reached\r\n");
    first.write_all(b"PING\r\n").unwrap();
    let mut reply = [0; 7];
    first.read_exact(&mut reply).unwrap();
    assert_eq!(&reply, b"+PONG\r\n");
}
