//! Lets an invariant's program see secrets, without leaving them in the run directory.
//!
//! The recorded history has placeholders, so the program reads a temporary copy with the secrets put back. It
//! may print them, so its output also goes to temporary files, and is redacted afterwards. Only the owner can
//! read these files. A helper process deletes them, even if the harness is killed. A run with retries also
//! needs a copy, in which they are merged.

use std::ffi::OsString;
use std::fs::{self, File};
use std::io::{self, BufRead as _, BufReader, BufWriter, Write as _};
use std::os::unix::process::CommandExt as _;
use std::path::{Path, PathBuf};
use std::process::{Child, Command, Stdio};
use std::sync::Arc;

use nemesis_net::Launch;
use serde_json::Value;

use super::retries::MergedLines;
use crate::folder::create_private;
use crate::settings::secrets::{PREFIX, Secrets};

/// An invariant's program, set up to use temporary unredacted files. Dropping it saves a redacted copy of the
/// output, and deletes those files.
pub(super) struct Unredacted {
    pub(super) launch: Launch,
    /// The path of the history in which secrets have their real values.
    pub(super) history: PathBuf,
    secrets: Arc<Secrets>,
    /// The files for the redacted output.
    outputs: Vec<PathBuf>,
    /// The helper process that deletes the temporary files when its stdin closes. `None` if there are no
    /// temporary files.
    cleaner: Option<Child>,
}

impl Unredacted {
    /// Creates an unredacted copy of `history`, and rewrites `launch` to use it. Does neither if the run has
    /// no secrets or retries.
    pub(super) fn new(
        launch: &Launch,
        history: &Path,
        secrets: &Arc<Secrets>,
        merged: Option<&MergedLines>,
    ) -> io::Result<Unredacted> {
        let mut program = Unredacted {
            launch: launch.clone(),
            history: history.to_owned(),
            secrets: Arc::clone(secrets),
            outputs: Vec::new(),
            cleaner: None,
        };
        if secrets.is_empty() && merged.is_none() {
            return Ok(program);
        }

        // Start the process that deletes the temporary files before creating them, so that a crash can't
        // leave them behind.
        let files = [history, &launch.stdout, &launch.stderr].map(temporary_path);
        program.cleaner = Some(start_cleaner(&files)?);
        let [copy, stdout, stderr] = files;
        write_revealed(history, create_private(&copy)?, secrets, merged)?;
        create_private(&stdout)?;
        create_private(&stderr)?;

        // Point the program at the copy. The history's path may occur inside any argument or environment
        // variable.
        let variables = program.launch.environment.iter_mut().filter_map(|(_, value)| value.as_mut());
        for word in program.launch.arguments.iter_mut().chain(variables) {
            replace_path(word, history, &copy);
        }
        program.history = copy;
        program.launch.stdout = stdout;
        program.launch.stderr = stderr;
        program.outputs = vec![launch.stdout.clone(), launch.stderr.clone()];
        Ok(program)
    }

    /// Redacts a string that the program has printed.
    pub(super) fn redact(&self, text: &str) -> String {
        self.secrets.concealed_output(text)
    }

    fn save(&self, output: &Path) -> io::Result<()> {
        let printed = fs::read(temporary_path(output))?;
        let redacted = self.redact(&String::from_utf8_lossy(&printed));
        File::options().append(true).create(true).open(output)?.write_all(redacted.as_bytes())
    }
}

impl Drop for Unredacted {
    fn drop(&mut self) {
        for output in &self.outputs {
            if let Err(error) = self.save(output) {
                tracing::warn!("{}: {error}", output.display());
            }
        }
        if let Some(cleaner) = &mut self.cleaner {
            // `wait` closes the cleaner's stdin, which makes it delete the files and exit.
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

fn start_cleaner(files: &[PathBuf]) -> io::Result<Child> {
    let mut command = Command::new("/bin/sh");
    command.args(["-c", r#"read -r line; command -p rm -f -- "$@""#, "cleaner"]).args(files);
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
