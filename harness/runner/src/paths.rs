//! Finds programs, and recognizes the paths of system files.

use std::env;
use std::ffi::OsStr;
use std::os::unix::fs::PermissionsExt as _;
use std::path::{Path, PathBuf};

use system_file::url::is_url;

/// Returns the path of a program. A bare name is looked up in `PATH`, as it is when the program is started.
pub(crate) fn find_program_of(program: &Path) -> PathBuf {
    let is_bare = program.components().count() == 1;
    let found = program.to_str().filter(|_| is_bare).and_then(find_program);
    found.unwrap_or_else(|| program.to_owned())
}

/// Searches `PATH` for an executable with this name.
fn find_program(name: &str) -> Option<PathBuf> {
    let directories = env::var_os("PATH")?;
    env::split_paths(&directories).map(|directory| directory.join(name)).find(|path| is_program(path))
}

pub(crate) fn is_program(path: &Path) -> bool {
    path.metadata().is_ok_and(|found| found.is_file() && found.permissions().mode() & 0o111 != 0)
}

/// True if this is the path of a Compose file, existing or not.
pub fn is_compose_file(system: &str) -> bool {
    let is_yaml = |ending: &OsStr| ending.eq_ignore_ascii_case("yaml") || ending.eq_ignore_ascii_case("yml");
    Path::new(system).extension().is_some_and(is_yaml) && !is_url(system)
}

/// True if `system` is the path of a system file or a Compose file, rather than a name or a URL. The file
/// need not exist.
pub fn is_file(system: &str) -> bool {
    let is_path =
        system.contains('/') || Path::new(system).extension().is_some_and(|ending| ending == "toml");
    is_compose_file(system) || (is_path && !is_url(system))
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
