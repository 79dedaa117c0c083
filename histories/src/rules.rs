//! The well-formedness rules of a history.
//!
//! Both the writer and the reader enforce them:
//! - Indexes are consecutive from 0 or 1, and timestamps never decrease. The reader relaxes this rule for
//!   some inputs, such as Jepsen's EDN.
//! - A process has at most one open op, and only an open op can complete.
//! - A completion has the same `f`, key and node as its invocation. The completion may omit the key, and
//!   either line may omit the node.
//! - A process is never reused after an `info`. Its op may still take effect, so a later op of the same
//!   process would be incorrectly ordered after it.

use rustc_hash::FxHashMap;

use crate::names::Process;

/// A violation of the well-formedness rules.
#[derive(Clone, PartialEq, Eq, Debug, thiserror::Error)]
pub enum Breach {
    /// Lines are missing, repeated or out of order.
    #[error("has index {found} instead of {expected}: lines are missing or out of order")]
    IndexGap {
        /// The expected index.
        expected: u64,
        /// The index of this line.
        found: u64,
    },
    /// The line is earlier than the one before it.
    #[error(
        "has time {found} ns, but the line before has {last} ns: times must not decrease; if you \
         concatenated the files of several clients, pass them separately with --together"
    )]
    TimeWentBack {
        /// The time of the line before.
        last: u64,
        /// The time of this line.
        found: u64,
    },
    /// The timestamps of two ops contradict the order of their lines.
    #[error(
        "ends an op that, by its time, finished before the op at index {other} began, but it appears after \
         that op: if you concatenated the files of several clients, pass them separately with --together; \
         if their clocks differ, omit `time`"
    )]
    OutOfOrder {
        /// The invocation index of the other op.
        other: u64,
    },
    /// A process invokes an op while another one is open.
    #[error("invokes an op of process {process}, whose op at index {since} is still open")]
    AlreadyOpen {
        /// The process.
        process: Process,
        /// The index of the line that invoked the open op.
        since: u64,
    },
    /// A completion has no matching invocation.
    #[error("ends an op of process {process}, which has no open op")]
    NothingOpen {
        /// The process.
        process: Process,
    },
    /// A process appears again after one of its ops ended with `info` (unknown outcome).
    #[error(
        "uses process {process} after its `info` at index {since}: the client needs a new process number"
    )]
    Retired {
        /// The process.
        process: Process,
        /// The index of the process's `info` line.
        since: u64,
    },
    /// A completion does not match the process's open op.
    #[error("has {field} {found}, but the op that it ends (index {since}) has {expected}")]
    OtherOp {
        /// The field that differs: `f`, `key` or `node`.
        field: &'static str,
        /// The field's value in the invocation.
        expected: String,
        /// The field's value in the completion.
        found: String,
        /// The index of the line that invoked the open op.
        since: u64,
    },
}

/// The state needed to validate the next line.
#[derive(Clone, Debug)]
pub(crate) struct Rules<T> {
    next: u64,
    time: u64,
    /// Each process's open op.
    open: FxHashMap<Process, Open<T>>,
    retired: FxHashMap<Process, u64>,
}

/// An open op.
#[derive(Clone, Debug)]
pub(crate) struct Open<T> {
    /// The index of the line that invoked it.
    pub(crate) index: u64,
    /// Data that the reader or writer needs when the op completes.
    pub(crate) data: T,
}

impl<T> Rules<T> {
    pub(crate) fn new() -> Rules<T> {
        Rules { next: 0, time: 0, open: FxHashMap::default(), retired: FxHashMap::default() }
    }

    /// The expected index of the next line.
    pub(crate) fn next(&self) -> u64 {
        self.next
    }

    /// The time of the last line.
    pub(crate) fn time(&self) -> u64 {
        self.time
    }

    /// Checks the index of the next line. With `gaps`, lines may have been left out.
    pub(crate) fn check_index(&self, found: u64, gaps: bool) -> Result<(), Breach> {
        let from_one = self.next == 0 && found == 1;
        if found == self.next || from_one || gaps && found > self.next {
            Ok(())
        } else {
            Err(Breach::IndexGap { expected: self.next, found })
        }
    }

    /// Checks the time of the next line.
    pub(crate) fn check_time(&self, found: u64) -> Result<(), Breach> {
        if found >= self.time { Ok(()) } else { Err(Breach::TimeWentBack { last: self.time, found }) }
    }

    /// Checks that this process may begin an op.
    pub(crate) fn check_invoke(&self, process: Process) -> Result<(), Breach> {
        self.check_not_retired(process)?;
        match self.open.get(&process) {
            None => Ok(()),
            Some(open) => Err(Breach::AlreadyOpen { process, since: open.index }),
        }
    }

    /// Checks that the process has an op to complete, and returns that op.
    pub(crate) fn check_end(&self, process: Process) -> Result<&Open<T>, Breach> {
        self.check_not_retired(process)?;
        let Some(open) = self.open.get(&process) else { return Err(Breach::NothingOpen { process }) };
        Ok(open)
    }

    /// The data stored for the process's open op.
    pub(crate) fn open_mut(&mut self, process: Process) -> Option<&mut T> {
        self.open.get_mut(&process).map(|open| &mut open.data)
    }

    fn check_not_retired(&self, process: Process) -> Result<(), Breach> {
        match self.retired.get(&process) {
            None => Ok(()),
            Some(&since) => Err(Breach::Retired { process, since }),
        }
    }

    /// Advances past a line of any type.
    pub(crate) fn added(&mut self, index: u64, time: u64) {
        self.next = index + 1;
        self.time = time;
    }

    /// Records an invocation.
    pub(crate) fn began(&mut self, index: u64, process: Process, data: T) {
        self.open.insert(process, Open { index, data });
    }

    /// Records a completion. An `info` also retires the process.
    pub(crate) fn ended(&mut self, index: u64, process: Process, info: bool) {
        self.open.remove(&process);
        if info {
            self.retired.insert(process, index);
        }
    }
}
