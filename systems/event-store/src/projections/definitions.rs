//! Reads projection definitions, and protects the streams that projections own from client writes.

use std::collections::BTreeSet;
use std::sync::{Arc, Mutex, PoisonError};

use events::{Archive, Damaged, Files, View};
use projections::registry::STREAM;
use projections::{Registry, Version};

use crate::errors::Error;
use crate::files::Job;

/// The names of the streams into which projections emit events. Clones share the set.
#[derive(Clone, Debug, Default)]
pub(crate) struct Outputs(Arc<Mutex<BTreeSet<String>>>);

impl Outputs {
    /// Replaces the set with the registry's output streams.
    pub(super) fn update(&self, registry: &Registry) {
        let emitting = registry.versions().filter(|version| version.definition.emits());
        *self.0.lock().unwrap_or_else(PoisonError::into_inner) = emitting.map(Version::output).collect();
    }

    /// Rejects client writes to reserved streams:
    ///
    /// - `$idx-` streams, because they are computed, so a write couldn't be read back.
    /// - `$projections` and its metadata, because a write could corrupt or hide definitions.
    /// - The output streams of projections, because an unexpected event there stops the projection.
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
