//! Checks whether it is safe to write test keys to an external Redis. The risks include low memory, keyspace
//! notifications and modules that react to new keys.

use bytes::Bytes;
use workload::redis::Reply;

use super::session::Session;
use crate::clients::redis::probe::{Fields, text};
use crate::cluster::interface::client_entry::{MIN_FREE_BYTES, Survey, Surveyed};
use crate::connection::Login;

/// The start of the prefix of every test key.
const KEY_PREFIX: &str = "harness_";

/// Redis module commands that list triggers, each with a name for those triggers.
const TRIGGERS: [(&str, &str); 2] =
    [("RG.DUMPREGISTRATIONS", "RedisGears registrations"), ("TFUNCTION LIST", "module triggers")];

pub(in crate::clients::redis) async fn survey(login: &Login, node: Surveyed) -> Result<Survey, String> {
    let mut session = Session::open(node.address, login).await?;
    let info = session.info().await?;
    let mut survey = Survey::default();
    survey.hazards.extend(lack_of_memory(&info));
    find_listeners(&mut session, &info, &login.database, &mut survey).await;
    if info.get("module").is_some() {
        find_indexes_and_triggers(&mut session, &mut survey).await;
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
    let setting = strings(session, "CONFIG GET notify-keyspace-events").await.and_then(|mut pair| pair.pop());
    if setting.as_ref().is_some_and(|classes| !classes.contains(['K', 'E'])) {
        return;
    }

    let database: u64 = database.parse().unwrap_or_default();
    let channels = strings(session, &format!("PUBSUB CHANNELS __keyevent@{database}__:*")).await;
    let fix = "would be notified about the test keys; use another";
    for channel in channels.iter().flatten() {
        survey.hazards.push(format!("the subscribers of `{channel}` {fix} database"));
    }
    if patterns > 0 && setting.is_some() {
        survey
            .hazards
            .push(format!("`notify-keyspace-events` is on, and subscribers of a pattern {fix} server"));
    } else if patterns > 0 || channels.is_none() {
        survey.doubts.push(
            "it has subscribers, and this user cannot see whether they receive keyspace notifications"
                .to_owned(),
        );
    }
}

/// Adds a hazard to `survey` for the search indexes and triggers that may act on the test keys.
async fn find_indexes_and_triggers(session: &mut Session<'_>, survey: &mut Survey) {
    for index in list(session, "FT._LIST", "search indexes", survey).await {
        let name = text(&index).unwrap_or_default();
        let info = session.call(&["FT.INFO".into(), name.clone().into()]).await;
        if info.ok().as_ref().is_none_or(covers_test_keys) {
            survey
                .hazards
                .push(format!("the search index `{name}` may index the test keys; use another server"));
        }
    }
    for (command, what) in TRIGGERS {
        if !list(session, command, what, survey).await.is_empty() {
            survey.hazards.push(format!("it has {what}, which may act on the test keys; use another server"));
        }
    }
}

/// Runs a module's command that lists `what`. The list is empty if the server lacks the module.
async fn list(session: &mut Session<'_>, command: &str, what: &str, survey: &mut Survey) -> Vec<Reply> {
    match session.call(&words(command)).await {
        Ok(Reply::List(found)) => return found,
        Err(why) if why.starts_with("NOPERM") => {
            survey.doubts.push(format!("this user cannot see whether it has {what}"));
        }
        _ => {}
    }
    Vec::new()
}

/// False if a response to `FT.INFO` shows that the index is limited to other prefixes.
fn covers_test_keys(info: &Reply) -> bool {
    let prefixes = field(info, "index_definition").and_then(|definition| field(definition, "prefixes"));
    let Some(Reply::List(prefixes)) = prefixes else { return true };
    let overlaps = |prefix: String| KEY_PREFIX.starts_with(&prefix) || prefix.starts_with(KEY_PREFIX);
    prefixes.is_empty() || prefixes.iter().any(|prefix| text(prefix).is_none_or(overlaps))
}

/// Finds a value in a list of alternating names and values.
fn field<'a>(reply: &'a Reply, name: &str) -> Option<&'a Reply> {
    let Reply::List(items) = reply else { return None };
    let (pairs, _) = items.as_chunks::<2>();
    pairs.iter().find(|[key, _]| text(key).as_deref() == Some(name)).map(|[_, value]| value)
}

/// Runs a command that returns a list of strings. Returns `None` on any error, such as a missing permission.
async fn strings(session: &mut Session<'_>, command: &str) -> Option<Vec<String>> {
    let Ok(Reply::List(items)) = session.call(&words(command)).await else { return None };
    items.iter().map(text).collect()
}

fn words(command: &str) -> Vec<Bytes> {
    command.split(' ').map(|word| word.to_owned().into()).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn index_is_harmless_only_if_it_is_limited_to_other_prefixes() {
        let word = |word: &&'static str| Reply::Text(Bytes::from(*word));
        let covers = |prefixes: &[&'static str]| {
            let definition = vec![word(&"prefixes"), Reply::List(prefixes.iter().map(word).collect())];
            covers_test_keys(&Reply::List(vec![word(&"index_definition"), Reply::List(definition)]))
        };
        assert!(!covers(&["product:", "user:"]));
        for prefixes in [&[][..], &[""], &["product:", "h"], &["harness_0c"]] {
            assert!(covers(prefixes), "{prefixes:?}");
        }
        assert!(covers_test_keys(&Reply::Nil));
    }
}
