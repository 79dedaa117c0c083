//! Adapters for programs that were written against release 0.1.5.

use std::path::Path;

use frontend::exit::Refusal;
use frontend::recheck::{SavedFinding, Variations};

use crate::{ChallengeArgs, CourseArgs, MaelstromArgs, seeds};

type VariationsResult = Result<Box<dyn Variations>, Refusal>;

#[doc(hidden)]
impl MaelstromArgs {
    pub fn variations(self, argv: &[String], directory: &Path, saved: &SavedFinding) -> VariationsResult {
        seeds::variations(&self.into_case(argv)?, directory, saved)
    }
}

#[doc(hidden)]
impl ChallengeArgs {
    pub fn variations(&self, argv: &[String], directory: &Path, saved: &SavedFinding) -> VariationsResult {
        seeds::variations(&self.to_case(argv), directory, saved)
    }
}

#[doc(hidden)]
impl CourseArgs {
    pub fn variations(&self, argv: &[String], directory: &Path, saved: &SavedFinding) -> VariationsResult {
        seeds::variations(&self.to_case(argv), directory, saved)
    }
}
