//! A group of keys is a prefix. A change is a transaction without conditions.

use checker::watch::{Change, Event, Op, Received, Ret};
use history::{Key, Outcome};

use super::Watches;
use crate::store::request::{object, part, parts, text};
use crate::store::{
    Answer, Asked, Asking, InvalidResponse, KeyValue, Put, Reply, Request, Revision, Step, Txn, Watch,
};

fn number(Revision(revision): Revision) -> Result<u64, InvalidResponse> {
    revision.try_into().map_err(|_| InvalidResponse(format!("revision {revision}")))
}

impl Asking for Watches {
    type Open = ();

    fn begin(&self, op: &Op, key: Option<&Key>) -> (Request, ()) {
        let (group, revision) = (object(key), |number: u64| Revision(number.cast_signed()));
        let request = match op {
            Op::Change(Change { put, value, delete }) => {
                let put = Step::Put(Put { key: part(group, put), value: text(value) });
                let steps = [put].into_iter().chain(delete.iter().map(|key| Step::Delete(part(group, key))));
                Request::Txn(Txn { conditions: Vec::new(), steps: steps.collect() })
            }
            Op::Watch(from) => Request::Watch(Watch {
                keys: parts(group),
                from: from.map(revision),
                requests_progress: self.requests_progress,
            }),
            Op::Compact(at) => Request::Compact(revision(*at)),
        };
        (request, ())
    }

    fn replied(
        &self,
        op: &Op,
        key: Option<&Key>,
        (): (),
        reply: Reply,
    ) -> Result<Asked<Self>, InvalidResponse> {
        let event = |kv: &KeyValue| {
            Ok(Event(
                number(kv.modified)?,
                kv.part(object(key))?,
                (kv.version > 0).then(|| kv.number()).transpose()?,
            ))
        };
        let ret = match (op, reply.answer) {
            (Op::Change(_), Answer::Txn(txn)) => Ret::Changed {
                revision: number(reply.revision)?,
                deleted: txn.answers.contains(&Answer::Deleted(1)),
            },
            (Op::Watch(_), Answer::Events(got)) => Ret::Received(Received {
                from: number(got.from)?,
                events: got.events.iter().map(event).collect::<Result<_, _>>()?,
                progress: got.progress.map(number).transpose()?,
            }),
            (Op::Watch(_), Answer::Compacted) => Ret::Compacted { compacted: number(reply.revision)? },
            (Op::Compact(_), Answer::Done | Answer::Compacted) => Ret::Done,
            (_, other) => return Err(InvalidResponse(format!("an answer of another kind: {other:?}"))),
        };
        Ok(Asked::Over(Outcome::Ok(ret)))
    }
}
