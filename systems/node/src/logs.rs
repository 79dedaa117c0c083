//! Logging: one line per event on standard error.
//!
//! Standard error may be a file on a full disk, a closed pipe, or a pipe that nobody reads. That must not
//! block or crash the node, so a separate thread does the writing. See [`output`].

use std::backtrace::Backtrace;
use std::io::Write as _;
use std::panic::PanicHookInfo;
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use tracing_subscriber::filter::Targets;
use tracing_subscriber::fmt::MakeWriter;
use tracing_subscriber::prelude::*;

use output::Output;

mod output;

/// How long to wait for queued lines to be written after a panic or before exiting.
const FLUSH_TIMEOUT: Duration = Duration::from_secs(1);

static OUTPUT: OnceLock<Arc<Output>> = OnceLock::new();

/// The format of log lines.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub enum Format {
    /// Plain text.
    #[default]
    Text,
    /// JSON objects.
    Json,
}

/// Starts logging for this process, from `level` up, unless `RUST_LOG` says otherwise. Further calls have no
/// effect.
///
/// Panics are logged too, whatever the level, and with a backtrace if `RUST_BACKTRACE` asks for one.
pub fn start(level: &str, format: Format) {
    // If the writer thread can't be spawned, run without logging. `last_words` still prints the exit message.
    let Ok(output) = Output::start(std::io::stderr(), format) else { return };
    if OUTPUT.set(Arc::clone(&output)).is_err() {
        return;
    }
    let asked = std::env::var("RUST_LOG").ok().and_then(|asked| filter(&asked));
    let filtered = tracing_subscriber::registry().with(asked.or_else(|| filter(level)));
    let lines = tracing_subscriber::fmt::layer()
        .with_writer(Lines(Arc::clone(&output)))
        .log_internal_errors(false)
        .with_ansi(false);
    // Ignore the error, which only means that a global subscriber is already set.
    let _ = match format {
        Format::Text => filtered.with(lines).try_init(),
        Format::Json => filtered.with(lines.json()).try_init(),
    };
    std::panic::set_hook(Box::new(move |panic| {
        output.push(describe(panic).into_bytes());
        // Flush now, because the process may exit before the writer thread gets to the panic message.
        output.flush(FLUSH_TIMEOUT);
    }));
}

/// Parses a log filter, such as `info` or `info,raft_node=debug`. Returns `None` if it is empty or invalid.
pub fn filter(text: &str) -> Option<Targets> {
    let parts: Vec<&str> = text.split(',').map(str::trim).filter(|part| !part.is_empty()).collect();
    if parts.is_empty() { None } else { parts.join(",").parse().ok() }
}

fn describe(panic: &PanicHookInfo<'_>) -> String {
    // Check `RUST_BACKTRACE` directly. `Backtrace::capture` would let `RUST_LIB_BACKTRACE` override it, which
    // shouldn't affect panics.
    if std::env::var_os("RUST_BACKTRACE").is_none_or(|asked| asked == "0") {
        return format!("{panic}\n");
    }
    format!("{panic}\nstack backtrace:\n{}\n", Backtrace::force_capture())
}

/// Writes the program's exit message regardless of the log level, and waits up to a second for the log to be
/// flushed. Write errors are ignored.
pub fn last_words(text: &str) {
    let line = format!("{text}\n").into_bytes();
    match OUTPUT.get() {
        Some(output) => {
            output.push(line);
            output.flush(FLUSH_TIMEOUT);
        }
        None => drop(std::io::stderr().write_all(&line)),
    }
}

/// Waits up to a second until everything that was logged is written.
pub fn flush() {
    if let Some(output) = OUTPUT.get() {
        output.flush(FLUSH_TIMEOUT);
    }
}

/// Adapts an `Output` to the writer interface of `tracing_subscriber`.
struct Lines(Arc<Output>);

impl<'a> MakeWriter<'a> for Lines {
    type Writer = Line<'a>;

    fn make_writer(&'a self) -> Line<'a> {
        Line(&self.0)
    }
}

/// A writer for one log event. `tracing_subscriber` passes the whole formatted line in a single `write`.
struct Line<'a>(&'a Output);

impl std::io::Write for Line<'_> {
    fn write(&mut self, line: &[u8]) -> std::io::Result<usize> {
        self.0.push(line.to_vec());
        Ok(line.len())
    }

    fn flush(&mut self) -> std::io::Result<()> {
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use std::process::{Command, Stdio};
    use std::time::Instant;

    use super::*;

    /// Set in a child process that runs one of these tests and panics.
    const PANICS: &str = "NODE_TEST_PANICS";

    /// Returns a command that reruns `test` in a child process. The child logs more than a pipe holds,
    /// panics, and exits immediately.
    fn panicking(test: &str) -> Command {
        if std::env::var_os(PANICS).is_some() {
            start("info", Format::Text);
            tracing::info!("{}", "x".repeat(500_000));
            let _ = std::panic::catch_unwind(|| panic!("on purpose"));
            std::process::exit(7);
        }
        let mut command = Command::new(std::env::current_exe().unwrap());
        command.args(["--exact", &format!("logs::tests::{test}"), "--nocapture"]).env(PANICS, "1");
        command.env_remove("RUST_LOG").stdout(Stdio::null()).stderr(Stdio::piped());
        command
    }

    #[test]
    fn panic_is_written_before_the_process_ends() {
        let mut command = panicking("panic_is_written_before_the_process_ends");
        for (asked, has_backtrace) in [("0", false), ("1", true)] {
            command.env("RUST_BACKTRACE", asked);
            // The child stops flushing after a timeout, so discard attempts in which this reader was too
            // slow.
            let attempt = |_| {
                let began = Instant::now();
                let output = command.output().unwrap();
                assert_eq!(output.status.code(), Some(7));
                let log = String::from_utf8(output.stderr).unwrap();
                let is_complete = log.contains("on purpose") && log.ends_with('\n');
                (is_complete || began.elapsed() < FLUSH_TIMEOUT).then_some(log)
            };
            let log = (0..10).find_map(attempt).expect("the panic is written");
            let panic = log.trim_start_matches(|c| c != '\n');
            assert!(panic.contains("on purpose"), "{panic}");
            assert_eq!(panic.contains("logs::tests::panicking"), has_backtrace, "{panic}");
        }
    }

    #[test]
    fn panic_ends_the_process_while_its_log_is_not_read() {
        let mut process = panicking("panic_ends_the_process_while_its_log_is_not_read").spawn().unwrap();
        let unread = process.stderr.take();
        assert_eq!(process.wait().unwrap().code(), Some(7));
        drop(unread);
    }
}
