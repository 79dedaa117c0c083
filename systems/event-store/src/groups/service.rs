//! The gRPC handlers of the `PersistentSubscriptions` (consumer groups) service.

use std::sync::Arc;

use bytes::Bytes;
use events::access::{AccessError, Caller, Role};
use events::group::{Change, Definition, Group, GroupId, MAX_GROUPS, Start};
use events::{Reply, StoreError, View};
use tonic::{Code, Request, Response, Status, Streaming};
use wire::event_store::client::Empty;
use wire::event_store::client::groups::persistent_subscriptions_server::PersistentSubscriptions;
use wire::event_store::client::groups::{
    DefineReq, DeleteReq, GetInfoReq, GetInfoResp, ListReq, ListResp, ReadReq, ReadResp, ReplayParkedReq,
    read_req,
};

use super::info::{Client, describe};
use super::report::scan_deadline;
use super::requests::{definition, group_id};
use super::{Groups, ParkedAction, consumer, group_error, missing};
use crate::auth::caller;
use crate::errors::{Error, missing_part};
use crate::reading::check_served;
use crate::streams::ResponseStream;

type GrpcResult<T> = Result<Response<T>, Status>;

impl Groups {
    /// Proposes a change to a group. The inner result is an error if the store rejects the change. That error
    /// holds the group's current version, or `None` if the group doesn't exist.
    pub(super) async fn change(
        &self,
        caller: &Caller,
        command: Bytes,
    ) -> Result<Result<(), Option<u64>>, Status> {
        match self.node.streams.writer.propose(caller, command).await {
            Ok(Reply::Done { .. }) => Ok(Ok(())),
            Ok(Reply::Refused(StoreError::Unexpected { last, .. })) => Ok(Err(last)),
            Ok(other) => Err(Status::internal(format!("unexpected response to a group change: {other:?}"))),
            Err(why) => Err(self.node.streams.redirect.apply(why.into()).await),
        }
    }

    /// Updates or deletes a group, and drops its consumers.
    async fn replace(&self, caller: &Caller, id: &GroupId, change: Change) -> GrpcResult<Empty> {
        self.change(caller, change.encode()).await?.map_err(|_| missing(id))?;
        // Wake the group's task, so that it notices the change and exits.
        self.wake(id);
        Ok(Response::new(Empty {}))
    }

    /// The position or revision at which a group with this definition begins.
    async fn first_place(&self, caller: &Caller, definition: &Definition) -> Result<u64, Status> {
        let (view, _) = self.node.lead(caller, Role::Ops).await?;
        check_served(&view, &definition.id.source())?;
        if let Start::At(place) = definition.settings.start {
            return Ok(place);
        }
        let last = self.node.streams.reader.last_place(&view, definition.id.source()).await?;
        Ok(last.map_or(0, |last| last + 1))
    }
}

/// Rejects an update that asks for a change which it can't make.
fn check_update(group: &Group, new: &Definition) -> Result<(), Status> {
    // Clients send `Start::End` if the application doesn't choose a start, so that isn't a request to move.
    let is_moved =
        new.settings.start != Start::End && new.settings.start != group.definition().settings.start;
    let setting = if is_moved && group.checkpoint().is_some() {
        "the start of a group that has a checkpoint"
    } else if new.filter.is_some() && new.filter != group.definition().filter {
        "the filter of a group"
    } else {
        return Ok(());
    };
    Err(Status::invalid_argument(format!(
        "{setting} cannot be changed; delete the group and create it again"
    )))
}

/// Checks that a caller may see the state of a group: operators may, and so may the readers of its stream.
fn authorize_info(view: &View, caller: &Caller, id: &GroupId) -> Result<(), AccessError> {
    view.access().require(caller, Role::Ops).or_else(|_| view.authorize_read(caller, &id.source()))
}

#[tonic::async_trait]
impl PersistentSubscriptions for Groups {
    type ReadStream = ResponseStream<ReadResp>;

    async fn create(&self, request: Request<DefineReq>) -> GrpcResult<Empty> {
        let caller = caller(&request);
        let definition = definition(request.into_inner())?;
        let id = definition.id.clone();
        let first = self.first_place(&caller, &definition).await?;
        match self.change(&caller, Change::Create { definition, start: first }.encode()).await? {
            Ok(()) => Ok(Response::new(Empty {})),
            Err(Some(_)) => {
                Err(group_error(Code::AlreadyExists, "persistent-subscription-exists", &id, "exists"))
            }
            Err(None) => {
                Err(Status::resource_exhausted(format!("a store is limited to {MAX_GROUPS} groups")))
            }
        }
    }

    async fn update(&self, request: Request<DefineReq>) -> GrpcResult<Empty> {
        let caller = caller(&request);
        let definition = definition(request.into_inner())?;
        let first = self.first_place(&caller, &definition).await?;
        let view = self.node.streams.reader.view(false).await?;
        if let Some(group) = view.group(&definition.id) {
            check_update(group, &definition)?;
        }
        drop(view);
        let Definition { id, settings, .. } = definition;
        self.replace(&caller, &id, Change::Update { id: id.clone(), settings, start: first }).await
    }

    async fn delete(&self, request: Request<DeleteReq>) -> GrpcResult<Empty> {
        let caller = caller(&request);
        let options = request.into_inner().options.ok_or_else(|| missing_part("options"))?;
        let id = group_id(options.all.is_some(), options.stream_identifier.as_ref(), options.group_name)?;
        let (view, _) = self.node.lead(&caller, Role::Ops).await?;
        view.group(&id).ok_or_else(|| missing(&id))?;
        self.replace(&caller, &id, Change::Delete { id: id.clone() }).await
    }

    async fn read(&self, request: Request<Streaming<ReadReq>>) -> GrpcResult<Self::ReadStream> {
        let client = Client::from_request(&request);
        let mut requests = request.into_inner();
        let first = requests.message().await?.and_then(|first| first.content);
        let Some(read_req::Content::Options(options)) = first else { return Err(missing_part("options")) };
        let id =
            group_id(options.all.is_some(), options.stream_identifier.as_ref(), options.group_name.clone())?;
        let task = {
            let (view, term) = self.node.lead(&client.caller, Role::User).await?;
            view.authorize_read(&client.caller, &id.source()).map_err(Error::from)?;
            let task = self.start(&view, view.group(&id).ok_or_else(|| missing(&id))?, term)?;
            (task.inbox.clone(), Arc::clone(&task.wake))
        };
        Ok(Response::new(Box::pin(consumer::connect(task, (id, options, client), requests).await?)))
    }

    async fn get_info(&self, request: Request<GetInfoReq>) -> GrpcResult<GetInfoResp> {
        let caller = caller(&request);
        let options = request.into_inner().options.ok_or_else(|| missing_part("options"))?;
        let id = group_id(options.all.is_some(), options.stream_identifier.as_ref(), options.group_name)?;
        let (view, term) = self.node.lead(&caller, Role::User).await?;
        authorize_info(&view, &caller, &id).map_err(Error::from)?;
        let group = view.group(&id).ok_or_else(|| missing(&id))?;
        let info = describe(self.report(&view, group, term, scan_deadline()).await?);
        Ok(Response::new(GetInfoResp { subscription_info: Some(info) }))
    }

    async fn replay_parked(&self, request: Request<ReplayParkedReq>) -> GrpcResult<Empty> {
        self.serve_parked(&caller(&request), ParkedAction::Replay, request.into_inner())
            .await
            .map(Response::new)
    }

    async fn list(&self, request: Request<ListReq>) -> GrpcResult<ListResp> {
        let caller = caller(&request);
        let source = request.into_inner().options.and_then(|options| options.list_for_stream);
        let of_source =
            source.map(|source| group_id(source.all.is_some(), source.stream.as_ref(), String::new()));
        let of_source = of_source.transpose()?;
        let is_wanted =
            |group: &&Group| of_source.as_ref().is_none_or(|id| id.source == group.definition().id.source);

        // If there are no groups, a follower returns an empty list instead of redirecting, for compatibility
        // with older releases.
        let view = self.node.streams.reader.view(false).await?;
        if view.groups().next().is_none() && of_source.is_none() && self.node.leadership().is_err() {
            return Ok(Response::new(ListResp::default()));
        }
        let (view, term) = self.node.lead(&caller, Role::User).await?;
        let is_allowed = |group: &&Group| authorize_info(&view, &caller, &group.definition().id).is_ok();
        let deadline = scan_deadline();
        let mut subscriptions = Vec::new();
        for group in view.groups().filter(is_wanted).filter(is_allowed).collect::<Vec<_>>() {
            subscriptions.push(describe(self.report(&view, group, term, deadline).await?));
        }
        match of_source {
            Some(id) if subscriptions.is_empty() => Err(missing(&id)),
            _ => Ok(Response::new(ListResp { subscriptions })),
        }
    }

    async fn restart_subsystem(&self, request: Request<Empty>) -> GrpcResult<Empty> {
        self.node.lead(&caller(&request), Role::Ops).await?;
        self.running().clear();
        Ok(Response::new(Empty {}))
    }
}
