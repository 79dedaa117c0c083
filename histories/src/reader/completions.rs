//! Reads transaction histories that contain only completions, such as Elle's examples.

use std::io::BufRead;

use super::{Flaw, ReadError, Reader};
use crate::attempt::{History, Pairing};
use crate::json::{Actor, RawLine, Type};
use crate::names::Process;
use crate::observation::Line;
use crate::ops::txn::{Txn, TxnRead};
use crate::rules::Breach;
use crate::untimed;

impl<R: BufRead> Reader<R, Txn> {
    /// Reads a whole history that has [no invocations](crate::Untimed::Completions). All transactions are
    /// treated as concurrent, and each is invoked at its line's index. Timestamps are ignored.
    pub fn read_completions(&mut self) -> Result<History<Txn, TxnRead>, ReadError> {
        let mut pairing = Pairing::default();
        let mut first = None;
        let mut lacks_processes = false;
        while let Some(raw) = self.records.next(self.rules.next()).map_err(|what| self.error(what))? {
            if let Actor::Client(process) = raw.process {
                let (line, process) = *first.get_or_insert((self.records.line, process));
                // The file does contain invocations, so report its first completion as unmatched.
                if raw.kind == Type::Invoke {
                    return Err(ReadError {
                        line,
                        column: None,
                        what: Breach::NothingOpen { process }.into(),
                    });
                }
                lacks_processes |= self.records.lacks_process();
            }
            self.add_completion(*raw, &mut pairing).map_err(|what| self.error(what))?;
        }
        let mut history = History { torn: self.torn(), ..pairing.finish() };
        // Without process IDs there is no session order, so give each transaction its own process.
        if lacks_processes {
            for attempt in &mut history.attempts {
                attempt.process = Process(attempt.invoked.index);
            }
        }
        untimed::overlap(&mut history).map_err(|what| self.error(what))?;
        Ok(history)
    }

    /// Adds the line twice: as an invocation and as its completion.
    fn add_completion(&mut self, mut raw: RawLine, pairing: &mut Pairing<Txn, TxnRead>) -> Result<(), Flaw> {
        let index = raw.index;
        // Allow gaps in the indexes, because the invocations may have been filtered out.
        self.rules.check_index(index, true)?;
        let process = match raw.process {
            Actor::Client(_) if self.records.lacks_process() => Process(index),
            Actor::Client(process) => process,
            Actor::Nemesis => {
                pairing.push(super::nemesis(RawLine { time: index, ..raw }));
                self.rules.added(index, index);
                return Ok(());
            }
        };
        self.prepare(&mut raw)?;
        pairing.push(Line::Client(self.begin(process, &mut raw.clone(), None)?));
        pairing.push(Line::Client(self.end(process, &mut raw, None)?));
        self.rules.added(index, index);
        Ok(())
    }
}
