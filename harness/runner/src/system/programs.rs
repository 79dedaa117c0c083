//! Where programs and system files are found.

use std::env;
use std::os::unix::fs::PermissionsExt as _;
use std::path::{Path, PathBuf};

use crate::error::Error;
use crate::plan::Plan;

/// Refuses a plan without `--bin` if the program is not installed.
pub(crate) fn needs_program(plan: &Plan, name: &str, cure: &str) -> Result<(), Error> {
    if plan.bin.is_none() && find_program(name).is_none() {
        Err(Error::Plan(cure.to_owned()))
    } else {
        Ok(())
    }
}

/// Refuses a `--bin` that is no program, where a script would start it.
pub(crate) fn refuses_missing_program(plan: &Plan) -> Result<(), Error> {
    match &plan.bin {
        Some(bin) if !is_program(&find_program_of(bin)) => {
            Err(Error::Plan(format!("--bin {}: there is no such program", bin.display())))
        }
        _ => Ok(()),
    }
}

/// The program of the plan, or the installed one.
pub(crate) fn found(plan: &Plan, name: &str) -> PathBuf {
    plan.bin.clone().or_else(|| find_program(name)).unwrap_or_else(|| name.into())
}

/// Whether the program is in a folder of `PATH`.
pub(crate) fn is_installed(program: &Path) -> bool {
    program.to_str().and_then(find_program).is_some()
}

/// The path of a program. A bare name is searched in `PATH`, as when it is started.
pub(crate) fn find_program_of(program: &Path) -> PathBuf {
    let is_bare = program.components().count() == 1;
    let found = program.to_str().filter(|_| is_bare).and_then(find_program);
    found.unwrap_or_else(|| program.to_owned())
}

/// The path of the program with this name in a folder of `PATH`.
fn find_program(name: &str) -> Option<PathBuf> {
    let folders = env::var_os("PATH")?;
    env::split_paths(&folders).map(|folder| folder.join(name)).find(|path| is_program(path))
}

pub(crate) fn is_program(path: &Path) -> bool {
    path.metadata().is_ok_and(|found| found.is_file() && found.permissions().mode() & 0o111 != 0)
}

/// Whether this is the path of a system file, existing or not, and not the name of a system.
pub fn is_file(system: &str) -> bool {
    system.contains('/') || Path::new(system).extension().is_some_and(|ending| ending == "toml")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn program_is_found_in_path() {
        assert!(find_program("sh").is_some_and(|path| path.is_absolute()));
        assert_eq!(find_program("no-such-program-anywhere"), None);
    }
}
