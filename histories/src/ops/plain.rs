//! An op type that keeps the raw JSON fields, so that it can represent the ops of any workload.

use crate::ops::{Completion, Invocation, Operation, Unreadable};

/// An arbitrary op with an arbitrary result, for displaying or converting a history of an unknown workload.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Plain(pub Invocation);

impl Operation for Plain {
    type Ret = Completion;

    const TIMES_MAY_DECREASE: bool = true;

    fn invocation(&self) -> Invocation {
        self.0.clone()
    }

    fn read_invocation(invocation: &Invocation) -> Result<Plain, Unreadable> {
        Ok(Plain(invocation.clone()))
    }

    fn completion(&self, ret: &Completion) -> Completion {
        ret.clone()
    }

    fn read_completion(&self, completion: &Completion) -> Result<Completion, Unreadable> {
        Ok(completion.clone())
    }
}
