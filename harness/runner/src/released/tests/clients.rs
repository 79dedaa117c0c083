//! Tests the API for library users who drive clients and record a history themselves.

use std::fs::{self, File};
use std::time::{Duration, Instant};

use checker::register::{Op, Ret};
use futures_util::FutureExt as _;
use futures_util::future::{BoxFuture, ready};
use history::{Answered, History, Operation as _, Outcome, Process};
use nemesis::NodeId;
use serde_json::{Value, json};
use tokio_util::sync::CancellationToken;
use workload::store::InvalidResponse;
use workload::{Generator, Next, Now, Registers};

use crate::drive::{Drive, End};
use crate::protocol::{Client, ClientError, PendingOp};
use crate::recorder::{Counts, Recorder};
use crate::system::Endpoints;

/// A client that reads 7, fails every compare-and-set, and returns an invalid response to a write.
struct Scripted;

impl Client for Scripted {
    fn ask<'a>(&'a mut self, pending: &'a mut dyn PendingOp) -> BoxFuture<'a, Result<(), ClientError>> {
        let result = match pending.asked().1.f.as_str() {
            "read" => pending.answered(&Answered { value: json!(7), result: None }),
            "write" => Err(InvalidResponse("42".to_owned()).into()),
            _ => {
                pending.failed("refused".to_owned());
                Ok(())
            }
        };
        ready(result).boxed()
    }
}

/// A generator that invokes the given ops in order. It borrows them, to check that generators can still
/// borrow data as in release 0.1.1.
struct Listed<'a>(&'a [Op]);

impl Generator for Listed<'_> {
    type Op = Op;
    type Ret = Ret;

    fn next(&mut self, now: Now<'_>) -> Next<Op> {
        match (self.0, now.free) {
            ([], _) => Next::Done,
            (_, []) => Next::Wait { until: None },
            ([op, rest @ ..], [process, ..]) => {
                self.0 = rest;
                Next::Invoke { process: *process, key: None, op: *op }
            }
        }
    }

    fn conclude(&mut self) {}
}

#[tokio::test]
async fn drive_records_a_history_that_finish_returns() {
    let recorder = Recorder::new(tempfile::tempfile().unwrap());
    let workload = Registers::register();
    let ops = [Op::Read, Op::Cas { from: 1, to: 2 }, Op::Write(3)];
    // The nodes need not be numbered from 1.
    let nodes = [(NodeId(5), Endpoints::at(([127, 0, 0, 1], 9).into()))].into();
    let connect = |_, _: &Endpoints| Box::new(Scripted) as Box<dyn Client>;
    let mut drive = Drive::new(&workload, connect, &recorder, nodes, 1, Listed(&ops));

    recorder.nemesis("kill", Value::Null).unwrap();
    let end = drive.run(Instant::now() + Duration::from_hours(1), &CancellationToken::new()).await;
    assert_eq!(end.unwrap(), End::Done);
    recorder.nemesis("restart", Value::Null).unwrap();
    let (history, tally) = recorder.finish();

    let history: History<Op, Ret> = history;
    let attempts: Vec<_> = history.attempts.iter().map(|one| (one.op, one.outcome.clone())).collect();
    let outcomes = [
        Outcome::Ok(Ret::Value(Some(7))),
        Outcome::Fail("refused".to_owned()),
        Outcome::Info("invalid response: 42".to_owned()),
    ];
    assert_eq!(attempts, ops.into_iter().zip(outcomes).collect::<Vec<_>>());
    assert!(history.attempts.iter().all(|attempt| attempt.node == Some(history::NodeId(5))));
    assert_eq!((history.nemesis.len(), history.lines), (2, 8));
    assert_eq!(tally.counts, Counts { ok: 1, fail: 1, info: 1 });
}

#[test]
fn complete_invalid_records_an_info_and_a_violation() {
    let folder = tempfile::tempdir().unwrap();
    let path = folder.path().join("history.jsonl");
    let recorder = Recorder::new(File::create(&path).unwrap());
    recorder.invoke(Process(1), NodeId(2), None, Op::Read.ask()).unwrap();

    recorder.complete_invalid(Process(1), "a text").unwrap();

    assert_eq!(recorder.violations()[0].sentence, "n2 answered the read by process 1 (index 0) with a text");
    assert_eq!(recorder.counts(), Counts { ok: 0, fail: 0, info: 1 });
    assert!(fs::read_to_string(&path).unwrap().contains("invalid response: a text"));
}
