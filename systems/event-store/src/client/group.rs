//! `event-store group`: inspects consumer groups, and replays or discards their parked events.

use clap::{Args, Subcommand};
use events::group::GroupId;
use history::printable;
use serde_json::json;

use super::{Channel, Node, SubcommandError, connect, error_message};
use crate::admin;
use crate::groups::{ChangeParked, GroupReport, GroupStatus, ListGroups, ParkedAction};

pub(super) const EXAMPLES: &str = "\
Examples:
  event-store group list
  event-store group show shipping
  event-store group replay shipping --stream '$ce-order'";

/// An operation on consumer groups.
#[derive(Subcommand, Clone, Debug)]
pub(crate) enum Action {
    /// List groups with their status, lag and number of parked events
    List(List),
    /// Show the progress, settings and consumers of a group
    Show(One),
    /// Deliver the parked events of a group again
    Replay(Parked),
    /// Discard the parked events of a group; the events stay in their streams
    Truncate(Parked),
}

#[derive(Args, Clone, Debug)]
pub(crate) struct List {
    /// List only the groups on this stream, or on `$all`
    #[arg(long)]
    stream: Option<String>,
    /// Print a JSON object instead of a table
    #[arg(long)]
    json: bool,
    #[command(flatten)]
    node: Node,
}

#[derive(Args, Clone, Debug)]
pub(crate) struct One {
    /// The group's name
    group: String,
    /// The group's stream, or `$all`; needed only if several groups have this name
    #[arg(long)]
    stream: Option<String>,
    /// Print a JSON object instead of text
    #[arg(long)]
    json: bool,
    #[command(flatten)]
    node: Node,
}

#[derive(Args, Clone, Debug)]
pub(crate) struct Parked {
    /// Maximum number of parked events, starting with the oldest [default: all]
    #[arg(long, value_name = "EVENTS", value_parser = clap::value_parser!(u64).range(1..))]
    limit: Option<u64>,
    #[command(flatten)]
    target: One,
}

impl Action {
    pub(super) async fn run(self) -> Result<String, SubcommandError> {
        match self {
            Action::List(list) => list.run().await,
            Action::Show(one) => one.show().await,
            Action::Replay(parked) => parked.run(ParkedAction::Replay).await,
            Action::Truncate(parked) => parked.run(ParkedAction::Truncate).await,
        }
    }
}

async fn fetch(channel: &Channel, call: ListGroups) -> Result<Vec<GroupReport>, SubcommandError> {
    let groups = call.collect(|call| admin::send(channel.clone(), call)).await;
    Ok(groups.map_err(|status| error_message(&status))?)
}

impl List {
    async fn run(self) -> Result<String, SubcommandError> {
        let channel = connect(&self.node).await?;
        let groups =
            fetch(&channel, ListGroups { stream: self.stream.clone(), ..ListGroups::default() }).await?;
        if self.json {
            return Ok(json!({ "groups": groups }).to_string());
        }
        if groups.is_empty() {
            return Ok(format!("there are no groups{}", on_stream(self.stream.as_deref())));
        }
        let headings = ["GROUP", "STREAM", "STATUS", "LAG", "IN FLIGHT", "PARKED", "CONSUMERS", "EVENTS/S"];
        let row = |group: &GroupReport| {
            vec![
                group.group.clone(),
                group.stream.clone(),
                status(group),
                lag(group),
                group.in_flight.to_string(),
                group.parked.to_string(),
                group.consumers.len().to_string(),
                group.events_per_second.to_string(),
            ]
        };
        Ok(node::table(&headings, &groups.iter().map(row).collect::<Vec<_>>()))
    }
}

impl One {
    /// Finds the consumer group that the command line names. Fails unless exactly one group matches.
    async fn find(&self, channel: &Channel) -> Result<GroupReport, SubcommandError> {
        let call = ListGroups { stream: self.stream.clone(), group: Some(self.group.clone()), after: None };
        let mut groups = fetch(channel, call).await?;
        let name = &self.group;
        if groups.len() > 1 {
            let streams: Vec<&str> = groups.iter().map(|group| &group.stream[..]).collect();
            let streams = streams.join(", ");
            return Err(SubcommandError::usage(format!(
                "several streams have a group `{name}`; choose one with --stream: {streams}"
            )));
        }
        groups.pop().ok_or_else(|| {
            let place = on_stream(self.stream.as_deref());
            format!("there is no group `{name}`{place}; `event-store group list` shows all groups").into()
        })
    }

    async fn show(self) -> Result<String, SubcommandError> {
        let group = self.find(&connect(&self.node).await?).await?;
        if self.json {
            return Ok(json!(group).to_string());
        }
        let line = |(label, value): (&str, String)| format!("{label:<15}{}", printable(&value));
        let lines: Vec<String> = details(&group).into_iter().map(line).collect();
        Ok(format!("{}\n\n{}", lines.join("\n"), consumers(&group)))
    }
}

impl Parked {
    async fn run(self, action: ParkedAction) -> Result<String, SubcommandError> {
        let channel = connect(&self.target.node).await?;
        let group = self.target.find(&channel).await?;
        let call = ChangeParked { id: GroupId::new(&group.stream, &group.group), action, limit: self.limit };
        let count = admin::send(channel, call).await.map_err(|status| error_message(&status))?;
        if self.target.json {
            return Ok(json!({ "stream": group.stream, "group": group.group, "events": count }).to_string());
        }

        let events = if count == 1 { "1 parked event".to_owned() } else { format!("{count} parked events") };
        let result = match action {
            _ if count == 0 => "no events are parked".to_owned(),
            ParkedAction::Truncate => format!("discarded {events}"),
            ParkedAction::Replay if group.consumers.is_empty() => {
                format!("{events} will be replayed when a consumer connects")
            }
            ParkedAction::Replay => format!("replaying {events}"),
        };
        Ok(format!("{}: {result}", printable(&group.group)))
    }
}

fn on_stream(stream: Option<&str>) -> String {
    stream.map_or_default(|stream| format!(" on `{}`", printable(stream)))
}

fn status(group: &GroupReport) -> String {
    let status = match group.status {
        GroupStatus::Live => "live",
        GroupStatus::Behind => "behind",
        GroupStatus::Unreadable => "unreadable",
    };
    let mut parts = vec![status];
    if group.replaying > 0 {
        parts.push("replaying");
    }
    if group.access_denied.is_some() {
        parts.push("access denied");
    }
    parts.join(", ")
}

fn lag(group: &GroupReport) -> String {
    match group.lag {
        None => "unknown".to_owned(),
        Some(lag) if group.lag_is_exact => lag.to_string(),
        Some(lag) => format!("at most {lag}"),
    }
}

/// The labels and values of `group show`.
fn details(group: &GroupReport) -> Vec<(&'static str, String)> {
    let settings = &group.settings;
    let unit = if group.is_of_all() { "position" } else { "revision" };
    let place = |place: Option<u64>| place.map_or("none".to_owned(), |place| format!("{unit} {place}"));
    let timeout =
        if settings.timeout_ms == 0 { "none".to_owned() } else { format!("{} ms", settings.timeout_ms) };

    let mut details = vec![("group", group.group.clone()), ("stream", group.stream.clone())];
    details.extend(group.filter.clone().map(|filter| ("filter", filter)));
    details.extend([
        ("strategy", group.strategy_name().to_owned()),
        ("timeout", timeout),
        ("max retries", settings.max_retries.to_string()),
        ("checkpoint", place(group.checkpoint)),
        ("last event", place(group.last_event)),
        ("status", status(group)),
        ("lag", lag(group)),
        ("in flight", group.in_flight.to_string()),
        ("parked", group.parked.to_string()),
    ]);
    if let Some(seconds) = group.oldest_parked_seconds {
        let reason = group.oldest_parked_reason.as_deref().filter(|reason| !reason.is_empty());
        details.push((
            "oldest parked",
            format!("{} ago: {}", age(seconds), reason.unwrap_or("no reason given")),
        ));
    }
    if let Some(denial) = &group.access_denied {
        let stream = match &denial.stream {
            Some(stream) => format!("`{stream}`"),
            None => "a stream that is hidden from you too; an admin can see its name".to_owned(),
        };
        details.push(("access denied", format!("user `{}` may not read {stream}", denial.user)));
    }
    details
}

fn age(seconds: u64) -> String {
    match seconds {
        0..120 => format!("{seconds} s"),
        120..7200 => format!("{} min", seconds / 60),
        7200..172_800 => format!("{} h", seconds / 3600),
        _ => format!("{} days", seconds / 86_400),
    }
}

fn consumers(group: &GroupReport) -> String {
    if group.consumers.is_empty() {
        return "no consumers are connected".to_owned();
    }
    let mut rows = Vec::new();
    for consumer in &group.consumers {
        rows.push(vec![
            if consumer.name.is_empty() { "-".to_owned() } else { consumer.name.clone() },
            if consumer.address.is_empty() { "-".to_owned() } else { consumer.address.clone() },
            consumer.in_flight.to_string(),
            consumer.available_slots.to_string(),
            consumer.delivered.to_string(),
            consumer.events_per_second.to_string(),
        ]);
    }
    node::table(&["CONSUMER", "ADDRESS", "IN FLIGHT", "FREE SLOTS", "DELIVERED", "EVENTS/S"], &rows)
}
