//! Compatibility with release 0.1.5, whose findings stored a command line instead of a `CrashCase`.

use frontend::exit::Refusal;
use frontend::recheck::{SavedFinding, Variations};

use crate::{CrashArgs, CrashCase};

impl From<CrashArgs> for CrashCase {
    fn from(args: CrashArgs) -> CrashCase {
        args.case
    }
}

#[doc(hidden)]
impl CrashArgs {
    pub fn variations(self, _argv: &[String], saved: &SavedFinding) -> Result<Box<dyn Variations>, Refusal> {
        self.case.variations(&self.out, saved)
    }
}
