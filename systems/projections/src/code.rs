//! Projections that are written in Rust, for programs that embed the event store.

use std::collections::BTreeMap;
use std::fmt;
use std::sync::Arc;

use events::Event;

use crate::changes::Changes;

/// A projection that is written in Rust.
///
/// It must be deterministic, because every node runs it independently and replays events after a restart.
pub trait Projection: Send + Sync + 'static {
    /// Records the effects of an event in `changes`.
    ///
    /// # Errors
    /// The event cannot be applied. The projection stops before that event.
    fn apply(&self, event: &Event, changes: &mut Changes<'_>) -> Result<(), String>;

    /// Converts an event from an old schema version before it is passed to [`apply`](Projection::apply).
    /// Returns `None` if the event already has the current version.
    ///
    /// # Errors
    /// The event cannot be converted. The projection stops before that event.
    fn upcast(&self, event: &Event) -> Result<Option<Event>, String> {
        let _ = event;
        Ok(None)
    }
}

/// A program's Rust projections, by name. A definition selects one with `code = "NAME"`.
///
/// If you change what a projection computes, give it a new name, such as `orders-2`. Otherwise nodes with the
/// old and the new program have different states.
#[derive(Clone, Default)]
pub struct Codes(BTreeMap<String, Code>);

impl Codes {
    /// Adds a projection.
    #[must_use]
    pub fn with(mut self, name: &str, projection: impl Projection) -> Codes {
        self.0.insert(name.to_owned(), Code(Arc::new(projection)));
        self
    }

    pub(crate) fn get(&self, name: &str) -> Option<&Code> {
        self.0.get(name)
    }
}

impl fmt::Debug for Codes {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_set().entries(self.0.keys()).finish()
    }
}

/// A shared handle to a projection that is written in Rust.
#[derive(Clone)]
pub(crate) struct Code(pub(crate) Arc<dyn Projection>);

impl fmt::Debug for Code {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("Code")
    }
}
