//! The scavenge methods of the `Operations` service. This server only supports offline scavenging, so both
//! methods return an error that explains how to do it.

use axum::Router;
use axum::response::Response;
use axum::routing::post;
use tonic::Status;

const START_SCAVENGE: &str = "/event_store.client.operations.Operations/StartScavenge";
const STOP_SCAVENGE: &str = "/event_store.client.operations.Operations/StopScavenge";

pub(crate) fn add_routes(router: Router) -> Router {
    let reject = post(|| async { not_supported() });
    router.route(START_SCAVENGE, reject.clone()).route(STOP_SCAVENGE, reject)
}

fn not_supported() -> Response {
    Status::unimplemented(
        "scavenging a running store is not supported; take a backup, run `event-store scavenge OLD NEW`, and restore \
         the new backup",
    )
    .into_http()
}
