//! Tests of clients that aren't on loopback. Each test runs in its own network namespace, where the machine
//! has additional addresses.

use std::fs;
use std::io::{BufRead as _, BufReader};
use std::net::{SocketAddr, TcpStream};
use std::process::Command;

use crate::client::Client;
use crate::cluster::Cluster;
use crate::fixtures::namespace::{REMOTE, REMOTE_V6, at, in_namespace};
use crate::fixtures::server::free_port;
use crate::fixtures::wait::{TIMEOUT, until};
use crate::relay::with_stable_primary;
use crate::running::{Running, try_ask};

#[track_caller]
fn assert_denied(address: SocketAddr) {
    let stream = TcpStream::connect(address).unwrap();
    stream.set_read_timeout(Some(TIMEOUT)).unwrap();
    let lines: Vec<String> = BufReader::new(stream).lines().map(Result::unwrap).collect();
    assert!(matches!(&lines[..], [line] if line.starts_with("-DENIED ")), "{address}: {lines:?}");
}

#[test]
fn only_loopback_is_admitted_without_a_password() {
    in_namespace(|| {
        // With only `::`, IPv4 clients have IPv4-mapped addresses. The last address of the other list doesn't
        // exist, but is optional.
        for bind in ["::", "* ::*", "127.0.0.1 ::1 192.0.2.1 2001:db8::1 -192.0.2.2"] {
            let server = Running::start_with(&["--bind", bind]);
            server.until_logged("protected mode denies clients on other hosts");
            for host in ["127.0.0.1", "::1"] {
                assert_eq!(Client::connect(at(host, server.address)).ask("PING"), "+PONG");
            }
            assert_denied(at(REMOTE, server.address));
            assert_denied(at(REMOTE_V6, server.address));
        }
        let server = Running::start_with(&["--bind", "*", "--requirepass", "sesame"]);
        assert_eq!(Client::connect(at(REMOTE, server.address)).ask("AUTH sesame; PING"), "+PONG");
    });
}

#[test]
fn setting_can_change_at_runtime() {
    in_namespace(|| {
        let server = Running::start_with(&["--bind", "*", "--protected-mode", "no"]);
        let remote = at(REMOTE, server.address);
        let [mut admin, mut other] = [remote; 2].map(Client::connect);
        assert_eq!(other.ask("CONFIG GET protected-mode"), "*2 protected-mode no");
        assert_eq!(admin.ask("CONFIG SET protected-mode yes"), "+OK");
        assert!(admin.is_closed() && other.is_closed());
        assert_denied(remote);
        assert_eq!(server.ask(b"CONFIG SET protected-mode no\r\n"), "+OK\r\n");
        assert_eq!(Client::connect(remote).ask("PING"), "+PONG");
    });
}

#[test]
fn acl_file_must_close_the_default_user() {
    in_namespace(|| {
        let file = tempfile::NamedTempFile::new().unwrap();
        let write = |default| fs::write(&file, format!("user admin on >sesame ~* +@all\n{default}")).unwrap();
        write("");
        let server = Running::start_with(&["--bind", "*", "--aclfile", file.path().to_str().unwrap()]);
        let remote = at(REMOTE, server.address);
        assert_denied(remote);

        write("user default off");
        assert_eq!(server.ask(b"ACL LOAD\r\n"), "+OK\r\n");
        let [mut admin, mut stranger] = [remote; 2].map(Client::connect);
        assert!(stranger.ask("GET a").starts_with("-NOAUTH"));

        // A client that connected earlier must not become the `default` user.
        write("user default on nopass ~* +@all");
        assert_eq!(admin.ask("AUTH admin sesame; ACL LOAD"), "+OK");
        assert!(admin.is_closed() && stranger.is_closed());
        assert_denied(remote);
    });
}

#[test]
fn tls_port_admits_other_hosts_only_if_it_requires_a_certificate() {
    in_namespace(|| {
        let directory = tempfile::tempdir().unwrap();
        let run = |line: &str| {
            let output = Command::new("sh").args(["-c", line]).current_dir(&directory).output().unwrap();
            String::from_utf8_lossy(&[output.stdout, output.stderr].concat()).into_owned()
        };
        let request = "openssl req -x509 -newkey ed25519 -nodes";
        run(&format!("{request} -subj /CN=ca -keyout ca.key -out ca.crt"));
        run(&format!(
            "{request} -subj /CN=node -keyout node.key -out node.crt -CA ca.crt -CAkey ca.key \
             -addext basicConstraints=CA:FALSE"
        ));
        let files = [("cert", "node.crt"), ("key", "node.key"), ("ca-cert", "ca.crt")]
            .map(|(flag, name)| format!("--tls-{flag}-file={}", directory.path().join(name).display()));

        for (choice, identity, expected) in [
            ("yes", "-cert node.crt -key node.key", "+OK"),
            ("optional", "", "-DENIED"),
            ("no", "", "-DENIED"),
        ] {
            let reserved = free_port();
            let port = reserved.address().port();
            let flags =
                ["--bind=*".to_owned(), format!("--tls-port={port}"), format!("--tls-auth-clients={choice}")];
            let server = Running::start_with(&[&flags[..], &files].concat());
            server.until_logged("listens at");
            let response =
                run(&format!("echo QUIT | openssl s_client -quiet -connect {REMOTE}:{port} {identity}"));
            assert!(response.starts_with(expected), "{choice}: {response}");
            assert_denied(at(REMOTE, server.address));
        }
    });
}

#[test]
fn relay_and_sentinel_port_are_protected() {
    in_namespace(|| {
        let cluster = Cluster::start_unsharded(&["--bind", "*"]);
        with_stable_primary(&cluster, |primary, replica| {
            let protect =
                |node, choice| Client::connect(node).ask(&format!("CONFIG SET protected-mode {choice}"));
            let remote = at(REMOTE, replica.address);
            protect(primary.address, "no");
            protect(replica.address, "yes");
            assert_denied(remote);

            protect(replica.address, "no");
            let mut relayed = Client::connect(remote);
            assert_eq!(relayed.ask("SET a 1"), "+OK");
            protect(primary.address, "yes");
            assert!(relayed.is_closed());
            assert!(Client::connect(remote).ask("GET a").starts_with("-DENIED"));
        });

        let [peer, sentinel] = [free_port(), free_port()];
        let sentinel = at(REMOTE, sentinel.address());
        let directory = tempfile::tempdir().unwrap();
        let flags = [
            format!("--initial-cluster=default=http://{}", peer.address()),
            format!("--data-dir={}", directory.path().join("data").display()),
            format!("--sentinel={sentinel}"),
        ];
        let node = Running::start_in(directory, &flags);
        node.until_logged("listens at");
        // The Sentinel port resets connections until the node knows its primary.
        until("the Sentinel port is open", || try_ask(sentinel, b"").ok().filter(|reply| !reply.is_empty()));
        assert_denied(sentinel);
    });
}
