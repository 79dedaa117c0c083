//! An op type that keeps the raw JSON fields, so that it can represent the ops of any workload.

use crate::ops::{Answered, Asked, Operation, Unreadable};

/// An arbitrary op with an arbitrary result, for displaying or converting a history of an unknown workload.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Plain(pub Asked);

impl Operation for Plain {
    type Ret = Answered;

    const TIMES_MAY_DECREASE: bool = true;

    fn ask(&self) -> Asked {
        self.0.clone()
    }

    fn read_ask(asked: &Asked) -> Result<Plain, Unreadable> {
        Ok(Plain(asked.clone()))
    }

    fn answer(&self, ret: &Answered) -> Answered {
        ret.clone()
    }

    fn read_answer(&self, answered: &Answered) -> Result<Answered, Unreadable> {
        Ok(answered.clone())
    }
}
