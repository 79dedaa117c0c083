//! Decodes the names and the settings of groups.

use events::group::{Definition, GroupId, GroupSettings, Start, Strategy};
use tonic::Status;
use wire::event_store::client::StreamIdentifier;
use wire::event_store::client::groups::{self, DefineReq, define_req};
use wire::event_store::client::streams::read_req::stream_options::RevisionOption;

use super::failed;
use crate::convert;
use crate::errors::missing_part;

/// The consumer strategies and their API names. A client can also select one of the first three by its index
/// in this array.
pub(super) const STRATEGIES: [(Strategy, &str); 4] = [
    (Strategy::DispatchToSingle, "DispatchToSingle"),
    (Strategy::RoundRobin, "RoundRobin"),
    (Strategy::Pinned, "Pinned"),
    (Strategy::PinnedByCorrelation, "PinnedByCorrelation"),
];

const TICKS_PER_MILLISECOND: i64 = 10_000;

/// Returns the ID of the group `name` on `stream`, or on `$all` if `is_of_all` is true.
pub(super) fn group_id(
    is_of_all: bool,
    stream: Option<&StreamIdentifier>,
    name: String,
) -> Result<GroupId, Status> {
    if is_of_all {
        return Ok(GroupId::new("$all", name));
    }
    let stream = String::from_utf8(convert::stream_name(stream)?.into());
    Ok(GroupId::new(
        stream.map_err(|_| Status::invalid_argument("the name of the stream is not UTF-8"))?,
        name,
    ))
}

/// Decodes and checks a request to create or update a group.
pub(super) fn definition(request: DefineReq) -> Result<Definition, Status> {
    let options = request.options.ok_or_else(|| missing_part("options"))?;
    let define_req::Options { stream_identifier, group_name, settings: given, stream, all } = options;
    let given = given.ok_or_else(|| missing_part("settings"))?;

    let start = match (&all, stream.as_ref().and_then(|stream| stream.revision_option)) {
        (Some(define_req::AllOptions { end: Some(_), .. }), _) | (None, Some(RevisionOption::End(_))) => {
            Start::End
        }
        (Some(all), _) => at(all.position.map_or(0, |position| position.commit_position)),
        (None, Some(RevisionOption::Start(_))) => Start::At(0),
        (None, Some(RevisionOption::Revision(revision))) => at(revision),
        (None, None) => at(given.revision),
    };
    let stream = stream.and_then(|stream| stream.stream_identifier).or(stream_identifier);
    let id = group_id(all.is_some(), stream.as_ref(), group_name)?;

    // Require the read batch to be smaller than the history buffer. We don't need this rule, but `KurrentDB`
    // enforces it, and an application that works here should work there too.
    if given.read_batch_size >= given.history_buffer_size && given.history_buffer_size > 0 {
        return Err(failed(&id, &"the read batch size must be less than the history buffer size"));
    }
    let strategy = strategy(&given).map_err(|why| failed(&id, &why))?;
    let mut definition = Definition::new(id, settings(&given, start, strategy)?);
    definition.filter = all.and_then(|all| all.filter?.filter).map(convert::filter_text);
    definition.check().map_err(|why| Status::invalid_argument(why.to_string()))?;
    Ok(definition)
}

/// Converts a position or revision to a [`Start`]. A value above `i64::MAX` means the end, because some
/// clients send the end as -1.
fn at(place: u64) -> Start {
    if i64::try_from(place).is_ok() { Start::At(place) } else { Start::End }
}

fn settings(given: &groups::Settings, start: Start, strategy: Strategy) -> Result<GroupSettings, Status> {
    let count = |name: &str, value: i64| {
        let valid = i32::try_from(value).ok().and_then(|value| u32::try_from(value).ok());
        valid.ok_or_else(|| Status::invalid_argument(format!("{name} must be between 0 and {}", i32::MAX)))
    };
    let time = |name: &str, milliseconds: i32, ticks: i64| match milliseconds {
        0 => count(name, ticks / TICKS_PER_MILLISECOND),
        _ => count(name, milliseconds.into()),
    };
    Ok(GroupSettings {
        start,
        resolves_links: given.resolve_links,
        strategy,
        timeout_ms: time("the message timeout in ms", given.message_timeout_ms, given.message_timeout_ticks)?,
        max_retries: count("the retry count", given.max_retry_count.into())?,
        checkpoint_after_ms: time(
            "the checkpoint interval in ms",
            given.checkpoint_after_ms,
            given.checkpoint_after_ticks,
        )?,
        max_checkpoint_count: count("the maximum checkpoint count", given.max_checkpoint_count.into())?,
        min_checkpoint_count: count("the minimum checkpoint count", given.min_checkpoint_count.into())?,
        max_consumers: count("the subscriber count", given.max_subscriber_count.into())?,
        measures_times: given.extra_statistics,
        live_buffer_size: count("the live buffer size", given.live_buffer_size.into())?,
        history_buffer_size: count("the history buffer size", given.history_buffer_size.into())?,
        read_batch_size: count("the read batch size", given.read_batch_size.into())?,
    })
}

fn strategy(given: &groups::Settings) -> Result<Strategy, String> {
    let found = match given.consumer_strategy.as_str() {
        "" => {
            usize::try_from(given.named_consumer_strategy).ok().and_then(|number| STRATEGIES[..3].get(number))
        }
        wanted => STRATEGIES.iter().find(|(_, name)| *name == wanted),
    };
    let known = || STRATEGIES.map(|(_, name)| name).join(", ");
    let unknown = || format!("the consumer strategy must be one of {}", known());
    found.map(|(strategy, _)| *strategy).ok_or_else(unknown)
}
