//! Runs the Compose command line, so that the harness never has to interpret a Compose file itself.

use std::io::Write as _;
use std::os::unix::process::CommandExt as _;
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};

use itertools::Itertools as _;
use serde_json::Value;

use super::engine::Engine;
use super::error::ContainerError;
use super::{secrets, yaml};

/// How many lines of a failed command's output are quoted.
const MAX_QUOTED_LINES: usize = 15;

/// The installed Compose command.
#[derive(Clone, Debug, Default)]
pub(crate) struct Compose {
    /// The words that invoke Compose: `docker compose` or `docker-compose`.
    words: &'static [&'static str],
    /// The secrets to redact from error messages.
    pub(super) secrets: Vec<String>,
}

impl Compose {
    pub(super) fn find(secrets: Vec<String>) -> Result<Compose, ContainerError> {
        let plugin = Command::new("docker").args(["compose", "version"]).stdin(Stdio::null()).output();
        if plugin.is_ok_and(|output| output.status.success()) {
            return Ok(Compose { words: &["docker", "compose"], secrets });
        }
        // Fall back to the standalone `docker-compose`. Only look for it in `PATH`, because running it takes
        // half a second.
        let directories = std::env::var_os("PATH").unwrap_or_default();
        if std::env::split_paths(&directories).any(|directory| directory.join("docker-compose").is_file()) {
            return Ok(Compose { words: &["docker-compose"], secrets });
        }
        Err(ContainerError::NoCompose)
    }

    /// Returns the project with all files merged and all variables filled in. This needs no engine.
    pub(super) fn config(&self, files: &[PathBuf], profiles: &[String]) -> Result<Value, ContainerError> {
        let mut command = self.command();
        for file in files {
            command.arg("--file").arg(file);
        }
        for profile in profiles {
            command.arg(format!("--profile={profile}"));
        }
        command.arg("config").stdout(Stdio::piped());
        yaml::parse(&self.run(command, "config", "")?)
    }

    /// Runs a Compose subcommand on a generated configuration. `model` may contain passwords, so it is passed
    /// on stdin instead of in a file.
    pub(crate) fn apply(
        &self,
        engine: &Engine,
        project_name: &str,
        model: &Value,
        arguments: &[&str],
        stdout: Stdio,
    ) -> Result<(), ContainerError> {
        let mut command = self.command();
        command.args(["--project-name", project_name, "--file", "-"]).args(arguments);
        // Run in `/`, so that Compose doesn't read the user's `.env` again. All paths in the model are
        // absolute.
        command.current_dir(Path::new("/")).stdout(stdout);
        command.env("DOCKER_HOST", format!("unix://{}", engine.socket().display()));
        for name in ["DOCKER_CONTEXT", "DOCKER_TLS_VERIFY", "DOCKER_CERT_PATH", "COMPOSE_ENV_FILES"] {
            command.env_remove(name);
        }
        // Give `up` its own process group, so that Ctrl-C can't interrupt it while it creates containers.
        if arguments[0] == "up" {
            command.process_group(0);
        }
        self.run(command, arguments[0], &yaml::write(model)).map(drop)
    }

    fn command(&self) -> Command {
        let mut command = Command::new(self.words[0]);
        command.args(&self.words[1..]).env("COMPOSE_ANSI", "never");
        command
    }

    fn run(&self, mut command: Command, subcommand: &str, input: &str) -> Result<String, ContainerError> {
        let failed = |output: String| ContainerError::Compose {
            command: format!("{} {subcommand}", self.words.join(" ")),
            output: history::printable_lines(&secrets::redacted(&output, &self.secrets)).to_string(),
        };
        command.stdin(Stdio::piped()).stderr(Stdio::piped());
        let mut child = command.spawn().map_err(|error| failed(error.to_string()))?;
        // Ignore write errors. If Compose exits without reading its input, its stderr explains why.
        let _ = child.stdin.take().expect("it was piped").write_all(input.as_bytes());
        let output = child.wait_with_output().map_err(|error| failed(error.to_string()))?;
        let stdout = String::from_utf8_lossy(&output.stdout);
        if output.status.success() {
            return Ok(stdout.into_owned());
        }

        // Quote stderr in the error. Add stdout only for `build`, which logs its failure there, because the
        // stdout of `config` may contain secrets.
        let stderr = String::from_utf8_lossy(&output.stderr);
        if let Some(error) = interpolation_error(&stderr) {
            return Err(failed(error));
        }
        let build_log = if subcommand == "build" { &*stdout } else { "" };
        let lines = build_log.lines().chain(stderr.lines()).filter(|line| !line.trim().is_empty());
        Err(failed(lines.tail(MAX_QUOTED_LINES).map(|line| format!("    {}", line.trim())).join("\n")))
    }
}

/// Finds Compose's error about a stray `$`, and returns it without the quoted value, which is often a
/// password.
pub(super) fn interpolation_error(stderr: &str) -> Option<String> {
    let line = stderr.lines().find(|line| line.to_lowercase().contains("invalid interpolation format"))?;
    let without_value = line.split(": \"").next().unwrap_or(line);
    Some(format!("    {without_value}\n  hint: write a literal `$` as `$$`"))
}
