//! Prepares the stacks in `tests/stacks`, whose README describes their files.

use std::fs;
use std::process::Command;

use tempfile::TempDir;

use super::{TestImage, command, has_containers, shell};

const STACKS: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/tests/stacks");

/// A temporary copy of a stack, with its own image and project name.
pub(super) struct Fixture {
    pub(super) directory: TempDir,
    pub(super) project: String,
    image: TestImage,
}

impl Fixture {
    /// Copies the named stack and imports its image. Returns `None` if container tests are disabled.
    /// `image_kind` is an argument of `images/import.sh`.
    pub(super) fn new(stack: &str, image_kind: &str) -> Option<Fixture> {
        if !has_containers() {
            return None;
        }
        let project = format!("harness-test-{:x}", rand::random::<u64>());
        let image = TestImage(format!("{project}/{image_kind}"));
        shell(&format!("sh '{STACKS}/images/import.sh' {image_kind} {}", image.0));

        let directory = tempfile::tempdir().unwrap();
        shell(&format!(
            "cd '{}'; cp -R '{STACKS}/{stack}/.' .; if [ -e prepare.sh ]; then sh -e prepare.sh; fi",
            directory.path().display()
        ));
        Some(Fixture { directory, project, image })
    }

    /// The variables that the Compose files use.
    pub(super) fn variables(&self) -> [(&str, &str); 3] {
        [("COMPOSE_PROJECT_NAME", &self.project), ("IMAGE", &self.image.0), ("EXPORTED", "from-the-shell")]
    }

    pub(super) fn harness(&self, flags: &str) -> Command {
        let mut harness = command(self.directory.path(), flags);
        harness.envs(self.variables());
        harness
    }

    pub(super) fn read(&self, name: &str) -> String {
        fs::read_to_string(self.directory.path().join(name)).unwrap_or_else(|error| panic!("{name}: {error}"))
    }
}
