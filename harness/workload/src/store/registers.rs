//! Stores each register as a key whose value is a decimal number.
//!
//! A compare-and-set is a transaction with a condition on the value. If the value differs, the op is `ok`
//! with the result `false`.

use checker::register::{Op, Ret};
use history::{Key, Outcome};

use super::reply::only;
use super::request::{object, text, whole};
use super::{
    Condition, Expected, InvalidResponse, KeyValue, Keys, NextStep, Put, Reply, Request, Step, StoreOps, Txn,
};
use crate::Registers;

impl StoreOps for Registers {
    type Open = ();

    fn begin(&self, op: &Op, key: Option<&Key>) -> (Request, ()) {
        let key = whole(object(key));
        let request = match *op {
            Op::Read => Request::Range(Keys::One(key)),
            Op::Write(value) => Request::Put(Put { key, value: text(value) }),
            Op::Cas { from, to } => Request::Txn(Txn {
                conditions: vec![Condition { key: key.clone(), expected: Expected::Value(text(from)) }],
                steps: vec![Step::Put(Put { key, value: text(to) })],
            }),
        };
        (request, ())
    }

    fn advance(
        &self,
        op: &Op,
        key: Option<&Key>,
        (): (),
        reply: Reply,
    ) -> Result<NextStep<Self>, InvalidResponse> {
        let ret = match op {
            Op::Read => {
                let found = only(reply.range()?, object(key))?;
                Ret::Value(found.as_ref().map(KeyValue::number).transpose()?)
            }
            Op::Write(_) => {
                reply.put()?;
                Ret::Written
            }
            Op::Cas { .. } => Ret::Swapped(reply.txn()?.succeeded),
        };
        Ok(NextStep::Over(Outcome::Ok(ret)))
    }
}
