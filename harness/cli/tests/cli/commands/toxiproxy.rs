//! Tests the startup, shutdown and errors of `harness toxiproxy`.

use std::io::{BufRead as _, BufReader};
use std::net::TcpListener;
use std::process::{Command, Stdio};

use nix::sys::signal::{Signal, kill};
use nix::unistd::Pid;

use super::sim::listening;
use crate::http_client::get;

fn toxiproxy(arguments: &[&str]) -> Command {
    let mut command = Command::new(env!("CARGO_BIN_EXE_harness"));
    command
        .arg("toxiproxy")
        .args(arguments)
        .stdin(Stdio::null())
        .stdout(Stdio::null())
        .stderr(Stdio::piped());
    command
}

#[test]
fn server_opens_the_proxies_of_a_file_and_ends_on_a_signal() {
    let dir = tempfile::tempdir().unwrap();
    let config = dir.path().join("proxies.json");
    std::fs::write(&config, r#"[{"name":"redis","listen":"127.0.0.1:0","upstream":"127.0.0.1:6379"}]"#)
        .unwrap();
    for signal in [Signal::SIGINT, Signal::SIGTERM] {
        let mut server = toxiproxy(&["--port", "0", "--config", config.to_str().unwrap()]).spawn().unwrap();
        let mut lines = BufReader::new(server.stderr.take().unwrap()).lines();
        let first = lines.next().unwrap().unwrap();
        let address = first.split("http://").nth(1).unwrap().split(' ').next().unwrap();
        let reply = get(address, "/proxies").text;
        assert!(reply.contains(r#"{"redis":{"name":"redis","listen":"127.0.0.1:"#), "{reply}");

        listening(&mut server);
        kill(Pid::from_raw(i32::try_from(server.id()).unwrap()), signal).unwrap();
        assert_eq!(server.wait().unwrap().code(), Some(0));
    }
}

#[test]
fn bad_address_or_config_is_rejected_in_one_line() {
    let taken = TcpListener::bind("127.0.0.1:0").unwrap();
    let port = taken.local_addr().unwrap().port().to_string();
    let dir = tempfile::tempdir().unwrap();
    let config = dir.path().join("proxies.json");
    std::fs::write(&config, r#"{"name":"redis"}"#).unwrap();
    let config = config.to_str().unwrap();
    for (arguments, reason) in [
        (
            ["--port", port.as_str()],
            format!("--port {port}: another program is listening on 127.0.0.1:{port}"),
        ),
        (["--port=0", "--host=no host"], "cannot listen on no host:0 (--host, --port)".to_owned()),
        (["--port=0", "--config=none.json"], "--config none.json: No such file".to_owned()),
        (
            ["--port=0", &format!("--config={config}")],
            format!("--config {config}: not a JSON array of proxies"),
        ),
    ] {
        let output = toxiproxy(&arguments).output().unwrap();
        let said = String::from_utf8(output.stderr).unwrap();
        assert_eq!(output.status.code(), Some(254), "{said}");
        assert!(said.starts_with(&format!("harness: {reason}")) && said.lines().count() == 1, "{said}");
    }
}
