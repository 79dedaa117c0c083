//! The streams of projections: their definitions, and the events that they emit.

use std::collections::BTreeSet;
use std::sync::{Arc, Mutex, PoisonError};

use events::{Archive, Damaged, Files, View};
use projections::registry::STREAM;
use projections::{Registry, Version};

use crate::errors::Error;
use crate::files::Job;

/// The output streams of all projections. Clones share them.
#[derive(Clone, Debug, Default)]
pub(crate) struct Outputs(Arc<Mutex<BTreeSet<String>>>);

impl Outputs {
    /// Replaces them by those of a registry.
    pub(super) fn update(&self, registry: &Registry) {
        let emitting = registry.versions().filter(|version| version.definition.emits());
        *self.0.lock().unwrap_or_else(PoisonError::into_inner) = emitting.map(Version::output).collect();
    }

    /// Refuses changes by clients of indexes, which they could not read, and of streams that are only for projections. All nodes rely on the definitions, and their
    /// metadata could hide some. An event from elsewhere in an output stream stops the projection.
    pub(crate) fn check_client(&self, stream: &[u8]) -> Result<(), Error> {
        let name = String::from_utf8_lossy(stream);
        let described = name.strip_prefix("$$").unwrap_or(&name);
        if described.starts_with("$idx-") {
            let why = "streams whose names begin with `$idx-` are indexes, which cannot be changed";
            return Err(Error::Request(why.to_owned()));
        }
        if described == STREAM {
            let why = "this stream can only be changed through the service events.v1.Projections";
            return Err(Error::Request(format!("{name}: {why}")));
        }
        if self.0.lock().unwrap_or_else(PoisonError::into_inner).contains(&*name) {
            let why = "this stream is the output of a projection, and only that projection can write to it";
            return Err(Error::Request(format!("{name}: {why}")));
        }
        Ok(())
    }
}

/// The operation that finds out which projections exist.
#[derive(Clone)]
pub(super) struct ReadRegistry(pub(super) View);

impl Job for ReadRegistry {
    type Found = Registry;

    fn read(&mut self, archive: &Archive<impl Files>) -> Result<Registry, Damaged> {
        let mut registry = Registry::default();
        registry.update(&self.0, archive)?;
        Ok(registry)
    }
}
