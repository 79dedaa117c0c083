//! A simulated system together with the options that `--set` selects.

use cache::placement::Strategy;

use crate::system::System;

/// The name of the cache with the hash ring in a replay file.
const CACHE_RING: &str = "cache-ring";

/// A system and its options.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) struct Variant {
    pub(crate) system: System,
    /// The cache's placement. Other systems have the default.
    pub(crate) placement: Strategy,
}

/// The reason that an option can't be set.
#[derive(Clone, PartialEq, Eq, Debug, thiserror::Error)]
#[non_exhaustive]
pub enum OptionError {
    /// The system has no option of this name.
    #[error("unknown option; the only simulated option is `placement`, for --system cache")]
    UnknownName,
    /// The option doesn't accept this value.
    #[error("the placement must be `balanced` or `ring`")]
    UnknownValue,
}

impl From<System> for Variant {
    fn from(system: System) -> Variant {
        Variant { system, placement: Strategy::default() }
    }
}

impl Variant {
    /// Finds a variant by its name in a replay file.
    pub(crate) fn from_name(name: &str) -> Option<Variant> {
        if name == CACHE_RING {
            return Some(Variant { system: System::Cache, placement: Strategy::Ring });
        }
        System::named(name).map(Variant::from)
    }

    /// Returns the name for a replay file.
    pub(crate) fn name(self) -> &'static str {
        if self.placement == Strategy::Ring { CACHE_RING } else { self.system.name() }
    }

    /// Sets an option.
    pub(crate) fn set(&mut self, name: &str, value: &str) -> Result<(), OptionError> {
        if self.system != System::Cache || name != "placement" {
            return Err(OptionError::UnknownName);
        }
        self.placement = Strategy::from_name(value).ok_or(OptionError::UnknownValue)?;
        Ok(())
    }

    /// Returns the names and values of the options that differ from their defaults.
    pub(crate) fn options(self) -> Vec<(&'static str, &'static str)> {
        if self.placement == Strategy::default() {
            Vec::new()
        } else {
            vec![("placement", self.placement.name())]
        }
    }
}
