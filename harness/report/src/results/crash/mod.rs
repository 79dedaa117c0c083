//! Identifies a crash from the output and the exit status of a process, so that crashes can be grouped by
//! bug.
//!
//! Two crashes count as the same bug if they have the same *signature*, which consists of the signal or
//! exception, the top stack frames in application code, and the source line. The error message in a stack
//! trace is normally ignored, because it often contains keys and addresses.
//!
//! Each language runtime has its own parser, which turns a printed stack trace into a [`Trace`]. [`blame`]
//! then decides which trace, if any, explains the exit. Without a trace, the signature is the signal or exit
//! code, followed by the last error message. Words that vary between runs are removed from that message.
//!
//! All of this is a heuristic, because a program can print anything.
//!
//! The running time is linear in the size of the output, since each line is examined a bounded number of
//! times.

mod blame;
mod exit;
mod go;
mod jvm;
mod lines;
mod message;
mod native;
mod native_frames;
mod python;
mod ruby;
mod rust;
mod rust_symbols;
mod stored;
#[cfg(test)]
mod tests;
mod trace;

use std::process::ExitStatus;

use self::exit::Exit;
use self::lines::Line;
use self::trace::Trace;

const MAX_SIGNATURE_CHARS: usize = 120;

/// A crash of a process, or of one of its threads.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Crash {
    signature: String,
    former_signature: Option<String>,
    trace: String,
    is_signal_or_panic: bool,
    message: Option<ErrorMessage>,
}

/// The error message that names a crash without a stack trace.
#[derive(Clone, Debug, PartialEq, Eq)]
struct ErrorMessage {
    exit: String,
    line: String,
}

impl Crash {
    /// Identifies why a process exited. `outputs` holds everything that the process printed: stderr first,
    /// then stdout.
    pub fn identify(outputs: &[&str], status: ExitStatus) -> Crash {
        let exit = Exit::from_status(status);
        let outputs: Vec<Vec<Line>> = outputs.iter().map(|output| lines::split(output)).collect();

        // A stack trace is the best evidence, because it points to the code that failed.
        if let Some((trace, lines)) = blame::find_trace(&outputs, exit) {
            let mut crash = Crash::from_trace(&trace, lines, &exit.to_string());
            crash.is_signal_or_panic |= exit.is_fatal_signal();
            return crash;
        }

        // Without a stack trace, look for an error message. If there is none, only the exit status identifies
        // the crash.
        let Some(lines) = blame::find_message(&outputs, exit) else {
            let lines = outputs.iter().find(|lines| !lines.is_empty());
            let last_lines = lines.map_or_default(|lines| blame::last_lines(lines));
            return Crash::new(&exit.to_string(), last_lines, exit.is_fatal_signal());
        };
        let words = message::stable_words(lines[0].text());
        if words.is_empty() {
            return Crash::new(&exit.to_string(), lines, exit.is_fatal_signal());
        }
        let name = format!("{exit}: {words}");
        let message = Some(ErrorMessage { exit: exit.to_string(), line: lines[0].text().to_owned() });
        Crash { message, ..Crash::new(&name, lines, exit.is_fatal_signal()) }
    }

    /// Finds every stack trace in the output of a process that may still be running.
    pub fn find_all(output: &str) -> Vec<Crash> {
        let lines = lines::split(output);
        let traces = trace::parse_all(&lines).into_iter().filter(Trace::has_site);
        traces.map(|trace| Crash::from_trace(&trace, &lines, "stack trace")).collect()
    }

    /// Returns the message of the last panic or exception in `output`, and the index of its trace's last
    /// line.
    pub fn last_message(output: &str) -> Option<(String, usize)> {
        let lines = lines::split(output);
        let mut newest_first = trace::parse_all(&lines).into_iter().rev();
        newest_first.find_map(|trace| Some((trace.headline?, lines[trace.end - 1].position)))
    }

    /// Returns a short name for the crash. The same bug gets the same name on every run, node and machine.
    /// Examples are `KeyError in handle, main (node.py:12)`, `panic at log.rs:40:9` and
    /// `exit 3: cannot open the log`.
    pub fn signature(&self) -> String {
        self.signature.clone()
    }

    /// Returns the signature that release 0.1.5 gave this crash, if it was different.
    pub fn former_signature(&self) -> Option<&str> {
        self.former_signature.as_deref()
    }

    /// Describes the crash for a headline. Unlike the signature, this keeps the values in an error message,
    /// which is hard to read without them.
    pub fn description(&self) -> String {
        match &self.message {
            Some(ErrorMessage { exit, line }) => format!("{exit}: {}", message::shortened(line)),
            None => self.signature.clone(),
        }
    }

    /// Returns the lines of the output that show the crash. Long traces are shortened.
    pub fn trace(&self) -> &str {
        &self.trace
    }

    /// True for a fatal signal, a panic, a sanitizer report or a fatal runtime error. False for an error exit
    /// code or an uncaught exception, which may just be the server's way of rejecting an invalid setting.
    pub fn is_signal_or_panic(&self) -> bool {
        self.is_signal_or_panic
    }

    fn from_trace(trace: &Trace, lines: &[Line], default_cause: &str) -> Crash {
        Crash {
            former_signature: trace
                .former_name(default_cause)
                .map(|name| to_signature(&without_secret_hashes(&name))),
            ..Crash::new(&trace.name(default_cause), &lines[trace.evidence.clone()], trace.is_signal_or_panic)
        }
    }

    fn new(name: &str, lines: &[Line], is_signal_or_panic: bool) -> Crash {
        Crash {
            signature: to_signature(&without_secret_hashes(name)),
            former_signature: None,
            trace: lines::excerpt(lines),
            is_signal_or_panic,
            message: None,
        }
    }
}

/// Shortens each placeholder of a redacted secret to `secret`, because its hash differs between runs. A stack
/// frame has such a placeholder if, for example, the password is `inventory` and the crash is in
/// `inventory.py`.
fn without_secret_hashes(name: &str) -> String {
    const HASH_DIGITS: usize = 16;
    let is_hash = |text: &str| text.bytes().all(|byte| byte.is_ascii_hexdigit());

    let mut parts = name.split("secret-");
    let mut stable = parts.next().unwrap_or_default().to_owned();
    for part in parts {
        match part.split_at_checked(HASH_DIGITS) {
            Some((hash, rest)) if is_hash(hash) => stable.extend(["secret", rest]),
            _ => stable.extend(["secret-", part]),
        }
    }
    stable
}

/// Makes a name safe to print and limits its length. A shortened name ends with a hash of the full name, so
/// that names with the same prefix stay distinct.
fn to_signature(name: &str) -> String {
    let safe = name.chars().map(message::printable);
    if name.chars().count() <= MAX_SIGNATURE_CHARS {
        return safe.collect();
    }
    // Use FNV-1a, because signatures must stay stable and the standard library's hash may change between
    // releases.
    let hash =
        name.bytes().fold(0x811c_9dc5_u32, |hash, byte| (hash ^ u32::from(byte)).wrapping_mul(0x0100_0193));
    let suffix = format!("... {hash:08x}");
    safe.take(MAX_SIGNATURE_CHARS - suffix.len()).chain(suffix.chars()).collect()
}
