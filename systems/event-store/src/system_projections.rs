//! A stub of `KurrentDB`'s `Projections` service, which only covers the system projections.
//!
//! In `KurrentDB`, system projections fill `$ce-`, `$et-` and `$streams`, so many applications enable them at
//! startup. This server always provides those streams, so enabling is a no-op. JavaScript projections are not
//! supported.

use futures_util::stream;
use tonic::{Request, Response, Status};
use wire::event_store::client::Empty;
use wire::event_store::client::projections::projections_server::Projections;
use wire::event_store::client::projections::statistics_resp::Details;
use wire::event_store::client::projections::{NamedReq, StatisticsResp};

use crate::streams::ResponseStream;

const NAMES: [&str; 3] = ["$by_category", "$by_event_type", "$streams"];

pub(crate) struct SystemProjections;

fn name_in(request: Request<NamedReq>) -> String {
    request.into_inner().options.unwrap_or_default().name
}

fn find(name: &str) -> Result<&'static str, Status> {
    let unknown = || {
        let known = NAMES.join(", ");
        Status::not_found(format!(
            "this API has only the projections {known}; for others, see `event-store projection`"
        ))
    };
    NAMES.into_iter().find(|known| *known == name).ok_or_else(unknown)
}

/// Checks the projection's name and returns an empty response, because system projections are always enabled
/// and have no state.
fn stateless(request: Request<NamedReq>) -> Result<Response<Empty>, Status> {
    find(&name_in(request))?;
    Ok(Response::new(Empty {}))
}

fn reject_change(request: Request<NamedReq>) -> Result<Response<Empty>, Status> {
    let name = find(&name_in(request))?;
    Err(Status::failed_precondition(format!("{name} is always enabled, and cannot be changed")))
}

#[tonic::async_trait]
impl Projections for SystemProjections {
    type StatisticsStream = ResponseStream<StatisticsResp>;

    async fn enable(&self, request: Request<NamedReq>) -> Result<Response<Empty>, Status> {
        stateless(request)
    }

    async fn disable(&self, request: Request<NamedReq>) -> Result<Response<Empty>, Status> {
        reject_change(request)
    }

    async fn reset(&self, request: Request<NamedReq>) -> Result<Response<Empty>, Status> {
        reject_change(request)
    }

    async fn update(&self, request: Request<NamedReq>) -> Result<Response<Empty>, Status> {
        reject_change(request)
    }

    async fn delete(&self, request: Request<NamedReq>) -> Result<Response<Empty>, Status> {
        reject_change(request)
    }

    async fn state(&self, request: Request<NamedReq>) -> Result<Response<Empty>, Status> {
        stateless(request)
    }

    async fn result(&self, request: Request<NamedReq>) -> Result<Response<Empty>, Status> {
        stateless(request)
    }

    async fn statistics(
        &self,
        request: Request<NamedReq>,
    ) -> Result<Response<Self::StatisticsStream>, Status> {
        let names = match name_in(request).as_str() {
            "" => NAMES.to_vec(),
            name => vec![find(name)?],
        };
        let running = |name: &str| {
            let details = Details {
                effective_name: name.to_owned(),
                status: "Running".to_owned(),
                name: name.to_owned(),
                mode: "Continuous".to_owned(),
                progress: 100.0,
            };
            Ok(StatisticsResp { details: Some(details) })
        };
        Ok(Response::new(Box::pin(stream::iter(names.into_iter().map(running)))))
    }
}
