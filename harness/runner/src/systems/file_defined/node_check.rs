//! Runs a system file's `ready` or `leader` check against a node.

use std::io;
use std::net::SocketAddr;
use std::path::PathBuf;
use std::time::{Duration, Instant};

use nemesis_net::Launch;
use system_file::Check;
use tokio::net::TcpStream;
use tokio::time::timeout;

use super::launcher::Launcher;
use crate::capture::Capture;
use crate::cluster::addresses::Endpoints;
use crate::cluster::probe::listens;
use crate::cluster::programs::Programs;
use crate::connection::PROBE_TIMEOUT;

/// The timeout for a check command.
const COMMAND_TIMEOUT: Duration = Duration::from_secs(5);
/// The maximum number of response bytes to search for the expected string.
const MAX_RESPONSE_BYTES: usize = 1 << 20;
/// The maximum number of characters to quote from a response that lacks the expected string.
const MAX_QUOTE: usize = 200;

/// A system file's `ready` or `leader` check, bound to one node.
pub(super) enum NodeCheck {
    Tcp(SocketAddr),
    Http { address: String, path: String, contains: Option<String>, output: PathBuf, capture: Capture },
    Command(Box<Launch>, Programs),
}

impl NodeCheck {
    /// Binds a check to a node. A command's output, or a request's error, is written to the file `name` in
    /// the node's directory.
    pub(super) fn new(
        check: &Check,
        name: &str,
        launcher: &Launcher,
        endpoints: &Endpoints,
        programs: &Programs,
    ) -> NodeCheck {
        let output = endpoints.directory.join(name);
        match check {
            Check::Tcp => NodeCheck::Tcp(endpoints.client),
            Check::Http { url, contains, .. } => {
                let url = launcher.values.fill(url);
                let rest = url.trim_start_matches("http://");
                let (address, path) = rest.split_once('/').unwrap_or((rest, ""));
                let capture = programs.output.clone();
                let contains = contains.as_ref().map(|text| launcher.values.fill(text));
                NodeCheck::Http {
                    address: address.to_owned(),
                    path: format!("/{path}"),
                    contains,
                    output,
                    capture,
                }
            }
            Check::Command(command) => {
                let launch = Launch { stdout: output.clone(), stderr: output, ..launcher.launch(command) };
                NodeCheck::Command(Box::new(launch), programs.clone())
            }
        }
    }

    /// Runs the check. Returns `None` if it times out.
    pub(super) async fn ask(&self) -> Option<bool> {
        match self {
            NodeCheck::Tcp(address) => Some(listens(*address).await),
            NodeCheck::Http { address, path, contains, output, capture } => {
                let response = timeout(PROBE_TIMEOUT, get(address, path, contains.is_some())).await.ok()?;
                let outcome = match (response, contains) {
                    (Ok((200..=299, body)), Some(text)) if !body.contains(text) => {
                        let one_line = itertools::join(body.split_whitespace(), " ");
                        let quote: String = one_line.chars().take(MAX_QUOTE).collect();
                        format!("`{text}` is not in the response `{}`", history::printable(&quote))
                    }
                    (Ok((200..=299, _)), _) => return Some(true),
                    (Ok((status, _)), _) => format!("status {status}"),
                    (Err(error), _) => error.to_string(),
                };
                // Ignore write errors, because this file only helps to diagnose a failed startup.
                if let Ok(transcript) = capture.open(output) {
                    let line = format!("GET http://{address}{path}: {outcome}\n");
                    // Redact strictly, because the quote may end in the middle of a secret.
                    transcript.set_strict();
                    transcript.clear();
                    transcript.append(Instant::now(), line.as_bytes());
                }
                Some(false)
            }
            NodeCheck::Command(launch, programs) => {
                let status = timeout(COMMAND_TIMEOUT, programs.run(launch)).await.ok()?;
                Some(status.is_ok_and(|status| status.success()))
            }
        }
    }
}

/// Sends a GET request. Returns the status, and the body if `needs_body` is set.
async fn get(address: &str, path: &str, needs_body: bool) -> io::Result<(u16, String)> {
    let has_port = address.contains(':');
    let stream =
        TcpStream::connect(if has_port { address.to_owned() } else { format!("{address}:80") }).await?;
    let max_bytes = if needs_body { MAX_RESPONSE_BYTES } else { 0 };
    let (status, body) = crate::connection::http::get(Box::new(stream), address, path, max_bytes).await?;
    Ok((status.as_u16(), body))
}

#[cfg(test)]
mod tests {
    use tokio::io::{AsyncBufReadExt as _, AsyncWriteExt as _, BufReader};
    use tokio::net::TcpListener;

    use super::*;

    #[tokio::test]
    async fn status_is_returned_without_waiting_for_the_body() {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let address = listener.local_addr().unwrap().to_string();
        let serve = async {
            let (mut stream, _) = listener.accept().await.unwrap();
            let mut lines = BufReader::new(&mut stream).lines();
            while lines.next_line().await.unwrap().is_some_and(|line| !line.is_empty()) {}
            stream.write_all(b"HTTP/1.1 503 Starting\r\nContent-Length: 9\r\n\r\n").await.unwrap();
            stream
        };

        let (response, _open_stream) = tokio::join!(get(&address, "/", false), serve);

        assert_eq!(response.unwrap(), (503, String::new()));
    }

    #[tokio::test]
    async fn expected_string_must_be_in_the_response_body() {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let address = listener.local_addr().unwrap().to_string();
        tokio::spawn(async move {
            while let Ok((mut stream, _)) = listener.accept().await {
                let mut lines = BufReader::new(&mut stream).lines();
                while lines.next_line().await.unwrap().is_some_and(|line| !line.is_empty()) {}
                stream.write_all(b"HTTP/1.0 200 OK\r\nServer: n1\r\n\r\nleader: n2").await.unwrap();
            }
        });
        let output = tempfile::NamedTempFile::new().unwrap();
        for (text, expected) in [("n2", true), ("n1", false)] {
            let question = NodeCheck::Http {
                address: address.clone(),
                path: "/".to_owned(),
                contains: Some(text.to_owned()),
                output: output.path().to_owned(),
                capture: Capture::default(),
            };
            // Retry, because the check can time out on a busy machine.
            let response = loop {
                if let Some(response) = question.ask().await {
                    break response;
                }
            };
            assert_eq!(response, expected, "{text}");
        }
        let said = std::fs::read_to_string(output.path()).unwrap();
        assert!(said.ends_with("`n1` is not in the response `leader: n2`\n"), "{said}");
    }
}
