//! A blocking client for the few calls of the Docker Engine API that a run needs.
//!
//! Requests use HTTP/1.0, so a response is never chunked and simply ends with its connection. That also suits
//! the calls that turn their connection into a stream of output.

use std::io::{self, BufRead as _, BufReader, ErrorKind, Read, Write as _};
use std::os::unix::net::UnixStream;
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};
use std::time::Duration;
use std::{env, fs};

use serde_json::Value;

use super::error::ContainerError;

const DEFAULT_SOCKET: &str = "/var/run/docker.sock";
/// The newest Docker Engine API version that this client supports, as the minor number in `1.N`.
const API_MINOR: u32 = 44;
/// The timeout for calls that don't wait for a container.
pub(super) const TIMEOUT: Duration = Duration::from_mins(1);

/// A client for the Docker daemon on this machine.
#[derive(Clone, Debug)]
#[cfg_attr(test, derive(Default))]
pub(crate) struct Engine {
    socket: PathBuf,
    /// The API version prefix for request paths, such as `/v1.41`.
    prefix: String,
}

impl Engine {
    /// Finds the engine that the `docker` command would use, and checks that it shares this kernel.
    pub(crate) fn find() -> Result<Engine, ContainerError> {
        let host = env::var("DOCKER_HOST").ok().filter(|host| !host.is_empty()).or_else(host_of_context);
        let engine = Engine::at(socket_of(host.as_deref())?)?;
        let query =
            |path: &str| engine.get(path).map_err(ContainerError::engine("query the container engine"));
        if is_podman(&query("/version")?) {
            return Err(ContainerError::Podman);
        }
        let info = query("/info")?;
        let kernel = fs::read_to_string("/proc/sys/kernel/osrelease").unwrap_or_default();
        check_kernel(&info, kernel.trim())?;
        Ok(engine)
    }

    /// Connects to the engine at this socket, and agrees on a version of the API.
    pub(crate) fn at(socket: &Path) -> Result<Engine, ContainerError> {
        let socket = std::path::absolute(socket).unwrap_or_else(|_| socket.to_owned());
        let mut engine = Engine { socket: socket.clone(), prefix: String::new() };
        let version = engine.get("/version").map_err(|source| match source.kind() {
            ErrorKind::PermissionDenied => ContainerError::NoPermission { socket },
            _ => ContainerError::NoEngine { socket, source },
        })?;
        let minor = |key: &str| version[key].as_str()?.strip_prefix("1.")?.parse::<u32>().ok();
        let newest = minor("ApiVersion").unwrap_or(API_MINOR).min(API_MINOR);
        engine.prefix = format!("/v1.{}", newest.max(minor("MinAPIVersion").unwrap_or(0)));
        Ok(engine)
    }

    pub(crate) fn socket(&self) -> &Path {
        &self.socket
    }

    pub(crate) fn get(&self, path: &str) -> io::Result<Value> {
        read_json(self.request("GET", path, "application/json", &[], Some(TIMEOUT))?)
    }

    /// Sends a POST request with a JSON body, or with no body if `body` is null.
    pub(crate) fn post(&self, path: &str, body: &Value) -> io::Result<Value> {
        read_json(self.post_for_stream(path, body, Some(TIMEOUT))?)
    }

    /// Sends a POST request without a timeout, for calls that block until a container exits.
    pub(crate) fn post_and_wait(&self, path: &str) -> io::Result<Value> {
        read_json(self.post_for_stream(path, &Value::Null, None)?)
    }

    pub(crate) fn post_for_stream(
        &self,
        path: &str,
        body: &Value,
        timeout: Option<Duration>,
    ) -> io::Result<BufReader<UnixStream>> {
        let body = if body.is_null() { String::new() } else { body.to_string() };
        self.request("POST", path, "application/json", body.as_bytes(), timeout)
    }

    /// Sends a request with a tar archive as its body, and returns the JSON response.
    pub(crate) fn upload(&self, method: &str, path: &str, archive: &[u8]) -> io::Result<Value> {
        read_json(self.request(method, path, "application/x-tar", archive, Some(TIMEOUT))?)
    }

    pub(crate) fn delete(&self, path: &str) -> io::Result<()> {
        read_json(self.request("DELETE", path, "application/json", &[], Some(TIMEOUT))?).map(drop)
    }

    /// Sends a request, and returns the connection at the start of the response's body.
    fn request(
        &self,
        method: &str,
        path: &str,
        content_type: &str,
        body: &[u8],
        timeout: Option<Duration>,
    ) -> io::Result<BufReader<UnixStream>> {
        let mut stream = UnixStream::connect(&self.socket)?;
        stream.set_read_timeout(timeout)?;
        stream.set_write_timeout(timeout)?;
        let head = format!(
            "{method} {}{path} HTTP/1.0\r\nHost: engine\r\nContent-Type: {content_type}\r\nContent-Length: {}\r\n\r\n",
            self.prefix,
            body.len()
        );
        stream.write_all(head.as_bytes())?;
        stream.write_all(body)?;

        let mut response = BufReader::new(stream);
        let mut line = String::new();
        response.read_line(&mut line).map_err(explain_timeout)?;
        let status: Option<u16> = line.split(' ').nth(1).and_then(|status| status.parse().ok());
        let status = status.ok_or_else(|| io::Error::other("the response is not HTTP"))?;
        while !line.trim_end().is_empty() {
            line.clear();
            response.read_line(&mut line)?;
        }
        let kind = match status {
            ..300 => return Ok(response),
            404 => ErrorKind::NotFound,
            // These statuses mean that the container is in the wrong state for the request, for example
            // because it has just exited.
            304 | 409 => ErrorKind::ResourceBusy,
            _ => ErrorKind::Other,
        };
        let message = read_json(response).ok().and_then(|body| Some(body["message"].as_str()?.to_owned()));
        Err(io::Error::new(kind, message.unwrap_or_else(|| format!("status {status}"))))
    }
}

/// Replaces the error for a socket's timeout, whose own message is "Resource temporarily unavailable".
fn explain_timeout(error: io::Error) -> io::Error {
    if error.kind() != ErrorKind::WouldBlock {
        return error;
    }
    io::Error::new(ErrorKind::TimedOut, format!("the container engine did not respond within {TIMEOUT:?}"))
}

/// Demultiplexes the output stream of a container without a terminal. Calls `write(is_stderr, bytes)` for
/// each frame until the stream ends.
pub(crate) fn copy_output(mut stream: impl Read, mut write: impl FnMut(bool, &[u8])) -> io::Result<()> {
    const STDERR: u8 = 2;
    let mut payload = Vec::new();
    loop {
        let mut header = [0; 8];
        match stream.read_exact(&mut header) {
            Err(error) if error.kind() == ErrorKind::UnexpectedEof => return Ok(()),
            other => other?,
        }
        let [source, _, _, _, length @ ..] = header;
        payload.clear();
        (&mut stream).take(u32::from_be_bytes(length).into()).read_to_end(&mut payload)?;
        write(source == STDERR, &payload);
    }
}

/// Returns the last JSON value of a response, or null if it has none. Earlier values report progress.
fn read_json(response: impl Read) -> io::Result<Value> {
    let values = serde_json::Deserializer::from_reader(response).into_iter();
    Ok(values.last().transpose()?.unwrap_or(Value::Null))
}

fn host_of_context() -> Option<String> {
    let arguments = ["context", "inspect", "--format", "{{.Endpoints.docker.Host}}"];
    let output = Command::new("docker").args(arguments).stdin(Stdio::null()).output().ok()?;
    let host = String::from_utf8(output.stdout).ok()?.trim().to_owned();
    (output.status.success() && !host.is_empty()).then_some(host)
}

fn socket_of(host: Option<&str>) -> Result<&Path, ContainerError> {
    let Some(host) = host else { return Ok(Path::new(DEFAULT_SOCKET)) };
    // Strip any credentials from the URL before it appears in the error.
    let without_login = || match (host.split_once("://"), host.rsplit_once('@')) {
        (Some((scheme, _)), Some((_, address))) => format!("{scheme}://{address}"),
        _ => host.to_owned(),
    };
    host.strip_prefix("unix://").map(Path::new).ok_or_else(|| ContainerError::RemoteEngine(without_login()))
}

/// True if this `/version` response comes from Podman, which also serves Docker's API.
fn is_podman(version: &Value) -> bool {
    let mut components = version["Components"].as_array().into_iter().flatten();
    components.any(|component| component["Name"].as_str().is_some_and(|name| name.contains("Podman")))
}

/// Rejects an engine in a virtual machine or behind a forwarded socket. Containers pass file descriptors to
/// the harness, which requires a shared kernel.
fn check_kernel(info: &Value, own_kernel: &str) -> Result<(), ContainerError> {
    if info["OperatingSystem"].as_str().is_some_and(|name| name.contains("Docker Desktop")) {
        return Err(ContainerError::OtherKernel("Docker Desktop".to_owned()));
    }
    match info["KernelVersion"].as_str() {
        Some(kernel) if kernel != own_kernel && !own_kernel.is_empty() => {
            Err(ContainerError::OtherKernel(format!("the container engine on Linux {kernel}")))
        }
        _ => Ok(()),
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn engine_must_share_this_kernel() {
        let check = |system, kernel| {
            let info = json!({ "OperatingSystem": system, "KernelVersion": kernel });
            check_kernel(&info, "6.1.0").map_err(|error| error.to_string())
        };
        assert_eq!(check("Debian", "6.1.0"), Ok(()));
        assert!(check("Docker Desktop", "6.1.0").unwrap_err().starts_with("Docker Desktop is not supported"));
        assert!(check("Alpine", "6.8.0").unwrap_err().starts_with("the container engine on Linux 6.8.0"));

        let remote = socket_of(Some("ssh://ann:hush@build.example")).unwrap_err().to_string();
        assert!(
            remote.starts_with("the container engine at ssh://build.example is not supported"),
            "{remote}"
        );
    }

    #[test]
    fn podman_is_recognized_by_its_version() {
        assert!(is_podman(&json!({ "Components": [{ "Name": "Podman Engine" }, { "Name": "Conmon" }] })));
        assert!(!is_podman(&json!({ "Components": [{ "Name": "Engine" }, { "Name": "containerd" }] })));
    }

    #[test]
    fn output_is_split_by_stream() {
        let stream = b"\x01\0\0\0\0\0\0\x03out\x02\0\0\0\0\0\0\x01e";
        let mut parts = Vec::new();
        copy_output(&stream[..], |is_stderr, bytes| parts.push((is_stderr, bytes.to_vec()))).unwrap();
        assert_eq!(parts, [(false, b"out".to_vec()), (true, b"e".to_vec())]);
    }
}
