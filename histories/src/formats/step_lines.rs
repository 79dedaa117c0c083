//! The text format of PolySI, Plume and IsoVista: one line for each step of a transaction on registers.
//!
//! ```text
//! w(1,7,0,0)
//! r(1,7,1,1)
//! r(2,0,1,1)
//! ```
//!
//! The numbers are the key, the value, the session and the transaction. The transactions of a session are in
//! the order of their first lines. There is [no real time](crate::untimed).
//!
//! - All aborted transactions have the ID -1. Only their writes matter.
//! - Registers start at 0, so a read of 0 observes the initial state. Some files initialize them explicitly
//!   with a transaction that writes only zeros, and either comes first or has ID 0. That transaction is
//!   dropped. Any other committed write of 0 is rejected, because a read could not distinguish it from the
//!   initial value.
//! - A truncated last line is rejected, because the rest of its transaction is missing too.

use std::collections::{HashMap, HashSet};
use std::io::BufRead;

use crate::attempt::{Attempt, History};
use crate::formats::line::NotALine;
use crate::input;
use crate::keys::Keys;
use crate::lines::read_line;
use crate::names::{Moment, Process};
use crate::observation::Outcome;
use crate::ops::txn::{MicroOp, Seen, Txn, TxnRead};
use crate::ops::values::value_number;
use crate::reader::{Flaw, ReadError};
use crate::untimed;

/// The ID shared by all aborted transactions.
const ABORTED: i64 = -1;

/// The line length limit in bytes, which is ample for four numbers.
const MAX_STEP_LINE_BYTES: usize = 1 << 10;

/// True if the start of a file looks like this format.
pub(crate) fn matches(start: &[u8]) -> bool {
    matches!(start.trim_ascii_start(), [b'r' | b'w', b'(', ..])
}

/// The fields of a line.
struct Step {
    is_write: bool,
    key: i64,
    value: i64,
    session: Process,
    txn: i64,
}

impl Step {
    fn parse(line: &str) -> Option<Step> {
        let (name, rest) = line.trim().split_once('(')?;
        let mut numbers = rest.strip_suffix(')')?.split(',').map(|number| number.trim().parse::<i64>());
        let mut next = || numbers.next()?.ok();
        let (key, value, session, txn) = (next()?, next()?, next()?, next()?);
        if numbers.next().is_some() || !matches!(name, "r" | "w") || txn < ABORTED {
            return None;
        }
        let value = value_number(&value.into())?;
        let session = Process(session.try_into().ok()?);
        Some(Step { is_write: name == "w", key, value, session, txn })
    }
}

/// The transactions parsed so far.
struct Transactions {
    attempts: Vec<Attempt<Txn, TxnRead>>,
    /// Maps each committed transaction's ID to its position in `attempts`.
    places: HashMap<i64, usize>,
    keys: Keys,
}

/// Reads the whole file. Each transaction's invocation index is the number of its first line.
pub(crate) fn read(from: impl BufRead) -> Result<History<Txn, TxnRead>, ReadError> {
    let mut all = Transactions { attempts: Vec::new(), places: HashMap::new(), keys: Keys::new() };
    let mut from = input::normalized(from);
    let mut bytes = Vec::new();
    let mut line = 0;
    let error = |line, what| ReadError { line, column: None, what };
    loop {
        bytes.clear();
        let length = read_line(&mut from, &mut bytes, MAX_STEP_LINE_BYTES);
        if length.map_err(|why| error(line + 1, Flaw::Io(why)))? == 0 {
            break;
        }
        line += 1;
        if !bytes.trim_ascii().is_empty() {
            all.add(&bytes, line).map_err(|why| error(line, Flaw::Malformed(why)))?;
        }
    }
    let attempts = all.without_initial_values().map_err(|line| {
        let why = "its transaction writes 0, which a read cannot distinguish from a register's initial value";
        error(line, Flaw::Malformed(why.to_owned()))
    })?;
    let mut history = History { attempts, lines: line + 1, ..History::default() };
    untimed::overlap(&mut history).map_err(|what| error(line, what))?;
    interleave_completions(&mut history.attempts);
    Ok(history)
}

/// Interleaves the sessions' completions evenly if the file lists one session after another. This format has
/// no real-time order, but the checker tries the completion order first when it searches for a serial order.
fn interleave_completions(attempts: &mut [Attempt<Txn, TxnRead>]) {
    let mut committed: Vec<_> = attempts.iter_mut().filter(|attempt| !attempt.failed()).collect();
    let mut sessions = HashSet::new();
    let mut progress = Vec::with_capacity(committed.len());
    for session in committed.chunk_by(|one, next| one.process == next.process) {
        if !sessions.insert(session[0].process) {
            return;
        }
        // Compute each transaction's relative position in its session, scaled to 2^32.
        let count = session.len() as u64;
        progress.extend((0..count).map(|done| (done << 32) / count));
    }
    let ends: Vec<Option<Moment>> = committed.iter().map(|attempt| attempt.completed).collect();
    let mut order: Vec<usize> = (0..committed.len()).collect();
    order.sort_by_key(|place| progress[*place]);
    for (place, end) in order.into_iter().zip(ends) {
        committed[place].completed = end;
    }
}

impl Transactions {
    fn add(&mut self, bytes: &[u8], line: u64) -> Result<(), String> {
        let text = str::from_utf8(bytes).map_err(|_| NotALine::NotText.to_string())?;
        let expected = "expected r(key,value,session,txn) or w(key,value,session,txn), with whole numbers";
        let Step { is_write, key, value, session, txn } = Step::parse(text).ok_or(expected)?;
        let key = self.keys.named(&key.to_string());
        if txn == ABORTED {
            // The initial value explains any read of 0, so an aborted write of 0 is irrelevant.
            if is_write && value != 0 {
                let op = MicroOp::Write(key, value);
                let outcome = Outcome::Fail("aborted".to_owned());
                self.attempts.push(Attempt { op: Txn(vec![op]), outcome, ..empty(session, line) });
            }
            return Ok(());
        }
        let place = *self.places.entry(txn).or_insert_with(|| {
            self.attempts.push(empty(session, line));
            self.attempts.len() - 1
        });
        let Attempt { process, op, invoked, outcome, .. } = &mut self.attempts[place];
        if *process != session {
            return Err(format!("transaction {txn} belongs to session {process} in line {}", invoked.index));
        }
        if is_write {
            op.0.push(MicroOp::Write(key, value));
        } else if let Outcome::Ok(reads) = outcome {
            op.0.push(MicroOp::Read(key));
            reads.0.push(if value == 0 { Seen::Nothing } else { Seen::Value(value) });
        }
        Ok(())
    }

    /// Removes the transaction that initializes the registers. If any other transaction writes 0, returns its
    /// first line number as the error.
    fn without_initial_values(mut self) -> Result<Vec<Attempt<Txn, TxnRead>>, u64> {
        let writes_zero = |op: &MicroOp| matches!(op, MicroOp::Write(_, 0));
        let mut candidates = self.places.get(&0).into_iter().chain(self.places.values().min());
        if let Some(&place) = candidates.find(|&&place| self.attempts[place].op.0.iter().all(writes_zero)) {
            self.attempts.remove(place);
        }
        match self.attempts.iter().find(|attempt| attempt.op.0.iter().any(writes_zero)) {
            Some(attempt) => Err(attempt.invoked.index),
            None => Ok(self.attempts),
        }
    }
}

/// Creates an empty committed transaction that is invoked at `line`.
fn empty(process: Process, line: u64) -> Attempt<Txn, TxnRead> {
    let op = Txn(Vec::new());
    let outcome = Outcome::Ok(TxnRead(Vec::new()));
    let invoked = Moment { index: line, time: line };
    Attempt { process, node: None, key: None, op, invoked, completed: None, outcome }
}
