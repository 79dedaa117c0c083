//! The `--crash-model` and `--sector` flags, which define the disk states that a power failure can leave.

use clap::{Args, ValueEnum};
use faulty_disk::model::{NameModel, Rules, Sector};
use serde::{Deserialize, Serialize};

/// The flags of the crash model.
#[derive(Args, Clone, Copy, Default, PartialEq, Debug, Serialize, Deserialize)]
#[serde(default, rename_all = "kebab-case")]
pub struct CrashModelArgs {
    /// When created, renamed and removed files become durable [default: journal]
    #[arg(long, value_name = "MODEL", value_enum)]
    crash_model: Option<Names>,

    /// The unit that the disk writes atomically, in bytes [default: 4096]
    #[arg(long, value_name = "BYTES", value_enum)]
    sector: Option<Bytes>,
}

#[derive(ValueEnum, Clone, Copy, PartialEq, Debug, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
enum Names {
    /// As in ext4 and XFS: these changes survive in order, and syncing a file commits all of them up to its
    /// own last change
    Journal,
    /// Only what POSIX guarantees: these changes survive independently, and only a sync of their directory
    /// commits them
    Posix,
}

#[derive(ValueEnum, Clone, Copy, PartialEq, Debug, Serialize, Deserialize)]
enum Bytes {
    #[value(name = "512")]
    #[serde(rename = "512")]
    Small,
    #[value(name = "4096")]
    #[serde(rename = "4096")]
    Page,
}

impl CrashModelArgs {
    /// Returns these flags with `--sector` set.
    #[must_use]
    pub fn with_sector(self, sector: Sector) -> CrashModelArgs {
        let bytes = if sector == Sector::Small { Bytes::Small } else { Bytes::Page };
        CrashModelArgs { sector: Some(bytes), ..self }
    }

    /// Returns a copy with `--crash-model posix` if `is_posix` is true, and with the default model otherwise.
    #[must_use]
    pub fn with_posix(self, is_posix: bool) -> CrashModelArgs {
        CrashModelArgs { crash_model: is_posix.then_some(Names::Posix), ..self }
    }

    /// The model that these flags choose.
    pub fn rules(&self) -> Rules {
        let names = match self.crash_model.unwrap_or(Names::Journal) {
            Names::Journal => NameModel::Journal,
            Names::Posix => NameModel::Posix,
        };
        let sector = match self.sector.unwrap_or(Bytes::Page) {
            Bytes::Small => Sector::Small,
            Bytes::Page => Sector::Page,
        };
        Rules { sector, names }
    }
}
