//! The `ServerFeatures` service, which lists the supported gRPC methods. Clients call it when they connect.

use tonic::{Request, Response, Status};
use wire::event_store::client::Empty;
use wire::event_store::client::server_features::server_features_server::ServerFeatures;
use wire::event_store::client::server_features::{SupportedMethod, SupportedMethods};

/// The `KurrentDB` version that this server emulates.
const VERSION: &str = "26.1.0";

/// The services with their methods and features, in lowercase. If a method isn't listed, clients either
/// report an error or fall back to a slower method.
const SERVICES: [(&str, &[&str], &[&str]); 3] = [
    ("event_store.client.streams.streams", &["read", "append", "batchappend", "delete", "tombstone"], &[]),
    ("kurrentdb.protocol.v2.streams.streamsservice", &["appendsession", "appendrecords"], &[]),
    (
        "event_store.client.persistent_subscriptions.persistentsubscriptions",
        &[
            "create",
            "update",
            "delete",
            "read",
            "getinfo",
            "replayparked",
            "truncateparked",
            "list",
            "restartsubsystem",
        ],
        &["stream", "all"],
    ),
];

pub(crate) struct Features;

#[tonic::async_trait]
impl ServerFeatures for Features {
    async fn get_supported_methods(&self, _: Request<Empty>) -> Result<Response<SupportedMethods>, Status> {
        let mut methods = Vec::new();
        for (service, names, features) in SERVICES {
            methods.extend(names.iter().map(|name| SupportedMethod {
                method_name: (*name).to_owned(),
                service_name: service.to_owned(),
                features: features.iter().map(|feature| (*feature).to_owned()).collect(),
            }));
        }
        Ok(Response::new(SupportedMethods { methods, event_store_server_version: VERSION.to_owned() }))
    }
}
