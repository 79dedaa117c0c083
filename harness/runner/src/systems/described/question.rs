//! Asks a node a question of its system file: whether it is ready, or whether it leads.

use std::net::SocketAddr;
use std::path::PathBuf;
use std::time::Duration;
use std::{fs, io};

use connection::PROBE_TIMEOUT;
use nemesis_net::Launch;
use system_file::Check;
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::net::TcpStream;
use tokio::time::timeout;

use super::launcher::Launcher;
use crate::cluster::addresses::Endpoints;
use crate::cluster::probe::listens;
use crate::cluster::programs::Programs;

/// How long a command may take to answer.
const COMMAND_TIMEOUT: Duration = Duration::from_secs(5);

/// A check of a system file, for one node.
pub(super) enum Question {
    Tcp(SocketAddr),
    Http { address: String, path: String, output: PathBuf },
    Command(Box<Launch>, Programs),
}

impl Question {
    /// The output of a command, or why a request has failed, goes to the file with this name in the node's folder.
    pub(super) fn new(
        check: &Check,
        name: &str,
        launcher: &Launcher,
        endpoints: &Endpoints,
        programs: &Programs,
    ) -> Question {
        let output = endpoints.folder.join(name);
        match check {
            Check::Tcp => Question::Tcp(endpoints.client),
            Check::Http(url) => {
                let url = launcher.values.fill(url);
                let rest = url.trim_start_matches("http://");
                let (address, path) = rest.split_once('/').unwrap_or((rest, ""));
                Question::Http { address: address.to_owned(), path: format!("/{path}"), output }
            }
            Check::Command(command) => {
                let launch = Launch { stdout: output.clone(), stderr: output, ..launcher.launch(command) };
                Question::Command(Box::new(launch), programs.clone())
            }
            _ => unreachable!("the parser has no other check"),
        }
    }

    /// The answer; none if it did not come in time.
    pub(super) async fn ask(&self) -> Option<bool> {
        match self {
            Question::Tcp(address) => Some(listens(*address).await),
            Question::Http { address, path, output } => {
                let status = timeout(PROBE_TIMEOUT, get(address, path)).await.ok()?;
                let outcome = match status {
                    Ok(200..=299) => return Some(true),
                    Ok(status) => format!("status {status}"),
                    Err(error) => error.to_string(),
                };
                // It only explains a start that fails, so the run can do without it.
                drop(fs::write(output, format!("GET http://{address}{path}: {outcome}\n")));
                Some(false)
            }
            Question::Command(launch, programs) => {
                let status = timeout(COMMAND_TIMEOUT, programs.run(launch)).await.ok()?;
                Some(status.is_ok_and(|status| status.success()))
            }
        }
    }
}

/// The HTTP status of a GET request.
async fn get(address: &str, path: &str) -> io::Result<u16> {
    let has_port = address.contains(':');
    let mut stream =
        TcpStream::connect(if has_port { address.to_owned() } else { format!("{address}:80") }).await?;
    let request = format!("GET {path} HTTP/1.1\r\nHost: {address}\r\nConnection: close\r\n\r\n");
    stream.write_all(request.as_bytes()).await?;
    // `HTTP/1.1 200`
    let mut line = [0; 12];
    stream.read_exact(&mut line).await?;
    // Servers log an error if the connection is reset while they write the rest.
    tokio::spawn(timeout(PROBE_TIMEOUT, async move {
        tokio::io::copy(&mut stream, &mut tokio::io::sink()).await
    }));
    let status = str::from_utf8(&line).ok().and_then(|line| line.split(' ').nth(1)?.parse().ok());
    status.ok_or_else(|| io::ErrorKind::InvalidData.into())
}
