//! etcd's `Lock` and `Election` services. A lock is an election without a value.
//!
//! Each candidate writes the key `NAME/LEASE`, attached to its lease. The candidate with the oldest key is
//! the leader. Every other candidate watches its predecessor's key, so a leader change wakes only one
//! candidate. etcd's client libraries use the same algorithm and keys, so they interoperate with these
//! services.
//!
//! The keys are accessed as the caller, who therefore needs read and write permission for the prefix `NAME/`.

use std::time::Duration;

use bytes::Bytes;
use futures_util::{TryStreamExt as _, stream};
use kv::auth::Caller;
use kv::watch::{Notice, Watch};
use kv::{
    Answer, Command, Comparison, Condition, DeleteRange, KeyValue, Keys, LeaseId, Operand, Order, Put, Query,
    Range, Revision, Sort, SortBy, Step, Txn,
};
use tonic::metadata::MetadataMap;
use tonic::{Extensions, Request, Response, Status};
use wire::etcdserverpb::ResponseHeader;
use wire::v3electionpb::{self as pb, LeaderKey, election_server::Election};
use wire::v3lockpb::{LockRequest, LockResponse, UnlockRequest, UnlockResponse, lock_server::Lock};

use super::{Responses, Services, long_calls};
use crate::api::Api;
use crate::{auth, mapping};

/// The TTL in seconds of the lease that is granted to a candidate that didn't supply a lease.
const DEFAULT_LEASE_TTL: i64 = 60;

/// How long a node keeps trying to delete the key of a `Lock` or `Campaign` call that ended while it was
/// waiting. After that, the key expires with its lease.
const WITHDRAW_FOR: Duration = Duration::from_secs(30);

/// A store revision, and the key of the candidate that led the election at that revision, if any.
type State = (Revision, Option<KeyValue>);

fn candidates(name: &[u8]) -> Keys {
    Keys::with_prefix([name, b"/"].concat().into())
}

/// Builds a query for the first candidate when sorted by creation revision in `order`.
fn first(name: &[u8], order: Order) -> Range {
    Range { sort: Some(Sort { by: SortBy::Create, order }), limit: 1, ..Range::from_keys(candidates(name)) }
}

/// Builds a transaction that executes `step` only if the key matches `operand`.
fn only_if(key: &Bytes, operand: Operand, step: Step) -> Txn {
    let conditions = vec![Condition { keys: Keys::One(key.clone()), comparison: Comparison::Equal, operand }];
    Txn { conditions, success: vec![step], failure: Vec::new() }
}

fn put(candidate: &LeaderKey, value: Bytes) -> Step {
    Step::Put(Put {
        key: candidate.key.clone(),
        value: Some(value),
        lease: Some(LeaseId(candidate.lease)),
        previous: false,
    })
}

fn delete(key: Bytes) -> DeleteRange {
    DeleteRange { keys: Keys::One(key), previous: false }
}

fn given(leader: Option<LeaderKey>) -> Result<LeaderKey, Status> {
    leader.ok_or_else(|| Status::unknown(r#""leader" field must be provided"#))
}

impl Api {
    /// Executes a transaction. Returns the response header, whether the conditions held, and the first key
    /// read.
    async fn decide(
        &self,
        caller: &Caller,
        txn: Txn,
    ) -> Result<(ResponseHeader, bool, Option<KeyValue>), Status> {
        let done = self.write(caller, &MetadataMap::new(), Command::Txn(txn)).await?;
        let Answer::Txn(txn) = &done.answer else { return Err(done.mismatch()) };
        let read = |(_, answer): &(_, Answer)| {
            if let Answer::Range(read) = answer { read.kvs.first().cloned() } else { None }
        };
        Ok((done.header, txn.succeeded, txn.answers.iter().find_map(read)))
    }

    async fn one(&self, caller: &Caller, range: Range) -> Result<(ResponseHeader, Option<KeyValue>), Status> {
        let done = self.read(caller, Query::Range(range), false).await?;
        let Answer::Range(found) = &done.answer else { return Err(done.mismatch()) };
        Ok((done.header, found.kvs.first().cloned()))
    }

    async fn delete_if(
        &self,
        caller: &Caller,
        key: Bytes,
        operand: Operand,
    ) -> Result<ResponseHeader, Status> {
        Ok(self.decide(caller, only_if(&key, operand, Step::DeleteRange(delete(key.clone())))).await?.0)
    }
}

/// Builds the transaction that deletes an abandoned call's key. `own` is the key as that call wrote it.
///
/// Every call writes the key, including a retry with the same lease. If the key has been modified since, a
/// later call depends on it, possibly on another node. The transaction then leaves it in place.
fn withdrawal(name: &[u8], own: &KeyValue) -> Txn {
    let mut step = Step::DeleteRange(delete(own.key.clone()));
    if own.version > 1 {
        // An earlier call wrote this key too, and may have told its client that it won the election. The
        // candidate with the oldest key is the leader, so delete this key only if another candidate's is
        // older.
        let none_is_older = Condition {
            keys: candidates(name),
            comparison: Comparison::Greater,
            operand: Operand::Create(Revision(own.create.0 - 1)),
        };
        step = Step::Txn(Txn { conditions: vec![none_is_older], success: Vec::new(), failure: vec![step] });
    }
    only_if(&own.key, Operand::Mod(own.modified), step)
}

/// A guard that executes the [`withdrawal`] if the call ends before its candidate becomes leader.
struct Waiting(Option<(Services, Txn)>);

impl Drop for Waiting {
    fn drop(&mut self) {
        if let Some((services, txn)) = self.0.take() {
            // Delete the key as the system, because the caller may have lost its permission since writing the
            // key.
            tokio::spawn(async move {
                // Retry the deletion, because clients often abandon a call while the cluster has no leader.
                services.retry(WITHDRAW_FOR, || services.api.decide(&Caller::System, txn.clone())).await
            });
        }
    }
}

impl Services {
    /// Registers a candidate and waits until it becomes leader.
    async fn lead(
        &self,
        metadata: &MetadataMap,
        extensions: &Extensions,
        request: pb::CampaignRequest,
    ) -> Result<(ResponseHeader, LeaderKey), Status> {
        let permit = long_calls::admit(extensions);
        let caller = auth::caller(extensions);
        // Use a separate task, so that the key is cleaned up even if the client disconnects during the write.
        let entering =
            tokio::spawn(self.clone().enter(caller.clone(), request, permit.as_ref().err().cloned()));
        let (candidate, mut waiting) = entering.await.map_err(|_| crate::rejection::stopped())??;
        let caller = self.api.auth().resolve(&caller);
        let header = tokio::select! {
            header = self.wait_for_turn(&caller, &candidate) => header?,
            error = self.interrupted(metadata) => return Err(error),
        };
        waiting.0 = None;
        Ok((header, candidate))
    }

    /// Writes the candidate's key. An existing key keeps its position in the queue. If `rejection` is set,
    /// the call isn't allowed to wait, and fails with that error if any candidate exists.
    async fn enter(
        self,
        caller: Caller,
        request: pb::CampaignRequest,
        rejection: Option<Status>,
    ) -> Result<(LeaderKey, Waiting), Status> {
        let pb::CampaignRequest { name, mut lease, value } = request;
        if lease == 0 {
            let (_, granted) = self.grant(&caller, &MetadataMap::new(), 0, DEFAULT_LEASE_TTL).await?;
            lease = granted.map_or(0, |(lease, _)| lease.id.0);
        }
        let sign = if lease < 0 { "-" } else { "" };
        let key = Bytes::from([&name[..], format!("/{sign}{:x}", lease.unsigned_abs()).as_bytes()].concat());
        let candidate = LeaderKey { name, key: key.clone(), rev: 0, lease };
        let success = vec![put(&candidate, value), Step::Range(Range::from_keys(Keys::One(key)))];
        let mut txn = Txn { success, ..Txn::default() };
        if rejection.is_some() {
            let keys = candidates(&candidate.name);
            let operand = Operand::Create(Revision(0));
            txn.conditions.push(Condition { keys, comparison: Comparison::Equal, operand });
        }
        let (_, _, own) = self.api.decide(&caller, txn).await?;
        let own =
            own.ok_or_else(|| rejection.expect("a transaction without conditions reads its own put"))?;
        let waiting = Waiting(Some((self, withdrawal(&candidate.name, &own))));
        Ok((LeaderKey { rev: own.create.0, ..candidate }, waiting))
    }

    async fn wait_for_turn(&self, caller: &Caller, candidate: &LeaderKey) -> Result<ResponseHeader, Status> {
        let own = Keys::One(candidate.key.clone());
        let created = Revision(candidate.rev);
        loop {
            let before =
                Range { max_create: Revision(created.0 - 1), ..first(&candidate.name, Order::Descending) };
            let (header, before) = self.api.one(caller, before).await?;
            // Read the candidate's own key last. If it still exists, it also existed when the predecessor was
            // looked up.
            if self
                .api
                .one(caller, Range::from_keys(own.clone()))
                .await?
                .1
                .is_none_or(|known| known.create != created)
            {
                return Err(Status::unknown("mutex: session is expired"));
            }
            let Some(before) = before else { return Ok(header) };
            let watches = self.watch_stream();
            for keys in [Keys::One(before.key), own.clone()] {
                let deletion =
                    Watch { puts: false, ..Watch::from_keys(keys, Revision(header.revision).next()) };
                let _ = watches.create(None, deletion).await?;
            }
            watches.next().await?;
        }
    }

    /// Waits for the next revision that may have changed the leader or its value, and returns the state at
    /// that revision. Returns the current state if that revision is compacted or `known` is `None`.
    async fn state_after(
        &self,
        caller: &Caller,
        name: &[u8],
        known: Option<&State>,
    ) -> Result<State, Status> {
        let read = |revision| self.api.one(caller, Range { revision, ..first(name, Order::Ascending) });
        if let Some((revision, leader)) = known {
            let keys =
                leader.as_ref().map_or_else(|| candidates(name), |leader| Keys::One(leader.key.clone()));
            let watches = self.watch_stream();
            let _ = watches.create(None, Watch::from_keys(keys, revision.next())).await?;
            if let Some(Notice::Events(_, events, _)) = watches.next().await?.first()
                && let Ok((_, leader)) = read(events[0].kv.modified).await
            {
                return Ok((events[0].kv.modified, leader));
            }
        }
        read(Revision(0)).await.map(|(header, leader)| (Revision(header.revision), leader))
    }
}

#[tonic::async_trait]
impl Lock for Services {
    async fn lock(&self, request: Request<LockRequest>) -> Result<Response<LockResponse>, Status> {
        let (metadata, extensions, LockRequest { name, lease }) = request.into_parts();
        let (header, holder) = self
            .lead(&metadata, &extensions, pb::CampaignRequest { name, lease, value: Bytes::new() })
            .await?;
        Ok(Response::new(LockResponse { header: Some(header), key: holder.key }))
    }

    async fn unlock(&self, request: Request<UnlockRequest>) -> Result<Response<UnlockResponse>, Status> {
        let caller = auth::caller(request.extensions());
        let (metadata, _, request) = request.into_parts();
        let done = self.api.write(&caller, &metadata, Command::DeleteRange(delete(request.key))).await?;
        Ok(Response::new(UnlockResponse { header: Some(done.header) }))
    }
}

#[tonic::async_trait]
impl Election for Services {
    async fn campaign(
        &self,
        request: Request<pb::CampaignRequest>,
    ) -> Result<Response<pb::CampaignResponse>, Status> {
        let (metadata, extensions, request) = request.into_parts();
        let (header, leader) = self.lead(&metadata, &extensions, request).await?;
        Ok(Response::new(pb::CampaignResponse { header: Some(header), leader: Some(leader) }))
    }

    async fn proclaim(
        &self,
        request: Request<pb::ProclaimRequest>,
    ) -> Result<Response<pb::ProclaimResponse>, Status> {
        let caller = auth::caller(request.extensions());
        let pb::ProclaimRequest { leader, value } = request.into_inner();
        let leader = given(leader)?;
        let not_leader = || Status::unknown("election: not leader");
        // Reject revision 0, because the transaction's condition would then match a key that doesn't exist.
        if leader.rev <= 0 {
            return Err(not_leader());
        }
        let (header, leads, _) = self
            .api
            .decide(&caller, only_if(&leader.key, Operand::Create(Revision(leader.rev)), put(&leader, value)))
            .await?;
        leads.then(|| Response::new(pb::ProclaimResponse { header: Some(header) })).ok_or_else(not_leader)
    }

    async fn leader(
        &self,
        request: Request<pb::LeaderRequest>,
    ) -> Result<Response<pb::LeaderResponse>, Status> {
        let caller = auth::caller(request.extensions());
        let (header, leader) =
            self.api.one(&caller, first(&request.get_ref().name, Order::Ascending)).await?;
        let leader = leader.ok_or_else(|| Status::unknown("election: no leader"))?;
        Ok(Response::new(pb::LeaderResponse { header: Some(header), kv: Some(mapping::key_value(leader)) }))
    }

    type ObserveStream = Responses<pb::LeaderResponse>;

    async fn observe(
        &self,
        request: Request<pb::LeaderRequest>,
    ) -> Result<Response<Self::ObserveStream>, Status> {
        let (metadata, extensions, pb::LeaderRequest { name }) = request.into_parts();
        let start = (self.clone(), auth::caller(&extensions), name, None);
        let states = stream::try_unfold(start, |(services, caller, name, known)| async move {
            let (revision, leader) = services.state_after(&caller, &name, known.as_ref()).await?;
            let caller = services.api.auth().resolve(&caller);
            let new = leader.clone().filter(|_| known.is_none_or(|(_, known)| known != leader));
            let header = Some(services.api.header(revision));
            let response =
                new.map(|leader| pb::LeaderResponse { header, kv: Some(mapping::key_value(leader)) });
            Ok(Some((response, (services, caller, name, Some((revision, leader))))))
        });
        self.respond(&metadata, &extensions, states.try_filter_map(|response| async { Ok(response) }))
    }

    async fn resign(
        &self,
        request: Request<pb::ResignRequest>,
    ) -> Result<Response<pb::ResignResponse>, Status> {
        let caller = auth::caller(request.extensions());
        let leader = given(request.into_inner().leader)?;
        let header = self.api.delete_if(&caller, leader.key, Operand::Create(Revision(leader.rev))).await?;
        Ok(Response::new(pb::ResignResponse { header: Some(header) }))
    }
}
