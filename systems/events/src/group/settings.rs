//! The ID, filter and settings that define a consumer group. These types are stored as JSON in the log and in
//! snapshots.

use std::fmt;

use bytes::Bytes;
use serde::{Deserialize, Serialize};

use super::STREAM_PREFIX;
use crate::append::MAX_NAME_LENGTH;
use crate::cursor::Source;
use crate::filter::{BadFilter, Field, Filter};

/// The name of the source that has all events.
const ALL: &str = "$all";
/// The largest filter of a group, in bytes. Every node keeps it in memory.
const MAX_FILTER: usize = 8 << 10;

/// Identifies a group by its source and name. Groups on different sources may have the same name.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Hash, Debug, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct GroupId {
    /// The name of a stream, or `$all`.
    pub source: String,
    /// The name of the group.
    pub name: String,
}

impl GroupId {
    /// Creates the ID of the group `name` on `source`, which is a stream name or `$all`.
    pub fn new(source: impl Into<String>, name: impl Into<String>) -> GroupId {
        GroupId { source: source.into(), name: name.into() }
    }

    /// Returns the source that the group reads.
    pub fn source(&self) -> Source {
        if self.source == ALL { Source::All } else { Source::Stream(self.source.clone().into()) }
    }

    /// The stream that has links to the parked events.
    pub fn parked_stream(&self) -> Bytes {
        format!("{STREAM_PREFIX}{self}-parked").into()
    }
}

impl fmt::Display for GroupId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}::{}", self.source, self.name)
    }
}

/// Where a group begins.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug, Serialize, Deserialize)]
pub enum Start {
    /// The group starts with the event at this position (in `$all`) or revision (in a stream).
    At(u64),
    /// After the events that exist when the group is created.
    End,
}

/// The strategy for choosing which consumer receives an event.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug, Serialize, Deserialize)]
pub enum Strategy {
    /// The consumer that has been connected longest, among those with a free slot.
    DispatchToSingle,
    /// Each consumer in turn.
    RoundRobin,
    /// The same consumer for all events of a stream.
    Pinned,
    /// The same consumer for all events with the same `$correlationId` in their metadata.
    PinnedByCorrelation,
}

/// The settings of a group, which can be updated.
#[derive(Clone, PartialEq, Eq, Hash, Debug, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct GroupSettings {
    /// Where the group starts reading. Changing this setting has no effect once the group has a checkpoint.
    pub start: Start,
    /// Whether consumers get the targets of links.
    pub resolves_links: bool,
    /// Which consumer gets an event.
    pub strategy: Strategy,
    /// How long a consumer has to ack or nack an event, in milliseconds. 0 means no limit.
    pub timeout_ms: u32,
    /// The maximum number of times that an event is retried before it is parked.
    pub max_retries: u32,
    /// The maximum delay between finishing an event and writing a checkpoint, in milliseconds.
    pub checkpoint_after_ms: u32,
    /// The number of finished events that triggers a checkpoint without waiting for `checkpoint_after_ms`.
    pub max_checkpoint_count: u32,
    /// How many consumers may be connected; 0 for no limit.
    pub max_consumers: u32,
    /// True to include consumers' response times in the statistics.
    pub measures_times: bool,
    /// For a group on `$all` that has only skipped events, the number of skipped events that triggers a
    /// checkpoint.
    pub min_checkpoint_count: u32,
    /// The number of waiting events above which the group is reported as behind. The name comes from
    /// `KurrentDB`, and doesn't refer to a buffer here.
    pub live_buffer_size: u32,
    /// A `KurrentDB` setting that is stored and reported to clients, but doesn't affect delivery.
    pub history_buffer_size: u32,
    /// A `KurrentDB` setting that is stored and reported to clients, but doesn't affect delivery.
    pub read_batch_size: u32,
}

impl Default for GroupSettings {
    /// The defaults of the clients of `KurrentDB`.
    fn default() -> GroupSettings {
        GroupSettings {
            start: Start::End,
            resolves_links: false,
            strategy: Strategy::RoundRobin,
            timeout_ms: 30_000,
            max_retries: 10,
            checkpoint_after_ms: 2000,
            max_checkpoint_count: 1000,
            max_consumers: 0,
            measures_times: false,
            min_checkpoint_count: 10,
            live_buffer_size: 500,
            history_buffer_size: 500,
            read_batch_size: 20,
        }
    }
}

/// An uncompiled event filter: the prefixes or regular expression that a client sent.
#[derive(Clone, PartialEq, Eq, Hash, Debug, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct FilterText {
    is_of_types: bool,
    expression: String,
    prefixes: Vec<String>,
}

impl FilterText {
    /// Creates a filter for events whose `field` starts with one of `prefixes`. If `prefixes` is empty, the
    /// field must match the regular `expression` instead.
    pub fn new(field: Field, expression: String, prefixes: Vec<String>) -> FilterText {
        FilterText { is_of_types: field == Field::Type, expression, prefixes }
    }

    /// Compiles the filter. A stream name prefix that starts with `$idx-`, such as `$idx-ce-order`, selects
    /// an index.
    ///
    /// # Errors
    /// The expression is invalid, or the index does not exist.
    pub fn compile(&self) -> Result<Filter, BadFilter> {
        let field = if self.is_of_types { Field::Type } else { Field::Stream };
        let index = self.prefixes.iter().find(|prefix| prefix.starts_with("$idx-"));
        match index {
            Some(index) if field == Field::Stream => Filter::index(index, self.prefixes.len()),
            _ if self.prefixes.is_empty() => Filter::expression(field, &self.expression),
            _ => Ok(Filter::prefixes(field, self.prefixes.iter().cloned().map(Bytes::from).collect())),
        }
    }

    fn size(&self) -> usize {
        self.expression.len() + self.prefixes.iter().map(|prefix| 8 + prefix.len()).sum::<usize>()
    }
}

impl fmt::Display for FilterText {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let field = if self.is_of_types { "type" } else { "stream" };
        if self.prefixes.is_empty() {
            write!(f, "{field} matches {}", self.expression)
        } else {
            write!(f, "{field} starts with {}", self.prefixes.join(" or "))
        }
    }
}

/// The client-supplied definition of a group: its ID, filter and settings.
#[derive(Clone, PartialEq, Eq, Hash, Debug, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Definition {
    /// The group's name, and the stream that it reads.
    pub id: GroupId,
    /// An optional event filter, for a group on `$all`. It can't be changed after the group is created.
    pub filter: Option<FilterText>,
    /// The group's delivery and checkpoint settings.
    pub settings: GroupSettings,
}

/// Why a group cannot be created.
#[derive(Clone, PartialEq, Eq, Debug, thiserror::Error)]
pub enum InvalidGroup {
    /// The group name or the stream name is empty.
    #[error("a group needs a name and a stream")]
    Unnamed,
    /// The group name and stream name are too long to form the name of the group's parked stream.
    #[error("the names of a group and its stream are limited to {0} bytes in total")]
    LongNames(usize),
    /// The filter is too large.
    #[error("the filter of a group is limited to {MAX_FILTER} bytes")]
    LongFilter,
    /// The filter is invalid.
    #[error(transparent)]
    Filter(#[from] BadFilter),
}

impl Definition {
    /// A group without a filter.
    pub fn new(id: GroupId, settings: GroupSettings) -> Definition {
        Definition { id, filter: None, settings }
    }

    /// Checks everything that does not depend on the state of the store. Only a definition that passes may
    /// enter the log.
    ///
    /// # Errors
    /// The definition is invalid.
    pub fn check(&self) -> Result<(), InvalidGroup> {
        let GroupId { source, name } = &self.id;
        if source.is_empty() || name.is_empty() {
            return Err(InvalidGroup::Unnamed);
        }
        // The longest derived name, `$$$persistentsubscription-SOURCE::NAME-parked`, must still be a valid
        // stream name.
        let longest = MAX_NAME_LENGTH - GroupId::new("", "").parked_stream().len() - "$$".len();
        if source.len() + name.len() > longest {
            return Err(InvalidGroup::LongNames(longest));
        }
        if let Some(filter) = &self.filter {
            if filter.size() > MAX_FILTER {
                return Err(InvalidGroup::LongFilter);
            }
            filter.compile()?;
        }
        Ok(())
    }
}
