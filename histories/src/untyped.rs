//! Type-erased histories, which avoid monomorphizing code for every op type.

use std::fmt;

use crate::{Attempt, Completion, History, Invocation, Operation, Unreadable};

/// A type-erased view of an attempt.
trait AnyAttempt {
    fn invocation(&self) -> Invocation;
    fn completion(&self) -> Completion;
    fn is_write(&self) -> bool;
    fn is_read(&self) -> bool;
    fn is_rejected(&self) -> bool;
}

impl<O: Operation> AnyAttempt for Attempt<O, O::Ret> {
    fn invocation(&self) -> Invocation {
        self.op.invocation()
    }

    fn completion(&self) -> Completion {
        self.op.completion(self.ret().expect("`answer` is only called for successful ops"))
    }

    fn is_write(&self) -> bool {
        self.op.is_write()
    }

    fn is_read(&self) -> bool {
        self.op.is_read()
    }

    fn is_rejected(&self) -> bool {
        self.ret().is_some_and(|ret| self.op.is_rejected(ret))
    }
}

/// An op in an [untyped history](History::untyped). It can be displayed but not parsed from a file.
///
/// It borrows the original op because the results of a long run can be too large to copy.
#[derive(Clone, Copy)]
pub struct Untyped<'a>(&'a dyn AnyAttempt);

impl fmt::Debug for Untyped<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.0.invocation().fmt(f)
    }
}

impl Operation for Untyped<'_> {
    type Ret = ();

    fn invocation(&self) -> Invocation {
        self.0.invocation()
    }

    fn completion(&self, (): &()) -> Completion {
        self.0.completion()
    }

    fn is_write(&self) -> bool {
        self.0.is_write()
    }

    fn is_read(&self) -> bool {
        self.0.is_read()
    }

    fn is_rejected(&self, (): &()) -> bool {
        self.0.is_rejected()
    }

    fn read_invocation(invocation: &Invocation) -> Result<Self, Unreadable> {
        Err(unreadable(invocation))
    }

    fn read_completion(&self, _: &Completion) -> Result<(), Unreadable> {
        Err(unreadable(&self.invocation()))
    }
}

fn unreadable(invocation: &Invocation) -> Unreadable {
    Unreadable::UnknownF { f: invocation.f.clone(), known: "no ops, since untyped ops can only be shown" }
}

impl<O: Operation> History<O, O::Ret> {
    /// Returns a type-erased view of this history, for text and HTML reports.
    pub fn untyped(&self) -> History<Untyped<'_>, ()> {
        let attempts = self.attempts.iter().map(|attempt| Attempt {
            process: attempt.process,
            node: attempt.node,
            key: attempt.key.clone(),
            op: Untyped(attempt),
            invoked: attempt.invoked,
            completed: attempt.completed,
            outcome: attempt.outcome.map(|_| ()),
        });
        let nemesis = self.nemesis.clone();
        History { attempts: attempts.collect(), nemesis, lines: self.lines, torn: self.torn }
    }
}
