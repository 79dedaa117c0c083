//! An op that a client is executing, translated to each protocol that its workload supports.

use std::borrow::Cow;
use std::ops::ControlFlow;
use std::sync::Arc;
use std::time::{Duration, Instant};

use history::{Answered, Asked, Key, Operation as _, Outcome};
use workload::Workload;
use workload::application::RETRY_OF;
use workload::redis::{Command, Commands, Dialect, Reply as RedisReply};
use workload::registry::{Exchange, Translations};
use workload::sql::Terms;
use workload::store::{InvalidResponse, OVERTAKEN, Reply, Request};

use super::ops::AnyOp;
use crate::cluster::interface::protocol::{ClientError, PendingOp};
use crate::settings::secrets::Secrets;

const IS_SERVED: &str = "a client gets only the ops of workloads that it serves";

/// An op in progress.
pub(super) struct Open<W: Workload> {
    workload: Arc<W>,
    translations: Translations<W>,
    key: Option<Key>,
    pub(super) op: W::Op,
    /// The time at which the op was invoked.
    pub(super) since: Instant,
    timeout: Duration,
    sql: Option<Terms>,
    /// The application's secrets. The op contains placeholders, and only the client sees the real values.
    pub(super) secrets: Option<Arc<Secrets>>,
    /// The progress of the op's requests to an etcd-style key-value store. `None` before the first request.
    exchange: Option<Box<dyn Exchange<W>>>,
    pub(super) outcome: Option<Outcome<W::Ret>>,
    pub(super) cause: Option<Cause>,
}

/// The reason why an op didn't succeed, if the client can classify the error.
#[derive(Clone, PartialEq, Eq)]
pub(super) enum Cause {
    /// The op conflicted with concurrent ops.
    Conflict,
    /// An etcd-style transaction found that a key had changed since the op read it. This is a conflict too,
    /// but the client backs off afterward, because saved virtual-time cases depend on that timing.
    FailedCondition,
    /// The system rejected the op because of the current data.
    Refusal,
    /// The client's login session ended.
    Logout,
    /// A check in the client failed with this message.
    Doubt(String),
}

impl<W: Workload> Open<W> {
    pub(super) fn new(
        workload: Arc<W>,
        translations: Translations<W>,
        key: Option<Key>,
        op: W::Op,
        sql: Option<Terms>,
        timeout: Duration,
    ) -> Open<W> {
        let since = Instant::now();
        Open {
            workload,
            translations,
            key,
            op,
            since,
            timeout,
            sql,
            secrets: None,
            exchange: None,
            outcome: None,
            cause: None,
        }
    }

    /// True if the client reported that the op lost a race against concurrent ops.
    pub(super) fn has_conflict(&self) -> bool {
        matches!(self.cause, Some(Cause::Conflict | Cause::FailedCondition))
    }

    /// Replaces the secrets in a response with placeholders, so that it can be recorded in the history.
    fn concealed<'a>(&self, answer: &'a Answered) -> Cow<'a, Answered> {
        let Some(secrets) = &self.secrets else { return Cow::Borrowed(answer) };
        let mut answer = answer.clone();
        answer.result.iter_mut().for_each(|result| secrets.conceal(result));
        if answer.value == self.asked().1.value {
            answer.value = self.op.ask().value;
        } else {
            secrets.conceal(&mut answer.value);
        }
        Cow::Owned(answer)
    }

    fn concealed_error(&self, why: String) -> String {
        self.secrets.as_ref().map(|secrets| secrets.concealed(&why)).unwrap_or(why)
    }

    fn redis(&self) -> &dyn Commands<Op = W::Op, Ret = W::Ret> {
        self.translations.redis(&self.workload).expect(IS_SERVED)
    }
}

impl<W: Workload> AnyOp for Open<W> {
    fn ends_client(&self) -> bool {
        self.workload.ends_client(&self.op)
    }
}

impl<W: Workload> PendingOp for Open<W> {
    fn timeout(&self) -> Duration {
        self.timeout
    }

    fn asked(&self) -> (Option<&Key>, Asked) {
        let mut asked = self.op.ask();
        // Remove the retry marker, which is only for the history. To the system, a retry must look like the
        // first attempt.
        if let Some(arguments) = asked.value.as_object_mut() {
            arguments.shift_remove(RETRY_OF);
        }
        if let Some(secrets) = &self.secrets {
            secrets.reveal(&mut asked.value);
        }
        (self.key.as_ref(), asked)
    }

    fn answered(&mut self, answer: &Answered) -> Result<(), ClientError> {
        let answer = &*self.concealed(answer);
        let ret = self.op.read_answer(answer).map_err(|why| {
            if self.op.is_impossible(answer) {
                InvalidResponse(format!("something that no correct system returns: {why}")).into()
            } else {
                ClientError::Program(why.to_string())
            }
        })?;
        self.outcome = Some(Outcome::Ok(ret));
        Ok(())
    }

    fn failed(&mut self, why: String) {
        self.outcome = Some(Outcome::Fail(self.concealed_error(why)));
    }

    fn conflicted(&mut self, why: String) {
        self.cause = Some(Cause::Conflict);
        self.failed(why);
    }

    fn refused(&mut self, why: String) {
        self.cause = Some(Cause::Refusal);
        self.failed(why);
    }

    fn logged_out(&mut self, why: String) {
        self.cause = Some(Cause::Logout);
        self.failed(why);
    }

    fn doubted(&mut self, why: String) {
        self.cause = Some(Cause::Doubt(self.concealed_error(why.clone())));
        self.unknown(why);
    }

    fn unknown(&mut self, why: String) {
        self.outcome = Some(Outcome::Info(self.concealed_error(why)));
    }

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
                if matches!(&outcome, Outcome::Fail(why) if why == OVERTAKEN) {
                    self.cause = Some(Cause::FailedCondition);
                }
                self.outcome = Some(outcome);
                Ok(None)
            }
        }
    }

    fn command(&self, dialect: Dialect) -> Command {
        self.redis().command(&self.op, self.key.as_ref(), dialect)
    }

    fn fallback(&self, error: &str) -> Option<Command> {
        self.redis().fallback(&self.op, self.key.as_ref(), error)
    }

    fn redis_replied(&mut self, reply: RedisReply) -> Result<(), InvalidResponse> {
        let ret = self.redis().replied(&self.op, reply)?;
        self.outcome = Some(Outcome::Ok(ret));
        Ok(())
    }

    fn transaction(&self, watched: &RedisReply) -> Result<Vec<Command>, InvalidResponse> {
        self.redis().transaction(&self.op, self.key.as_ref(), watched)
    }

    fn sql(&self) -> Option<Terms> {
        self.sql
    }

    fn keeps_values(&self) -> bool {
        self.translations.redis(&self.workload).is_some_and(Commands::keeps_values)
    }
}

/// Executes one op with `client` and returns the outcome. SQL clients use the table of registers.
#[cfg(test)]
pub(crate) async fn ask<W: workload::store::Asking + Commands>(
    client: &mut dyn crate::cluster::interface::protocol::Client,
    workload: &W,
    key: Option<&Key>,
    op: &W::Op,
) -> Result<Outcome<W::Ret>, ClientError> {
    let (workload, key, op) = (Arc::new(workload.clone()), key.cloned(), op.clone());
    let table = workload::sql::Table::Registers;
    let sql = Some(Terms { table, isolation: workload::Isolation::Serializable, stays_open: 0 });
    let translations = Translations::NONE.with_store().with_redis();
    let mut open = Open::new(workload, translations, key, op, sql, workload::PATIENCE);
    client.ask(&mut open).await?;
    Ok(open.outcome.expect("a client records an outcome or returns an error"))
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
            let mut open = Open::new(banks, translations, None, op, None, workload::PATIENCE);
            open.request();

            let accounts = Answer::Range(Vec::new());
            let update = Answer::Txn(TxnAnswer { succeeded, answers: Vec::new() });
            for answer in [accounts, update] {
                open.advance(Reply { revision: Revision(1), answer }).unwrap();
            }

            assert_eq!(open.has_conflict(), !succeeded);
        }
    }
}
