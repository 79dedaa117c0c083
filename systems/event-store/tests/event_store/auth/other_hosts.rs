//! Clients and peers that aren't on loopback.

use std::process::Command;

use crate::fixtures::namespace::{REMOTE, at, in_namespace};
use crate::fixtures::server::{free_ports, initial_cluster};
use crate::fixtures::wait::poll;
use crate::running::Running;

use super::password_file;

#[test]
fn other_hosts_need_a_login_or_the_insecure_flag() {
    in_namespace(|| {
        let append = |server: &Running, host, login: &[&str]| {
            let url = format!("http://{}", at(host, server.address));
            let mut command = Command::new(env!("CARGO_BIN_EXE_event-store"));
            command.args(["append", "orders", "placed", "{}", "--url", &url]).args(login).output().unwrap()
        };
        let succeeds = |server: &Running, host, login: &[&str]| {
            poll(|| append(server, host, login), |output| output.status.success());
        };
        let is_rejected = |server: &Running| {
            let output = append(server, REMOTE, &[]);
            assert!(String::from_utf8_lossy(&output.stderr).contains("--insecure"), "{output:?}");
        };

        let mut server = Running::start_with(&["--bind=0.0.0.0"]);
        succeeds(&server, "127.0.0.1", &[]);
        is_rejected(&server);

        server.kill_and_restart(&["--bind=0.0.0.0", "--insecure"]);
        succeeds(&server, REMOTE, &[]);

        // Turning authentication off doesn't open the server to other hosts.
        let password = password_file("admin");
        server.kill_and_restart(&["--bind=0.0.0.0", "--admin-password-file", &password]);
        succeeds(&server, REMOTE, &["--user", "admin", "--password-file", &password]);
        assert!(server.run_as("admin", "auth disable").status.success());
        is_rejected(&server);
    });
}

#[test]
fn open_peer_port_needs_the_insecure_flag() {
    let members = initial_cluster(&free_ports(1));
    let mut server = Running::start_with(&[
        "--name=n1",
        "--initial-cluster",
        &members,
        "--listen-peer-urls=http://0.0.0.0:1",
    ]);
    server.until_logged("pass --insecure");
    let status = poll(|| server.process.ended().unwrap(), Option::is_some);
    assert_eq!(status.unwrap().code(), Some(254));
}
