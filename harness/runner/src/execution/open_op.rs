//! An op that a client is executing, translated to each protocol that its workload supports.

use std::any::Any;
use std::convert::Infallible;
use std::ops::ControlFlow;
use std::sync::Arc;

use history::{Completion, Invocation, Key, Operation as _, Outcome};
use workload::Workload;
use workload::redis::{Command, Commands, Dialect, Reply as RedisReply};
use workload::registry::{Exchange, Translations};
use workload::store::{InvalidResponse, OVERTAKEN, Reply, Request};

use crate::cluster::interface::pending_op::{RedisOp, StoreOp, TypedOp};
use crate::cluster::interface::protocol::ClientError;

const IS_SERVED: &str = "a client gets only the ops of workloads that it serves";

/// The part of an op in progress that depends on the workload's types.
pub(super) struct Open<W: Workload> {
    workload: Arc<W>,
    translations: Translations<W>,
    key: Option<Key>,
    pub(super) op: W::Op,
    /// The progress of the op's requests to an etcd-style key-value store. `None` before the first request.
    exchange: Option<Box<dyn Exchange<W>>>,
    pub(super) outcome: Option<Outcome<W::Ret>>,
    /// True if an etcd-style transaction found that a key had changed since the op read it. This is a
    /// conflict too, but the client backs off afterward, because saved virtual-time cases depend on that
    /// timing.
    pub(super) has_failed_condition: bool,
}

impl<W: Workload> Open<W> {
    pub(super) fn new(
        workload: Arc<W>,
        translations: Translations<W>,
        key: Option<Key>,
        op: W::Op,
    ) -> Open<W> {
        Open { workload, translations, key, op, exchange: None, outcome: None, has_failed_condition: false }
    }

    /// Recovers the types of an op that the workload `W` has created.
    pub(super) fn downcast(op: Box<dyn Any>) -> Open<W> {
        *op.downcast().expect("an op returns to its workload")
    }

    fn commands(&self) -> &dyn Commands<Op = W::Op, Ret = W::Ret> {
        self.translations.redis(&self.workload).expect(IS_SERVED)
    }
}

impl<W: Workload> TypedOp for Open<W> {
    fn invocation(&self) -> (Option<&Key>, Invocation) {
        (self.key.as_ref(), self.op.invocation())
    }

    fn ends_client(&self) -> bool {
        self.workload.ends_client(&self.op)
    }

    fn succeed(&mut self, completion: &Completion) -> Result<(), ClientError> {
        let ret = self.op.read_completion(completion).map_err(|why| {
            if self.op.is_impossible(completion) {
                InvalidResponse(format!("something that no correct system returns: {why}")).into()
            } else {
                ClientError::Program(why.to_string())
            }
        })?;
        self.outcome = Some(Outcome::Ok(ret));
        Ok(())
    }

    fn end_without_result(&mut self, outcome: Outcome<Infallible>) {
        self.outcome = Some(match outcome {
            Outcome::Fail(why) => Outcome::Fail(why),
            Outcome::Info(why) => Outcome::Info(why),
        });
    }

    fn store(&mut self) -> &mut dyn StoreOp {
        self
    }

    fn redis(&mut self) -> &mut dyn RedisOp {
        self
    }
}

impl<W: Workload> StoreOp for Open<W> {
    fn request(&mut self) -> Request {
        let begun = self.translations.begin(&self.workload, &self.op, self.key.as_ref());
        let (request, exchange) = begun.expect(IS_SERVED);
        self.exchange = Some(exchange);
        request
    }

    fn advance(&mut self, reply: Reply) -> Result<Option<Request>, InvalidResponse> {
        let exchange = self.exchange.as_mut().expect("a reply follows a request");
        match exchange.advance(&self.workload, &self.op, self.key.as_ref(), reply)? {
            ControlFlow::Continue(request) => Ok(Some(request)),
            ControlFlow::Break(outcome) => {
                // A workload marks a conflict with this constant.
                self.has_failed_condition = matches!(&outcome, Outcome::Fail(why) if why == OVERTAKEN);
                self.outcome = Some(outcome);
                Ok(None)
            }
        }
    }
}

impl<W: Workload> RedisOp for Open<W> {
    fn command(&self, dialect: Dialect) -> Command {
        self.commands().command(&self.op, self.key.as_ref(), dialect)
    }

    fn fallback(&self, error: &str) -> Option<Command> {
        self.commands().fallback(&self.op, self.key.as_ref(), error)
    }

    fn transaction(&self, watched: &RedisReply) -> Result<Vec<Command>, InvalidResponse> {
        self.commands().transaction(&self.op, self.key.as_ref(), watched)
    }

    fn replied(&mut self, reply: RedisReply) -> Result<(), InvalidResponse> {
        let ret = self.commands().replied(&self.op, reply)?;
        self.outcome = Some(Outcome::Ok(ret));
        Ok(())
    }

    fn keeps_values(&self) -> bool {
        self.commands().keeps_values()
    }
}

/// Executes one op with `client` and returns the outcome. SQL clients use the table of registers.
#[cfg(test)]
pub(crate) async fn perform<W: workload::store::StoreOps + Commands>(
    client: &mut dyn crate::cluster::interface::protocol::Client,
    workload: &W,
    key: Option<&Key>,
    op: &W::Op,
) -> Result<Outcome<W::Ret>, ClientError> {
    use workload::sql::Terms;

    use crate::cluster::interface::pending_op::PendingOp;

    let (workload, key, op) = (Arc::new(workload.clone()), key.cloned(), op.clone());
    let table = workload::sql::Table::Registers;
    let sql = Some(Terms { table, isolation: workload::Isolation::Serializable, stays_open: 0 });
    let translations = Translations::NONE.with_store().with_redis();
    let open = Open::new(workload, translations, key, op);
    let mut pending = PendingOp::new(Box::new(open), workload::OP_TIMEOUT, sql);
    client.perform(&mut pending).await?;
    Ok(Open::<W>::downcast(pending.typed).outcome.expect("a client records an outcome or returns an error"))
}

#[cfg(test)]
mod tests {
    use checker::bank;
    use workload::Banks;
    use workload::store::{Answer, Revision, TxnAnswer};

    use super::*;

    #[test]
    fn failed_condition_of_a_transaction_is_a_conflict() {
        for succeeded in [true, false] {
            let banks = Arc::new(Banks::default());
            let op = bank::Op::Transfer { from: 0, to: 1, amount: 4 };
            let translations = Translations::NONE.with_store();
            let mut open = Open::new(banks, translations, None, op);
            open.request();

            let accounts = Answer::Range(Vec::new());
            let update = Answer::Txn(TxnAnswer { succeeded, answers: Vec::new() });
            for answer in [accounts, update] {
                open.advance(Reply { revision: Revision(1), answer }).unwrap();
            }

            assert_eq!(open.has_failed_condition, !succeeded);
        }
    }
}
