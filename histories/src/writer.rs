//! Writes a history during the run.
//!
//! Each line is flushed before the call returns, so every request that was sent is recorded even if the
//! harness crashes. Otherwise, reading an unrecorded write would look like an anomaly. At worst the last line
//! is truncated, which readers tolerate.
//!
//! The writer assigns indexes and rejects lines that violate a rule ([`Breach`]). It does not fsync, because
//! a history only needs to survive a harness crash, not a machine crash.

use std::borrow::Cow;
use std::io;

use crate::details::Extras;
use crate::formats::jepsen_edn;
use crate::json::{Actor, RawLine, Type};
use crate::names::{Key, NodeId, Process};
use crate::observation::{Kind, Line, NemesisOp, Observation, Outcome};
use crate::ops::{Invocation, Operation};
use crate::rules::{Breach, Rules};

/// Appends lines to a history.
#[derive(Debug)]
pub struct Writer<W, O> {
    out: W,
    /// The EDN encoder, or `None` when writing JSON.
    edn: Option<jepsen_edn::Encoder>,
    rules: Rules<Open<O>>,
    /// The error of the first write that failed.
    failed: Option<String>,
    /// The extra fields of the line being copied.
    extras: Extras,
}

/// The fields of an invocation that its completion repeats.
#[derive(Clone, Debug)]
struct Open<O> {
    op: O,
    node: Option<NodeId>,
    key: Option<Key>,
}

/// An error while appending a line.
#[derive(Debug, thiserror::Error)]
pub enum WriteError {
    /// The line violates a rule, which is a bug in the caller. Nothing was written.
    #[error("invalid line: it {0}")]
    Breach(#[from] Breach),
    /// Writing failed. A part of the line may have been written, so the writer accepts no more lines.
    #[error("the history cannot be written: {0}")]
    Io(#[from] io::Error),
    /// An earlier write failed, with this error.
    #[error("the history is incomplete: an earlier line could not be written: {0}")]
    Ended(String),
}

impl<W: io::Write, O: Operation> Writer<W, O> {
    /// Starts an empty history in JSON. Each line is written whole and flushed, so `out` needs no buffering.
    pub fn new(out: W) -> Writer<W, O> {
        Writer { out, edn: None, rules: Rules::new(), failed: None, extras: Extras::default() }
    }

    /// Starts an empty history in Jepsen's EDN format, with one map per line.
    pub fn edn(out: W) -> Writer<W, O> {
        Writer { edn: Some(jepsen_edn::Encoder::default()), ..Writer::new(out) }
    }

    /// Appends a line from another history, renumbering it with this writer's next index.
    pub fn line(&mut self, line: Line<O, O::Ret>) -> Result<(), WriteError> {
        let Observation { time, process, node, key, kind, .. } = match line {
            Line::Client(seen) => seen,
            Line::Nemesis(op) => return self.nemesis(op.time, op.f, op.value, op.error).map(drop),
        };
        let outcome = match kind {
            Kind::Invoke(op) => return self.invoke(time, process, node, key, op).map(drop),
            Kind::Ok(ret) => Outcome::Ok(ret),
            Kind::Fail(why) => Outcome::Fail(why),
            Kind::Info(why) => Outcome::Info(why),
        };
        if let Some(open) = self.rules.open_mut(process) {
            open.node = open.node.or(node);
        }
        self.complete(time, process, outcome).map(drop)
    }

    /// Like [`Writer::line`], but also writes the extra fields that the [reader](crate::Reader::for_copying)
    /// preserved.
    pub fn copy(&mut self, line: Line<O, O::Ret>, extras: Extras) -> Result<(), WriteError> {
        self.extras = extras;
        let written = self.line(line);
        self.extras = Extras::default();
        written
    }

    /// The index of the next line.
    pub fn next_index(&self) -> u64 {
        self.rules.next()
    }

    /// Records that `process` invokes `op`. The client may send the request only after this has returned.
    pub fn invoke(
        &mut self,
        time: u64,
        process: Process,
        node: Option<NodeId>,
        key: Option<Key>,
        op: O,
    ) -> Result<Observation<O, O::Ret>, WriteError> {
        self.rules.check_invoke(process)?;
        let Invocation { f, value } = op.invocation();
        let raw =
            RawLine { f: f.into(), key: key.clone(), value, node, ..self.blank(time, process, Type::Invoke) };
        self.append(&raw)?;
        self.rules.began(raw.index, process, Open { op: op.clone(), node, key: key.clone() });
        self.rules.added(raw.index, time);
        Ok(Observation { index: raw.index, time, process, node, key, kind: Kind::Invoke(op) })
    }

    /// Records how the open op of `process` ended.
    pub fn complete(
        &mut self,
        time: u64,
        process: Process,
        outcome: Outcome<O::Ret>,
    ) -> Result<Observation<O, O::Ret>, WriteError> {
        let Open { op, node, key } = self.rules.check_end(process)?.data.clone();
        let Invocation { f, value } = op.invocation();
        let raw = RawLine { f: f.into(), key: key.clone(), node, ..self.blank(time, process, Type::Ok) };
        let raw = match &outcome {
            Outcome::Ok(ret) => {
                let completion = op.completion(ret);
                RawLine { value: completion.value, result: completion.result, ..raw }
            }
            Outcome::Fail(why) => RawLine { kind: Type::Fail, value, error: Some(why.clone()), ..raw },
            Outcome::Info(why) => RawLine { kind: Type::Info, value, error: Some(why.clone()), ..raw },
        };
        self.append(&raw)?;
        self.rules.ended(raw.index, process, raw.kind == Type::Info);
        self.rules.added(raw.index, time);
        Ok(Observation { index: raw.index, time, process, node, key, kind: outcome.into() })
    }

    /// Records what the nemesis is about to do, or what it did.
    pub fn nemesis(
        &mut self,
        time: u64,
        f: impl Into<String>,
        value: serde_json::Value,
        error: Option<String>,
    ) -> Result<NemesisOp, WriteError> {
        let raw = RawLine {
            f: Cow::Owned(f.into()),
            value,
            error,
            process: Actor::Nemesis,
            ..self.blank(time, Process(0), Type::Info)
        };
        self.append(&raw)?;
        self.rules.added(raw.index, time);
        Ok(NemesisOp { index: raw.index, time, f: raw.f.into_owned(), value: raw.value, error: raw.error })
    }

    /// Returns the underlying writer.
    pub fn into_inner(self) -> W {
        self.out
    }

    fn blank(&self, time: u64, process: Process, kind: Type) -> RawLine {
        let line = RawLine::new(Actor::Client(process), kind);
        RawLine { index: self.rules.next(), time, extras: self.extras.clone(), ..line }
    }

    /// Writes the line from a single buffer, so that only an interrupted write can truncate it.
    fn append(&mut self, raw: &RawLine) -> Result<(), WriteError> {
        if let Some(why) = &self.failed {
            return Err(WriteError::Ended(why.clone()));
        }
        self.rules.check_time(raw.time)?;
        let with_own_time = self.extras.time.map(|time| RawLine { time, ..raw.clone() });
        let raw = with_own_time.as_ref().unwrap_or(raw);
        let line = self.edn.as_mut().map_or_else(|| as_json(raw), |encoder| encoder.write(raw));
        let written = self.out.write_all(&line).and_then(|()| self.out.flush());
        self.failed = written.as_ref().err().map(ToString::to_string);
        Ok(written?)
    }
}

fn as_json(raw: &RawLine) -> Vec<u8> {
    let mut line = serde_json::to_vec(raw).expect("a line holds only strings, numbers and JSON values");
    line.push(b'\n');
    line
}
