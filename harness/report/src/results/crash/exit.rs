//! Exit codes and signals.

use std::fmt;
use std::os::unix::process::ExitStatusExt as _;
use std::process::ExitStatus;

const IS_LINUX: bool = cfg!(target_os = "linux");

/// A signal that can end a process.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Signal {
    number: i32,
    pub(super) name: &'static str,
    /// How shells and runtimes describe the signal. Only fatal signals have a description.
    description: Option<&'static str>,
}

pub(super) const SIGABRT: Signal = Signal::fatal(6, "SIGABRT", "Aborted");
const SIGILL: Signal = Signal::fatal(4, "SIGILL", "Illegal instruction");
const SIGTRAP: Signal = Signal::fatal(5, "SIGTRAP", "Trace/breakpoint trap");

const SIGNALS: [Signal; 16] = [
    SIGABRT,
    SIGILL,
    SIGTRAP,
    Signal::fatal(if IS_LINUX { 7 } else { 10 }, "SIGBUS", "Bus error"),
    Signal::fatal(8, "SIGFPE", "Floating point exception"),
    Signal::fatal(11, "SIGSEGV", "Segmentation fault"),
    Signal::fatal(if IS_LINUX { 31 } else { 12 }, "SIGSYS", "Bad system call"),
    Signal::external(1, "SIGHUP"),
    Signal::external(2, "SIGINT"),
    Signal::external(3, "SIGQUIT"),
    Signal::external(9, "SIGKILL"),
    Signal::external(13, "SIGPIPE"),
    Signal::external(14, "SIGALRM"),
    Signal::external(15, "SIGTERM"),
    Signal::external(24, "SIGXCPU"),
    Signal::external(25, "SIGXFSZ"),
];

impl Signal {
    const fn fatal(number: i32, name: &'static str, description: &'static str) -> Signal {
        Signal { number, name, description: Some(description) }
    }

    const fn external(number: i32, name: &'static str) -> Signal {
        Signal { number, name, description: None }
    }

    pub(super) fn from_number(number: i32) -> Option<Signal> {
        SIGNALS.into_iter().find(|signal| signal.number == number)
    }

    pub(super) fn from_name(name: &str) -> Option<Signal> {
        SIGNALS.into_iter().find(|signal| signal.name == name)
    }

    /// Finds the signal whose description starts this string, as in `Segmentation fault (core dumped)`.
    pub(super) fn from_description(text: &str) -> Option<Signal> {
        SIGNALS.into_iter().find(|signal| {
            let rest = signal.description.and_then(|description| text.strip_prefix(description));
            // Require a known suffix, to reject `Aborted connection 7`. The two spaces match Bash, which pads
            // the description before the command.
            rest.is_some_and(|rest| {
                rest.is_empty() || [" (", "  ", ":"].iter().any(|end| rest.starts_with(end))
            })
        })
    }

    /// True if this signal indicates a bug in the process itself, as SIGSEGV does and SIGTERM doesn't.
    pub(super) fn is_fatal(self) -> bool {
        self.description.is_some()
    }

    /// True if programs raise this signal on purpose, usually after they print an error.
    pub(super) fn is_deliberate(self) -> bool {
        [SIGABRT, SIGILL, SIGTRAP].contains(&self)
    }
}

/// How a process exited.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Exit {
    Code(i32),
    Signal(Signal),
    OtherSignal(i32),
}

impl Exit {
    pub(super) fn from_status(status: ExitStatus) -> Exit {
        if let Some(number) = status.signal() {
            return Signal::from_number(number).map_or(Exit::OtherSignal(number), Exit::Signal);
        }
        // A shell exits with 128 + n if signal n killed its command.
        let code = status.code().unwrap_or_default();
        Signal::from_number(code - 128).map_or(Exit::Code(code), Exit::Signal)
    }

    pub(super) fn is_fatal_signal(self) -> bool {
        matches!(self, Exit::Signal(signal) if signal.is_fatal())
    }
}

impl fmt::Display for Exit {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Exit::Code(code) => write!(f, "exit {code}"),
            Exit::Signal(signal) => f.write_str(signal.name),
            Exit::OtherSignal(number) => write!(f, "signal {number}"),
        }
    }
}
