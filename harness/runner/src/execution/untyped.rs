//! Histories without the types of a workload, for code that would otherwise be compiled for each workload.

use history::{Answered, Asked, Attempt, History, Operation, Unreadable};

/// An op in the terms of the history, whatever its types.
trait AnyAttempt {
    fn ask(&self) -> Asked;
    fn answer(&self) -> Answered;
    fn is_write(&self) -> bool;
    fn is_read(&self) -> bool;
    fn is_refused(&self) -> bool;
}

impl<O: Operation> AnyAttempt for Attempt<O, O::Ret> {
    fn ask(&self) -> Asked {
        self.op.ask()
    }

    fn answer(&self) -> Answered {
        self.op.answer(self.ret().expect("only an op that happened is asked for its answer"))
    }

    fn is_write(&self) -> bool {
        self.op.is_write()
    }

    fn is_read(&self) -> bool {
        self.op.is_read()
    }

    fn is_refused(&self) -> bool {
        self.ret().is_some_and(|ret| self.op.is_refused(ret))
    }
}

/// An op that is shown. Nothing is copied: the answers of a long run may fill much memory.
#[derive(Clone, Copy)]
pub(crate) struct Untyped<'a>(&'a dyn AnyAttempt);

impl Operation for Untyped<'_> {
    type Ret = ();

    fn ask(&self) -> Asked {
        self.0.ask()
    }

    fn answer(&self, (): &()) -> Answered {
        self.0.answer()
    }

    fn is_write(&self) -> bool {
        self.0.is_write()
    }

    fn is_read(&self) -> bool {
        self.0.is_read()
    }

    fn is_refused(&self, (): &()) -> bool {
        self.0.is_refused()
    }

    fn read_ask(_: &Asked) -> Result<Self, Unreadable> {
        unreachable!("this type only shows ops")
    }

    fn read_answer(&self, _: &Answered) -> Result<(), Unreadable> {
        unreachable!("this type only shows ops")
    }
}

/// A history of any workload.
pub(crate) trait AnyHistory {
    fn untyped(&self) -> History<Untyped<'_>, ()>;
}

impl<O: Operation> AnyHistory for History<O, O::Ret> {
    fn untyped(&self) -> History<Untyped<'_>, ()> {
        untyped(self)
    }
}

/// The same history without the workload's types, for code that need not be compiled for each workload.
pub(crate) fn untyped<O: Operation>(history: &History<O, O::Ret>) -> History<Untyped<'_>, ()> {
    let attempts = history.attempts.iter().map(|attempt| Attempt {
        process: attempt.process,
        node: attempt.node,
        key: attempt.key.clone(),
        op: Untyped(attempt),
        invoked: attempt.invoked,
        completed: attempt.completed,
        outcome: attempt.outcome.map(|_| ()),
    });
    let nemesis = history.nemesis.clone();
    History { attempts: attempts.collect(), nemesis, lines: history.lines, torn: history.torn }
}
