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
    /// Replaces the set with the registry's output streams.
    pub(super) fn update(&self, registry: &Registry) {
        let emitting = registry.versions().filter(|version| version.definition.emits());
        *self.0.lock().unwrap_or_else(PoisonError::into_inner) = emitting.map(Version::output).collect();
    }

    /// Rejects client writes to indexes and to streams that are reserved for projections.
    ///
    /// A write to an index couldn't be read back. All nodes rely on the definitions stream, and its metadata
    /// could hide definitions. A foreign event in an output stream would stop the projection.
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

/// A job that reads the registry of projections.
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
