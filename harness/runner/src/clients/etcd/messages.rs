//! Translates the calls of a workload into messages of the etcd v3 API, and the responses back.
//!
//! Missing fields have their default: a response without a header has revision 0, which no store ever had. A
//! response of a kind that was not requested is [`InvalidResponse`].

use bytes::Bytes;
use wire::etcdserverpb::compare::{CompareResult, CompareTarget, TargetUnion};
use wire::etcdserverpb::request_op::Request as StepRequest;
use wire::etcdserverpb::response_op::Response as StepResponse;
use wire::etcdserverpb::{
    Compare, DeleteRangeRequest, PutRequest, PutResponse, RangeRequest, RangeResponse, RequestOp,
    ResponseHeader, ResponseOp, TxnRequest, TxnResponse,
};
use wire::mvccpb;
use workload::store::{
    Answer, Condition, Expected, InvalidResponse, KeyValue, Keys, Put, Reply, Revision, Step, Txn, TxnAnswer,
};

pub(super) fn range_request(keys: Keys) -> RangeRequest {
    let (key, range_end) = match keys {
        Keys::One(key) => (key, Bytes::new()),
        Keys::Between(from, to) => (from, to),
    };
    RangeRequest { key, range_end, ..RangeRequest::default() }
}

pub(super) fn put_request(Put { key, value }: Put) -> PutRequest {
    PutRequest { key, value, ..PutRequest::default() }
}

pub(super) fn txn_request(Txn { conditions, steps }: Txn) -> TxnRequest {
    let step = |step| match step {
        Step::Range(keys) => StepRequest::RequestRange(range_request(keys)),
        Step::Put(put) => StepRequest::RequestPut(put_request(put)),
        Step::PutWith(put, lease) => {
            StepRequest::RequestPut(PutRequest { lease: lease.0, ..put_request(put) })
        }
        Step::Delete(key) => {
            StepRequest::RequestDeleteRange(DeleteRangeRequest { key, ..DeleteRangeRequest::default() })
        }
    };
    TxnRequest {
        compare: conditions.into_iter().map(compare).collect(),
        success: steps.into_iter().map(|asked| RequestOp { request: Some(step(asked)) }).collect(),
        failure: Vec::new(),
    }
}

fn compare(Condition { key, expected }: Condition) -> Compare {
    let (target, operand) = match expected {
        Expected::Value(value) => (CompareTarget::Value, TargetUnion::Value(value)),
        Expected::Modified(Revision(revision)) => (CompareTarget::Mod, TargetUnion::ModRevision(revision)),
    };
    Compare {
        result: CompareResult::Equal.into(),
        target: target.into(),
        key,
        target_union: Some(operand),
        ..Compare::default()
    }
}

pub(super) fn range_reply(response: RangeResponse) -> Reply {
    Reply { revision: revision(response.header.as_ref()), answer: found(response) }
}

pub(super) fn put_reply(response: &PutResponse) -> Reply {
    Reply { revision: revision(response.header.as_ref()), answer: Answer::Put }
}

pub(super) fn txn_reply(response: TxnResponse) -> Result<Reply, InvalidResponse> {
    let revision = revision(response.header.as_ref());
    let answers = response.responses.into_iter().map(answer).collect::<Result<_, _>>()?;
    Ok(Reply { revision, answer: Answer::Txn(TxnAnswer { succeeded: response.succeeded, answers }) })
}

fn answer(step: ResponseOp) -> Result<Answer, InvalidResponse> {
    match step.response {
        Some(StepResponse::ResponseRange(response)) => Ok(found(response)),
        Some(StepResponse::ResponsePut(_)) => Ok(Answer::Put),
        Some(StepResponse::ResponseDeleteRange(response)) => Ok(Answer::Deleted(response.deleted)),
        other => Err(InvalidResponse(format!("a response to a step that was not requested: {other:?}"))),
    }
}

fn found(response: RangeResponse) -> Answer {
    Answer::Range(response.kvs.into_iter().map(key_value).collect())
}

pub(super) fn key_value(found: mvccpb::KeyValue) -> KeyValue {
    let mvccpb::KeyValue { key, value, mod_revision, version, .. } = found;
    KeyValue { key, value, modified: Revision(mod_revision), version }
}

pub(super) fn revision(header: Option<&ResponseHeader>) -> Revision {
    Revision(header.map_or(0, |header| header.revision))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn bytes(text: &'static str) -> Bytes {
        Bytes::from_static(text.as_bytes())
    }

    #[test]
    fn only_a_range_of_keys_has_an_end() {
        let one = range_request(Keys::One(bytes("k1")));
        assert_eq!((one.key, one.range_end), (bytes("k1"), Bytes::new()));
        let some = range_request(Keys::Between(bytes("k1/"), bytes("k10")));
        assert_eq!((some.key, some.range_end, some.serializable), (bytes("k1/"), bytes("k10"), false));
    }

    #[test]
    fn transaction_keeps_conditions_and_the_order_of_steps() {
        let condition = |expected| Condition { key: bytes("k1"), expected };
        let expected = [Expected::Value(bytes("3")), Expected::Modified(Revision(7))];
        let steps =
            vec![Step::Put(Put { key: bytes("k1"), value: bytes("4") }), Step::Range(Keys::One(bytes("k2")))];
        let sent = txn_request(Txn { conditions: expected.map(condition).into(), steps });
        let operands = [TargetUnion::Value(bytes("3")), TargetUnion::ModRevision(7)];
        let targets = [CompareTarget::Value, CompareTarget::Mod];
        for ((compare, operand), target) in sent.compare.into_iter().zip(operands).zip(targets) {
            assert_eq!((compare.target(), compare.result()), (target, CompareResult::Equal));
            assert_eq!((compare.key, compare.target_union), (bytes("k1"), Some(operand)));
        }
        let [put, read] = sent.success.try_into().unwrap();
        let put_sent = PutRequest { key: bytes("k1"), value: bytes("4"), ..PutRequest::default() };
        assert_eq!(put.request, Some(StepRequest::RequestPut(put_sent)));
        let look_sent = RangeRequest { key: bytes("k2"), ..RangeRequest::default() };
        assert_eq!(read.request, Some(StepRequest::RequestRange(look_sent)));
        assert!(sent.failure.is_empty());
    }

    #[test]
    fn response_keeps_revisions_and_must_fit_the_request() {
        let header = Some(ResponseHeader { revision: 9, ..ResponseHeader::default() });
        let kvs = vec![mvccpb::KeyValue {
            key: bytes("k1/3"),
            value: bytes("4"),
            create_revision: 2,
            mod_revision: 7,
            version: 5,
            lease: 0,
        }];
        let found = RangeResponse { kvs, ..RangeResponse::default() };
        let txn = |response| TxnResponse {
            header,
            succeeded: true,
            responses: vec![ResponseOp { response: Some(response) }],
        };
        let kv = KeyValue { key: bytes("k1/3"), value: bytes("4"), modified: Revision(7), version: 5 };
        let answers = vec![Answer::Range(vec![kv])];
        let answer = Answer::Txn(TxnAnswer { succeeded: true, answers });
        assert_eq!(
            txn_reply(txn(StepResponse::ResponseRange(found))),
            Ok(Reply { revision: Revision(9), answer })
        );
        let strange = txn(StepResponse::ResponseTxn(TxnResponse::default()));
        assert!(txn_reply(strange).is_err());
        assert_eq!(put_reply(&PutResponse::default()).revision, Revision(0));
    }
}
