//! Checks whether it is safe to write test keys to an external Redis. The risks include low memory, keyspace
//! notifications and modules that react to new keys.

use bytes::Bytes;
use connection::Login;
use workload::redis::Reply;

use super::session::Session;
use crate::clients::redis::probe::{Fields, text};
use crate::cluster::interface::client_entry::{MIN_FREE_BYTES, Survey, Surveyed};

/// Redis module commands that list objects which may react to new keys, each with a name for those objects.
const OF_MODULES: [(&str, &str); 3] = [
    ("FT._LIST", "search indexes"),
    ("RG.DUMPREGISTRATIONS", "registrations of RedisGears"),
    ("TFUNCTION LIST", "triggers"),
];

pub(in crate::clients::redis) async fn survey(login: &Login, node: Surveyed) -> Result<Survey, String> {
    let mut session = Session::open(node.address, login).await?;
    let info = session.info().await?;
    let mut survey = Survey::default();
    survey.hazards.extend(lack_of_memory(&info));
    find_listeners(&mut session, &info, &login.database, &mut survey).await;

    for (command, what) in OF_MODULES.iter().filter(|_| info.get("module").is_some()) {
        if matches!(session.call(&words(command)).await, Ok(Reply::List(found)) if !found.is_empty()) {
            survey.doubts.push(format!("it has {what}, which may act on the test keys"));
        }
    }

    if info.get("cluster_enabled") == Some("1") {
        let cluster = session.call(&words("CLUSTER INFO")).await?;
        let primaries = Fields::of_lines(&text(&cluster).unwrap_or_default()).number("cluster_size");
        if let Some(primaries) = primaries.filter(|primaries| *primaries > node.listed as u64) {
            survey
                .hazards
                .push(format!("it belongs to a cluster with {primaries} primaries; list all of its nodes"));
        }
    }
    Ok(survey)
}

fn lack_of_memory(info: &Fields) -> Option<String> {
    let limit = info.number("maxmemory").filter(|limit| *limit > 0)?;
    let free = limit.saturating_sub(info.number("used_memory")?);
    let effect = match info.get("maxmemory_policy")? {
        "noeviction" => "other clients' writes could fail".to_owned(),
        policy => format!("{policy} could evict other keys"),
    };
    (free < u64::from(MIN_FREE_BYTES))
        .then(|| format!("it has less than {} MiB free, so {effect}", MIN_FREE_BYTES >> 20))
}

/// Adds a hazard or a warning to `survey` if subscribers may get keyspace notifications about the test keys.
/// Redis lists subscribed channels by name, but reports only a count for pattern subscriptions.
async fn find_listeners(session: &mut Session<'_>, info: &Fields, database: &str, survey: &mut Survey) {
    let patterns = info.number("pubsub_patterns").unwrap_or_default();
    if patterns == 0 && info.number("pubsub_channels") == Some(0) {
        return;
    }
    let setting = texts(session, "CONFIG GET notify-keyspace-events").await.and_then(|mut pair| pair.pop());
    if setting.as_ref().is_some_and(|classes| !classes.contains(['K', 'E'])) {
        return;
    }

    let database: u64 = database.parse().unwrap_or_default();
    let channels = texts(session, &format!("PUBSUB CHANNELS __keyevent@{database}__:*")).await;
    let remedy = "would be notified about the test keys; use another";
    for channel in channels.iter().flatten() {
        survey.hazards.push(format!("the subscribers of `{channel}` {remedy} database"));
    }
    if patterns > 0 && setting.is_some() {
        survey
            .hazards
            .push(format!("`notify-keyspace-events` is on, and subscribers of a pattern {remedy} server"));
    } else if patterns > 0 || channels.is_none() {
        survey.doubts.push(
            "it has subscribers, and this user cannot see whether they receive keyspace notifications"
                .to_owned(),
        );
    }
}

/// Runs a command that returns a list of strings. Returns `None` on any error, such as a missing permission.
async fn texts(session: &mut Session<'_>, command: &str) -> Option<Vec<String>> {
    let Ok(Reply::List(items)) = session.call(&words(command)).await else { return None };
    items.iter().map(text).collect()
}

fn words(command: &str) -> Vec<Bytes> {
    command.split(' ').map(|word| word.to_owned().into()).collect()
}
