//! Starts processes of the server, and sends them requests.

use std::io::{self, Read as _, Write as _};
use std::net::{Shutdown, SocketAddr, TcpStream};
use std::path::Path;

use nemesis_net::Launch;

use crate::fixtures::server::{Program, Server, free_port, launch, spawn};
use crate::fixtures::wait::{TIMEOUT, until};

/// The file name of a fake systemd socket. If it exists in a node's directory, the node sends its readiness
/// notification there.
pub(crate) const NOTIFY_SOCKET: &str = "notify";

/// A running process that accepts connections.
pub(crate) type Running = Server<Cache>;

#[derive(Default)]
pub(crate) struct Cache;

impl Program for Cache {
    fn command(&self, directory: &Path) -> Launch {
        let socket = directory.join(NOTIFY_SOCKET);
        let environment = vec![("NOTIFY_SOCKET".into(), socket.exists().then(|| socket.into()))];
        Launch { environment, ..launch(env!("CARGO_BIN_EXE_cache-server"), &[], directory) }
    }

    fn wait_for_start(address: SocketAddr) {
        until("it listens", || TcpStream::connect(address).ok());
    }
}

impl Running {
    pub(crate) fn connect(&self) -> TcpStream {
        let stream = TcpStream::connect(self.address).unwrap();
        stream.set_read_timeout(Some(TIMEOUT)).unwrap();
        stream
    }

    /// Sends `bytes` and returns all replies.
    pub(crate) fn ask(&self, bytes: &[u8]) -> String {
        self.try_ask(bytes).unwrap()
    }

    /// Like `ask`, but returns an error if the process has exited or resets the connection.
    pub(crate) fn try_ask(&self, bytes: &[u8]) -> io::Result<String> {
        try_ask(self.address, bytes)
    }
}

/// Sends these bytes over a new connection, and returns all replies.
pub(crate) fn try_ask(address: SocketAddr, bytes: &[u8]) -> io::Result<String> {
    let mut stream = TcpStream::connect(address)?;
    stream.set_read_timeout(Some(TIMEOUT))?;
    stream.write_all(bytes)?;
    stream.shutdown(Shutdown::Write)?;
    let mut replies = String::new();
    stream.read_to_string(&mut replies)?;
    Ok(replies)
}

/// Starts a node that must exit with code 254, and returns its log.
pub(crate) fn exit_log(flags: &[String]) -> String {
    let port = free_port();
    let directory = tempfile::tempdir().unwrap();
    let port_flag = format!("--port={}", port.address().port());
    let arguments: Vec<&str> = flags.iter().chain([&port_flag]).map(String::as_str).collect();
    let mut process = spawn(launch(env!("CARGO_BIN_EXE_cache-server"), &arguments, directory.path()));
    let status = until("the node exits", || process.ended().unwrap());
    let log = std::fs::read_to_string(directory.path().join("stderr")).unwrap();
    assert_eq!(status.code(), Some(254), "{log}");
    log
}
