//! A history with its data type, generated or read from a file.

use std::io::{self, BufWriter, Write};

use checker::generate::Plan;
use checker::{Budget, Checker, Setup, Verdict, kv, log, mutex, register};
use history::{History, MutexDone, MutexOp, Operation, Process, WriteError, Writer, write_porcupine};

/// The data type of a generated history.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum DataType {
    Register,
    CasRegister,
    Kv,
    Log,
}

impl DataType {
    /// Generates a history of this data type with the settings in `plan`.
    pub(super) fn generate(self, plan: &Plan) -> TypedHistory {
        match self {
            DataType::Register => TypedHistory::Register(plan.register()),
            DataType::CasRegister => TypedHistory::CasRegister(plan.cas_register()),
            DataType::Kv => TypedHistory::Kv(plan.kv()),
            DataType::Log => TypedHistory::Log(plan.log()),
        }
    }
}

/// A history of one of the data types that the checker benchmark supports.
#[derive(Debug)]
pub enum TypedHistory {
    /// Reads and writes of a register.
    Register(History<register::Op, register::Ret>),
    /// Reads, writes and compare-and-sets of a register.
    CasRegister(History<register::Op, register::Ret>),
    /// Acquisitions and releases of a lock.
    Mutex(History<MutexOp, MutexDone>),
    /// Gets, puts and appends in a key-value store.
    Kv(History<kv::Op, kv::Ret>),
    /// Appends and reads of a log.
    Log(History<log::Op, log::Ret>),
}

impl TypedHistory {
    /// Returns the name of the data type, which an external checker receives as its `MODEL` argument.
    pub(super) fn model(&self) -> &'static str {
        match self {
            TypedHistory::Register(_) => "register",
            TypedHistory::CasRegister(_) => "cas-register",
            TypedHistory::Mutex(_) => "mutex",
            TypedHistory::Kv(_) => "kv",
            TypedHistory::Log(_) => "log",
        }
    }

    /// The number of ops.
    pub(super) fn ops(&self) -> usize {
        match self {
            TypedHistory::Register(history) | TypedHistory::CasRegister(history) => history.attempts.len(),
            TypedHistory::Mutex(history) => history.attempts.len(),
            TypedHistory::Kv(history) => history.attempts.len(),
            TypedHistory::Log(history) => history.attempts.len(),
        }
    }

    /// Runs the linearizability checker for this history's data type.
    pub(super) fn check(&self, setup: Setup, budget: &Budget) -> Verdict {
        fn check<O: Operation>(
            checker: impl Into<Box<dyn Checker<O, O::Ret>>>,
            history: &History<O, O::Ret>,
            budget: &Budget,
        ) -> Verdict {
            checker.into().check(history, budget)
        }
        match self {
            TypedHistory::Register(history) => check(register::register().with(setup), history, budget),
            TypedHistory::CasRegister(history) => {
                check(register::cas_register().with(setup), history, budget)
            }
            TypedHistory::Mutex(history) => check(mutex::mutex().with(setup), history, budget),
            TypedHistory::Kv(history) => kv::kv().with(setup).check(history, budget),
            TypedHistory::Log(history) => check(log::log().with(setup), history, budget),
        }
    }

    /// Writes the history as JSON Lines.
    pub(super) fn write_lines(&self, out: impl Write) -> io::Result<()> {
        let mut out = BufWriter::new(out);
        match self {
            TypedHistory::Register(history) | TypedHistory::CasRegister(history) => lines(history, &mut out),
            TypedHistory::Mutex(history) => lines(history, &mut out),
            TypedHistory::Kv(history) => lines(history, &mut out),
            TypedHistory::Log(history) => lines(history, &mut out),
        }?;
        out.flush()
    }

    /// Writes the history in Porcupine's JSON format.
    pub(super) fn write_operations(&self, out: impl Write) -> io::Result<()> {
        let mut out = BufWriter::new(out);
        match self {
            TypedHistory::Register(history) | TypedHistory::CasRegister(history) => {
                write_porcupine(&mut out, history)
            }
            TypedHistory::Mutex(history) => write_porcupine(&mut out, history),
            TypedHistory::Kv(history) => write_porcupine(&mut out, history),
            TypedHistory::Log(history) => write_porcupine(&mut out, history),
        }?;
        out.flush()
    }
}

/// Writes a history's invocations and completions as JSON Lines. Nemesis events are omitted.
fn lines<O: Operation>(history: &History<O, O::Ret>, out: impl Write) -> io::Result<()> {
    let mut events: Vec<(u64, usize, bool)> = Vec::new();
    for (number, attempt) in history.attempts.iter().enumerate() {
        events.push((attempt.invoked.index, number, true));
        events.extend(attempt.completed.map(|at| (at.index, number, false)));
    }
    events.sort_unstable();
    let mut writer: Writer<_, O> = Writer::new(Unflushed(out));
    for (_, number, begins) in events {
        let attempt = &history.attempts[number];
        let (process, node, key) = (attempt.process, attempt.node, attempt.key.clone());
        let time = attempt.completed.filter(|_| !begins).unwrap_or(attempt.invoked).time;
        let written = if begins {
            writer.invoke(time, process, node, key, attempt.op.clone())
        } else {
            writer.complete(time, process, attempt.outcome.clone())
        };
        written.map_err(|error| unwritable(process, error))?;
    }
    Ok(())
}

fn unwritable(process: Process, error: WriteError) -> io::Error {
    match error {
        WriteError::Io(error) => error,
        other => io::Error::other(format!("process {process}: {other}")),
    }
}

/// A writer that ignores `flush`. `history::Writer` flushes after every line to survive a kill, which the
/// benchmark doesn't need.
struct Unflushed<W>(W);

impl<W: Write> Write for Unflushed<W> {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        self.0.write(bytes)
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn error_in_the_last_write_is_reported() {
        let history = DataType::Register.generate(&Plan { ops: 10, ..Plan::default() });
        let mut too_small = [0_u8; 1];
        assert!(history.write_lines(too_small.as_mut_slice()).is_err());
    }
}
