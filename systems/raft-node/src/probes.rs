//! etcd's health endpoints for Kubernetes probes: `/livez`, `/readyz` and `/health`.
//!
//! A node is *live* if it answers from its own state; otherwise a restart may help. It is *ready* if it can
//! serve clients. A store at its quota is ready, since clients must be able to delete keys.

use std::fmt::Write as _;

use http::{StatusCode, Uri};
use kv::auth::Caller;
use kv::{AlarmCause, Answer, Query};
use serde_json::json;

use crate::api::Api;

/// An HTTP response, as (status, content type, body).
pub(crate) type Page = (StatusCode, &'static str, String);

const TEXT: &str = "text/plain; charset=utf-8";
const LIVE: &[Check] = &[Check::SerializableRead];
const READY: &[Check] =
    &[Check::DataCorruption, Check::SerializableRead, Check::LinearizableRead, Check::NonLearner];

#[derive(Clone, Copy)]
enum Check {
    DataCorruption,
    SerializableRead,
    LinearizableRead,
    NonLearner,
}

impl Check {
    fn name(self) -> &'static str {
        match self {
            Check::DataCorruption => "data_corruption",
            Check::SerializableRead => "serializable_read",
            Check::LinearizableRead => "linearizable_read",
            Check::NonLearner => "non_learner",
        }
    }

    /// Runs the check. The error says why it failed.
    async fn run(self, api: &Api) -> Result<(), String> {
        let node = api.handle();
        match self {
            Check::SerializableRead => active_alarms(api, true).await.map(drop),
            Check::LinearizableRead => active_alarms(api, false).await.map(drop),
            Check::DataCorruption if active_alarms(api, true).await?.contains(&AlarmCause::Corrupt) => {
                Err("alarm activated: CORRUPT".to_owned())
            }
            Check::NonLearner if node.known_members().learners().contains(&node.status().replica.id) => {
                Err("this member is a learner".to_owned())
            }
            Check::DataCorruption | Check::NonLearner => Ok(()),
        }
    }
}

/// Reads the kinds of the active alarms.
async fn active_alarms(api: &Api, stale_allowed: bool) -> Result<Vec<AlarmCause>, String> {
    // As in etcd, probes need no credentials.
    let done = api.read(&Caller::System, Query::Alarms, stale_allowed).await;
    let done = done.map_err(|error| error.message().to_owned())?;
    let Answer::Alarms(alarms) = &done.answer else { return Err(done.mismatch().message().to_owned()) };
    Ok(alarms.iter().map(|alarm| alarm.cause).collect())
}

/// Returns all values of the query parameter `name`. A parameter without `=` has an empty value.
fn values<'a>(uri: &'a Uri, name: &str) -> Vec<&'a str> {
    let parameters = uri.query().unwrap_or_default().split('&');
    let pairs = parameters.map(|parameter| parameter.split_once('=').unwrap_or((parameter, "")));
    pairs.filter(|(key, _)| *key == name).map(|(_, value)| value).collect()
}

/// Serves a probe. Returns `None` if the path isn't a health endpoint.
pub(crate) async fn page(api: &Api, uri: &Uri) -> Option<Page> {
    let path = uri.path().strip_prefix('/')?;
    let (endpoint, only) =
        path.split_once('/').map_or((path, None), |(endpoint, name)| (endpoint, Some(name)));
    let checks = match endpoint {
        "livez" => LIVE,
        "readyz" => READY,
        "health" if only.is_none() => return Some(health(api, uri).await),
        _ => return None,
    };
    let checks = match only {
        Some(name) => std::slice::from_ref(checks.iter().find(|check| check.name() == name)?),
        None => checks,
    };
    Some(run_all(api, checks, uri).await)
}

async fn run_all(api: &Api, checks: &[Check], uri: &Uri) -> Page {
    let excluded = values(uri, "exclude");
    let mut report = String::new();
    let mut has_failed = false;
    for check in checks.iter().filter(|check| !excluded.contains(&check.name())) {
        let result = check.run(api).await;
        has_failed |= result.is_err();
        let _ = match result {
            Ok(()) => writeln!(report, "[+]{} ok", check.name()),
            Err(why) => writeln!(report, "[-]{} failed: {why}", check.name()),
        };
    }
    if has_failed {
        return (StatusCode::SERVICE_UNAVAILABLE, TEXT, report);
    }
    if values(uri, "verbose").is_empty() {
        report.clear();
    }
    (StatusCode::OK, TEXT, report + "ok\n")
}

/// Serves `/health`. `exclude` lists alarms to ignore. With `serializable=true`, the node needs no leader.
async fn health(api: &Api, uri: &Uri) -> Page {
    let excluded = values(uri, "exclude");
    let counts = |cause: &AlarmCause| {
        !excluded.contains(&if *cause == AlarmCause::NoSpace { "NOSPACE" } else { "CORRUPT" })
    };
    let unhealthy_reason = match active_alarms(api, true).await {
        Ok(active_alarms) if active_alarms.iter().any(counts) => api.latest().alarm_notice(),
        Ok(_) => None,
        Err(why) => Some(why),
    };
    let (is_healthy, body) = if unhealthy_reason.is_none() && values(uri, "serializable").contains(&"true") {
        (true, json!({ "health": "true" }).to_string())
    } else {
        let catching_up = (!api.handle().has_caught_up()).then(|| "CATCHING UP".to_owned());
        api.handle().health(unhealthy_reason.or(catching_up))
    };
    (if is_healthy { StatusCode::OK } else { StatusCode::SERVICE_UNAVAILABLE }, "application/json", body)
}
