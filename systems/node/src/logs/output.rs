//! A log writer that does not block its callers when the file fails or blocks.
//!
//! A separate thread writes the lines, from a bounded queue. A line is lost if the queue is full or the write
//! fails; a notice with the number of lost lines is queued before the next line.

use std::collections::VecDeque;
use std::io::{self, ErrorKind, Write};
use std::sync::{Arc, Condvar, Mutex, MutexGuard, PoisonError};
use std::time::{Duration, Instant};

use super::Format;

/// The size of the queue in bytes.
const CAPACITY: usize = 1 << 20;

/// A queue of lines, and the thread that writes them.
pub(super) struct Output {
    waiting: Mutex<Waiting>,
    changed: Condvar,
    format: Format,
}

#[derive(Default)]
struct Waiting {
    lines: VecDeque<Line>,
    /// The total size of all unwritten lines, including the line that is being written.
    bytes: usize,
    /// When the write that is under way began.
    busy_since: Option<Instant>,
    /// How many lines were lost since the last report about lost lines.
    lost: u64,
}

struct Line {
    text: Vec<u8>,
    /// The number of lines to count as lost if this write fails: 1 for a normal line, and N for a notice that
    /// N lines were dropped.
    lines: u64,
}

impl Waiting {
    fn push(&mut self, text: Vec<u8>, lines: u64) {
        self.bytes += text.len();
        self.lines.push_back(Line { text, lines });
    }
}

impl Output {
    /// Starts the writing thread, which runs until the process ends.
    pub(super) fn start(file: impl Write + Send + 'static, format: Format) -> io::Result<Arc<Output>> {
        let output = Arc::new(Output { waiting: Mutex::default(), changed: Condvar::new(), format });
        let written = Arc::clone(&output);
        std::thread::Builder::new().name("logs".into()).spawn(move || written.write_to(file))?;
        Ok(output)
    }

    fn waiting(&self) -> MutexGuard<'_, Waiting> {
        self.waiting.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Queues a line, which must end with a newline. Never waits for the file.
    pub(super) fn push(&self, line: Vec<u8>) {
        let mut waiting = self.waiting();
        if waiting.bytes + line.len() > CAPACITY {
            waiting.lost += 1;
            return;
        }
        if waiting.lost > 0 {
            let lost = std::mem::take(&mut waiting.lost);
            waiting.push(missing(lost, self.format), lost);
        }
        waiting.push(line, 1);
        self.changed.notify_all();
    }

    /// Waits up to `timeout` for the queue to drain. Time already spent on the current write counts against
    /// the timeout, so that a blocked file delays only the first caller.
    pub(super) fn flush(&self, timeout: Duration) {
        let waiting = self.waiting();
        let spent = waiting.busy_since.map_or(Duration::ZERO, |since| since.elapsed());
        let is_busy = |waiting: &mut Waiting| waiting.bytes > 0;
        drop(self.changed.wait_timeout_while(waiting, timeout.saturating_sub(spent), is_busy));
    }

    fn write_to(&self, mut file: impl Write) {
        let mut torn = None;
        loop {
            let waiting = self.changed.wait_while(self.waiting(), |waiting| waiting.lines.is_empty());
            let mut waiting = waiting.unwrap_or_else(PoisonError::into_inner);
            let Some(line) = waiting.lines.pop_front() else { continue };
            waiting.busy_since = Some(Instant::now());
            drop(waiting);
            let written = write_line(&mut file, &line.text, &mut torn);
            let mut waiting = self.waiting();
            waiting.bytes -= line.text.len();
            waiting.busy_since = None;
            if written.is_err() {
                waiting.lost += line.lines;
            }
            self.changed.notify_all();
        }
    }
}

/// Writes a line. If `torn` says that the file ends in a partial line, writes a newline first.
///
/// `torn` is `None` before the first write. If that write fails, the file is assumed to be torn, because an
/// earlier process may have hit the same full disk.
fn write_line(file: &mut impl Write, line: &[u8], torn: &mut Option<bool>) -> io::Result<()> {
    if *torn == Some(true) {
        file.write_all(b"\n")?;
        *torn = Some(false);
    }
    let mut rest = line;
    while !rest.is_empty() {
        match file.write(rest) {
            Ok(0) => return Err(ErrorKind::WriteZero.into()),
            Ok(written) => rest = &rest[written..],
            Err(error) if error.kind() == ErrorKind::Interrupted => {}
            Err(error) => {
                torn.get_or_insert(true);
                return Err(error);
            }
        }
        *torn = Some(!rest.is_empty());
    }
    Ok(())
}

/// Formats the line that reports how many lines were dropped.
fn missing(lost: u64, format: Format) -> Vec<u8> {
    let text = "log lines were dropped here, because standard error was blocked";
    match format {
        Format::Text => format!("{lost} {text}\n").into_bytes(),
        Format::Json => {
            let fields = serde_json::json!({ "message": text, "lost": lost });
            let line = serde_json::json!({ "level": "WARN", "fields": fields, "target": module_path!() });
            format!("{line}\n").into_bytes()
        }
    }
}

#[cfg(test)]
mod tests {
    use std::sync::mpsc::{Receiver, Sender, channel};

    use super::*;

    /// A timeout that even a slow machine won't reach.
    const LONG: Duration = Duration::from_mins(1);

    /// A file that accepts as many bytes as the test allows, and blocks until then.
    struct Gate {
        allowed: Receiver<io::Result<usize>>,
        written: Arc<Mutex<Vec<u8>>>,
    }

    impl Write for Gate {
        fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
            let allowed = self.allowed.recv().unwrap_or(Ok(usize::MAX))?.min(bytes.len());
            self.written.lock().unwrap().extend_from_slice(&bytes[..allowed]);
            Ok(allowed)
        }

        fn flush(&mut self) -> io::Result<()> {
            Ok(())
        }
    }

    fn gated() -> (Arc<Output>, Sender<io::Result<usize>>, impl Fn() -> String) {
        let (allow, allowed) = channel();
        let written = Arc::new(Mutex::default());
        let output = Output::start(Gate { allowed, written: Arc::clone(&written) }, Format::Text).unwrap();
        let text = move || String::from_utf8(written.lock().unwrap().clone()).unwrap();
        (output, allow, text)
    }

    fn full() -> io::Result<usize> {
        Err(ErrorKind::StorageFull.into())
    }

    #[test]
    fn lines_lost_on_full_disk_are_counted() {
        let (output, allow, text) = gated();
        // Queue all lines before any write fails, so that no notice about dropped lines is inserted between
        // them.
        for line in ["first\n", "second\n", "third\n"] {
            output.push(line.into());
        }
        // Accept the first line and four bytes of the second, and then fail as a full disk would.
        for response in [Ok(100), Ok(4), full(), full()] {
            allow.send(response).unwrap();
        }
        output.flush(LONG);
        drop(allow);
        output.push("fourth\n".into());
        output.flush(LONG);
        assert_eq!(
            text(),
            "first\nseco\n2 log lines were dropped here, because standard error was blocked\nfourth\n"
        );
    }

    #[test]
    fn partial_line_from_earlier_process_is_terminated() {
        let (output, allow, text) = gated();
        allow.send(full()).unwrap();
        output.push("first\n".into());
        output.flush(LONG);
        drop(allow);
        output.push("second\n".into());
        output.flush(LONG);
        assert_eq!(text(), "\n1 log lines were dropped here, because standard error was blocked\nsecond\n");
    }

    #[test]
    fn stalled_reader_does_not_block_logging() {
        let (output, allow, text) = gated();
        let line = vec![b'x'; CAPACITY / 4];
        for _ in 0..10 {
            output.push(line.clone());
        }
        assert_eq!(output.waiting().lost, 6);
        output.flush(Duration::ZERO);
        drop(allow);
        output.flush(LONG);
        output.push("last\n".into());
        output.flush(LONG);
        assert!(
            text().ends_with("x6 log lines were dropped here, because standard error was blocked\nlast\n")
        );
    }

    #[test]
    fn stalled_file_delays_only_the_first_flush() {
        let (output, allow, _) = gated();
        output.push("first\n".into());
        while output.waiting().busy_since.is_none() {
            std::thread::yield_now();
        }
        output.waiting().busy_since = Instant::now().checked_sub(LONG);
        let start = Instant::now();
        output.flush(LONG);
        assert!(start.elapsed() < LONG, "the time already spent was not counted");
        drop(allow);
    }

    #[test]
    fn missing_lines_are_reported_in_the_format_of_the_log() {
        let line: serde_json::Value = serde_json::from_slice(&missing(3, Format::Json)).unwrap();
        assert_eq!(line["fields"]["lost"], 3);
    }
}
