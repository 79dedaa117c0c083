//! Locates the node program, and diagnoses common reasons why it can't be started.

use std::fs::File;
use std::io::{BufRead as _, BufReader, Read as _};
use std::path::{Path, PathBuf};

use nix::unistd::{AccessFlags, access};
use report::exit::CliError;
use report::words::quote;

/// Script interpreters, by file extension.
const INTERPRETERS: [(&str, &str); 3] = [("py", "python3"), ("rb", "ruby"), ("js", "node")];

/// The extensions of files that an interpreter takes as an argument, as in `python3 main.py`.
const SCRIPT_EXTENSIONS: &[&str] =
    &["cjs", "clj", "exs", "jar", "java", "js", "lua", "mjs", "php", "pl", "py", "rb", "sh", "ts"];

#[derive(Clone, Debug)]
pub(crate) struct Program {
    /// The path is absolute, because nodes run in a different working directory.
    pub(crate) path: PathBuf,
    pub(crate) arguments: Vec<String>,
}

impl Program {
    /// Resolves `--bin` relative to the current directory, as Maelstrom does. A bare name falls back to
    /// `PATH`.
    pub(crate) fn find(bin: &Path, arguments: Vec<String>) -> Result<Program, CliError> {
        let usage_error = |why: &str| CliError::usage(format_args!("--bin {}: {why}", bin.display()));
        let is_bare = bin.components().count() == 1 && !bin.exists();
        let found = is_bare.then(|| on_search_path(bin)).flatten();
        let path = std::path::absolute(found.as_deref().unwrap_or(bin))
            .map_err(|error| usage_error(&error.to_string()))?;
        if !path.is_file() {
            return Err(usage_error(if path.is_dir() {
                "this is a directory, not a program"
            } else {
                "there is no such file"
            }));
        }
        if access(&path, AccessFlags::X_OK).is_err() {
            return Err(usage_error(&format!(
                "it is not executable: run `chmod +x {}`",
                quote(&bin.to_string_lossy())
            )));
        }
        check_first_line(&path).map_err(|why| usage_error(&why))?;
        Ok(Program { path, arguments: arguments.into_iter().map(resolve_script).collect() })
    }
}

/// Makes an argument absolute if it names an existing script. Other paths stay relative, because they may
/// name data files, which runs must not share.
fn resolve_script(argument: String) -> String {
    let path = Path::new(&argument);
    let is_script = path.extension().is_some_and(|own| SCRIPT_EXTENSIONS.iter().any(|known| own == *known));
    if is_script
        && path.is_file()
        && let Ok(absolute) = std::path::absolute(path)
        && let Some(absolute) = absolute.to_str()
    {
        return absolute.to_owned();
    }
    argument
}

fn on_search_path(name: &Path) -> Option<PathBuf> {
    let directories = std::env::var_os("PATH")?;
    std::env::split_paths(&directories).map(|directory| directory.join(name)).find(|path| path.is_file())
}

/// Checks a script's shebang line. The OS would misreport a bad shebang as a missing file, or run a script
/// without one in a shell.
fn check_first_line(path: &Path) -> Result<(), String> {
    // Skip the check if reading fails, because a program can be executable without being readable.
    let mut line = Vec::new();
    if File::open(path).and_then(|file| BufReader::new(file.take(256)).read_until(b'\n', &mut line)).is_err()
    {
        return Ok(());
    }
    let line = String::from_utf8_lossy(&line);
    let Some(command) = line.strip_prefix("#!") else {
        let known =
            INTERPRETERS.iter().find(|(ending, _)| path.extension().is_some_and(|own| own == *ending));
        return known
            .map_or(Ok(()), |(_, name)| Err(format!("its first line must be `#!/usr/bin/env {name}`")));
    };
    if command.ends_with("\r\n") {
        return Err(
            "its first line ends with a carriage return: save the file with Unix line ends".to_owned()
        );
    }
    match command.split_whitespace().next() {
        Some(interpreter) if !Path::new(interpreter).exists() => {
            Err(format!("its first line names {interpreter}, which does not exist"))
        }
        _ => Ok(()),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_existing_scripts_become_absolute() {
        let arguments = ["tests/node.py", "missing.py", "Cargo.toml", "src"].map(str::to_owned);
        let program = Program::find(Path::new("sh"), arguments.to_vec()).unwrap();

        let script = std::env::current_dir().unwrap().join("tests/node.py");
        assert_eq!(program.arguments, [script.to_str().unwrap(), "missing.py", "Cargo.toml", "src"]);
    }
}
