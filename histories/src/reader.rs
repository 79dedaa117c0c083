//! Reads a history, line by line.
//!
//! The reader validates all input. If a line does not match its [`Format`], violates a rule ([`Breach`]) or
//! is not an op of the workload, the reader returns an error with the line number. The exception is a
//! truncated last line, which a killed harness can leave after an otherwise intact history. That line is
//! skipped and reported by [`Reader::torn`].
//!
//! Some conditions are not errors but can still affect a verdict. See [`Reader::unknown_fields`],
//! [`Reader::mixed_keys`], [`Reader::unended`] and [`Reader::remarks`].

mod completions;
mod lock_labels;
mod ops;

use std::borrow::Cow;
use std::collections::{BTreeMap, BTreeSet};
use std::fmt;
use std::io::{self, BufRead};
use std::num::NonZero;
use std::thread;

use crate::attempt::{Attempt, History, Pairing, Torn};
use crate::details::{Extras, with_details};
use crate::fields;
use crate::flat_steps::StepParser;
use crate::formats::detect::Format;
use crate::formats::line::NotALine;
use crate::formats::reading::{CasErrors, NilReads, Reading};
use crate::json::{Actor, RawLine, Type, misspelt_field};
use crate::keys::Keys;
use crate::modifiers::{
    self, AFTER_UNTIMED, AMBIGUOUS, GUESSED_SECONDS, TIME_DECREASES, TIME_MARKERS, UNTIMED,
};
use crate::names::{Key, Moment, NodeId, Process};
use crate::observation::{Kind, Line, NemesisOp, Observation, Outcome};
use crate::ops::plain::Plain;
use crate::ops::{Completion, Operation, Unreadable};
use crate::printable::printable;
use crate::records::Records;
use crate::rules::{Breach, Open, Rules};
use crate::times::{Began, TimeUnit, Times, Written};
use lock_labels::LockLabels;
use ops::DecodedInvocation;

/// Yields the lines of a history. After an error it yields nothing more.
#[derive(Debug)]
#[expect(clippy::struct_excessive_bools, reason = "they are independent settings and findings")]
pub struct Reader<R, O> {
    records: Records<R>,
    rules: Rules<Begun<O>>,
    /// The interned keys.
    keys: Keys,
    unknown: BTreeSet<String>,
    /// For each [modifier](crate::modifiers) that an op did not support, the index of the first such op.
    unread_modifiers: BTreeMap<String, u64>,
    /// The invocation index and updated op for each op whose completion added a modifier, such as `final?`.
    /// [`Reader::finish`] applies these updates.
    revised: Vec<(u64, O)>,
    /// The extra fields of the last line, such as `offset`. `Some` only while converting a history (see
    /// `for_copying`).
    extras: Option<Extras>,
    takes_impossible_results: bool,
    impossible_result: Option<Attempt<Plain, Completion>>,
    has_ambiguous_lines: bool,
    /// The kinds of ambiguous line that were treated as a `fail`, which checkers ignore.
    skipped: BTreeSet<&'static str>,
    cas_errors: CasErrors,
    nil_reads: NilReads,
    lock_labels: LockLabels,
    times: Times,
    /// Whether the lines may be in any order, since they are about to be sorted by time.
    any_order: bool,
    /// The line numbers of the first invocation with a key and the first without.
    keyed: Option<u64>,
    keyless: Option<u64>,
    done: bool,
}

/// A history in which some ops have a key and others have none.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct MixedKeys {
    /// The line number, starting at 1, of the first invocation with a key.
    pub with: u64,
    /// The line number of the first invocation without a key.
    pub without: u64,
}

/// The state of an open op, against which its completion is checked.
#[derive(Clone, Debug)]
struct Begun<O> {
    invocation: DecodedInvocation<O>,
    f: Cow<'static, str>,
    node: Option<NodeId>,
    key: Option<Key>,
    began: Began,
    /// The modifiers on the invocation.
    modifiers: Vec<String>,
}

/// An error while reading a history, with its position.
#[derive(Debug, thiserror::Error)]
pub struct ReadError {
    /// The line number in the file, starting at 1.
    pub line: u64,
    /// The byte column, starting at 1, if the error applies to part of the line.
    pub column: Option<u64>,
    /// The cause of the error.
    pub what: Flaw,
}

impl fmt::Display for ReadError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let ReadError { line, column, what } = self;
        match column {
            Some(column) => write!(f, "line {line}, column {column} {what}"),
            None => write!(f, "line {line} {what}"),
        }
    }
}

/// The cause of a [`ReadError`].
#[derive(Debug, thiserror::Error)]
pub enum Flaw {
    /// The file cannot be read.
    #[error("cannot be read: {0}")]
    Io(io::Error),
    /// The line has invalid syntax, or missing or invalid fields.
    #[error("is not a valid history line: {0}")]
    Malformed(String),
    /// The line is invalid in the given third-party format.
    #[error("is not a line of {format}: {why}")]
    Foreign {
        /// The format.
        format: Format,
        /// The parse error.
        why: NotALine,
    },
    /// The line violates a well-formedness rule.
    #[error("{0}")]
    Breach(#[from] Breach),
    /// The line is not a valid op or result for this workload.
    #[error("cannot be understood: {0}")]
    Unreadable(#[from] Unreadable),
}

impl<R: BufRead, O: Operation> Reader<R, O> {
    /// Reads our own format, JSON lines.
    pub fn new(from: R) -> Reader<R, O> {
        Reader::with_format(Format::JsonLines, from)
    }

    /// Creates a reader for a history in the given format.
    pub fn with_format(format: Format, from: R) -> Reader<R, O> {
        let mut records = Records::with_format(format, from);
        let keys = Keys::new();
        records.parser = O::TXN.map(|_| StepParser::new(keys.clone()));
        Reader {
            records,
            rules: Rules::new(),
            keys,
            unknown: BTreeSet::new(),
            unread_modifiers: BTreeMap::new(),
            revised: Vec::new(),
            extras: None,
            takes_impossible_results: false,
            impossible_result: None,
            has_ambiguous_lines: false,
            skipped: BTreeSet::new(),
            nil_reads: NilReads::default(),
            cas_errors: CasErrors::default(),
            lock_labels: LockLabels::default(),
            times: Times::default(),
            any_order: false,
            keyed: None,
            keyless: None,
            done: false,
        }
    }

    /// Overrides the format's default interpretation of ambiguous lines.
    #[must_use]
    pub fn by(self, reading: Reading) -> Reader<R, O> {
        Reader { records: self.records.by(reading), ..self }
    }

    /// Yields a register's reads of `nil` as successful, even if the [`Reading`] ignores them. The caller can
    /// then check both interpretations, because [`Reader::is_at_ambiguous_read`] identifies these reads. A
    /// [copy](Reader::for_copying) of the history stays ambiguous.
    #[must_use]
    pub fn keeping_nil_reads(mut self) -> Reader<R, O> {
        self.nil_reads.keeps_all = true;
        self
    }

    /// True if the last line is a read of `nil` that is only successful because of
    /// [`Reader::keeping_nil_reads`].
    pub fn is_at_ambiguous_read(&self) -> bool {
        self.nil_reads.has_kept_last
    }

    /// Sets the unit of the file's timestamps, instead of inferring it.
    #[must_use]
    pub fn in_unit(mut self, unit: TimeUnit) -> Reader<R, O> {
        self.times.unit = Some(unit);
        self
    }

    /// Parses JSON lines ahead on all cores. Don't use this on a history that is still being recorded.
    #[must_use]
    pub fn ahead(self) -> Reader<R, O> {
        self.ahead_on(thread::available_parallelism().map_or(1, NonZero::get))
    }

    /// Like [`ahead`](Reader::ahead), with an explicit thread count.
    #[must_use]
    pub fn ahead_on(mut self, threads: usize) -> Reader<R, O> {
        self.records.read_ahead(threads);
        self
    }

    /// Disables the fast path for transaction steps.
    #[cfg(test)]
    pub(crate) fn without_step_parser(mut self) -> Reader<R, O> {
        self.records.parser = None;
        self
    }

    /// Allows timestamps to decrease and preserves them, so that the caller can sort the lines. Every line
    /// must have a timestamp.
    #[must_use]
    pub fn in_any_order(self) -> Reader<R, O> {
        Reader { any_order: true, ..self }
    }

    /// Keeps reading after a read result with a misplaced null, such as a null set element or balance, which
    /// no correct system returns. The read is yielded as failed, so the caller must check
    /// [`Reader::impossible_result`].
    #[must_use]
    pub fn with_impossible_results(self) -> Reader<R, O> {
        Reader { takes_impossible_results: true, ..self }
    }

    /// The first read whose result had a misplaced null. See [`Reader::with_impossible_results`].
    pub fn impossible_result(&self) -> Option<&Attempt<Plain, Completion>> {
        self.impossible_result.as_ref()
    }

    /// Preserves workload-specific fields for [`Reader::take_extras`].
    #[must_use]
    pub fn for_copying(self) -> Reader<R, O> {
        Reader { extras: Some(Extras::default()), ..self }
    }

    /// Takes the extra fields that are needed to [copy](crate::Writer::copy) the last line.
    pub fn take_extras(&mut self) -> Extras {
        self.extras.as_mut().map_or_default(std::mem::take)
    }

    /// The modifier fields, such as `final?`, that were ignored because an op does not support them. Each
    /// comes with the index of the first such op.
    pub fn unread_modifiers(&self) -> impl Iterator<Item = (&str, u64)> {
        self.unread_modifiers.iter().map(|(name, index)| (name.as_str(), *index))
    }

    /// The time unit inferred so far, unless a unit was [specified](Reader::in_unit).
    pub fn guessed_unit(&self) -> Option<TimeUnit> {
        self.times.guessed()
    }

    /// An alternative to the [inferred](Reader::guessed_unit) unit that also fits the op durations so far.
    pub fn other_unit(&self) -> Option<TimeUnit> {
        self.times.other_unit()
    }

    /// Whether any line so far had a time.
    pub fn has_times(&self) -> bool {
        self.times.has_any
    }

    /// True if the history has timestamps but some client lines lack them. Those lines inherit the previous
    /// timestamp.
    pub fn lacks_some_times(&self) -> bool {
        self.times.has_any && self.times.has_untimed_lines
    }

    /// True if the meaning of any line so far depended on the [`Reading`].
    pub fn has_ambiguous_lines(&self) -> bool {
        self.has_ambiguous_lines
    }

    /// Returns notes for the user about assumptions that the reader made and that can affect the verdict.
    pub fn remarks(&self) -> Vec<String> {
        let mut remarks = self.cas_errors.remarks();
        for lines in &self.skipped {
            remarks.push(format!(
                "{lines} are ignored, as in Knossos; if they are real results, add --semantics literal"
            ));
        }
        if self.lock_labels.differ() {
            remarks.push(
                "the values of `acquire` and `release` were ignored; to check several locks, name them in `key`".to_owned(),
            );
        }
        remarks
    }

    /// Returns an ignored `value` of `acquire` or `release` that looks like a lock name. The history may then
    /// mix several locks that the checker treats as one.
    pub fn possible_lock_name(&self) -> Option<&str> {
        self.lock_labels.possible_name()
    }

    /// Explains why the timestamps cannot be used to measure elapsed time, or returns `None` if they can.
    /// Line order is unaffected.
    pub fn doubtful_times(&self) -> Option<&'static str> {
        self.times.doubt()
    }

    /// The incomplete last line, if there was one; known once the end is reached.
    pub fn torn(&self) -> Option<Torn> {
        self.records.torn
    }

    /// True if the last line was accepted without a trailing newline, in a format where that could hide
    /// truncation.
    pub fn unended(&self) -> bool {
        self.records.unended
    }

    /// The names of the unknown fields that were skipped.
    pub fn unknown_fields(&self) -> impl Iterator<Item = &str> {
        self.unknown.iter().map(String::as_str)
    }

    /// Returns `Some` if ops with and without keys have both been seen. All keyless ops are treated as
    /// accessing the same register.
    pub fn mixed_keys(&self) -> Option<MixedKeys> {
        Some(MixedKeys { with: self.keyed?, without: self.keyless? })
    }

    /// Reads the remaining lines and pairs invocations with completions.
    pub fn read_all(mut self) -> Result<History<O, O::Ret>, ReadError> {
        let mut pairing = Pairing::default();
        for line in &mut self {
            pairing.push(line?);
        }
        Ok(self.finish(pairing))
    }

    /// Builds the history from the paired lines. Also records a truncated last line, and applies modifiers
    /// that appeared only on an op's completion.
    pub fn finish(&mut self, lines: Pairing<O, O::Ret>) -> History<O, O::Ret> {
        let mut history = History { torn: self.torn(), ..lines.finish() };
        for (index, op) in self.revised.drain(..) {
            if let Ok(place) = history.attempts.binary_search_by_key(&index, |attempt| attempt.invoked.index)
            {
                history.attempts[place].op = op;
            }
        }
        history
    }

    /// Creates an error at the current position.
    fn error(&self, what: Flaw) -> ReadError {
        ReadError { line: self.records.line, column: self.records.column, what }
    }

    fn read_line(&mut self) -> Result<Option<Line<O, O::Ret>>, Flaw> {
        let Some(mut raw) = self.records.next(self.rules.next())? else { return Ok(None) };
        let line = self.interpret(&mut raw).map(Some);
        self.records.recycle(raw);
        line
    }

    fn interpret(&mut self, raw: &mut RawLine) -> Result<Line<O, O::Ret>, Flaw> {
        self.rules.check_index(raw.index, self.records.may_skip_indexes())?;
        let has_exact_time = self.has_exact_time(raw);
        let given = self.time_of(raw).map_err(Flaw::Malformed)?;
        raw.time = match given {
            Some(time) if self.any_order => time,
            None if self.any_order => {
                return Err(Flaw::Malformed("it has no time, so it cannot be ordered".to_owned()));
            }
            Some(time) if has_exact_time && !O::TIMES_MAY_DECREASE => time,
            // Use the index in place of a missing timestamp, and clamp so that time never decreases.
            _ => given.unwrap_or(raw.index).max(self.rules.time()),
        };
        if !self.any_order {
            self.rules.check_time(raw.time)?;
        }
        // When converting a history, keep the original of a clamped timestamp. Most models reject decreasing
        // timestamps, and they must reject the converted history too.
        if let Some(extras) = &mut self.extras
            && has_exact_time
            && given != Some(raw.time)
        {
            extras.time = given;
            extras.modifiers.push(TIME_DECREASES.to_owned());
        }
        let (index, time) = (raw.index, raw.time);
        let line = match raw.process {
            Actor::Nemesis => {
                self.nil_reads.has_kept_last = false;
                nemesis(raw.clone())
            }
            Actor::Client(process) => {
                self.prepare(raw)?;
                Line::Client(if raw.kind == Type::Invoke {
                    self.begin(process, raw, given)?
                } else {
                    self.end(process, raw, given)?
                })
            }
        };
        self.rules.added(index, time);
        Ok(line)
    }

    /// True if the line's timestamp is expected not to decrease. This holds for an integer timestamp from a
    /// format that writes its lines in time order.
    fn has_exact_time(&self, raw: &RawLine) -> bool {
        let has = |modifier: &str| raw.extras.modifiers.iter().any(|name| name == modifier);
        let was_whole =
            matches!(raw.written, Some(Written::Whole(_))) && !has(GUESSED_SECONDS) && !has(UNTIMED);
        was_whole && (self.records.has_exact_times() || has(TIME_DECREASES))
    }

    /// Returns the line's time in nanoseconds, if it has a timestamp.
    ///
    /// Converting a history gives every line a time in nanoseconds, so marker fields record which times were
    /// missing or had a guessed unit. This method applies the markers on the input line and, when converting,
    /// sets them for the output line.
    fn time_of(&mut self, raw: &mut RawLine) -> Result<Option<u64>, String> {
        let mut follows_untimed = self.times.has_untimed_lines && !self.times.has_any;
        for modifier in raw.extras.modifiers.extract_if(.., |name| TIME_MARKERS.contains(&name.as_str())) {
            match modifier.as_str() {
                GUESSED_SECONDS => raw.written = raw.written.map(|time| self.times.before_conversion(time)),
                UNTIMED => raw.written = None,
                AFTER_UNTIMED => {
                    follows_untimed = true;
                    self.times.add_untimed_op();
                }
                _ => {}
            }
        }
        let given = raw.written.map(|time| self.times.in_nanoseconds(time)).transpose()?;
        self.times.has_untimed_lines |= given.is_none() && raw.process != Actor::Nemesis;
        if let Some(extras) = &mut self.extras {
            let marks = [
                (UNTIMED, given.is_none() && self.times.has_any),
                (AFTER_UNTIMED, given.is_some() && follows_untimed),
                (GUESSED_SECONDS, given.is_some() && self.times.guessed() == Some(TimeUnit::Seconds)),
            ];
            let modifiers = marks.into_iter().filter(|(_, is_on)| *is_on).map(|(name, _)| name.to_owned());
            *extras = Extras { modifiers: modifiers.collect(), ..Extras::default() };
        }
        Ok(given)
    }

    /// Normalizes a client line and checks its fields, before it is decoded as an invocation or completion.
    fn prepare(&mut self, raw: &mut RawLine) -> Result<(), Flaw> {
        self.nil_reads.interpret::<O>(raw, self.records.reading);
        if self.nil_reads.has_kept_last && self.extras.is_some() {
            raw.extras.modifiers.push(AMBIGUOUS.to_owned());
        }
        self.has_ambiguous_lines |= raw.is_ambiguous;
        if raw.is_ambiguous && raw.kind == Type::Fail {
            self.skipped.insert(if raw.f == "read" { "reads of nil" } else { "failed compare-and-sets" });
        }
        if self.records.infers_cas_mismatches() {
            self.cas_errors.add(raw);
        }
        if O::TXN.is_some() {
            ops::split_tuple(raw);
        }
        let details = &mut raw.extras.details;
        if let Some(extras) = &mut self.extras {
            extras.details = std::mem::take(details);
            extras.modifiers.append(&mut raw.extras.modifiers);
        } else if O::HAS_DETAILS && raw.kind == Type::Ok {
            raw.result = with_details(raw.result.take(), details.drain(..)).map_err(Flaw::Malformed)?;
        } else if !details.is_empty() {
            raw.unknown.extend(details.drain(..).map(|(name, _)| name.to_owned()));
        }
        self.check_fields(raw)
    }

    /// Rejects an unknown field that looks like a misspelling of a missing field.
    fn check_fields(&mut self, raw: &RawLine) -> Result<(), Flaw> {
        if raw.unknown.is_empty() {
            return Ok(());
        }
        let lacks = [
            ("key", raw.key.is_none()),
            ("value", raw.value.is_null()),
            ("result", raw.result.is_none() && raw.kind == Type::Ok),
        ];
        let missing: Vec<&'static str> =
            lacks.into_iter().filter_map(|(field, missing)| missing.then_some(field)).collect();
        for unknown in &raw.unknown {
            if let Some(field) = fields::meant_by(unknown, &missing) {
                return Err(Flaw::Malformed(misspelt_field(unknown, field)));
            }
            if !self.unknown.contains(unknown) {
                self.unknown.insert(unknown.clone());
            }
        }
        Ok(())
    }

    /// Handles an invocation. `at` is its timestamp, if the file has one.
    fn begin(
        &mut self,
        process: Process,
        raw: &mut RawLine,
        at: Option<u64>,
    ) -> Result<Observation<O, O::Ret>, Flaw> {
        self.rules.check_invoke(process)?;
        let (mut op, mut invocation) = DecodedInvocation::<O>::read(raw, &mut self.keys)?;
        let RawLine { index, time, node, .. } = *raw;
        let f = std::mem::take(&mut raw.f);
        if raw.key.is_none()
            && matches!(&*f, "acquire" | "release")
            && let Some(label) = invocation.ignored_string()
        {
            self.lock_labels.add(label, process);
        }
        let modifiers = std::mem::take(&mut raw.extras.modifiers);
        for modifier in &modifiers {
            if let Some(modified) = invocation.modify(modifier) {
                op = modified;
            } else {
                self.unread_modifiers.entry(modifier.clone()).or_insert(index);
            }
        }
        let key = raw.key.as_ref().map(|key| self.keys.named(key.as_str()));
        // Track ops with and without keys for `mixed_keys`. Skip this when converting a history, because the
        // workload is unknown and we can't tell which ops need a key.
        if !op.is_about_all_keys() && self.extras.is_none() {
            let first = if key.is_some() { &mut self.keyed } else { &mut self.keyless };
            first.get_or_insert(self.records.line);
        }
        let began = self.times.began(at, index);
        self.rules.began(index, process, Begun { invocation, f, node, key: key.clone(), began, modifiers });
        Ok(Observation { index, time, process, node, key, kind: Kind::Invoke(op) })
    }

    /// Handles modifiers that appear only on a completion. The invocation has already been yielded, so
    /// [`Reader::finish`] updates the op later.
    fn add_late_modifiers(&mut self, process: Process, raw: &mut RawLine) -> Result<(), Breach> {
        for modifier in raw.extras.modifiers.drain(..) {
            let index = self.rules.check_end(process)?.index;
            let begun = self.rules.open_mut(process).expect("the op is open");
            if begun.modifiers.contains(&modifier) {
                continue;
            }
            if let Some(op) = begun.invocation.modify(&modifier) {
                self.revised.push((index, op));
            } else if modifiers::KNOWN.contains(&modifier.as_str()) {
                self.unread_modifiers.entry(modifier).or_insert(index);
            } else {
                // Report an unrecognized flag as an unknown field. On a completion, it most likely describes
                // the result and doesn't change the op.
                self.unknown.insert(modifier);
            }
        }
        Ok(())
    }

    fn end(
        &mut self,
        process: Process,
        raw: &mut RawLine,
        at: Option<u64>,
    ) -> Result<Observation<O, O::Ret>, Flaw> {
        if !raw.extras.modifiers.is_empty() {
            self.add_late_modifiers(process, raw)?;
        }
        let open = self.rules.check_end(process)?;
        open.check_matches(raw)?;
        let Begun { invocation, node, key, began, .. } = &open.data;
        let node = node.or(raw.node);
        let key = key.clone();
        let kind = if raw.kind == Type::Ok {
            if let Some(other) = self.times.answered(*began, at).filter(|_| !self.any_order) {
                return Err(Breach::OutOfOrder { other }.into());
            }
            if let Some((op, answered)) =
                invocation.impossible_result(raw).filter(|_| self.takes_impossible_results)
            {
                let invoked = Moment { index: open.index, time: raw.time };
                let completed = Some(Moment { index: raw.index, time: raw.time });
                let outcome = Outcome::Ok(answered);
                let attempt = Attempt { process, node, key: key.clone(), op, invoked, completed, outcome };
                self.impossible_result.get_or_insert(attempt);
                Kind::Fail("its result is impossible".to_owned())
            } else {
                Kind::Ok(invocation.read_completion(raw)?)
            }
        } else {
            invocation.check_unanswered(raw)?;
            let why = raw.error.take().unwrap_or_else(|| "no reason given".to_owned());
            if raw.kind == Type::Fail { Kind::Fail(why) } else { Kind::Info(why) }
        };
        self.rules.ended(raw.index, process, matches!(kind, Kind::Info(_)));
        Ok(Observation { index: raw.index, time: raw.time, process, node, key, kind })
    }
}

impl<O> Open<Begun<O>> {
    /// Checks that a completion has the same `f`, key and node as its invocation. The completion may omit the
    /// key, and either line may omit the node.
    fn check_matches(&self, raw: &RawLine) -> Result<(), Breach> {
        let begun = &self.data;
        let differs = |field, expected, found| Breach::OtherOp { field, expected, found, since: self.index };
        if begun.f != raw.f {
            return Err(differs("f", printable(&begun.f).into_owned(), printable(&raw.f).into_owned()));
        }
        if raw.key.is_some() && raw.key != begun.key {
            return Err(differs("key", text_or_none(begun.key.as_ref()), text_or_none(raw.key.as_ref())));
        }
        if raw.node.is_some() && begun.node.is_some() && raw.node != begun.node {
            return Err(differs("node", text_or_none(begun.node.as_ref()), text_or_none(raw.node.as_ref())));
        }
        Ok(())
    }
}

fn nemesis<Op, Ret>(RawLine { index, time, f, value, error, .. }: RawLine) -> Line<Op, Ret> {
    Line::Nemesis(NemesisOp { index, time, f: f.into_owned(), value, error })
}

fn text_or_none(name: Option<&impl ToString>) -> String {
    name.map_or_else(|| "none".to_owned(), ToString::to_string)
}

impl<R: BufRead, O: Operation> Iterator for Reader<R, O> {
    type Item = Result<Line<O, O::Ret>, ReadError>;

    fn next(&mut self) -> Option<Self::Item> {
        if self.done {
            return None;
        }
        let line = self.read_line();
        self.done = !matches!(line, Ok(Some(_)));
        line.map_err(|what| self.error(what)).transpose()
    }
}
