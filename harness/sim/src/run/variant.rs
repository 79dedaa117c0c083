//! A simulated system together with the options that `--set` selects.

use cache::placement::Strategy;

use crate::system::System;

/// The way in which the cache distributes its keys.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub enum Placement {
    /// Each node gets a similar number of shards.
    #[default]
    Balanced,
    /// Shards are placed on a consistent-hashing ring.
    Ring,
    /// All keys are in one shard.
    Unsharded,
}

/// A system and its options.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) struct Variant {
    pub(crate) system: System,
    /// The way in which the cache distributes its keys. Always the default for other systems.
    pub(crate) placement: Placement,
}

/// The reason that an option can't be set.
#[derive(Clone, PartialEq, Eq, Debug, thiserror::Error)]
pub enum OptionError {
    /// The system has no option of this name.
    #[error("unknown option; the only simulated options are `placement` and `unsharded`, for --system cache")]
    UnknownName,
    /// The option doesn't accept this value.
    #[error("the placement must be `balanced` or `ring`")]
    UnknownValue,
    /// The option needs a boolean value.
    #[error("the value must be `true` or `false`")]
    NotBoolean,
    /// Both the ring and the unsharded mode were selected.
    #[error("placement=ring can't be combined with unsharded=true")]
    UnshardedRing,
}

impl From<System> for Variant {
    fn from(system: System) -> Variant {
        Variant { system, placement: Placement::default() }
    }
}

impl Variant {
    /// Finds a variant by its name in a replay file.
    pub(crate) fn from_name(name: &str) -> Option<Variant> {
        let caches = [Placement::Ring, Placement::Unsharded]
            .map(|placement| Variant { system: System::Cache, placement });
        caches
            .into_iter()
            .find(|cache| cache.name() == name)
            .or_else(|| System::named(name).map(Variant::from))
    }

    /// Returns the name that identifies this variant in a replay file.
    pub(crate) fn name(self) -> &'static str {
        match self.placement {
            Placement::Balanced => self.system.name(),
            Placement::Ring => "cache-ring",
            Placement::Unsharded => "cache-unsharded",
        }
    }

    /// Applies `--set name=value`. Only the cache has options: `placement` and `unsharded`.
    pub(crate) fn with_option(self, name: &str, value: &str) -> Result<Variant, OptionError> {
        let mut is_ring = self.placement == Placement::Ring;
        let mut is_unsharded = self.placement == Placement::Unsharded;
        match (self.system, name) {
            (System::Cache, "placement") => {
                is_ring = Strategy::from_name(value).ok_or(OptionError::UnknownValue)? == Strategy::Ring;
            }
            (System::Cache, "unsharded") => {
                is_unsharded = match value {
                    "true" | "yes" | "on" => true,
                    "false" | "no" | "off" => false,
                    _ => return Err(OptionError::NotBoolean),
                };
            }
            _ => return Err(OptionError::UnknownName),
        }
        let placement = match (is_ring, is_unsharded) {
            (false, false) => Placement::Balanced,
            (true, false) => Placement::Ring,
            (false, true) => Placement::Unsharded,
            (true, true) => return Err(OptionError::UnshardedRing),
        };
        Ok(Variant { placement, ..self })
    }

    /// Returns the names and values of the options that differ from their defaults.
    pub(crate) fn options(self) -> Vec<(&'static str, &'static str)> {
        match self.placement {
            Placement::Balanced => Vec::new(),
            Placement::Ring => vec![("placement", "ring")],
            Placement::Unsharded => vec![("unsharded", "true")],
        }
    }
}
