//! Transcripts: commands with their whole output, as a user sees it.
//!
//! Each test compares its transcript with a `.txt` file in `expected/`. In those files, `[..]` matches any
//! text within a line. After a deliberate change, run the tests with `SNAPSHOTS=overwrite` and review the
//! difference. No transcript starts a cluster: summaries of real runs are rendered from the results in
//! `stored/`.

mod arguments;
mod bad_input;
mod crash;
mod help;
mod recheck;
mod series;
mod summaries;

use std::fmt::Write as _;
use std::fs;
use std::path::Path;
use std::process::{Command, Stdio};

use snapbox::{Assert, Data};
use tempfile::TempDir;

const DIRECTORY: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/tests/cli/transcripts");

/// A terminal session in a temporary directory.
pub(crate) struct Transcript {
    directory: TempDir,
    text: String,
    records_stderr: bool,
}

impl Transcript {
    pub(crate) fn new() -> Transcript {
        Transcript { directory: tempfile::tempdir().unwrap(), text: String::new(), records_stderr: true }
    }

    /// Leaves out standard error, for commands whose progress lines depend on the speed of the machine.
    pub(crate) fn hide_progress(&mut self) {
        self.records_stderr = false;
    }

    /// The working directory of the commands.
    pub(crate) fn directory(&self) -> &Path {
        self.directory.path()
    }

    /// Creates a file in the working directory.
    pub(crate) fn write(&self, name: &str, content: &str) {
        let path = self.directory().join(name);
        fs::create_dir_all(path.parent().unwrap()).unwrap();
        fs::write(path, content).unwrap();
    }

    /// Runs `harness` with these arguments, which are split as a shell would. Records standard error,
    /// standard output, and the exit code unless it is 0.
    pub(crate) fn run(&mut self, arguments: &str) {
        let mut harness = Command::new(env!("CARGO_BIN_EXE_harness"));
        harness.args(shlex::split(arguments).unwrap()).current_dir(self.directory()).stdin(Stdio::null());
        // Unset `CARGO`, which would turn `harness` into `cargo harness` in the output.
        harness.env_remove("CARGO").env_remove("CLICOLOR_FORCE").env("COLUMNS", "100");
        let output = harness.output().unwrap();

        writeln!(self.text, "$ harness {arguments}").unwrap();
        if self.records_stderr {
            self.text += &String::from_utf8_lossy(&output.stderr);
        }
        self.text += &String::from_utf8_lossy(&output.stdout);
        if !output.status.success() {
            writeln!(self.text, "[exit code {}]", output.status.code().unwrap()).unwrap();
        }
        self.text.push('\n');
    }

    /// Runs `harness` for the files that it writes, and records nothing.
    pub(crate) fn prepare(&mut self, arguments: &str) {
        let length = self.text.len();
        self.run(arguments);
        self.text.truncate(length);
    }

    /// Compares the transcript with `expected/NAME.txt`.
    #[track_caller]
    pub(crate) fn assert_matches(&self, name: &str) {
        let directory = self.directory().canonicalize().unwrap();
        let text = self.text.replace(directory.to_str().unwrap(), "[DIR]");
        let expected = Data::read_from(&Path::new(DIRECTORY).join(format!("expected/{name}.txt")), None);
        Assert::new().action_env("SNAPSHOTS").normalize_paths(false).eq(text, expected);
    }
}
