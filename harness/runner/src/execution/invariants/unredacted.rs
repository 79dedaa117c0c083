//! Lets an invariant's program see secrets, without leaving them in the run directory.
//!
//! The recorded history has placeholders, so the program reads a temporary copy with the secrets put back.
//! Only the owner can read that copy. A helper process deletes it, even if the harness is killed. A run with
//! retries also needs a copy, in which they are merged.

use std::ffi::OsString;
use std::fs::File;
use std::io::{self, BufRead as _, BufReader, BufWriter, Write as _};
use std::os::unix::process::CommandExt as _;
use std::path::{Path, PathBuf};
use std::process::{Child, Command, Stdio};
use std::sync::Arc;

use nemesis_net::Launch;
use serde_json::Value;

use super::retries::MergedLines;
use crate::capture::Capture;
use crate::cluster::programs::Programs;
use crate::directory::create_private;
use crate::logs::quotes::last_line;
use crate::settings::secrets::{PREFIX, Secrets};

/// An invariant's program, set up to read an unredacted copy of the history. Dropping it deletes the copy.
pub(super) struct Unredacted {
    pub(super) launch: Launch,
    /// The path of the history in which secrets have their real values.
    pub(super) history: PathBuf,
    secrets: Arc<Secrets>,
    pub(super) programs: Programs,
    /// The helper process that deletes the copy when its stdin closes. `None` if there is no copy.
    cleaner: Option<Child>,
}

impl Unredacted {
    /// Creates an unredacted copy of `history`, and rewrites `launch` to use it. Does neither if the run has
    /// no secrets or retries.
    pub(super) fn new(
        launch: &Launch,
        history: &Path,
        secrets: &Arc<Secrets>,
        output: &Capture,
        merged: Option<&MergedLines>,
    ) -> io::Result<Unredacted> {
        // Bring the output files up to date, because the program may read the nodes' logs.
        output.flush();
        for path in [&launch.stdout, &launch.stderr] {
            // Keep only the latest attempt's output, so that an earlier verdict isn't mistaken for a new one.
            let transcript = output.transcript(path);
            transcript.clear();
            transcript.set_strict();
        }
        let mut program = Unredacted {
            launch: launch.clone(),
            history: history.to_owned(),
            secrets: Arc::clone(secrets),
            programs: Programs::new(output.clone()),
            cleaner: None,
        };
        if secrets.is_empty() && merged.is_none() {
            return Ok(program);
        }

        // Start the process that deletes the copy before creating it, so that a crash can't leave it behind.
        let copy = temporary_path(history);
        program.cleaner = Some(start_cleaner(&copy)?);
        write_revealed(history, create_private(&copy)?, secrets, merged)?;

        // Point the program at the copy. The history's path may occur inside any argument or environment
        // variable.
        let variables = program.launch.environment.iter_mut().filter_map(|(_, value)| value.as_mut());
        for word in program.launch.arguments.iter_mut().chain(variables) {
            replace_path(word, history, &copy);
        }
        program.history = copy;
        Ok(program)
    }

    /// Redacts a string that the program has printed.
    pub(super) fn redact(&self, text: &str) -> String {
        self.secrets.concealed_output(text)
    }

    /// Returns the last line that the program has printed to this file, without redacting it.
    pub(super) fn last_line(&self, file: &Path) -> Option<String> {
        last_line(&self.programs.output.transcript(file))
    }
}

impl Drop for Unredacted {
    fn drop(&mut self) {
        if let Some(cleaner) = &mut self.cleaner {
            // `wait` closes the cleaner's stdin, which makes it delete the copy and exit.
            drop(cleaner.wait());
        }
    }
}

/// Returns the path for a file's unredacted copy. The copy stays in the same directory, because a program may
/// look for other files next to the history.
fn temporary_path(path: &Path) -> PathBuf {
    let mut name = OsString::from("unredacted-");
    name.push(path.file_name().unwrap_or_default());
    path.with_file_name(name)
}

fn start_cleaner(file: &Path) -> io::Result<Child> {
    let mut command = Command::new("/bin/sh");
    command.args(["-c", r#"read -r line; command -p rm -f -- "$@""#, "cleaner"]).arg(file);
    command.stdin(Stdio::piped()).stdout(Stdio::null()).stderr(Stdio::null());
    // Give the cleaner its own process group, so that Ctrl-C doesn't kill it.
    command.process_group(0).spawn()
}

fn write_revealed(
    history: &Path,
    copy: File,
    secrets: &Secrets,
    merged: Option<&MergedLines>,
) -> io::Result<()> {
    let mut copy = BufWriter::new(copy);
    for line in BufReader::new(File::open(history)?).lines() {
        let line = line?;
        if line.contains(PREFIX) || merged.is_some() {
            let mut value: Value = serde_json::from_str(&line)?;
            if let Some(merged) = merged {
                let Some(rewritten) = merged.rewrite(value) else { continue };
                value = rewritten;
            }
            secrets.reveal(&mut value);
            writeln!(copy, "{value}")?;
        } else {
            writeln!(copy, "{line}")?;
        }
    }
    copy.flush()
}

fn replace_path(word: &mut OsString, from: &Path, to: &Path) {
    if let Some(text) = word.to_str() {
        *word = text.replace(&*from.to_string_lossy(), &to.to_string_lossy()).into();
    }
}
