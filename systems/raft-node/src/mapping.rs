//! Conversion between etcd's messages and our types.
//!
//! A message can be invalid. For example, it may set both a value and `ignore_value`, use an unknown enum
//! value or contain an empty transaction step. Conversion rejects these, with etcd's error message where
//! there is one, so every converted value is well formed. Checks that span a request (empty keys, duplicate
//! keys, too many ops) are in [`kv::check`].

use bytes::Bytes;
use kv::watch::Event;
use kv::{
    Answer, Comparison, Condition, DeleteRange, Deleted, KeyValue, Keys, Kvs, LeaseId, Operand, Order, Put,
    Range, Replaced, Revision, Sort, SortBy, Step, Txn, TxnAnswer,
};
use wire::etcdserverpb as pb;
use wire::mvccpb;

use crate::rejection::Rejected;

// --- requests -----------------------------------------------------------------------------------

/// Converts a range request. The caller must handle its `serializable` flag.
pub(crate) fn range(request: pb::RangeRequest) -> Result<Range, Rejected> {
    Ok(Range {
        revision: Revision(request.revision),
        limit: request.limit,
        sort: sort(request.sort_order, request.sort_target)?,
        keys_only: request.keys_only,
        count_only: request.count_only,
        min_mod: Revision(request.min_mod_revision),
        max_mod: Revision(request.max_mod_revision),
        min_create: Revision(request.min_create_revision),
        max_create: Revision(request.max_create_revision),
        keys: Keys::new(request.key, request.range_end),
    })
}

/// Converts a sort order and target. A target without an order means ascending. Returns `None` for ascending
/// key order, which is the store's default.
fn sort(order: i32, target: i32) -> Result<Option<Sort>, Rejected> {
    use pb::range_request::{SortOrder, SortTarget};
    let order = SortOrder::try_from(order).map_err(|_| Rejected::InvalidSort)?;
    let by = match SortTarget::try_from(target).map_err(|_| Rejected::InvalidSort)? {
        SortTarget::Key => SortBy::Key,
        SortTarget::Version => SortBy::Version,
        SortTarget::Create => SortBy::Create,
        SortTarget::Mod => SortBy::Mod,
        SortTarget::Value => SortBy::Value,
    };
    Ok(match (order, by) {
        (SortOrder::None | SortOrder::Ascend, SortBy::Key) => None,
        (SortOrder::None | SortOrder::Ascend, by) => Some(Sort { by, order: Order::Ascending }),
        (SortOrder::Descend, by) => Some(Sort { by, order: Order::Descending }),
    })
}

/// Converts a put request.
pub(crate) fn put(request: pb::PutRequest) -> Result<Put, Rejected> {
    let value = match (request.ignore_value, request.value) {
        (true, value) if !value.is_empty() => return Err(Rejected::ValueProvided),
        (true, _) => None,
        (false, value) => Some(value),
    };
    let lease = match (request.ignore_lease, request.lease) {
        (true, 0) => None,
        (true, _) => return Err(Rejected::LeaseProvided),
        (false, lease) => Some(LeaseId(lease)),
    };
    Ok(Put { key: request.key, value, lease, previous: request.prev_kv })
}

/// Converts a delete request.
pub(crate) fn delete_range(request: pb::DeleteRangeRequest) -> DeleteRange {
    DeleteRange { keys: Keys::new(request.key, request.range_end), previous: request.prev_kv }
}

/// Converts a transaction. The protobuf decoder limits its nesting depth.
pub(crate) fn txn(request: pb::TxnRequest) -> Result<Txn, Rejected> {
    Ok(Txn {
        conditions: request.compare.into_iter().map(condition).collect::<Result<_, _>>()?,
        success: request.success.into_iter().map(step).collect::<Result<_, _>>()?,
        failure: request.failure.into_iter().map(step).collect::<Result<_, _>>()?,
    })
}

/// True if the transaction contains only reads that allow stale results.
pub(crate) fn is_serializable(request: &pb::TxnRequest) -> bool {
    use pb::request_op::Request;
    request.success.iter().chain(&request.failure).all(|op| match &op.request {
        Some(Request::RequestRange(range)) => range.serializable,
        Some(Request::RequestTxn(inner)) => is_serializable(inner),
        Some(Request::RequestPut(_) | Request::RequestDeleteRange(_)) | None => false,
    })
}

fn step(op: pb::RequestOp) -> Result<Step, Rejected> {
    use pb::request_op::Request;
    Ok(match op.request.ok_or(Rejected::EmptyStep)? {
        Request::RequestRange(request) => Step::Range(range(request)?),
        Request::RequestPut(request) => Step::Put(put(request)?),
        Request::RequestDeleteRange(request) => Step::DeleteRange(delete_range(request)),
        Request::RequestTxn(request) => Step::Txn(txn(request)?),
    })
}

fn condition(compare: pb::Compare) -> Result<Condition, Rejected> {
    use pb::compare::CompareResult;
    let comparison = match CompareResult::try_from(compare.result).map_err(|_| Rejected::InvalidCompare)? {
        CompareResult::Equal => Comparison::Equal,
        CompareResult::Greater => Comparison::Greater,
        CompareResult::Less => Comparison::Less,
        CompareResult::NotEqual => Comparison::NotEqual,
    };
    let operand = operand(compare.target, compare.target_union)?;
    Ok(Condition { keys: Keys::new(compare.key, compare.range_end), comparison, operand })
}

/// Converts a comparison's operand. As in etcd, an operand that is missing or doesn't match the target counts
/// as zero or empty.
fn operand(target: i32, given: Option<pb::compare::TargetUnion>) -> Result<Operand, Rejected> {
    use pb::compare::{CompareTarget, TargetUnion};
    let target = CompareTarget::try_from(target).map_err(|_| Rejected::InvalidCompare)?;
    Ok(match (target, given) {
        (CompareTarget::Version, Some(TargetUnion::Version(number))) => Operand::Version(number),
        (CompareTarget::Version, _) => Operand::Version(0),
        (CompareTarget::Create, Some(TargetUnion::CreateRevision(number))) => {
            Operand::Create(Revision(number))
        }
        (CompareTarget::Create, _) => Operand::Create(Revision(0)),
        (CompareTarget::Mod, Some(TargetUnion::ModRevision(number))) => Operand::Mod(Revision(number)),
        (CompareTarget::Mod, _) => Operand::Mod(Revision(0)),
        (CompareTarget::Value, Some(TargetUnion::Value(value))) => Operand::Value(value),
        (CompareTarget::Value, _) => Operand::Value(Bytes::new()),
        (CompareTarget::Lease, Some(TargetUnion::Lease(number))) => Operand::Lease(LeaseId(number)),
        (CompareTarget::Lease, _) => Operand::Lease(LeaseId::NONE),
    })
}

// --- responses ----------------------------------------------------------------------------------

/// Converts the result of a range request.
pub(crate) fn range_response(header: pb::ResponseHeader, kvs: Kvs) -> pb::RangeResponse {
    pb::RangeResponse {
        header: Some(header),
        kvs: kvs.kvs.into_iter().map(key_value).collect(),
        more: kvs.more,
        count: kvs.count,
    }
}

/// Converts the result of a put request.
pub(crate) fn put_response(header: pb::ResponseHeader, replaced: Replaced) -> pb::PutResponse {
    pb::PutResponse { header: Some(header), prev_kv: replaced.previous.map(key_value) }
}

/// Converts the result of a delete request.
pub(crate) fn delete_range_response(header: pb::ResponseHeader, deleted: Deleted) -> pb::DeleteRangeResponse {
    pb::DeleteRangeResponse {
        header: Some(header),
        deleted: deleted.count,
        prev_kvs: deleted.previous.into_iter().map(key_value).collect(),
    }
}

/// Converts the result of a transaction.
pub(crate) fn txn_response(header: pb::ResponseHeader, answer: TxnAnswer) -> pb::TxnResponse {
    pb::TxnResponse {
        header: Some(header),
        succeeded: answer.succeeded,
        responses: answer
            .answers
            .into_iter()
            .map(|(revision, answer)| step_response(revision, answer))
            .collect(),
    }
}

/// Converts the result of a step. As in etcd, its header has only the revision, or is empty for a nested
/// transaction.
fn step_response(revision: Revision, answer: Answer) -> pb::ResponseOp {
    use pb::response_op::Response;
    let header = pb::ResponseHeader { revision: revision.0, ..pb::ResponseHeader::default() };
    let response = match answer {
        Answer::Range(kvs) => Some(Response::ResponseRange(range_response(header, kvs))),
        Answer::Put(replaced) => Some(Response::ResponsePut(put_response(header, replaced))),
        Answer::DeleteRange(deleted) => {
            Some(Response::ResponseDeleteRange(delete_range_response(header, deleted)))
        }
        Answer::Txn(inner) => Some(Response::ResponseTxn(txn_response(pb::ResponseHeader::default(), inner))),
        _ => None, // Transaction steps have no other kinds of result.
    };
    pb::ResponseOp { response }
}

pub(crate) fn event(event: Event) -> mvccpb::Event {
    let kind =
        if event.is_deletion() { mvccpb::event::EventType::Delete } else { mvccpb::event::EventType::Put };
    mvccpb::Event {
        r#type: kind.into(),
        kv: Some(key_value(event.kv)),
        prev_kv: event.previous.map(key_value),
    }
}

pub(crate) fn key_value(kv: KeyValue) -> mvccpb::KeyValue {
    mvccpb::KeyValue {
        key: kv.key,
        create_revision: kv.create.0,
        mod_revision: kv.modified.0,
        version: kv.version,
        value: kv.value,
        lease: kv.lease.0,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn put_request() -> pb::PutRequest {
        pb::PutRequest { key: "k".into(), ..pb::PutRequest::default() }
    }

    #[test]
    fn value_with_ignore_value_is_rejected() {
        let kept = put(pb::PutRequest { ignore_value: true, ..put_request() }).unwrap();
        assert_eq!((kept.value, kept.lease), (None, Some(LeaseId::NONE)));
        let both = pb::PutRequest { ignore_value: true, value: "v".into(), ..put_request() };
        assert_eq!(put(both), Err(Rejected::ValueProvided));
        let empty = put(put_request()).unwrap();
        assert_eq!(empty.value, Some(Bytes::new()), "an empty value is a value");
    }

    #[test]
    fn lease_with_ignore_lease_is_rejected() {
        let both = pb::PutRequest { ignore_lease: true, lease: 7, ..put_request() };
        assert_eq!(put(both), Err(Rejected::LeaseProvided));
        assert_eq!(put(pb::PutRequest { ignore_lease: true, ..put_request() }).unwrap().lease, None);
    }

    #[test]
    fn sort_target_without_order_is_ascending() {
        use pb::range_request::{SortOrder, SortTarget};
        let sorted = |order: SortOrder, target: SortTarget| sort(order.into(), target.into()).unwrap();
        assert_eq!(sorted(SortOrder::None, SortTarget::Key), None);
        assert_eq!(sorted(SortOrder::Ascend, SortTarget::Key), None);
        let ascending = Sort { by: SortBy::Mod, order: Order::Ascending };
        assert_eq!(sorted(SortOrder::None, SortTarget::Mod), Some(ascending));
        let descending = Sort { by: SortBy::Key, order: Order::Descending };
        assert_eq!(sorted(SortOrder::Descend, SortTarget::Key), Some(descending));
    }

    #[test]
    fn unknown_enum_values_are_rejected() {
        let key = || Bytes::from_static(b"k");
        let sort = pb::RangeRequest { key: key(), sort_target: 9, ..pb::RangeRequest::default() };
        assert_eq!(range(sort), Err(Rejected::InvalidSort));
        for (result, target) in [(9, 0), (0, 9)] {
            let compare = pb::Compare { key: key(), result, target, ..pb::Compare::default() };
            let request = pb::TxnRequest { compare: vec![compare], ..pb::TxnRequest::default() };
            assert_eq!(txn(request), Err(Rejected::InvalidCompare));
        }
        let nothing = pb::TxnRequest { success: vec![pb::RequestOp::default()], ..pb::TxnRequest::default() };
        assert_eq!(txn(nothing), Err(Rejected::EmptyStep));
    }

    #[test]
    fn operand_of_another_kind_counts_as_zero() {
        use pb::compare::{CompareTarget, TargetUnion};
        let given = Some(TargetUnion::Value("v".into()));
        assert_eq!(operand(CompareTarget::Version.into(), given), Ok(Operand::Version(0)));
        assert_eq!(operand(CompareTarget::Value.into(), None), Ok(Operand::Value(Bytes::new())));
    }

    #[test]
    fn txn_is_serializable_only_if_all_its_reads_are() {
        use pb::request_op::Request;
        let read = |serializable| pb::RequestOp {
            request: Some(Request::RequestRange(pb::RangeRequest {
                key: "k".into(),
                serializable,
                ..pb::RangeRequest::default()
            })),
        };
        let of = |success, failure| pb::TxnRequest { success, failure, ..pb::TxnRequest::default() };
        assert!(is_serializable(&of(vec![read(true)], vec![read(true)])));
        assert!(!is_serializable(&of(vec![read(true)], vec![read(false)])));
        let nested = pb::RequestOp { request: Some(Request::RequestTxn(of(vec![read(false)], vec![]))) };
        assert!(!is_serializable(&of(vec![nested], vec![])));
    }

    #[test]
    fn each_step_has_its_own_response_and_revision() {
        use pb::response_op::Response;
        let kvs = Kvs { kvs: vec![], more: false, count: 0 };
        let answers = vec![
            (Revision(1), Answer::Range(kvs)),
            (Revision(2), Answer::Put(Replaced { previous: None })),
            (Revision(2), Answer::DeleteRange(Deleted { count: 1, previous: vec![] })),
            (Revision(2), Answer::Txn(TxnAnswer { succeeded: true, answers: vec![] })),
        ];
        let header = pb::ResponseHeader { cluster_id: 1, member_id: 2, revision: 2, raft_term: 3 };
        let response = txn_response(header, TxnAnswer { succeeded: false, answers });
        let kinds: Vec<_> = response.responses.into_iter().map(|op| op.response.unwrap()).collect();
        assert!(matches!(&kinds[..], [
            Response::ResponseRange(range), Response::ResponsePut(put),
            Response::ResponseDeleteRange(delete), Response::ResponseTxn(txn),
        ] if range.header.unwrap().revision == 1
            && put.header.unwrap() == pb::ResponseHeader { revision: 2, ..Default::default() }
            && delete.deleted == 1
            && txn.succeeded));
    }
}
