//! A register server that keeps its data in memory: the smallest system that the runner can test.
//!
//! A single node without faults is linearizable. But a killed node loses acknowledged writes, and nodes don't
//! replicate, so tests can use this server for both valid and invalid runs. Of `raft-node`'s flags, it uses
//! `--name` and `--listen-client-urls`, and ignores the rest.
//!
//! With `--defect` it misbehaves in ways that a harness must notice: see [`Defect`].

use std::collections::BTreeMap;
use std::error::Error;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Mutex, PoisonError};

use tonic::transport::Server;
use tonic::{Request, Response, Status};
use wire::etcdserverpb as pb;
use wire::etcdserverpb::compare::TargetUnion;
use wire::etcdserverpb::kv_server::{Kv, KvServer};
use wire::etcdserverpb::maintenance_server::{Maintenance, MaintenanceServer};
use wire::etcdserverpb::request_op::Request as Step;
use wire::etcdserverpb::{
    CompactionRequest, CompactionResponse, DeleteRangeRequest, DeleteRangeResponse, PutRequest, PutResponse,
    RangeRequest, RangeResponse, ResponseHeader, StatusRequest, StatusResponse, TxnRequest, TxnResponse,
};
use wire::mvccpb::KeyValue;

/// A deliberate misbehavior, selected with `--defect`.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Defect {
    /// The server behaves normally.
    None,
    /// Reads of existing keys return a string that isn't a number.
    TextValues,
    /// Reads of existing keys return a number that no client wrote.
    InventedValues,
    /// Every second read fails with `UNAVAILABLE`, except for health checks.
    RefusedReads,
    /// Reads hang forever, except for health checks.
    SilentReads,
    /// Each status request starts a new term.
    EndlessTerms,
    /// The reported term changes once, from 1 to 2, at the third status request.
    SecondTerm,
}

impl Defect {
    const ALL: [(&'static str, Defect); 7] = [
        ("none", Defect::None),
        ("text-values", Defect::TextValues),
        ("invented-values", Defect::InventedValues),
        ("refused-reads", Defect::RefusedReads),
        ("silent-reads", Defect::SilentReads),
        ("endless-terms", Defect::EndlessTerms),
        ("second-term", Defect::SecondTerm),
    ];
}

/// An in-memory implementation of etcd's key-value service.
struct Memory {
    map: Mutex<BTreeMap<Vec<u8>, Vec<u8>>>,
    defect: Defect,
    reads: AtomicU64,
}

#[tonic::async_trait]
impl Kv for Memory {
    async fn range(&self, request: Request<RangeRequest>) -> Result<Response<RangeResponse>, Status> {
        let key = request.into_inner().key;
        let read = self.reads.fetch_add(1, Ordering::Relaxed);
        let health = key.as_ref() == b"health";
        match self.defect {
            Defect::RefusedReads if !health && read.is_multiple_of(2) => {
                return Err(Status::unavailable("not now"));
            }
            Defect::SilentReads if !health => std::future::pending().await,
            _ => {}
        }
        let map = self.map.lock().unwrap_or_else(PoisonError::into_inner);
        let found = map.get(key.as_ref()).map(|value| KeyValue {
            key: key.clone(),
            value: match self.defect {
                Defect::TextValues => "blah".into(),
                Defect::InventedValues => "4711000".into(),
                _ => value.clone().into(),
            },
            ..KeyValue::default()
        });
        Ok(Response::new(RangeResponse { kvs: found.into_iter().collect(), ..RangeResponse::default() }))
    }

    async fn put(&self, request: Request<PutRequest>) -> Result<Response<PutResponse>, Status> {
        let PutRequest { key, value, .. } = request.into_inner();
        let mut map = self.map.lock().unwrap_or_else(PoisonError::into_inner);
        map.insert(key.to_vec(), value.to_vec());
        Ok(Response::new(PutResponse::default()))
    }

    async fn txn(&self, request: Request<TxnRequest>) -> Result<Response<TxnResponse>, Status> {
        let TxnRequest { compare, success, .. } = request.into_inner();
        let mut map = self.map.lock().unwrap_or_else(PoisonError::into_inner);
        let succeeded = compare.iter().all(|compare| match &compare.target_union {
            Some(TargetUnion::Value(value)) => {
                map.get(compare.key.as_ref()).is_some_and(|found| found == value)
            }
            _ => false,
        });
        for step in success.into_iter().filter(|_| succeeded).filter_map(|step| step.request) {
            if let Step::RequestPut(PutRequest { key, value, .. }) = step {
                map.insert(key.to_vec(), value.to_vec());
            }
        }
        Ok(Response::new(TxnResponse { succeeded, ..TxnResponse::default() }))
    }

    async fn delete_range(
        &self,
        _request: Request<DeleteRangeRequest>,
    ) -> Result<Response<DeleteRangeResponse>, Status> {
        Err(Status::unimplemented("deletes are not supported"))
    }

    async fn compact(
        &self,
        _request: Request<CompactionRequest>,
    ) -> Result<Response<CompactionResponse>, Status> {
        Err(Status::unimplemented("compaction is not supported"))
    }
}

/// An implementation of etcd's maintenance service that always reports this node as the leader.
struct StatusService {
    number: u64,
    defect: Defect,
    asked: AtomicU64,
}

#[tonic::async_trait]
impl Maintenance for StatusService {
    async fn status(&self, _request: Request<StatusRequest>) -> Result<Response<StatusResponse>, Status> {
        let asked = self.asked.fetch_add(1, Ordering::Relaxed);
        let raft_term = match self.defect {
            Defect::EndlessTerms => asked + 1,
            Defect::SecondTerm => 1 + u64::from(asked >= 2),
            _ => 1,
        };
        let header = Some(ResponseHeader { member_id: self.number, ..ResponseHeader::default() });
        let version = "forgetful".to_owned();
        Ok(Response::new(StatusResponse {
            header,
            leader: self.number,
            raft_term,
            version,
            ..StatusResponse::default()
        }))
    }

    async fn alarm(
        &self,
        _request: Request<pb::AlarmRequest>,
    ) -> Result<Response<pb::AlarmResponse>, Status> {
        Err(unsupported())
    }

    async fn defragment(
        &self,
        _request: Request<pb::DefragmentRequest>,
    ) -> Result<Response<pb::DefragmentResponse>, Status> {
        Err(unsupported())
    }

    async fn hash(&self, _request: Request<pb::HashRequest>) -> Result<Response<pb::HashResponse>, Status> {
        Err(unsupported())
    }

    async fn hash_kv(
        &self,
        _request: Request<pb::HashKvRequest>,
    ) -> Result<Response<pb::HashKvResponse>, Status> {
        Err(unsupported())
    }

    type SnapshotStream = futures_util::stream::Empty<Result<pb::SnapshotResponse, Status>>;

    async fn snapshot(
        &self,
        _request: Request<pb::SnapshotRequest>,
    ) -> Result<Response<Self::SnapshotStream>, Status> {
        Err(unsupported())
    }

    async fn move_leader(
        &self,
        _request: Request<pb::MoveLeaderRequest>,
    ) -> Result<Response<pb::MoveLeaderResponse>, Status> {
        Err(unsupported())
    }
}

fn unsupported() -> Status {
    Status::unimplemented("only status requests are supported")
}

#[tokio::main(flavor = "current_thread")]
async fn main() -> Result<(), Box<dyn Error>> {
    let arguments: Vec<String> = std::env::args().collect();
    let flag = |name: &str| {
        let place = arguments.iter().position(|argument| argument == name);
        place.and_then(|place| arguments.get(place + 1)).ok_or_else(|| format!("{name} is missing"))
    };
    let defect = flag("--defect").map_or("none", String::as_str);
    let defect = Defect::ALL.into_iter().find(|(name, _)| *name == defect).ok_or("no such defect")?.1;
    let number = flag("--name")?.trim_start_matches('n').parse()?;
    let address = flag("--listen-client-urls")?.trim_start_matches("http://").parse()?;
    let memory = Memory { map: Mutex::default(), defect, reads: AtomicU64::new(0) };
    let alone = StatusService { number, defect, asked: AtomicU64::new(0) };
    let server =
        Server::builder().add_service(KvServer::new(memory)).add_service(MaintenanceServer::new(alone));
    Ok(server.serve(address).await?)
}
