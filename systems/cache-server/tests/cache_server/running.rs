//! Starts processes of the server, and sends them requests.

use std::io::{self, Read as _, Write as _};
use std::net::{Shutdown, SocketAddr, TcpStream};
use std::thread;
use std::time::{Duration, Instant};

use nemesis_net::{Launch, Port, Process, Supervisor};
use tempfile::TempDir;

/// The timeout for every wait. Nothing takes nearly as long.
pub(crate) const PATIENCE: Duration = Duration::from_mins(2);

/// If a node's directory has a socket with this name, the node notifies that socket as it would notify systemd.
pub(crate) const NOTIFY_SOCKET: &str = "notify";

/// A running process that accepts connections.
pub(crate) struct Running {
    pub(crate) address: SocketAddr,
    pub(crate) process: Process,
    pub(crate) folder: TempDir,
    _port: Port,
}

impl Running {
    /// Starts a process without a cluster.
    pub(crate) fn start() -> Running {
        Running::start_with(Port::reserve().unwrap(), tempfile::tempdir().unwrap(), &[])
    }

    /// Starts a process with these flags.
    pub(crate) fn start_with(port: Port, folder: TempDir, flags: &[String]) -> Running {
        let address = port.address();
        let process = spawn(address, &folder, flags);
        Running { address, process, folder, _port: port }
    }

    /// Starts another process with the same port and folder.
    pub(crate) fn start_again(&mut self, flags: &[String]) {
        self.process = spawn(self.address, &self.folder, flags);
    }

    pub(crate) fn connect(&self) -> TcpStream {
        let stream = TcpStream::connect(self.address).unwrap();
        stream.set_read_timeout(Some(PATIENCE)).unwrap();
        stream
    }

    /// All replies to these bytes.
    pub(crate) fn ask(&self, bytes: &[u8]) -> String {
        self.try_ask(bytes).unwrap()
    }

    /// The same for a process that may have ended, or may reset the connection.
    pub(crate) fn try_ask(&self, bytes: &[u8]) -> io::Result<String> {
        try_ask(self.address, bytes)
    }

    pub(crate) fn log(&self) -> String {
        std::fs::read_to_string(self.folder.path().join("stderr")).unwrap()
    }

    /// Waits until its log has this text. The log is written in the background.
    pub(crate) fn until_logged(&self, text: &str) {
        until(text, || self.log().contains(text).then_some(()));
    }

    /// The resident memory of the process, in kilobytes.
    pub(crate) fn memory(&self) -> u64 {
        let memory = std::fs::read_to_string(format!("/proc/{}/status", self.process.pid())).unwrap();
        let resident = memory.lines().find_map(|line| line.strip_prefix("VmRSS:")).unwrap();
        resident.trim().trim_end_matches(" kB").parse().unwrap()
    }
}

/// Sends these bytes over a new connection, and returns all replies.
pub(crate) fn try_ask(address: SocketAddr, bytes: &[u8]) -> io::Result<String> {
    let mut stream = TcpStream::connect(address)?;
    stream.set_read_timeout(Some(PATIENCE))?;
    stream.write_all(bytes)?;
    stream.shutdown(Shutdown::Write)?;
    let mut replies = String::new();
    stream.read_to_string(&mut replies)?;
    Ok(replies)
}

/// Starts a process, and waits until it accepts connections.
fn spawn(address: SocketAddr, folder: &TempDir, flags: &[String]) -> Process {
    let port = ["--port".to_owned(), address.port().to_string()];
    let notify_socket = folder.path().join(NOTIFY_SOCKET);
    let launch = Launch {
        program: env!("CARGO_BIN_EXE_cache-server").into(),
        arguments: port.iter().chain(flags).map(Into::into).collect(),
        stdout: folder.path().join("stdout"),
        stderr: folder.path().join("stderr"),
        environment: vec![("NOTIFY_SOCKET".into(), notify_socket.exists().then(|| notify_socket.into()))],
        ..Launch::default()
    };
    let process = Supervisor::start().unwrap().spawn(launch).unwrap();
    until("it listens", || TcpStream::connect(address).ok());
    process
}

/// Repeats `ask` until it returns a result.
pub(crate) fn until<T>(what: &str, mut ask: impl FnMut() -> Option<T>) -> T {
    let deadline = Instant::now() + PATIENCE;
    loop {
        if let Some(answer) = ask() {
            return answer;
        }
        assert!(Instant::now() < deadline, "after {PATIENCE:?} still not: {what}");
        thread::sleep(Duration::from_millis(5));
    }
}
