//! Append requests, and the validation that doesn't depend on the store's state.

use std::collections::BTreeSet;

use bytes::Bytes;

use crate::event::{EventId, NewEvent};
use crate::expected::Expected;
use crate::metadata::{Rules, described};
use crate::reply::StoreError;
use crate::store::TOMBSTONE;
use crate::view::View;

/// The longest name of a stream or an event type, in bytes.
pub const MAX_NAME_LENGTH: usize = 4096;

/// Events for one or more streams. Either all of them are appended, or none.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct Append {
    /// One write for each stream.
    pub writes: Vec<Write>,
    /// Preconditions on streams that aren't written: each stream's name and its expected state.
    pub checks: Vec<(Bytes, Expected)>,
}

/// Events for one stream.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Write {
    /// The name of the stream.
    pub stream: Bytes,
    /// The expected state of the stream.
    pub expected: Expected,
    /// The events, in order. Without events, the write only checks the state of the stream.
    pub events: Vec<NewEvent>,
}

/// Why an append is invalid, whatever the state of the store.
#[derive(Clone, PartialEq, Eq, Debug, thiserror::Error)]
pub enum Invalid {
    /// A name is empty, too long, or not UTF-8.
    #[error("the name of a {0} must be 1 to {MAX_NAME_LENGTH} bytes of UTF-8")]
    Name(&'static str),
    /// A name is reserved.
    #[error("{} is reserved: clients cannot use it as a stream or an event type", .0.escape_ascii())]
    Reserved(Bytes),
    /// A stream is named twice.
    #[error("stream {} is named twice", .0.escape_ascii())]
    Twice(Bytes),
    /// Two events have the same ID. Only earlier versions rejected this.
    #[error("two events have the id {0}")]
    SameId(EventId),
    /// An event for a metadata stream does not contain valid metadata.
    #[error("the metadata {0}")]
    Metadata(String),
    /// The append would take too much space in the log.
    #[error("the append has {size} bytes, but the limit is {max}")]
    Size {
        /// The size of the append, in bytes.
        size: usize,
        /// The limit, in bytes.
        max: usize,
    },
}

/// Checks that a stream name or event type is 1 to `MAX_NAME_LENGTH` bytes of UTF-8. `what` labels the name
/// in the error.
fn check_text(what: &'static str, name: &Bytes) -> Result<(), Invalid> {
    let is_good = (1..=MAX_NAME_LENGTH).contains(&name.len()) && str::from_utf8(name).is_ok();
    if is_good { Ok(()) } else { Err(Invalid::Name(what)) }
}

/// Checks the name of a stream that is to be changed.
///
/// # Errors
/// The name is invalid or reserved.
pub fn check_name(stream: &Bytes) -> Result<(), Invalid> {
    check_text("stream", stream)?;
    // Reject names that start with `$$$$`, which would be the metadata of a metadata stream.
    let is_reserved = stream == "$all" || stream == "$$" || stream.starts_with(b"$$$$");
    if is_reserved { Err(Invalid::Reserved(stream.clone())) } else { Ok(()) }
}

/// Checks an event that is to be appended to this stream.
pub(crate) fn check_event(stream: &[u8], event: &NewEvent) -> Result<(), Invalid> {
    check_text("type", &event.kind)?;
    if event.kind == TOMBSTONE {
        return Err(Invalid::Reserved(event.kind.clone()));
    }
    if described(stream).is_some() {
        Rules::parse(&event.data).map_err(Invalid::Metadata)?;
    }
    Ok(())
}

impl Append {
    /// Runs all checks that don't depend on the store's state, including the size limit of `max` bytes. An
    /// append must pass before it enters the log.
    ///
    /// # Errors
    /// The append is invalid.
    pub fn check(&self, max: usize) -> Result<(), Invalid> {
        let mut streams = BTreeSet::new();
        let named =
            self.writes.iter().map(|write| &write.stream).chain(self.checks.iter().map(|(stream, _)| stream));
        for stream in named {
            check_name(stream)?;
            if !streams.insert(stream) {
                return Err(Invalid::Twice(stream.clone()));
            }
        }
        let mut size = streams.iter().map(|stream| 16 + stream.len()).sum::<usize>();
        for write in &self.writes {
            for event in &write.events {
                size += event.size();
                check_event(&write.stream, event)?;
            }
        }
        if size > max { Err(Invalid::Size { size, max }) } else { Ok(()) }
    }

    /// Implements [`Bug::ExpectationBeforeLog`](crate::Bug::ExpectationBeforeLog): checks the expectations
    /// against one node's view, and removes them from the append. They may no longer hold when the append is
    /// applied.
    ///
    /// # Errors
    /// A stream is not in the expected state in this view.
    pub fn checked_before_log(mut self, view: &View) -> Result<Append, StoreError> {
        for (stream, expected) in self.checks.drain(..) {
            view.expect(&stream, expected)?;
        }
        for write in &mut self.writes {
            view.expect(&write.stream, write.expected)?;
            write.expected = Expected::Any;
        }
        Ok(self)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn write(stream: &'static str, kind: &'static str, data: &'static str) -> Write {
        let event = NewEvent { kind: kind.into(), data: data.into(), ..NewEvent::default() };
        Write { stream: stream.into(), expected: Expected::Any, events: vec![event] }
    }

    #[test]
    fn invalid_append_is_rejected_before_the_log() {
        let check = |writes| Append { writes, checks: Vec::new() }.check(1000);
        assert_eq!(check(vec![write("a", "x", ""), write("b", "x", "")]), Ok(()));
        assert_eq!(check(vec![write("", "x", "")]), Err(Invalid::Name("stream")));
        assert_eq!(check(vec![write("a", "", "")]), Err(Invalid::Name("type")));
        assert_eq!(check(vec![write("a", "x", ""), write("a", "x", "")]), Err(Invalid::Twice("a".into())));
        assert_eq!(check(vec![write("$all", "x", "")]), Err(Invalid::Reserved("$all".into())));
        assert_eq!(check(vec![write("$$$$a", "x", "{}")]), Err(Invalid::Reserved("$$$$a".into())));
        let tombstone = check(vec![write("a", "$streamDeleted", "")]);
        assert_eq!(tombstone, Err(Invalid::Reserved("$streamDeleted".into())));
        assert_eq!(check(vec![write("$$a", "$metadata", r#"{"$maxCount":1}"#)]), Ok(()));
        assert!(matches!(check(vec![write("$$a", "$metadata", "{")]), Err(Invalid::Metadata(_))));
        let append = Append { writes: vec![write("a", "x", "")], checks: Vec::new() };
        assert_eq!(append.check(40), Err(Invalid::Size { size: 50, max: 40 }));
    }
}
