//! Runs a command in a container, such as a health check or a hook.
//!
//! Starting the command is a separate step, because the caller must not pause the container during it. The
//! pause would freeze the runtime's helper process, and the engine would wait for that process forever. The
//! container could then be neither resumed nor removed.

use std::io::{self, BufRead as _, BufReader, ErrorKind, Read};
use std::os::unix::net::UnixStream;
use std::thread;
use std::time::{Duration, Instant};

use serde_json::json;

use super::engine::{Engine, TIMEOUT, copy_output};

/// How much of a command's output is kept, in bytes.
const MAX_OUTPUT: usize = 4096;
const POLL_INTERVAL: Duration = Duration::from_millis(10);

/// A command to run in a container.
#[derive(Clone, Default, Debug)]
pub(crate) struct Exec {
    pub(crate) words: Vec<String>,
    pub(crate) user: String,
    pub(crate) directory: String,
    /// The command's environment variables, as `NAME=value` strings.
    pub(crate) environment: Vec<String>,
}

/// A command that the engine has finished starting.
pub(crate) struct StartedExec<'a> {
    engine: &'a Engine,
    /// The API path of the command's state.
    path: String,
    stream: BufReader<UnixStream>,
}

impl Exec {
    /// Starts the command, and waits until its process runs or has failed to start.
    pub(crate) fn start<'a>(&self, engine: &'a Engine, container: &str) -> io::Result<StartedExec<'a>> {
        let request = json!({
            "Cmd": self.words, "User": self.user, "WorkingDir": self.directory, "Env": self.environment,
            "AttachStdout": true, "AttachStderr": true,
        });
        let created = engine.post(&format!("/containers/{container}/exec"), &request)?;
        let id = created["Id"].as_str().unwrap_or_default();

        // The engine responds to this request before it starts the process.
        let stream = engine.post_for_stream(&format!("/exec/{id}/start"), &json!({}), Some(TIMEOUT))?;
        let mut exec = StartedExec { engine, path: format!("/exec/{id}/json"), stream };
        let began = Instant::now();
        while !exec.has_started()? {
            if began.elapsed() > TIMEOUT {
                return Err(io::Error::new(ErrorKind::TimedOut, "the engine did not start the command"));
            }
        }
        Ok(exec)
    }
}

impl StartedExec<'_> {
    /// True if the command has a process, has printed something or has ended. Waits briefly for output.
    fn has_started(&mut self) -> io::Result<bool> {
        self.stream.get_ref().set_read_timeout(Some(POLL_INTERVAL))?;
        match self.stream.fill_buf() {
            Ok(_) => return Ok(true),
            Err(error) if matches!(error.kind(), ErrorKind::WouldBlock | ErrorKind::Interrupted) => {}
            Err(error) => return Err(error),
        }
        Ok(self.engine.get(&self.path)?["Pid"].as_u64().is_some_and(|pid| pid > 0))
    }

    /// Waits for the command to exit. Returns whether it succeeded, and the beginning of its output.
    pub(crate) fn wait(self, timeout: Duration) -> io::Result<(bool, String)> {
        // Start the timeout only now, so that a slow engine doesn't use up the command's time.
        let mut stream = TimedStream { stream: self.stream, began: Instant::now(), timeout };
        let mut output = Vec::new();
        copy_output(&mut stream, |_, bytes| {
            output.extend(bytes.iter().take(MAX_OUTPUT - output.len()));
        })?;

        // Poll for the exit code, because the engine closes the stream shortly before it records the code.
        loop {
            let state = self.engine.get(&self.path)?;
            if state["Running"] != true {
                return Ok((state["ExitCode"] == 0, String::from_utf8_lossy(&output).trim().to_owned()));
            }
            thread::sleep(stream.remaining()?.min(POLL_INTERVAL));
        }
    }
}

/// The output of a command, with one timeout for all reads together.
struct TimedStream {
    stream: BufReader<UnixStream>,
    began: Instant,
    timeout: Duration,
}

impl TimedStream {
    fn remaining(&self) -> io::Result<Duration> {
        let remaining = self.timeout.saturating_sub(self.began.elapsed());
        if remaining.is_zero() {
            return Err(io::Error::new(ErrorKind::TimedOut, format!("timed out after {:?}", self.timeout)));
        }
        Ok(remaining)
    }
}

impl Read for TimedStream {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        loop {
            self.stream.get_ref().set_read_timeout(Some(self.remaining()?))?;
            match self.stream.read(buffer) {
                Err(error) if error.kind() == ErrorKind::WouldBlock => {}
                result => return result,
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use std::io::Write as _;
    use std::os::unix::net::UnixListener;
    use std::sync::mpsc;

    use serde_json::Value;

    use super::*;

    /// Reads a request from the next connection, and sends this response. Returns the open connection.
    fn respond(listener: &UnixListener, response: &Value) -> UnixStream {
        let mut stream = BufReader::new(listener.accept().unwrap().0);
        let head: Vec<String> =
            (&mut stream).lines().map(Result::unwrap).take_while(|line| !line.is_empty()).collect();
        let length = head.iter().find_map(|line| line.strip_prefix("Content-Length: ")).unwrap();
        stream.read_exact(&mut vec![0; length.parse().unwrap()]).unwrap();
        let body = if response.is_null() { String::new() } else { response.to_string() };
        write!(stream.get_mut(), "HTTP/1.0 200 OK\r\n\r\n{body}").unwrap();
        stream.into_inner()
    }

    #[test]
    fn start_waits_for_the_process_but_not_for_its_exit() {
        let directory = tempfile::tempdir().unwrap();
        let socket = directory.path().join("engine");
        let listener = UnixListener::bind(&socket).unwrap();
        let (sender, reported_pids) = mpsc::channel();
        let server = thread::spawn(move || {
            respond(&listener, &json!({ "ApiVersion": "1.41" }));
            respond(&listener, &json!({ "Id": "1" }));
            let silent_output = respond(&listener, &Value::Null);
            for pid in [0, 0, 7] {
                sender.send(pid).unwrap();
                respond(&listener, &json!({ "Running": true, "Pid": pid }));
            }
            silent_output
        });

        Exec::default().start(&Engine::at(&socket).unwrap(), "db").unwrap();

        assert_eq!(reported_pids.try_iter().last(), Some(7));
        server.join().unwrap();
    }

    #[test]
    fn command_that_hangs_times_out() {
        let (socket, _peer) = UnixStream::pair().unwrap();
        let timeout = Duration::from_millis(5);
        let stream = TimedStream { stream: BufReader::new(socket), began: Instant::now(), timeout };
        assert_eq!(copy_output(stream, |_, _| {}).unwrap_err().to_string(), "timed out after 5ms");
    }
}
