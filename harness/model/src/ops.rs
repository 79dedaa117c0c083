//! The client history of one register, and its linearizability check.
//!
//! Linearizability (Herlihy and Wing) depends on two facts about each op: its result, and which ops completed
//! before it was invoked. A history is linearizable if some total order respects that real-time order, and
//! each read in it returns the latest write. A pending write may take effect at any point after its
//! invocation, or never. There are few ops, so the check tries all orders.
//!
//! The history is part of every state, so it stores nothing else. Two histories that differ only in timing,
//! but have the same real-time order, are the same state.

use std::fmt;

use smallvec::SmallVec;

/// A register value. Each write stores its own op number, and 0 is the initial value.
pub(crate) type Value = u8;

#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug)]
enum Kind {
    /// A write. The value written is the op's number, counted from 1, so all values are distinct.
    Write,
    /// A write whose value may expire at any later time.
    Expiring,
    Read,
}

#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug)]
struct Op {
    kind: Kind,
    /// A bitmask of the ops that completed before this op was invoked.
    before: u8,
    /// The value that was read or written, or `None` while the op is pending.
    answer: Option<Value>,
}

/// All ops so far, in the order of their invocation.
#[derive(Clone, PartialEq, Eq, Hash, Debug, Default)]
pub(crate) struct Ops(SmallVec<Op, 4>);

/// The maximum number of ops, limited by the width of the `before` bitmask.
pub(crate) const MAX_OPS: usize = 8;

impl Ops {
    pub(crate) fn len(&self) -> u8 {
        u8::try_from(self.0.len()).expect("there are at most MAX_OPS ops")
    }

    /// True if the history has reached [`MAX_OPS`].
    pub(crate) fn is_full(&self) -> bool {
        self.0.len() == MAX_OPS
    }

    /// Invokes a write, and returns its value.
    pub(crate) fn write(&mut self) -> Value {
        self.invoke(Kind::Write)
    }

    /// Invokes a write of a value that expires.
    pub(crate) fn write_expiring(&mut self) -> Value {
        self.invoke(Kind::Expiring)
    }

    /// Invokes a read.
    pub(crate) fn read(&mut self) {
        self.invoke(Kind::Read);
    }

    fn invoke(&mut self, kind: Kind) -> Value {
        assert!(self.0.len() < MAX_OPS, "a profile has few ops");
        let answered = self.0.iter().enumerate().filter(|(_, op)| op.answer.is_some());
        let before = answered.fold(0, |mask, (place, _)| mask | 1 << place);
        self.0.push(Op { kind, before, answer: None });
        self.len()
    }

    /// Records the result of op `number`, counted from 1. Returns true if the history is still linearizable.
    pub(crate) fn answered(&mut self, number: u64, found: Value) -> bool {
        let place = usize::try_from(number - 1).expect("ops are few");
        let op = &mut self.0[place];
        op.answer = Some(found);
        self.can_follow(0, 0)
    }

    /// True if `value` was written with an expiry, so the register may revert to 0 without another write.
    fn expires(&self, value: Value) -> bool {
        let written = usize::from(value).checked_sub(1).and_then(|place| self.0.get(place));
        written.is_some_and(|op| op.kind == Kind::Expiring)
    }

    /// True if the ops outside the bitmask `placed` can be linearized, starting from a register that holds
    /// `value`.
    fn can_follow(&self, placed: u8, value: Value) -> bool {
        let done = |(place, op): (usize, &Op)| op.answer.is_none() || placed >> place & 1 == 1;
        if self.0.iter().enumerate().all(done) {
            return true;
        }
        self.0.iter().enumerate().any(|(place, op)| {
            let free = placed >> place & 1 == 0 && op.before & !placed == 0;
            let next = match (op.kind, op.answer) {
                (Kind::Write | Kind::Expiring, _) => Some(Value::try_from(place + 1).expect("ops are few")),
                (Kind::Read, Some(0)) if self.expires(value) => Some(0),
                (Kind::Read, Some(found)) => (found == value).then_some(value),
                (Kind::Read, None) => None,
            };
            free && next.is_some_and(|next| self.can_follow(placed | 1 << place, next))
        })
    }
}

impl fmt::Display for Ops {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        for (place, op) in self.0.iter().enumerate() {
            let number = place + 1;
            let gap = if place == 0 { "" } else { ", " };
            match (op.kind, op.answer) {
                (Kind::Write | Kind::Expiring, None) => write!(f, "{gap}write {number} (no answer)")?,
                (Kind::Write | Kind::Expiring, Some(_)) => write!(f, "{gap}write {number}")?,
                (Kind::Read, None) => write!(f, "{gap}read (no answer)")?,
                (Kind::Read, Some(found)) => write!(f, "{gap}read returned {found}")?,
            }
            let before: Vec<String> = (0..MAX_OPS)
                .filter(|bit| op.before >> bit & 1 == 1)
                .map(|bit| (bit + 1).to_string())
                .collect();
            if !before.is_empty() {
                write!(f, " after {}", before.join(" and "))?;
            }
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn read_returns_the_last_write() {
        let mut ops = Ops::default();
        let one = ops.write();
        assert!(ops.answered(1, one));
        let two = ops.write();
        assert!(ops.answered(2, two));
        ops.read();
        assert!(ops.clone().answered(3, two));
        assert!(!ops.clone().answered(3, one), "it was overwritten before the read was asked");
        assert!(!ops.answered(3, 0));
    }

    #[test]
    fn unanswered_write_may_or_may_not_have_happened() {
        let mut ops = Ops::default();
        ops.write();
        ops.read();
        assert!(ops.clone().answered(2, 1));
        assert!(ops.answered(2, 0));
        ops.read();
        assert!(ops.clone().answered(3, 1));
        assert!(ops.answered(3, 0));
    }

    #[test]
    fn value_that_was_read_does_not_disappear() {
        let mut ops = Ops::default();
        ops.write();
        ops.read();
        assert!(ops.answered(2, 1));
        ops.read();
        assert!(!ops.answered(3, 0), "a read after a read that found the write");
        assert_eq!(ops.to_string(), "write 1 (no answer), read returned 1, read returned 0 after 2");
    }

    #[test]
    fn expired_value_does_not_return() {
        let mut ops = Ops::default();
        ops.write_expiring();
        assert!(ops.answered(1, 1));
        ops.read();
        assert!(ops.answered(2, 0));
        ops.read();
        assert!(ops.clone().answered(3, 0));
        assert!(!ops.answered(3, 1));
    }

    #[test]
    fn concurrent_ops_may_take_effect_in_any_order() {
        let mut ops = Ops::default();
        ops.write();
        ops.write();
        ops.read();
        ops.read();
        assert!(ops.answered(1, 1) && ops.answered(2, 2));
        assert!(ops.answered(3, 2) && ops.answered(4, 1), "2 was written first, and read first");
    }
}
