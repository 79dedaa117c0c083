//! The flags that choose what a power failure can leave.

use clap::{Args, ValueEnum};
use faulty_disk::model::{NameModel, Rules, Sector};

/// The flags of the crash model.
#[derive(Args, Clone, Copy, Debug)]
pub struct CrashModelArgs {
    /// When new, renamed and removed files become durable
    #[arg(long, value_name = "MODEL", value_enum, default_value_t = Names::Journal)]
    crash_model: Names,

    /// The unit that the disk writes atomically, in bytes
    #[arg(long, value_name = "BYTES", value_enum, default_value_t = Bytes::Page)]
    sector: Bytes,
}

#[derive(ValueEnum, Clone, Copy, Debug)]
enum Names {
    /// As with ext4 and XFS: they survive in order, and a sync commits them up to the last one that concerns its file
    Journal,
    /// Only what POSIX promises: they survive independently, and only a sync of their folder commits them
    Posix,
}

#[derive(ValueEnum, Clone, Copy, Debug)]
enum Bytes {
    #[value(name = "512")]
    Small,
    #[value(name = "4096")]
    Page,
}

impl CrashModelArgs {
    /// The model that these flags choose.
    pub fn rules(&self) -> Rules {
        let mut rules = Rules::default();
        rules.names = match self.crash_model {
            Names::Journal => NameModel::Journal,
            Names::Posix => NameModel::Posix,
        };
        rules.sector = match self.sector {
            Bytes::Small => Sector::Small,
            Bytes::Page => Sector::Page,
        };
        rules
    }
}
