//! Converts the command line that a finding of release 0.1.5 stored into a `CrashCase`.

use crate::{CrashArgs, CrashCase};

impl From<CrashArgs> for CrashCase {
    fn from(args: CrashArgs) -> CrashCase {
        args.case
    }
}
